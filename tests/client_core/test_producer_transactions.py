"""Transactional producers against a simulated coordinator that fails, moves and loses responses,
and consumers that read what they have committed."""

from __future__ import annotations

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core.consumer import ConsumerCore, ConsumerSettings, OffsetSpec
from kcluster.client_core.exchange import BrokerExchange
from kcluster.client_core.producer import ProducerSettings
from kcluster.client_core.producer_transactions import TransactionPhase
from kcluster.errors import (
    ApiError,
    ErrorCode,
    ProducerFailed,
    ProducerFenced,
    TransactionAborted,
    UsageError,
)
from tests.support.client_core.fake_transaction_coordinator import FakeTransactionCoordinator
from tests.support.client_core.transactional import ORDERS, Producer
from tests.support.seeds import quick_first

BOTH = pytest.mark.parametrize("cluster", [1, 2], ids=["v1", "v2"], indirect=True)


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> FakeTransactionCoordinator:
    """A cluster with version 1 of the protocol, or (`BOTH`) one with each version."""
    cluster = FakeTransactionCoordinator(protocol=getattr(request, "param", 1))
    cluster.create("orders", 2)
    return cluster


def request_names(cluster: FakeTransactionCoordinator) -> list[str]:
    names = [
        type(outgoing.request).__name__.removesuffix("Request")
        for outgoing in cluster.served_requests
    ]
    cluster.served_requests.clear()
    return names


def test_the_partitions_of_a_transaction_are_added_with_one_request(
    cluster: FakeTransactionCoordinator,
) -> None:
    producer = Producer(cluster)
    producer.run(b"1", b"2")
    assert request_names(cluster)[:3] == ["FindCoordinator", "ApiVersions", "InitProducerId"]
    producer.run(b"3", b"4", b"5")
    assert request_names(cluster) == ["AddPartitionsToTxn", "Produce", "Produce", "EndTxn"]
    assert cluster.committed() == {
        ORDERS: [b"1", b"3", b"5"],
        TopicPartition("orders", 1): [b"2", b"4"],
    }


def test_with_version_2_brokers_add_partitions_and_groups() -> None:
    cluster = FakeTransactionCoordinator(protocol=2)
    cluster.create("orders", 2)
    producer = Producer(cluster)
    producer.run(b"1", b"2")
    request_names(cluster)
    producer.run(b"3", b"4", b"5")
    assert [outgoing.version for outgoing in cluster.served_requests] == [12, 12, 5]
    assert request_names(cluster) == ["Produce", "Produce", "EndTxn"]
    producer.begin()
    producer.send_offset(5)
    producer.commit()
    assert [outgoing.version for outgoing in cluster.served_requests[1:]] == [5, 5]
    assert request_names(cluster) == ["FindCoordinator", "TxnOffsetCommit", "EndTxn"]
    assert cluster.offsets == {ORDERS: 5}


@BOTH
def test_a_transaction_without_records_needs_no_request(
    cluster: FakeTransactionCoordinator,
) -> None:
    producer = Producer(cluster)
    producer.run()
    request_names(cluster)
    producer.run()
    producer.begin()
    producer.abort()
    assert request_names(cluster) == []


@BOTH
def test_an_abort_drops_records_that_were_not_sent(cluster: FakeTransactionCoordinator) -> None:
    producer = Producer(cluster)
    producer.begin()
    producer.send(b"sent")
    producer.flush()
    producer.send(b"not sent")
    producer.abort()
    values = [record.value for record in cluster.logs[ORDERS].records()]
    assert b"sent" in values
    assert b"not sent" not in values
    producer.run(b"next")
    assert cluster.committed()[ORDERS] == [b"next"]


def test_records_outside_a_transaction_are_refused(cluster: FakeTransactionCoordinator) -> None:
    producer = Producer(cluster)
    with pytest.raises(UsageError, match="only in a transaction"):
        producer.send(b"1")
    producer.run(b"2")
    with pytest.raises(UsageError, match="only in a transaction"):
        producer.send(b"3")


