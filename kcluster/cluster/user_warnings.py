"""Emits warnings that point at the line of the user's program that has called kcluster."""

from __future__ import annotations

import sys
import warnings
from contextvars import ContextVar
from types import FrameType
from typing import Final

DEFERRED_WARNINGS: Final = ContextVar[list[str] | None]("deferred_warnings", default=None)
"""Collects the warnings of a call that runs in a thread for a coroutine. The stack of that thread
does not have the user's program, so the coroutine emits them."""


def caller_frame() -> FrameType:
    """Return the frame from which the user's program has called kcluster."""
    frame = sys._getframe()
    while frame.f_globals.get("__name__", "").startswith("kcluster.") and frame.f_back is not None:
        frame = frame.f_back
    return frame


def warn_caller(text: str) -> None:
    """Emit a UserWarning for the line from which the user's program has called kcluster."""
    if (deferred := DEFERRED_WARNINGS.get()) is not None:
        deferred.append(text)
        return
    frame = caller_frame()
    module = frame.f_globals.get("__name__", "")
    # Python shows a warning once for each line. A coroutine that is a task of its own, as in
    # `asyncio.gather`, has only the event loop as its caller, whose line must hide no warning.
    is_task = module.startswith("asyncio.")
    shown = None if is_task else frame.f_globals.setdefault("__warningregistry__", {})
    warnings.warn_explicit(
        text, UserWarning, frame.f_code.co_filename, frame.f_lineno, module=module, registry=shown
    )
