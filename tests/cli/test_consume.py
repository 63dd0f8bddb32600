"""How fast `consume --rate` reads."""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.cli import consume
from kcluster.client_core.consumer import From


class Clock:
    def __init__(self) -> None:
        self.now = 100.0

    def monotonic(self) -> float:
        return self.now


class Full:
    """A consumer that always has more records, and needs 1 ms for each poll."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock

    def poll(self, timeout_ms: int, limit: int | None, **_: bool) -> list[int]:
        assert limit is not None
        self._clock.now += 0.001 if limit else timeout_ms / 1000
        return [0] * min(limit, 500)

    def take_deleted(self) -> dict[object, int]:
        return {}


@pytest.mark.parametrize("rate", [0.5, 3, 1_000, 20_000])
def test_a_slow_reader_keeps_its_rate_after_a_long_wait_for_records(
    monkeypatch: pytest.MonkeyPatch, rate: float
) -> None:
    clock = Clock()
    monkeypatch.setattr(consume, "time", clock)
    reading = consume._Reading(
        ["orders"], From(), "", lambda taken: None, None, rate,
        exits_at_end=False, isolation=consume.Isolation.READ_UNCOMMITTED,
    )  # fmt: skip
    clock.now += 60
    consumer: Any = Full(clock)
    count = 0
    while clock.now < 180:
        count += len(reading.poll(consumer, 100))
    assert rate * 20 - 1 <= count <= rate * 20.2 + 2
