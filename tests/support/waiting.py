"""Waits for a condition of which no event tells."""

from __future__ import annotations

import time
from collections.abc import Callable

TIMEOUT_S = 50
"""It is below the time limit of a test, so that a failure names the condition."""
PAUSE_MAX_S = 0.1


def wait_until[T](
    find: Callable[[], T],
    what: str | Callable[[], object] = "the condition",
    timeout_s: float = TIMEOUT_S,
    *,
    pause: Callable[[float], object] = time.sleep,
) -> T:
    """Return the first result of `find` that is true.

    The pauses grow with the time waited, so a short wait ends promptly, and a long one takes little
    processor time. If `what` is a function, it describes the state after a timeout.
    """
    begun = time.monotonic()
    while not (value := find()):
        waited_s = time.monotonic() - begun
        assert waited_s < timeout_s, f"not in time: {what() if callable(what) else what}"
        pause(min(0.002 + waited_s / 20, PAUSE_MAX_S))
    return value
