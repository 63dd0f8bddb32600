"""A write without an answer is time without service, however its wait ends."""

from __future__ import annotations

import pytest

from kcluster.tools.chaos.load.service_gaps import ServiceGap, WriterGapTracker


def connected(partitions: int) -> WriterGapTracker:
    tracker = WriterGapTracker(partitions)
    for partition in range(partitions):
        tracker.on_sent(partition, 1, 0)
        tracker.on_acknowledged(partition, 1, 0)
    return tracker


@pytest.mark.parametrize("end", ["acknowledged", "failed", "end of the load"])
@pytest.mark.parametrize("has_connected", [True, False])
def test_a_write_waits_from_its_send_until_any_end(end: str, has_connected: bool) -> None:
    tracker = connected(1) if has_connected else WriterGapTracker(1)
    tracker.on_sent(0, 3, 2_000)
    assert tracker.longest_gap_ms(4_000) == tracker.longest_partition_gap_ms(4_000) == 2_000
    if end == "acknowledged":
        tracker.on_acknowledged(0, 3, 7_000)
    elif end == "failed":
        tracker.on_failed(0, 3, 7_000)
    tracker.close_open_gaps(7_000)
    assert tracker.waits.summary().waits == [ServiceGap(2_000, 7_000)]
    assert tracker.longest_gap_ms(99_000) == tracker.longest_partition_gap_ms(99_000) == 5_000


def test_a_wait_goes_on_while_the_oldest_writes_time_out() -> None:
    tracker = connected(1)
    for at_ms in range(1_000, 100_000, 1_000):
        tracker.on_sent(0, 1, at_ms)
        if at_ms > 60_000:
            tracker.on_failed(0, 1, at_ms)
    tracker.on_acknowledged(0, 60, 100_000)
    assert tracker.waits.summary().waits == [ServiceGap(1_000, 100_000)]


def test_writes_that_are_refused_at_once_make_a_gap_but_no_time_without_service() -> None:
    tracker = connected(1)
    for at_ms in range(1_000, 5_000, 40):
        tracker.on_sent(0, 1, at_ms)
        tracker.on_failed(0, 1, at_ms + 5)
    tracker.close_open_gaps(5_000)
    assert (tracker.waits.summary().times, tracker.longest_gap_ms(5_000)) == (0, 4_000)


def test_a_writer_that_sends_nothing_does_not_wait() -> None:
    tracker = connected(2)
    assert tracker.longest_gap_ms(30_000) == tracker.longest_partition_gap_ms(30_000) == 0
    tracker.on_sent(0, 1, 30_000)
    tracker.on_acknowledged(0, 1, 30_005)
    tracker.close_open_gaps(60_000)
    assert (tracker.waits.summary().times, tracker.longest_partition_gap_ms(60_000)) == (0, 5)


def test_one_partition_waits_while_another_serves() -> None:
    tracker = connected(2)
    for at_ms in range(2_000, 32_001, 100):
        tracker.on_sent(0, 1, at_ms)
        tracker.on_sent(1, 1, at_ms)
        tracker.on_acknowledged(1, 1, at_ms + 5)
    assert tracker.longest_gap_ms(32_005) == 100
    assert tracker.longest_partition_gap_ms(32_005) == 30_005


def test_the_time_in_which_a_writer_connects_is_no_gap_unless_it_is_long() -> None:
    tracker = WriterGapTracker(2)
    tracker.on_sent(0, 1, 23)
    tracker.on_sent(1, 1, 23)
    tracker.on_acknowledged(0, 1, 144)
    assert (tracker.longest_partition_gap_ms(144), tracker.waits.summary().times) == (0, 0)
    tracker.on_acknowledged(1, 1, 3_023)
    assert tracker.waits.summary().total_ms == 3_000
