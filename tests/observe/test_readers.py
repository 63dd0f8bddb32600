"""The positions and lags of readers without a group, from the responses of staged brokers."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from kcluster.core.broker import read_positions
from kcluster.core.broker.fast_path import repeated_fetch
from kcluster.core.metadata import records
from kcluster.errors import ErrorCode
from kcluster.observe.readers import LEAVING_MS, Reader, combine_readers
from kcluster.wire.apis import FETCH
from kcluster.wire.bus import monitoring
from kcluster.wire.bus.monitoring import FetchingClient, PositionLag, ReadPosition
from kcluster.wire.bus.request_fault import RequestFault
from kcluster.wire.messages.heartbeat import HeartbeatRequest
from kcluster.wire.records.batches import TRANSACTIONAL
from tests.support.core.broker.fast_path import check_agreement
from tests.support.core.broker.harness import TOPIC_ID, BrokerHarness, batch, fetch, produce
from tests.support.core.broker.request_faults import set_faults
from tests.support.core.broker.transactions_harness import Transactions, end, initialize

READER = 1
"""The number of the connection that reads."""
COORDINATION = 2
"""The number of the connection to the group coordinator."""
WRITER = 3
"""The number of the connection that writes."""

SPARK = "consumer-spark-kafka-source-{}-0d5e-4c61-9d0b-6f3c1a2b4d5e--1724-executor-{}"


def start(brokers: int = 1) -> BrokerHarness:
    harness = BrokerHarness(brokers)
    harness.create(list(range(1, brokers + 1)))
    harness.deliver()
    return harness


def write(harness: BrokerHarness, count: int, leader: int = 1) -> None:
    for _ in range(count):
        harness[leader].send_request(produce(b"value"), 9, connection=WRITER)
        harness.deliver()


def readers(harness: BrokerHarness, brokers: tuple[int, ...] = (1,)) -> list[Reader]:
    def ask(message: Any, kind: type[Any]) -> list[Any]:
        for broker in brokers:
            harness[broker].receive(-3, message)
        return [response for broker in brokers for response in harness[broker].take_messages(kind)]

    return combine_readers(
        ask(monitoring.DescribeReaders(1), monitoring.Readers),
        lambda positions: ask(monitoring.DescribeLags(2, positions), monitoring.Lags),
    )


def offset_and_lag(harness: BrokerHarness, *brokers: int) -> tuple[int | None, int | None]:
    [reader] = readers(harness, brokers or (1,))
    return reader.partitions[0].read_offset, reader.lag


@pytest.mark.parametrize("session_epoch", [-1, 0])
def test_an_idle_reader_is_at_the_end_of_what_was_sent(session_epoch: int) -> None:
    harness = start()
    write(harness, 3)
    harness[1].send_request(replace(fetch(0), session_epoch=session_epoch), 12)
    assert offset_and_lag(harness) == (3, 0)
    write(harness, 2)
    assert offset_and_lag(harness) == (3, 2)


def test_the_fast_path_gives_the_same_positions(monkeypatch: pytest.MonkeyPatch) -> None:
    def read_one_by_one() -> None:
        harness = start()
        write(harness, 4)
        for offset in range(4):
            harness[1].send_request(fetch(offset, max_bytes=1), 12)
            assert offset_and_lag(harness) == (offset + 1, 3 - offset)

    check_agreement(repeated_fetch, read_one_by_one, 3, monkeypatch)


def test_a_stopped_reader_falls_behind_until_it_is_forgotten() -> None:
    harness = start()
    write(harness, 1)
    harness[1].send_request(fetch(0), 12)
    harness[1].send_request(fetch(1), 12)  # This one still waits when the records come.
    harness[1].disconnect(READER)
    write(harness, 2)
    [reader] = readers(harness)
    assert (reader.state, reader.lag) == ("disconnected", 2)
    positions = harness[1].core.context.read_positions
    now_ms, _ = harness[1].clock()
    assert positions.describe(1, [], now_ms + read_positions.KEPT_MS).clients
    assert not positions.describe(1, [], now_ms + read_positions.KEPT_MS + 1).clients


def test_of_two_readers_with_one_client_id_the_slower_counts_while_it_is_connected() -> None:
    harness = start()
    write(harness, 3)
    harness[1].send_request(fetch(0, max_bytes=1), 12)
    harness[1].send_request(fetch(0), 12, connection=7)
    assert offset_and_lag(harness) == (1, 2)
    harness[1].disconnect(READER)
    harness[1].send_request(fetch(3, max_wait_ms=0), 12, connection=7)
    assert offset_and_lag(harness) == (3, 0)


@pytest.mark.parametrize("effect", [{"no_answer": True}, {"error": ErrorCode.NETWORK_EXCEPTION}])
def test_records_that_a_fault_keeps_back_are_not_read(effect) -> None:
    harness = start()
    write(harness, 3)
    set_faults(harness[1], RequestFault(api=FETCH, **effect))
    harness[1].send_request(fetch(0), 12)
    assert offset_and_lag(harness) == (0, 3)


def test_a_position_outlives_a_change_of_leader_until_there_is_a_newer_one() -> None:
    harness = start(2)
    write(harness, 2)
    harness[1].send_request(fetch(0), 12)
    harness.change(leader=2)
    harness.deliver()
    write(harness, 1, leader=2)
    assert offset_and_lag(harness, 1, 2) == (2, 1)
    assert offset_and_lag(harness, 1) == (2, None), "the leader does not respond"
    harness[2].send_request(fetch(2), 12)
    assert offset_and_lag(harness, 1, 2) == offset_and_lag(harness, 2, 1) == (3, 0)
    harness.kill(2)
    harness.change(leader=1, isr=[1])
    assert offset_and_lag(harness, 1) == (None, None), "the newer position was lost"


def test_read_committed_ends_at_the_last_stable_offset_and_markers_are_no_lag() -> None:
    transactions = Transactions()
    harness = transactions.harness
    producer = transactions.begin()
    data = batch(
        b"a",
        producer_id=producer.id,
        producer_epoch=producer.epoch,
        base_sequence=0,
        attributes=TRANSACTIONAL,
    )
    transactions.ask(replace(produce(data=data), transactional_id=initialize().transactional_id), 9)
    harness[1].send_request(replace(fetch(0, max_wait_ms=0), isolation_level=1), 12, connection=99)
    assert offset_and_lag(harness) == (0, 0)
    harness[1].send_request(fetch(0), 12, connection=99)
    harness[1].answers()
    transactions.ask(end(producer), 3)
    assert harness[1].log.high_watermark == 2
    assert offset_and_lag(harness) == (1, 0)
    write(harness, 1)
    assert offset_and_lag(harness) == (1, 2)


def test_a_member_of_a_group_is_no_reader_even_after_it_has_left() -> None:
    harness = start()
    write(harness, 1)
    harness[1].send_request(fetch(0), 12)
    harness[1].send_request(HeartbeatRequest(group_id="g"), 4, connection=COORDINATION)
    assert readers(harness) == []
    harness[1].disconnect(COORDINATION)
    harness.wait(LEAVING_MS + 1)
    assert readers(harness) == []
    harness[1].send_request(fetch(0), 12)
    assert offset_and_lag(harness) == (1, 0)


def test_a_client_on_the_bus_and_a_deleted_topic_have_no_positions() -> None:
    harness = start()
    write(harness, 1)
    harness[1].send_request(fetch(0), 12, connection=-5)
    assert readers(harness) == []
    harness[1].send_request(fetch(0), 12)
    harness.commit_metadata(records.TopicDeleted(TOPIC_ID))
    assert readers(harness) == []


@pytest.mark.parametrize("limit", ["POSITIONS_MAX", "DISCONNECTED_MAX"])
def test_positions_have_bounds(limit: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(read_positions, limit, 2)
    harness = start()
    write(harness, 1)
    for number, name in enumerate("abc", 10):
        harness[1].core.context.connections.get_or_create(number).client_id = name
        harness[1].send_request(fetch(0), 12, connection=number)
        harness[1].disconnect(number)
    assert [reader.name for reader in readers(harness)] == ["b", "c"]


# --- several clients and partitions ---------------------------------------------------------


def combined(partitions: dict[str, int], leader_since_ms: int = 0) -> list[Reader]:
    """Each client has begun at time 100, and has read its partition, one of three, up to 5."""
    clients = [
        FetchingClient(name, 100, True, [ReadPosition("orders", index, 1, 5, fetched_ms=100)])
        for name, index in partitions.items()
    ]

    def request_lags(positions: list[ReadPosition]) -> list[monitoring.Lags]:
        lags = [
            PositionLag(7, 2 if at.offset >= 0 else None, 1, leader_since_ms) for at in positions
        ]
        return [monitoring.Lags(1, dict(enumerate(lags)))]

    return combine_readers([monitoring.Readers(1, 200, clients, {}, {"orders": 3})], request_lags)


@pytest.mark.parametrize(
    ("partitions", "lags"),
    [
        ({"flink-0": 0, "flink-1": 1}, {"flink-*": 4}),
        ({"copy-1": 0, "copy-2": 0}, {"copy-1": 2, "copy-2": 2}),
        (
            {
                SPARK.format("a" * 8, 1): 0,
                SPARK.format("b" * 8, 1): 0,
                SPARK.format("b" * 8, 2): 1,
            },
            {"spark-kafka-source--1724": 4},
        ),
    ],
)
def test_the_clients_of_a_job_are_one_reader(
    partitions: dict[str, int], lags: dict[str, int]
) -> None:
    assert {reader.name: reader.lag for reader in combined(partitions)} == lags


def test_a_partition_whose_position_may_be_lost_makes_the_lag_unknown() -> None:
    assert combined({"job": 0}, leader_since_ms=50)[0].lag == 2
    [reader] = combined({"job": 0}, leader_since_ms=150)
    assert (reader.lag, reader.partitions_text) == (None, "1/3")
