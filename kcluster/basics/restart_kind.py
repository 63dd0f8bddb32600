"""How the previous process ended, which decides how far a log is trusted."""

from __future__ import annotations

import enum


class RestartKind(enum.StrEnum):
    """How the previous process ended, and what that means for the logs."""

    CLEAN = "clean"
    CRASH = "crash"
    """The process was killed. The operating system has kept everything that was written."""
    LOSSY = "lossy"
    """There was a power failure. Whatever was not synced may be missing or damaged."""
