"""Lists the signals that ask a process to exit. Every command loads this module, so it has few
imports."""

from __future__ import annotations

from signal import SIGHUP, SIGINT, SIGTERM
from typing import Final

ENDING_SIGNALS: Final = (SIGINT, SIGTERM, SIGHUP)
