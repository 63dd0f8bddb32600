from __future__ import annotations

import threading
from collections import Counter

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.client_core.producer import DeliveredBatch, FailedBatch, ProducerSettings
from kcluster.errors import ErrorCode
from kcluster.tools.chaos.load import writer
from kcluster.tools.chaos.load.record_generator import RecordGenerator
from kcluster.tools.chaos.load.send_outcomes import FAIL, OK, UNKNOWN, LoadMetrics, SentRecords
from kcluster.tools.chaos.load.writer import NonTransactionalWriter


class Sends:
    """A producer client that stores the sent records."""

    def __init__(self) -> None:
        self.sent: list[tuple[int | None, bytes | None]] = []

    def send(self, topic: str, value: bytes | None, key: bytes, **rest: int) -> None:
        self.sent.append((rest["partition"], value))


class Case:
    def __init__(self, partitions: int = 2, producers: int = 2, number: int = 1) -> None:
        self.generator = RecordGenerator("c0ffee00", "load", partitions, producers, 50)
        self.streams = [SentRecords() for _ in range(self.generator.stream_count)]
        self.metrics = LoadMetrics(partitions)
        self.client = Sends()
        self.writer = NonTransactionalWriter(
            number=number,
            target=ConnectionTarget(cluster="nowhere"),
            generator=self.generator,
            metrics=self.metrics,
            stops=threading.Event(),
            all_streams=self.streams,
            settings=ProducerSettings(),
            rate=1000,
            sends_max=10**6,
            drain_s=1,
        )

    def send(self, count: int) -> None:
        self.writer._send(self.client, count)  # type: ignore[arg-type]

    def hear(self, *events: DeliveredBatch | FailedBatch) -> None:
        self.writer._store_results(list(events))

    def outcomes(self, stream: int) -> list[int]:
        return list(self.streams[stream].outcomes)


def delivered(partition: int, base_offset: int, count: int) -> DeliveredBatch:
    return DeliveredBatch(TopicPartition("load", partition), base_offset, count)


def failed(partition: int, count: int, code: ErrorCode) -> FailedBatch:
    return FailedBatch("load", partition, count, code, "")


def test_a_producer_writes_to_its_own_streams_in_turns() -> None:
    case = Case()
    case.send(5)
    case.send(1)
    assert [partition for partition, _ in case.client.sent] == [0, 0, 0, 1, 1, 1]
    assert [len(stream) for stream in case.streams] == [0, 0, 3, 3]
    assert case.client.sent[1][1] == case.generator.value(2, 1)
    assert case.metrics.sent == 6


class TimedSends(Sends):
    """A producer client with a clock that only `poll` advances. It has no results, and its `poll`
    returns after 3 ms at the latest, as it does when other responses arrive."""

    def __init__(self) -> None:
        super().__init__()
        self.now_ms = 0
        self.sends_by_ms: Counter[int] = Counter()

    def send(self, topic: str, value: bytes | None, key: bytes, **rest: int) -> None:
        self.sends_by_ms[self.now_ms] += 1

    def poll(self, timeout_ms: int) -> list[DeliveredBatch | FailedBatch]:
        self.now_ms += min(timeout_ms, 3)
        return []


def test_a_writer_sends_only_at_the_end_of_each_round(monkeypatch: pytest.MonkeyPatch) -> None:
    case = Case()
    client = TimedSends()
    monkeypatch.setattr(writer, "_now_ms", lambda: client.now_ms)
    case.writer.sends_max = 120
    case.writer._write_at_rate(client)  # type: ignore[arg-type]
    assert client.sends_by_ms == {40: 40, 80: 40, 120: 40}


def test_a_result_belongs_to_the_oldest_records_of_its_partition() -> None:
    case = Case()
    case.send(4)
    case.send(4)
    case.hear(delivered(0, 100, 3), failed(1, 2, ErrorCode.REQUEST_TIMED_OUT))
    case.hear(delivered(1, 50, 1), delivered(0, 110, 1))
    assert case.outcomes(2) == [OK] * 4
    assert list(case.streams[2].offsets) == [100, 101, 102, 110]
    assert case.outcomes(3) == [UNKNOWN, UNKNOWN, OK, UNKNOWN]
    assert list(case.streams[3].offsets) == [-1, -1, 50, -1]
    assert (case.metrics.acknowledged, case.metrics.unknown) == (5, 2)


def test_only_errors_about_the_record_itself_count_as_refused() -> None:
    case = Case(partitions=1)
    case.send(4)
    case.hear(
        failed(0, 1, ErrorCode.MESSAGE_TOO_LARGE),
        failed(0, 1, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER),
        failed(0, 1, ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND),
        delivered(0, -1, 1),
    )
    assert case.outcomes(1) == [FAIL, UNKNOWN, UNKNOWN, OK]
    assert (case.metrics.failed, case.metrics.unknown, case.metrics.acknowledged) == (1, 2, 1)


def test_records_that_time_out_have_waited_without_service() -> None:
    case = Case()
    case.send(2)
    case.metrics.begun_ns -= 60 * 10**9  # A minute passes.
    case.hear(failed(0, 1, ErrorCode.REQUEST_TIMED_OUT))
    assert case.metrics.writer_waits.waits.summary().longest_ms >= 60_000


def test_records_for_a_missing_topic_have_failed() -> None:
    case = Case()
    case.send(6)
    case.hear(failed(-1, 6, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION))
    assert case.outcomes(2) == case.outcomes(3) == [FAIL] * 3
    assert case.metrics.failed == 6


def test_records_in_flight_are_unknown_after_an_error_of_the_client() -> None:
    case = Case()
    case.send(4)
    case.hear(delivered(0, 0, 1))
    case.writer._give_up_in_flight("CLIENT_BROKE")
    case.send(2)
    case.hear(delivered(0, 7, 1), delivered(1, 9, 1))
    assert case.outcomes(2) == [OK, UNKNOWN, OK]
    assert case.outcomes(3) == [UNKNOWN, UNKNOWN, OK]
    assert list(case.streams[2].offsets) == [0, -1, 7]
    assert (case.metrics.unknown, case.metrics.errors) == (3, {"CLIENT_BROKE": 3})
