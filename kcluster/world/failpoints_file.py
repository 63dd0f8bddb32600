"""Where a process finds its failpoints, and how it learns of a change. `failpoints.py` has the
rest, which most processes never import."""

from __future__ import annotations

import signal
from typing import Final

FAILPOINTS_FILE: Final = ".kcluster_failpoints"

CHANGED: Final = signal.SIGURG
"""The signal that tells a process to read its failpoints again. A process ignores it as long as it
has not asked for it, so it can be sent at any time."""
