from __future__ import annotations

import pytest

from kcluster.tools.chaos.load.send_outcomes import FAIL, OK, UNKNOWN, LoadMetrics, SentRecords

MS = 1_000_000


def test_a_send_is_unknown_until_it_is_settled() -> None:
    stream = SentRecords()
    assert [stream.add_record() for _ in range(5)] == [0, 1, 2, 3, 4]
    stream.set_outcome(1, 2, OK, 70, at_ms=12)
    stream.set_outcome(3, 1, FAIL)
    assert list(stream.outcomes) == [UNKNOWN, OK, OK, FAIL, UNKNOWN]
    assert list(stream.offsets) == [-1, 70, 71, -1, -1]
    assert list(stream.settled_ms) == [0, 12, 12, 0, 0]


@pytest.mark.extended
def test_a_sent_record_takes_13_bytes() -> None:
    stream = SentRecords()
    for _ in range(1_000_000):
        stream.add_record()
    stream.set_outcome(0, 1_000_000, OK, 0)
    parts = (stream.outcomes, stream.offsets, stream.settled_ms)
    assert sum(part.__sizeof__() for part in parts) < 13_000_000 * 1.2
    assert len(stream) == 1_000_000


def test_the_gap_is_the_longest_wait_for_an_acknowledgement() -> None:
    metrics = LoadMetrics(2)
    metrics.count_acknowledged(0, [(0, 1)], MS)
    metrics.count_acknowledged(0, [(MS, 1)], 6 * MS)
    assert metrics.longest_gap_ns == 5 * MS
    # A second without sent records is not a gap.
    metrics.count_acknowledged(0, [(1000 * MS, 1)], 1003 * MS)
    assert metrics.longest_gap_ns == 5 * MS
    # Partition 0 has no acknowledgements while partition 1 continues.
    for at in range(1010, 1100, 3):
        metrics.count_acknowledged(1, [((at - 2) * MS, 1)], at * MS)
    metrics.count_acknowledged(0, [(1004 * MS, 3)], 1100 * MS)
    assert metrics.longest_gap_ns == 5 * MS
    assert metrics.longest_partition_gap_ns == 96 * MS
    assert metrics.longest_ack_gap_ns(2000 * MS) == 900 * MS


def test_the_time_in_which_a_writer_connects_is_no_gap_unless_it_is_long() -> None:
    metrics = LoadMetrics(2)
    metrics.count_acknowledged(0, [(23 * MS, 1)], 144 * MS)
    assert (metrics.longest_gap_ns, metrics.writer_waits.summary().times) == (0, 0)
    metrics.count_acknowledged(1, [(23 * MS, 1)], 3_023 * MS)
    assert metrics.writer_waits.summary().total_ms == 3_000


def test_a_wait_without_any_acknowledgement_is_a_gap() -> None:
    metrics = LoadMetrics(1)
    metrics.count_acknowledged(0, [(0, 1)], 5 * MS)
    metrics.record_unacknowledged_wait(0, 6 * MS, 1000 * MS)
    assert metrics.longest_gap_ns == 994 * MS


def test_records_that_are_given_up_count_as_failed_or_unknown() -> None:
    metrics = LoadMetrics(1)
    metrics.count_sent(10)
    metrics.count_unacknowledged(4, "REQUEST_TIMED_OUT", is_refused=False)
    metrics.count_unacknowledged(2, "MESSAGE_TOO_LARGE", is_refused=True)
    metrics.count_unacknowledged(1, "REQUEST_TIMED_OUT", is_refused=False)
    assert (metrics.failed, metrics.unknown) == (2, 5)
    assert metrics.errors == {"REQUEST_TIMED_OUT": 5, "MESSAGE_TOO_LARGE": 2}


def test_recent_latencies_are_those_since_the_last_call() -> None:
    metrics = LoadMetrics(1)
    metrics.count_acknowledged(0, [(0, 3)], MS)
    assert metrics.take_recent_latencies().count == 3
    metrics.count_acknowledged(0, [(0, 2), (MS, 1)], 2 * MS)
    assert (metrics.take_recent_latencies().count, metrics.take_recent_latencies().count) == (3, 0)
    assert metrics.latencies.count == 6


def test_waits_of_writers_and_readers_are_counted_apart() -> None:
    metrics = LoadMetrics(1)
    metrics.count_acknowledged(0, [(0, 1)], MS)
    metrics.count_acknowledged(0, [(MS, 4)], 300 * MS, end_offset=5)
    metrics.record_consumer_positions([(0, 5)], 310 * MS)
    metrics.count_acknowledged(0, [(400 * MS, 5)], 410 * MS, end_offset=10)
    metrics.record_consumer_positions([(0, 5)], 500 * MS)
    metrics.record_consumer_positions([(0, 10)], 910 * MS)
    assert [(wait.begin_ms, wait.end_ms) for wait in metrics.writer_waits.summary().waits] == [
        (1, 300)
    ]
    assert [
        (wait.begin_ms, wait.end_ms) for wait in metrics.reader_waits.waits.summary().waits
    ] == [(410, 910)]


@pytest.mark.parametrize(("written", "gap_ms"), [([0, 1], 30_005), ([1], 5)])
def test_a_partition_has_a_gap_while_none_of_its_records_is_acknowledged(
    written: list[int], gap_ms: int
) -> None:
    metrics = LoadMetrics(2)
    for at_ms in range(2_000, 32_001, 100):
        metrics.expect_acknowledgements(written, at_ms * MS)
        metrics.count_acknowledged(1, [(at_ms * MS, 1)], (at_ms + 5) * MS)
    assert metrics.longest_ack_gap_ns(32_005 * MS) == 5 * MS
    assert metrics.longest_partition_ack_gap_ns(32_005 * MS) == gap_ms * MS
    # Only the last record succeeds. That ends the gap.
    metrics.count_acknowledged(0, [(32_000 * MS, 1)], 32_005 * MS)
    metrics.count_acknowledged(1, [(90_000 * MS, 1)], 90_005 * MS)
    assert metrics.longest_partition_gap_ns == gap_ms * MS
