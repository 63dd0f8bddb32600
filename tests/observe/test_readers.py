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
from tests.support.core.broker.request_faults import set_faults
from tests.support.core.broker.stage import TOPIC_ID, Stage, batch, fetch, produce
from tests.support.core.broker.transactions_stage import Transactions, end, initialize

READER = 1
"""The number of the connection that reads."""
COORDINATION = 2
"""The number of the connection to the group coordinator."""
WRITER = 3
"""The number of the connection that writes."""

SPARK = "consumer-spark-kafka-source-{}-0d5e-4c61-9d0b-6f3c1a2b4d5e--1724-executor-{}"


def start(brokers: int = 1) -> Stage:
    stage = Stage(brokers)
    stage.create(list(range(1, brokers + 1)))
    stage.deliver()
    return stage


def write(stage: Stage, count: int, leader: int = 1) -> None:
    for _ in range(count):
        stage[leader].asks(produce(b"value"), 9, connection=WRITER)
        stage.deliver()


def readers(stage: Stage, brokers: tuple[int, ...] = (1,)) -> list[Reader]:
    def ask(message: Any, kind: type[Any]) -> list[Any]:
        for broker in brokers:
            stage[broker].hears(-3, message)
        return [response for broker in brokers for response in stage[broker].heard(kind)]

    return combine_readers(
        ask(monitoring.DescribeReaders(1), monitoring.Readers),
        lambda positions: ask(monitoring.DescribeLags(2, positions), monitoring.Lags),
    )


def offset_and_lag(stage: Stage, *brokers: int) -> tuple[int | None, int | None]:
    [reader] = readers(stage, brokers or (1,))
    return reader.partitions[0].read_offset, reader.lag


@pytest.mark.parametrize("session_epoch", [-1, 0])
def test_an_idle_reader_is_at_the_end_of_what_was_sent(session_epoch: int) -> None:
    stage = start()
    write(stage, 3)
    stage[1].asks(replace(fetch(0), session_epoch=session_epoch), 12)
    assert offset_and_lag(stage) == (3, 0)
    write(stage, 2)
    assert offset_and_lag(stage) == (3, 2)


def test_the_fast_path_gives_the_same_positions(monkeypatch: pytest.MonkeyPatch) -> None:
    def read_one_by_one() -> None:
        stage = start()
        write(stage, 4)
        for offset in range(4):
            stage[1].asks(fetch(offset, max_bytes=1), 12)
            assert offset_and_lag(stage) == (offset + 1, 3 - offset)

    check_agreement(repeated_fetch, read_one_by_one, 3, monkeypatch)


def test_a_stopped_reader_falls_behind_until_it_is_forgotten() -> None:
    stage = start()
    write(stage, 1)
    stage[1].asks(fetch(0), 12)
    stage[1].asks(fetch(1), 12)  # This one still waits when the records come.
    stage[1].hangs_up(READER)
    write(stage, 2)
    [reader] = readers(stage)
    assert (reader.state, reader.lag) == ("disconnected", 2)
    positions = stage[1].core.context.read_positions
    now_ms, _ = stage[1].clock()
    assert positions.describe(1, [], now_ms + read_positions.KEPT_MS).clients
    assert not positions.describe(1, [], now_ms + read_positions.KEPT_MS + 1).clients


def test_of_two_readers_with_one_client_id_the_slower_counts_while_it_is_connected() -> None:
    stage = start()
    write(stage, 3)
    stage[1].asks(fetch(0, max_bytes=1), 12)
    stage[1].asks(fetch(0), 12, connection=7)
    assert offset_and_lag(stage) == (1, 2)
    stage[1].hangs_up(READER)
    stage[1].asks(fetch(3, max_wait_ms=0), 12, connection=7)
    assert offset_and_lag(stage) == (3, 0)


@pytest.mark.parametrize("effect", [{"no_answer": True}, {"error": ErrorCode.NETWORK_EXCEPTION}])
def test_records_that_a_fault_keeps_back_are_not_read(effect) -> None:
    stage = start()
    write(stage, 3)
    set_faults(stage[1], RequestFault(api=FETCH, **effect))
    stage[1].asks(fetch(0), 12)
    assert offset_and_lag(stage) == (0, 3)


def test_a_position_outlives_a_change_of_leader_until_there_is_a_newer_one() -> None:
    stage = start(2)
    write(stage, 2)
    stage[1].asks(fetch(0), 12)
    stage.change(leader=2)
    stage.deliver()
    write(stage, 1, leader=2)
    assert offset_and_lag(stage, 1, 2) == (2, 1)
    assert offset_and_lag(stage, 1) == (2, None), "the leader does not respond"
    stage[2].asks(fetch(2), 12)
    assert offset_and_lag(stage, 1, 2) == offset_and_lag(stage, 2, 1) == (3, 0)
    stage.kill(2)
    stage.change(leader=1, isr=[1])
    assert offset_and_lag(stage, 1) == (None, None), "the newer position was lost"


def test_read_committed_ends_at_the_last_stable_offset_and_markers_are_no_lag() -> None:
    transactions = Transactions()
    stage = transactions.stage
    producer = transactions.begin()
    data = batch(
        b"a",
        producer_id=producer.id,
        producer_epoch=producer.epoch,
        base_sequence=0,
        attributes=TRANSACTIONAL,
    )
    transactions.ask(replace(produce(data=data), transactional_id=initialize().transactional_id), 9)
    stage[1].asks(replace(fetch(0, max_wait_ms=0), isolation_level=1), 12, connection=99)
    assert offset_and_lag(stage) == (0, 0)
    stage[1].asks(fetch(0), 12, connection=99)
    stage[1].answers()
    transactions.ask(end(producer), 3)
    assert stage[1].log.high_watermark == 2
    assert offset_and_lag(stage) == (1, 0)
    write(stage, 1)
    assert offset_and_lag(stage) == (1, 2)


def test_a_member_of_a_group_is_no_reader_even_after_it_has_left() -> None:
    stage = start()
    write(stage, 1)
    stage[1].asks(fetch(0), 12)
    stage[1].asks(HeartbeatRequest(group_id="g"), 4, connection=COORDINATION)
    assert readers(stage) == []
    stage[1].hangs_up(COORDINATION)
    stage.wait(LEAVING_MS + 1)
    assert readers(stage) == []
    stage[1].asks(fetch(0), 12)
    assert offset_and_lag(stage) == (1, 0)


def test_a_client_on_the_bus_and_a_deleted_topic_have_no_positions() -> None:
    stage = start()
    write(stage, 1)
    stage[1].asks(fetch(0), 12, connection=-5)
    assert readers(stage) == []
    stage[1].asks(fetch(0), 12)
    stage.dictate(records.TopicDeleted(TOPIC_ID))
    assert readers(stage) == []


@pytest.mark.parametrize("limit", ["POSITIONS_MAX", "DISCONNECTED_MAX"])
def test_positions_have_bounds(limit: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(read_positions, limit, 2)
    stage = start()
    write(stage, 1)
    for number, name in enumerate("abc", 10):
        stage[1].core.context.connections.get_or_create(number).client_id = name
        stage[1].asks(fetch(0), 12, connection=number)
        stage[1].hangs_up(number)
    assert [reader.name for reader in readers(stage)] == ["b", "c"]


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
