from __future__ import annotations

from itertools import pairwise

import pytest

from kcluster.client_core.producer import ProducerSettings
from kcluster.tools.chaos.load.send_schedule import SendSchedule


@pytest.mark.parametrize(
    ("rate", "value_bytes", "round_ms"),
    [
        (0.5, 100, 40),
        (1000, 100, 40),
        (500, 1000, 40),
        (2000, 100, 20),
        (8000, 100, 5),
        (1_000_000, 100, 5),
        (200, 32 << 10, 10),
        (1000, 900_000, 5),
    ],
)
def test_rounds_are_shorter_with_more_records_or_bytes(
    rate: float, value_bytes: int, round_ms: int
) -> None:
    assert SendSchedule.for_writer(rate, value_bytes, ProducerSettings()).round_ms == round_ms


@pytest.mark.parametrize(
    "settings",
    [
        ProducerSettings(acks=1),
        ProducerSettings(acks=0),
        ProducerSettings(enable_idempotence=False),
    ],
)
def test_a_producer_that_may_lose_or_duplicate_has_the_shortest_rounds(
    settings: ProducerSettings,
) -> None:
    assert SendSchedule.for_writer(1000, 100, settings).round_ms == 5


@pytest.mark.parametrize("rate", [0.5, 7, 50, 150, 1000 / 3, 1000, 3000])
@pytest.mark.parametrize("partitions", [1, 6, 100])
def test_the_rate_is_kept_and_the_stated_interval_is_the_longest_of_a_partition(
    rate: float, partitions: int
) -> None:
    schedule = SendSchedule.for_writer(rate, 100, ProducerSettings())
    sent_ms: list[int] = []
    now_ms = 0
    while len(sent_ms) < 2000:
        now_ms += schedule.until_next_round_ms(now_ms)
        sent_ms += [now_ms] * (schedule.records_due(now_ms) - len(sent_ms))
    assert len(sent_ms) == pytest.approx(rate * now_ms / 1000, abs=1)
    longest_ms = max(
        later - earlier
        for partition in range(partitions)
        for earlier, later in pairwise(sent_ms[partition::partitions])
    )
    assert longest_ms == schedule.partition_interval_ms(partitions)
