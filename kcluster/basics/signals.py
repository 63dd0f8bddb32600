"""The signals that ask a process to end. This module imports little, because all commands do."""

from __future__ import annotations

from signal import SIGHUP, SIGINT, SIGTERM
from typing import Final

ENDING_SIGNALS: Final = (SIGINT, SIGTERM, SIGHUP)
