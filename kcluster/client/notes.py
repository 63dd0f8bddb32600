"""Tells the program when a default has hidden or dropped something.

A Python warning would fail programs that run with `-W error`. So a note goes to the logger
`kcluster`, and the pytest plugin prints it in its summary, whatever the level of that logger is.
"""

from __future__ import annotations

import logging
from collections import deque
from typing import Final

UNREPORTED: Final = deque[str](maxlen=100)
"""The latest notes that the pytest plugin has not taken yet."""

FOR_FAILED_TEST: Final = deque[str](maxlen=1)
"""The latest note that the pytest plugin prints only if the current test fails."""

LIKELY_SECONDS_MAX: Final = 60
"""A float up to this value was probably meant as seconds, as in confluent-kafka's `poll`."""


def log_note(text: str) -> None:
    """Log the text as a warning, and keep it for the summary of pytest."""
    logging.getLogger("kcluster").warning("%s", text)
    UNREPORTED.append(text)


def note_empty_poll(timeout_ms: float) -> None:
    """Keep a note if the timeout of a `poll` that has returned nothing looks like seconds.

    The note is not logged, because short polls in a loop are harmless. A time that was given as
    `timeout` arrives here as an int, and gets no note."""
    if isinstance(timeout_ms, float) and 0 < timeout_ms <= LIKELY_SECONDS_MAX:
        FOR_FAILED_TEST.append(
            f"poll({timeout_ms}) has returned no records after {timeout_ms:g} ms, because a number"
            f" by position is in milliseconds. For seconds, write poll(timeout={timeout_ms:g})."
        )
