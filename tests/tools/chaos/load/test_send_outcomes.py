from __future__ import annotations

import pytest

from kcluster.tools.chaos.load.send_outcomes import FAIL, OK, UNKNOWN, LoadMetrics, SentRecords
from kcluster.tools.chaos.load.service_gaps import ServiceGap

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


def test_records_that_are_given_up_count_as_failed_or_unknown() -> None:
    metrics = LoadMetrics(1)
    metrics.count_sent(0, 10, 0)
    metrics.count_unacknowledged(0, 4, "REQUEST_TIMED_OUT", MS)
    metrics.count_unacknowledged(0, 2, "MESSAGE_TOO_LARGE", MS, is_refused=True)
    metrics.count_unacknowledged(0, 1, "REQUEST_TIMED_OUT", MS)
    assert (metrics.failed, metrics.unknown) == (2, 5)
    assert metrics.errors == {"REQUEST_TIMED_OUT": 5, "MESSAGE_TOO_LARGE": 2}


@pytest.mark.parametrize(("is_intended", "gap_ms"), [(False, 7_000), (True, 5)])
def test_only_an_intended_abort_ends_a_gap(is_intended: bool, gap_ms: int) -> None:
    metrics = LoadMetrics(1)
    metrics.count_sent(0, 1, 2_000 * MS)
    metrics.count_unacknowledged(0, 1, "any", 2_005 * MS, is_intended=is_intended)
    assert metrics.longest_partition_gap_ms(9_000 * MS) == gap_ms


def test_recent_latencies_are_those_since_the_last_call() -> None:
    metrics = LoadMetrics(1)
    metrics.count_acknowledged(0, [(0, 3)], MS)
    assert metrics.take_recent_latencies().count == 3
    metrics.count_acknowledged(0, [(0, 2), (MS, 1)], 2 * MS)
    assert (metrics.take_recent_latencies().count, metrics.take_recent_latencies().count) == (3, 0)
    assert metrics.latencies.count == 6


def test_waits_of_writers_and_readers_are_counted_apart() -> None:
    metrics = LoadMetrics(1)
    metrics.count_sent(0, 5, 0)
    metrics.count_acknowledged(0, [(0, 1)], MS)
    metrics.count_acknowledged(0, [(0, 4)], 300 * MS, end_offset=5)
    metrics.record_consumer_positions([(0, 5)], 310 * MS)
    metrics.count_sent(0, 5, 400 * MS)
    metrics.count_acknowledged(0, [(400 * MS, 5)], 410 * MS, end_offset=10)
    metrics.record_consumer_positions([(0, 5)], 500 * MS)
    metrics.record_consumer_positions([(0, 10)], 910 * MS)
    assert metrics.writer_waits.waits.summary().waits == [ServiceGap(1, 300)]
    assert metrics.reader_waits.waits.summary().waits == [ServiceGap(410, 910)]