@pytest.mark.parametrize("seed", quick_first(range(30), 10))
def test_each_transaction_counts_once_while_everything_moves_and_is_lost(seed: int) -> None:
    cluster = FakeTransactionCoordinator(seed, protocol=1 + seed % 2)
    cluster.create("orders", 2)
    cluster.loss = 0.1
    producer = Producer(cluster, batch_bytes=200, linger_ms=1, delivery_timeout_ms=20_000)
    expected_numbers: list[int] = []
    for number in range(40):
        draw = cluster.rng.random()
        if draw < 0.2:
            cluster.coordinator = cluster.rng.choice([1, 2, 3])
        elif draw < 0.4:
            cluster.move_leaders()
        producer.begin()
        for record in range(6):
            producer.send(b"%d" % (number * 6 + record), record % 2)
            if cluster.rng.random() < 0.3:
                cluster.step(producer.core)
        if draw > 0.8:
            producer.abort()
        else:
            producer.commit()
            expected_numbers += range(number * 6, number * 6 + 6)
    for tp, values in cluster.committed().items():
        assert [int(value or b"") for value in values] == expected_numbers[tp.partition :: 2]


def test_offsets_count_with_the_records_of_their_transaction(
    cluster: FakeTransactionCoordinator,
) -> None:
    producer = Producer(cluster)
    producer.run()
    request_names(cluster)
    producer.begin()
    producer.send(b"1")
    producer.send_offset(5)
    assert cluster.offsets == {}
    producer.commit()
    assert cluster.offsets == {ORDERS: 5}
    assert sorted(request_names(cluster)) == [
        "AddOffsetsToTxn",
        "AddPartitionsToTxn",
        "EndTxn",
        "FindCoordinator",
        "Metadata",
        "Produce",
        "TxnOffsetCommit",
    ]
    producer.begin()
    producer.send_offset(7)
    producer.abort()
    producer.begin()
    producer.send_offset(6)
    producer.commit()
    assert cluster.offsets == {ORDERS: 6}


@pytest.mark.parametrize("seed", quick_first(range(20), 7))
def test_offsets_and_records_stay_together_while_everything_moves_and_is_lost(seed: int) -> None:
    cluster = FakeTransactionCoordinator(seed, protocol=1 + seed % 2)
    cluster.create("orders", 2)
    cluster.loss = 0.1
    producer = Producer(cluster, linger_ms=1, delivery_timeout_ms=20_000)
    for number in range(40):
        if cluster.rng.random() < 0.2:
            cluster.coordinator = cluster.rng.choice([1, 2, 3])
        producer.begin()
        producer.send(b"%d" % number)
        producer.send_offset(number)
        if cluster.rng.random() < 0.3:
            producer.abort()
        else:
            producer.commit()
        [*_, last] = cluster.committed()[ORDERS] or [b"-1"]
        assert cluster.offsets.get(ORDERS, -1) == int(last or b"")


@BOTH
@pytest.mark.parametrize(
    "code",
    [ErrorCode.ILLEGAL_GENERATION, ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.TRANSACTION_ABORTABLE],
)
def test_offsets_of_an_old_generation_abort_the_transaction(
    cluster: FakeTransactionCoordinator, code: ErrorCode
) -> None:
    producer = Producer(cluster)
    producer.begin()
    producer.send(b"1")
    cluster.errors["TxnOffsetCommit"] = [ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, code]
    producer.send_offset(1)
    with pytest.raises(TransactionAborted, match=f"group counts responds with {code.name}"):
        producer.commit()
    producer.run(b"2")
    assert cluster.committed()[ORDERS] == [b"2"]
    assert cluster.offsets == {}


RETRIED = [
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_COORDINATOR,
    ErrorCode.CONCURRENT_TRANSACTIONS,
    ErrorCode.REQUEST_TIMED_OUT,
]


@BOTH
@pytest.mark.parametrize("name", ["InitProducerId", "AddPartitionsToTxn", "EndTxn"])
def test_requests_are_repeated_while_the_coordinator_is_busy_or_moves(
    cluster: FakeTransactionCoordinator, name: str
) -> None:
    cluster.errors[name] = list(RETRIED)
    producer = Producer(cluster)
    producer.run(b"1")
    assert cluster.committed()[ORDERS] == [b"1"]


@BOTH
@pytest.mark.parametrize("name", ["InitProducerId", "AddPartitionsToTxn", "Produce", "EndTxn"])
def test_a_lost_response_changes_nothing(cluster: FakeTransactionCoordinator, name: str) -> None:
    cluster.lost_responses = [name]
    producer = Producer(cluster)
    producer.run(b"1")
    producer.run(b"2")
    assert cluster.committed()[ORDERS] == [b"1", b"2"]


