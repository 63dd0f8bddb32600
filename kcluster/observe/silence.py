"""Decides whether a watched broker is silent, from its responses to a probe each second. No I/O.

The probes are counted instead of the time, so a watcher that was suspended or starved itself does
not blame a broker for that.
"""

from __future__ import annotations

from typing import Final

PROBE_S: Final = 1.0
"""The time between two probes."""

UNANSWERED_MAX: Final = 4
"""A broker is silent after this many probes without any message. `status` waits just as long."""

ANSWERED_MIN: Final = 2
"""A silence ends after this many successive probes with a response. A single one is not enough,
because a broker with a slow disk responds between two waits, and its state would flicker."""


class SilenceDetector:
    def __init__(self) -> None:
        self.is_silent = False
        self._unanswered = 0
        """The number of probes since the last message."""
        self._answered = 0
        """The number of successive probes after which a message came before the next probe."""

    def on_message(self) -> None:
        self._unanswered = 0

    def on_probe(self) -> None:
        """Judge the earlier probes, and count a new one."""
        self._answered = 0 if self._unanswered else self._answered + 1
        if self._unanswered >= UNANSWERED_MAX:
            self.is_silent = True
        elif self._answered >= ANSWERED_MIN:
            self.is_silent = False
        self._unanswered += 1
