"""Warms clusters up before a benchmark, and decides whether a result was steady.

A JVM compiles only the code that it has often run. So a broker of Apache Kafka is fast only in a
role (leader or follower) and with a kind of request that it has had for a while. The warm-up
therefore runs the same loads as the measurement, on topics with the same replica assignment.

The loads take turns. Each turn has a new topic, so that the warm-up does not fill the disk.
"""

from __future__ import annotations

import itertools
import math
import statistics
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import Final

from kcluster.tools.bench.produce import RoundResult

JVM_WARM_UP_S: Final = 300.0
"""After a warm-up of this length, three new brokers of Kafka on two cores get no faster. It is the
default limit of the warm-up before a comparison."""

SHORTEST_S: Final = 60.0
"""No result counts as steady after a shorter warm-up, because a cold JVM can keep one speed for
many seconds before it gets faster."""

ROUND_S: Final = 0.5
ROUNDS_PER_TOPIC: Final = 4

STEADY_DIFFERENCE: Final = 0.15
"""Two series of rounds agree if their median throughputs differ by at most this fraction."""

RunRound = Callable[[float], RoundResult]
"""Runs one round of at most so many seconds."""


@dataclass(slots=True)
class WarmUp:
    """The warm-up of one load on one cluster."""

    open_load: Callable[[], AbstractContextManager[RunRound]]
    """Prepares the load on a new topic, and deletes the topic at the end."""
    rounds: list[RoundResult] = field(default_factory=list)
    elapsed_s: float = 0.0
    """How long the warm-up of all loads has lasted."""

    @property
    def is_complete(self) -> bool:
        """Whether the first half of the warm-up was already as fast as the second."""
        first_half = self.rounds[: len(self.rounds) // 2]
        return self.elapsed_s >= SHORTEST_S and self._agrees_with_second_half(first_half)

    def is_steady(self, rounds: Sequence[RoundResult]) -> bool:
        """Whether the load had reached its full speed, and these measured rounds kept it."""
        is_warm = self.is_complete or self.elapsed_s >= JVM_WARM_UP_S
        return is_warm and self._agrees_with_second_half(rounds)

    def _agrees_with_second_half(self, rounds: Sequence[RoundResult]) -> bool:
        second_half = self.rounds[len(self.rounds) // 2 :]
        if len(second_half) < ROUNDS_PER_TOPIC:
            return False
        expected = statistics.median(result.mb_per_s for result in second_half)
        actual = statistics.median(result.mb_per_s for result in rounds)
        return math.isclose(actual, expected, rel_tol=STEADY_DIFFERENCE)


def run_warm_ups(warm_ups: Sequence[WarmUp], limit_s: float) -> None:
    """Run the loads in turns until all warm-ups are complete, or for `limit_s` in total."""
    began = time.monotonic()
    deadline = began + limit_s
    round_s = min(ROUND_S, limit_s / len(warm_ups) / ROUNDS_PER_TOPIC)
    for current in itertools.cycle(warm_ups):
        now = time.monotonic()
        for warm_up in warm_ups:
            warm_up.elapsed_s = now - began
        if now >= deadline or all(warm_up.is_complete for warm_up in warm_ups):
            return
        with current.open_load() as run_round:
            for _ in range(ROUNDS_PER_TOPIC):
                if time.monotonic() < deadline:
                    current.rounds.append(run_round(round_s))