@pytest.mark.parametrize(
    ("name", "code"),
    [
        ("AddPartitionsToTxn", ErrorCode.TRANSACTION_ABORTABLE),
        ("AddPartitionsToTxn", ErrorCode.UNKNOWN_PRODUCER_ID),
        ("EndTxn", ErrorCode.TRANSACTION_ABORTABLE),
        ("Produce", ErrorCode.TRANSACTION_ABORTABLE),
        ("Produce", ErrorCode.INVALID_PRODUCER_EPOCH),
        ("Produce", ErrorCode.INVALID_TXN_STATE),
        ("Produce", ErrorCode.UNKNOWN_PRODUCER_ID),
        ("Produce", ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER),
    ],
)
def test_a_transaction_that_was_aborted_can_be_run_again(
    cluster: FakeTransactionCoordinator, name: str, code: ErrorCode
) -> None:
    producer = Producer(cluster)
    producer.run(b"1")
    if name == "Produce":
        cluster.refusals = [code]
    else:
        cluster.errors[name] = [code]
    with pytest.raises(TransactionAborted, match="the transaction was aborted") as raised:
        producer.run(b"2")
    assert raised.value.code == code
    producer.run(b"2")
    assert cluster.committed()[ORDERS] == [b"1", b"2"]


def test_a_transaction_with_a_deleted_topic_can_be_aborted(
    cluster: FakeTransactionCoordinator,
) -> None:
    producer = Producer(cluster)
    producer.begin()
    producer.send(b"1")
    cluster.errors["AddPartitionsToTxn"] = [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION] * 1_000
    producer.core.flush(cluster.now_ms)
    while "AddPartitionsToTxn" not in request_names(cluster):
        cluster.step(producer.core)
    producer.abort()
    assert len(cluster.errors["AddPartitionsToTxn"]) > 990
    cluster.errors.clear()
    producer.run(b"2")
    assert cluster.committed()[ORDERS] == [b"2"]


@BOTH
def test_a_batch_that_is_split_stays_in_its_transaction(
    cluster: FakeTransactionCoordinator,
) -> None:
    cluster.batch_bytes_max = 1_000
    producer = Producer(cluster)
    values = [b"%d" % i * 50 for i in range(100)]
    producer.run(*values)
    producer.run(*values)
    assert cluster.committed()[ORDERS] == values[::2] * 2


@BOTH
@pytest.mark.parametrize("code", [ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.INVALID_RECORD])
def test_a_transaction_whose_records_are_refused_is_not_to_be_run_again(
    cluster: FakeTransactionCoordinator, code: ErrorCode
) -> None:
    producer = Producer(cluster)
    cluster.refusals = [code]
    producer.begin()
    producer.send(b"too large")
    producer.flush()
    with pytest.raises(ApiError, match="the transaction was aborted") as raised:
        producer.send(b"more")
    assert type(raised.value) is ApiError
    assert raised.value.code == code
    producer.abort()
    producer.run(b"1")
    assert cluster.committed()[ORDERS] == [b"1"]


@BOTH
@pytest.mark.parametrize("name", ["AddPartitionsToTxn", "EndTxn", "Produce"])
def test_a_fenced_producer_says_so(cluster: FakeTransactionCoordinator, name: str) -> None:
    producer = Producer(cluster)
    producer.run(b"1")
    producer.begin()
    producer.send(b"2")
    if name != "AddPartitionsToTxn":
        producer.core.tick(cluster.now_ms + 5)
        cluster.carry(producer.core.exchange)
    if name == "EndTxn":
        producer.flush()
    cluster.fence("billing")
    with pytest.raises(ProducerFenced, match="use this id, or an abort command, the restore"):
        producer.commit()
    with pytest.raises(ProducerFenced):
        producer.begin()
    assert cluster.committed()[ORDERS] == [b"1"]


@pytest.mark.parametrize(
    "code", [ErrorCode.INVALID_TXN_STATE, ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED]
)
def test_a_coordinator_that_cannot_be_found_ends_the_producer(
    cluster: FakeTransactionCoordinator, code: ErrorCode
) -> None:
    cluster.errors["FindCoordinator"] = [code]
    producer = Producer(cluster)
    with pytest.raises(ProducerFailed, match=code.name) as raised:
        producer.run(b"1")
    assert raised.value.code == code


