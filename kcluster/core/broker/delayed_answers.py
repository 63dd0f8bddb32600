"""Answers that wait until the metadata has changed: a topic has appeared, an election has ended.

See REP-9.
"""

from __future__ import annotations

from collections.abc import Callable

from kcluster.core.purgatory import Deadlines, Waiter
from kcluster.core.turn import Turn

Condition = Callable[[], bool]
Then = Callable[[Turn], None]


class DelayedAnswer(Waiter):
    answers: DelayedAnswers
    condition: Condition
    then: Then

    def expire(self, turn: Turn) -> None:
        self.answers.drop(self)
        self.then(turn)


class DelayedAnswers:
    """All answers of a broker that wait for such a condition."""

    def __init__(self, deadlines: Deadlines) -> None:
        self._deadlines = deadlines
        self._answers: dict[DelayedAnswer, None] = {}

    def add(self, turn: Turn, wait_ms: int, condition: Condition, then: Then) -> None:
        """Call `then` once: as soon as `condition()` is true, or after `wait_ms`. It is called at
        once when the condition is true already, or when too many requests wait."""
        if condition() or self._deadlines.is_full:
            then(turn)
            return
        answer = DelayedAnswer(self, condition, then)
        self._answers[answer] = None
        self._deadlines.add(turn, wait_ms, answer)

    def drop(self, answer: DelayedAnswer) -> None:
        self._answers.pop(answer, None)

    def check(self, turn: Turn) -> None:
        """Send the answers whose condition is true. Call this when the metadata has changed, or
        when another broker has replied to a probe."""
        for answer in list(self._answers):
            if answer in self._answers and answer.condition():
                self.drop(answer)
                self._deadlines.remove(answer)
                answer.then(turn)