@BOTH
def test_a_slow_transaction_is_told_from_a_second_producer(
    cluster: FakeTransactionCoordinator,
) -> None:
    producer = Producer(cluster, transaction_timeout_ms=1_000)
    producer.begin()
    producer.send(b"1")
    producer.flush()
    cluster.now_ms += 1_000
    cluster.fence("billing")
    with pytest.raises(ProducerFenced, match="took longer than its timeout of 1000 ms"):
        producer.commit()


@BOTH
def test_a_commit_without_a_response_is_not_called_aborted(
    cluster: FakeTransactionCoordinator,
) -> None:
    producer = Producer(cluster, delivery_timeout_ms=2_000)
    producer.begin()
    producer.send(b"1")
    producer.flush()
    cluster.errors["EndTxn"] = [ErrorCode.COORDINATOR_LOAD_IN_PROGRESS] * 10_000
    with pytest.raises(ProducerFailed, match="not known whether the last transaction was"):
        producer.commit()
    assert cluster.now_ms < 4_000


def test_a_commit_whose_partitions_cannot_be_added_aborts(
    cluster: FakeTransactionCoordinator,
) -> None:
    producer = Producer(cluster, delivery_timeout_ms=2_000)
    producer.begin()
    producer.send(b"1")
    cluster.errors["AddPartitionsToTxn"] = [ErrorCode.CONCURRENT_TRANSACTIONS] * 150
    with pytest.raises(TransactionAborted) as raised:
        producer.commit()
    assert raised.value.code == ErrorCode.REQUEST_TIMED_OUT
    producer.run(b"2")
    assert cluster.committed()[ORDERS] == [b"2"]


@pytest.mark.extended
@pytest.mark.parametrize("seed", quick_first(range(20), 7))
def test_a_read_committed_consumer_gets_exactly_the_committed_records(seed: int) -> None:
    cluster = FakeTransactionCoordinator(seed, protocol=1 + seed % 2)
    cluster.create("orders", 2)
    producers = [Producer(cluster, transactional_id=id) for id in ("billing", "shipping")]
    consumer = ConsumerCore(
        BrokerExchange([1, 2, 3]), ConsumerSettings(isolation_level="read_committed")
    )
    consumer.assign("orders", None, OffsetSpec(), cluster.now_ms)
    values_by_partition: dict[TopicPartition, list[bytes | None]] = {tp: [] for tp in cluster.logs}

    def read() -> None:
        cluster.step(consumer)
        for consumed in consumer.take_records():
            values_by_partition[consumed.tp].append(consumed.value)

    for number in range(80):
        producer = cluster.rng.choice(producers)
        if producer.transactions.state is not TransactionPhase.OPEN:
            producer.begin()
        producer.send(b"%d" % number, number % 2)
        producer.flush()
        match cluster.rng.randint(0, 5):
            case 0:
                producer.abort()
            case 1:
                producer.commit()
            case 2:
                read()
    for producer in producers:
        if producer.transactions.state is TransactionPhase.OPEN:
            producer.commit()
    ends = {tp: log.end_offset for tp, log in cluster.logs.items()}
    while consumer.fetch_positions() != ends:
        read()
    read()
    assert values_by_partition == cluster.committed()


@BOTH
def test_reading_to_the_end_ends_before_an_open_transaction(
    cluster: FakeTransactionCoordinator,
) -> None:
    done = Producer(cluster)
    is_open = Producer(cluster, transactional_id="shipping")
    done.run(b"1")
    is_open.begin()
    is_open.send(b"2")
    is_open.flush()
    done.run(b"3")
    consumer = ConsumerCore(
        BrokerExchange([1, 2, 3]), ConsumerSettings(isolation_level="read_committed")
    )
    consumer.assign("orders", [0], OffsetSpec(), cluster.now_ms)
    while not consumer.is_at_end():
        cluster.step(consumer)
    assert [consumed.value for consumed in consumer.take_records()] == [b"1"]


def test_an_empty_transactional_id_is_refused() -> None:
    with pytest.raises(UsageError, match="is empty"):
        ProducerSettings(transactional_id="")


def test_a_transactional_producer_needs_acknowledgements() -> None:
    with pytest.raises(UsageError, match="acks='all'"):
        ProducerSettings(transactional_id="billing", acks=1)
    with pytest.raises(UsageError, match="enable_idempotence=True"):
        ProducerSettings(transactional_id="billing", enable_idempotence=False)
