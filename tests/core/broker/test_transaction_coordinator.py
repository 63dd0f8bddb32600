"""Transactions through brokers: the coordinator, and the leaders to which it sends markers."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from kcluster.basics.limits import LIMITS
from kcluster.core import purgatory
from kcluster.core.broker.apis import list_transactions
from kcluster.core.broker.inter_broker_client import RESPONSE_MS
from kcluster.core.broker.transactional_requests import BUSY_MS
from kcluster.core.coordinators.transactions.markers import RETRY_MS
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch
from kcluster.core.event_rate_limit import PERIOD_MS, SHOWN
from kcluster.core.metadata import records as r
from kcluster.core.traces import (
    TransactionAborted,
    TransactionCommitted,
    TransactionsEnded,
    TransactionTimedOut,
)
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.messages.describe_transactions import DescribeTransactionsRequest
from kcluster.wire.messages.list_transactions import ListTransactionsRequest
from tests.support.core.broker.groups_harness import versions
from tests.support.core.broker.harness import TOPIC_ID
from tests.support.core.broker.transactions_harness import (
    ID,
    STATE,
    STATE_ID,
    TIMEOUT_MS,
    Transactions,
    add,
    end,
    errors,
    initialize,
)

FENCED = ErrorCode.PRODUCER_FENCED
OLD_FENCED = ErrorCode.INVALID_PRODUCER_EPOCH


@pytest.mark.parametrize("brokers", [1, 2, 3])
@pytest.mark.parametrize("commits", [True, False])
def test_a_transaction_ends_in_all_its_partitions(brokers: int, commits: bool) -> None:
    transactions = Transactions(brokers)
    producer = transactions.begin()
    assert transactions.ask(end(producer, commits=commits), 4).error_code == 0
    assert transactions.state() == ("COMPLETE_COMMIT" if commits else "COMPLETE_ABORT")
    assert errors(transactions.ask(add(producer, 1), 3)) == [0]


def test_a_few_transactions_are_reported_one_by_one_and_many_only_counted() -> None:
    transactions = Transactions()
    producer = transactions.begin()
    broker = transactions.harness[1]
    for number in range(SHOWN + 5):
        transactions.ask(end(producer, commits=number != 1), 4)
        transactions.ask(add(producer, 1), 3)
    assert broker.traced(TransactionAborted) == [TransactionAborted(ID, 1)]
    committed = broker.traced(TransactionCommitted)
    assert committed == [TransactionCommitted(ID, 2)] + [TransactionCommitted(ID, 1)] * (SHOWN - 2)
    transactions.harness.wait(2 * PERIOD_MS)
    assert broker.traced(TransactionsEnded) == [TransactionsEnded(5, 0)]


@pytest.mark.parametrize("version", versions(22))
def test_each_new_producer_fences_the_one_before(version: int) -> None:
    transactions = Transactions()
    old = transactions.ask(initialize(), version)
    new = transactions.ask(initialize(), version)
    assert (new.producer_id, new.producer_epoch) == (old.producer_id, old.producer_epoch + 1)
    if version >= 3:
        zombie = ProducerIdAndEpoch(old.producer_id, old.producer_epoch)
        refused = transactions.ask(initialize(zombie), version)
        assert refused.error_code == (FENCED if version >= 4 else OLD_FENCED)
        assert refused.producer_id == -1


def test_the_first_producer_of_a_cluster_is_fenced_like_any_other() -> None:
    """TXN-5. Its producer id is 0."""
    transactions = Transactions()
    transactions.first_producer_id = 0
    old = transactions.begin()
    transactions.begin()
    assert transactions.ask(initialize(old), 5).error_code == FENCED
    assert transactions.state() == "ONGOING"


@pytest.mark.parametrize("producer", [ProducerIdAndEpoch(-1, 0), ProducerIdAndEpoch(1000, -1)])
def test_a_request_with_only_an_id_or_only_an_epoch_fences_nobody(
    producer: ProducerIdAndEpoch,
) -> None:
    transactions = Transactions()
    transactions.begin()
    assert transactions.ask(initialize(producer), 5).error_code == ErrorCode.INVALID_REQUEST
    assert transactions.state() == "ONGOING"


def test_a_commit_whose_outcome_is_unknown_gives_the_producer_no_next_epoch() -> None:
    """TXN-8. The decision may be lost, and the epoch may then go to another producer."""
    transactions = Transactions(2)
    producer = transactions.begin()
    transactions.harness[1].send_request(end(producer), 5)
    transactions.harness.wires.clear()
    transactions.coordinate(2)
    response = transactions.harness[1].answer()
    assert (response.error_code, response.producer_epoch) == (ErrorCode.NOT_COORDINATOR, -1)


@pytest.mark.parametrize(
    ("version", "error"), [(4, ErrorCode.INVALID_TXN_STATE), (5, ErrorCode.TRANSACTION_ABORTABLE)]
)
def test_a_broker_learns_which_partitions_are_in_a_transaction(
    version: int, error: ErrorCode
) -> None:
    """Unlike a client, it may ask about an internal topic."""
    transactions = Transactions()
    producer = transactions.begin()
    assert errors(transactions.ask(add(producer, 0, verifies=True), version)) == [0]
    internal = add(producer, 0, topic=STATE.topic, verifies=True)
    assert errors(transactions.ask(internal, version)) == [error]


@pytest.mark.parametrize("version", versions(24))
def test_a_fenced_producer_adds_no_partitions(version: int) -> None:
    transactions = Transactions()
    old = transactions.begin()
    assert transactions.ask(initialize(), 5).error_code == 0
    refused = transactions.ask(add(old, 0, 1), version)
    assert errors(refused) == [FENCED if version >= 2 else OLD_FENCED] * 2


@pytest.mark.parametrize("version", versions(26))
def test_a_fenced_producer_ends_no_transaction(version: int) -> None:
    transactions = Transactions()
    old = transactions.begin()
    transactions.ask(initialize(), 5)
    refused = transactions.ask(end(old), version)
    assert refused.error_code == (FENCED if version >= 2 else OLD_FENCED)


def test_one_unknown_partition_means_that_none_is_added() -> None:
    transactions = Transactions()
    initialized = transactions.ask(initialize(), 5)
    producer = ProducerIdAndEpoch(initialized.producer_id, initialized.producer_epoch)
    unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    untouched = ErrorCode.OPERATION_NOT_ATTEMPTED
    assert errors(transactions.ask(add(producer, 0, 9), 3)) == [untouched, unknown]
    internal = transactions.ask(add(producer, 0, topic="__consumer_offsets"), 3)
    assert errors(internal) == [ErrorCode.TOPIC_AUTHORIZATION_FAILED]
    assert transactions.state() == "EMPTY"


def test_an_empty_transactional_id_is_refused() -> None:
    transactions = Transactions()
    producer = ProducerIdAndEpoch(7, 0)
    requests = initialize(), add(producer, 0), end(producer)
    requests[0].transactional_id = requests[2].transactional_id = ""
    requests[1].v3_and_below_transactional_id = ""
    assert transactions.ask(requests[0], 5).error_code == ErrorCode.INVALID_REQUEST
    assert errors(transactions.ask(requests[1], 3)) == [ErrorCode.INVALID_REQUEST]
    assert transactions.ask(requests[2], 4).error_code == ErrorCode.INVALID_REQUEST


def test_only_the_coordinator_answers() -> None:
    transactions = Transactions(2)
    producer = transactions.begin()
    refusal = ErrorCode.NOT_COORDINATOR
    assert transactions.ask(initialize(), 5, to=2).error_code == refusal
    assert errors(transactions.ask(add(producer, 0), 3, to=2)) == [refusal]
    assert transactions.ask(end(producer), 4, to=2).error_code == refusal


def test_the_next_coordinator_ends_what_was_decided() -> None:
    """TXN-2. The first coordinator is killed before any marker has left."""
    transactions = Transactions(3)
    harness = transactions.harness
    producer = transactions.begin()
    harness[1].send_request(end(producer), 4, 99, 99)
    harness.deliver(drop=lambda source, target, message: isinstance(message, bus.KafkaRequest))
    assert harness[1].answer().error_code == 0
    harness.kill(1)
    transactions.coordinate(2, isr=[2, 3])
    # Partition 0 has no leader, so its marker waits.
    harness.wait(RETRY_MS)
    assert transactions.state(2) == "PREPARE_COMMIT"
    harness.commit_metadata(
        r.PartitionChanged(
            topic_id=TOPIC_ID,
            partition=0,
            replicas=[1, 2, 3],
            isr=[2, 3],
            leader=2,
            leader_epoch=1,
            partition_epoch=1,
        ),
        r.PartitionChanged(
            topic_id=TOPIC_ID,
            partition=1,
            replicas=[1, 2, 3],
            isr=[2, 3],
            leader=3,
            leader_epoch=0,
            partition_epoch=1,
        ),
    )
    harness.wait(2 * RETRY_MS)
    assert transactions.state(2) == "COMPLETE_COMMIT"


@pytest.mark.parametrize("kind", [bus.KafkaRequest, bus.KafkaResponse])
def test_a_lost_message_is_repeated(kind: type[bus.Message]) -> None:
    """TXN-7."""
    transactions = Transactions(2)
    harness = transactions.harness
    producer = transactions.begin()
    harness[1].send_request(end(producer), 4, 99, 99)
    harness.deliver(drop=lambda source, target, message: isinstance(message, kind))
    assert harness[1].answer().error_code == 0
    harness.wait(RESPONSE_MS - 10)
    assert transactions.state() == "PREPARE_COMMIT"
    harness.wait(RETRY_MS + 20)
    assert transactions.state() == "COMPLETE_COMMIT"


def test_the_death_of_a_leader_ends_the_wait_for_its_response() -> None:
    transactions = Transactions(3)
    harness = transactions.harness
    producer = transactions.begin()
    harness[1].send_request(end(producer), 4, 99, 99)
    harness.deliver(drop=lambda source, target, message: (source, target) == (1, 3))
    harness.kill(3)
    harness.commit_metadata(
        r.PartitionChanged(
            topic_id=STATE_ID,
            partition=0,
            replicas=[1, 2, 3],
            isr=[1, 2],
            leader=1,
            leader_epoch=0,
            partition_epoch=1,
        ),
        r.PartitionChanged(
            topic_id=TOPIC_ID,
            partition=0,
            replicas=[1, 2, 3],
            isr=[1, 2],
            leader=1,
            leader_epoch=0,
            partition_epoch=1,
        ),
        r.PartitionChanged(
            topic_id=TOPIC_ID,
            partition=1,
            replicas=[1, 2, 3],
            isr=[1, 2],
            leader=2,
            leader_epoch=1,
            partition_epoch=1,
        ),
    )
    harness.wait(2 * RETRY_MS)
    assert 2 * RETRY_MS < RESPONSE_MS
    assert transactions.state() == "COMPLETE_COMMIT"


def test_overdue_transactions_are_aborted_and_unused_ids_deleted() -> None:
    transactions = Transactions(transactional_id_expiration_ms="1800000")
    producer = transactions.begin()
    transactions.harness.wait(70_000)
    assert transactions.state() == "COMPLETE_ABORT"
    assert transactions.ask(end(producer), 4).error_code == FENCED
    transactions.harness.wait(3_600_000)
    response = transactions.ask(end(producer), 4)
    assert response.error_code == ErrorCode.INVALID_PRODUCER_ID_MAPPING


def test_many_overdue_transactions_are_aborted_in_portions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kcluster.core.broker.transactions.ABORTED_PER_TURN", 1)
    interval_ms = 2 * TIMEOUT_MS
    transactions = Transactions(
        transaction_abort_timed_out_transaction_cleanup_interval_ms=str(interval_ms)
    )
    for id in ("first", "second"):
        request = initialize()
        request.transactional_id = id
        initialized = transactions.ask(request, 5)
        begun = add(ProducerIdAndEpoch(initialized.producer_id, initialized.producer_epoch), 0)
        begun.v3_and_below_transactional_id = id
        assert errors(transactions.ask(begun, 3)) == [0]
    transactions.harness.wait(interval_ms + 100)
    [first, second] = transactions.harness[1].traced(TransactionTimedOut)
    assert (first.transactional_id, second.transactional_id) == ("first", "second")


def test_transactions_are_listed_and_described() -> None:
    """KIP-664."""
    transactions = Transactions(2)
    producer = transactions.begin()
    request = DescribeTransactionsRequest(transactional_ids=["pay", "other", ""])
    pay, other, nameless = transactions.ask(request, 0).transaction_states
    assert nameless.error_code == ErrorCode.INVALID_REQUEST
    assert other.error_code == ErrorCode.TRANSACTIONAL_ID_NOT_FOUND
    assert (pay.transaction_state, pay.producer_id) == ("Ongoing", producer.id)
    assert [(topic.topic, topic.partitions) for topic in pay.topics] == [("orders", [0, 1])]
    for elsewhere in transactions.ask(request, 0, to=2).transaction_states[:2]:
        assert elsewhere.error_code == ErrorCode.NOT_COORDINATOR
    assert transactions.ask(ListTransactionsRequest(), 2, to=2).transaction_states == []


def test_a_coordinator_that_is_loading_reports_no_transaction_as_missing() -> None:
    transactions = Transactions()
    transactions.begin()
    broker = transactions.harness[1]
    transactions.harness.commit_metadata(
        r.PartitionChanged(
            topic_id=STATE_ID,
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=1,
            partition_epoch=1,
        )
    )
    broker.send_request(DescribeTransactionsRequest(transactional_ids=[ID]), 0)
    [described] = broker.answer().transaction_states
    assert described.error_code == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    broker.send_request(ListTransactionsRequest(), 2)
    assert broker.answer().error_code == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS


def test_a_list_of_too_many_ids_needs_a_filter(monkeypatch: pytest.MonkeyPatch) -> None:
    bounded = msgspec.structs.replace(LIMITS, listed_transactional_ids=1)
    monkeypatch.setattr(list_transactions, "LIMITS", bounded)
    transactions = Transactions()
    transactions.begin()
    assert len(transactions.ask(ListTransactionsRequest(), 2).transaction_states) == 1
    second = initialize()
    second.transactional_id = "idle"
    transactions.ask(second, 5)
    assert transactions.ask(ListTransactionsRequest(), 2).error_code == ErrorCode.MESSAGE_TOO_LARGE
    filtered = transactions.ask(ListTransactionsRequest(state_filters=["Ongoing"]), 2)
    assert [transaction.transactional_id for transaction in filtered.transaction_states] == ["pay"]


def test_a_transaction_that_is_being_ended_has_the_partitions_without_a_marker() -> None:
    transactions = Transactions(2)
    harness = transactions.harness
    producer = transactions.begin()
    harness[1].send_request(end(producer), 4, 50, 50)
    harness.deliver(
        drop=lambda _, target, message: target == 2 and isinstance(message, bus.KafkaRequest)
    )
    harness[1].answers()
    harness[1].send_request(DescribeTransactionsRequest(transactional_ids=["pay"]), 0)
    [pay] = harness[1].answer().transaction_states
    assert pay.transaction_state == "PrepareCommit"
    assert [(topic.topic, topic.partitions) for topic in pay.topics] == [("orders", [1])]


@pytest.mark.parametrize(
    ("filters", "is_listed"),
    [
        ({}, True),
        ({"state_filters": ["Ongoing", "Dead"]}, True),
        ({"state_filters": ["Empty"]}, False),
        ({"producer_id_filters": [1000]}, True),
        ({"producer_id_filters": [7]}, False),
        ({"duration_filter": 0}, True),
        ({"duration_filter": 5_000}, False),
        ({"transactional_id_pattern": "p.*"}, True),
        ({"transactional_id_pattern": "p"}, False),
    ],
)
def test_listed_transactions_are_filtered(filters: dict[str, Any], is_listed: bool) -> None:
    transactions = Transactions()
    transactions.begin()
    transactions.harness.wait(1_000)
    listed = transactions.ask(ListTransactionsRequest(**filters), 2)
    assert listed.error_code == 0
    expected = ["pay"] if is_listed else []
    assert [transaction.transactional_id for transaction in listed.transaction_states] == expected


def test_a_list_names_states_that_do_not_exist_and_refuses_an_invalid_pattern() -> None:
    transactions = Transactions()
    request = ListTransactionsRequest(state_filters=["PrepareEpochFence", "Dead", "Unknown"])
    assert transactions.ask(request, 0).unknown_state_filters == ["Unknown"]
    request = ListTransactionsRequest(transactional_id_pattern="(")
    assert transactions.ask(request, 2).error_code == ErrorCode.INVALID_REGULAR_EXPRESSION


# --- requests for an id that is busy --------------------------------------------------------------


def test_a_request_waits_while_the_markers_of_the_last_transaction_are_written() -> None:
    transactions = Transactions(2)
    harness = transactions.harness
    producer = transactions.begin()
    harness[1].send_request(end(producer), 4, 50, 50)
    harness.deliver(drop=lambda source, target, message: isinstance(message, bus.KafkaResponse))
    assert harness[1].answer().error_code == 0
    for number, request in enumerate((add(producer, 0), end(producer), initialize()), 60):
        harness[1].send_request(request, 3, number, number)
    harness.wait(BUSY_MS - 1)
    assert harness[1].answers() == []
    harness.wait(1)
    busy = ErrorCode.CONCURRENT_TRANSACTIONS
    added, ended, initialized = harness[1].answers()
    assert (errors(added), ended.error_code, initialized.error_code) == ([busy], busy, busy)
    harness[1].send_request(add(producer, 0), 3, 70, 70)
    harness.wait(BUSY_MS - 1)
    assert harness[1].answers() == []


def test_any_number_of_producers_may_wait_for_the_same_id() -> None:
    transactions = Transactions()
    harness = transactions.harness
    transactions.begin()
    for number in range(50, 70):
        harness[1].send_request(initialize(), 5, number, number)
    harness.deliver()
    harness.wait(BUSY_MS - 1)
    responses = harness[1].answers()
    assert [response.error_code for response in responses] == [0] * 20
    assert [response.producer_epoch for response in responses] == list(range(2, 22))


def test_requests_that_wait_learn_that_another_broker_coordinates_now() -> None:
    transactions = Transactions(2)
    harness = transactions.harness
    producer = transactions.begin()
    harness[1].send_request(end(producer), 4, 50, 50)
    harness.deliver(drop=lambda source, target, message: isinstance(message, bus.KafkaResponse))
    harness[1].answers()
    harness[1].send_request(add(producer, 0), 3, 60, 60)
    transactions.coordinate(2)
    assert errors(harness[1].answer()) == [ErrorCode.NOT_COORDINATOR]


def test_an_empty_transaction_is_complete_at_once() -> None:
    """Its last record is appended while the broker deals with the commit of the one before."""
    transactions = Transactions()
    harness = transactions.harness
    initialized = transactions.ask(initialize(), 5)
    producer = ProducerIdAndEpoch(initialized.producer_id, initialized.producer_epoch)
    assert errors(transactions.ask(add(producer), 3)) == []
    harness[1].send_request(end(producer), 4, 50, 50)
    assert harness[1].answer().error_code == 0
    log = harness[1].core.replicas[STATE].log
    assert transactions.state() == "COMPLETE_COMMIT"
    assert log.high_watermark == log.log_end_offset


def test_the_requests_of_a_producer_keep_their_order() -> None:
    """librdkafka issue 4849: an abort that overtakes the first partition is a fatal error."""
    transactions = Transactions()
    harness = transactions.harness
    producer = transactions.begin()
    for number, (request, version) in enumerate(
        [(end(producer), 1), (add(producer, 0), 0), (end(producer, commits=False), 1)], 50
    ):
        harness[1].send_request(request, version, 50, number)
    # The first transaction is still being ended.
    assert len(harness[1].answers()) == 1
    harness.deliver()
    harness.wait(5)
    added, aborted = harness[1].answers()
    assert (errors(added), aborted.error_code) == ([0], 0)
    harness.wait(BUSY_MS)
    assert harness[1].answers() == []
    assert not harness[1].core.context.transactional_requests.by_id


def test_a_request_that_waits_for_too_long_lets_the_next_ones_wait() -> None:
    transactions = Transactions(2)
    harness = transactions.harness
    producer = transactions.begin()
    harness[1].send_request(end(producer), 1, 50, 50)
    harness.deliver(drop=lambda source, target, message: isinstance(message, bus.KafkaRequest))
    assert harness[1].answer().error_code == 0
    harness[1].send_request(add(producer, 0), 0, 51, 51)
    harness.wait(BUSY_MS // 2)
    harness[1].send_request(add(producer, 1), 0, 52, 52)
    harness.wait(BUSY_MS // 2 + 10)
    assert errors(harness[1].answer()) == [ErrorCode.CONCURRENT_TRANSACTIONS]
    harness.wait(BUSY_MS // 2)
    assert errors(harness[1].answer()) == [ErrorCode.CONCURRENT_TRANSACTIONS]
    assert not harness[1].core.context.transactional_requests.by_id


def test_a_request_behind_one_that_is_not_committed_waits_for_a_limited_time() -> None:
    transactions = Transactions(2)
    harness = transactions.harness
    producer = transactions.begin()
    harness[1].send_request(end(producer), 4, 50, 50)
    harness[1].send_request(add(producer, 0), 3, 51, 51)
    harness.wait(BUSY_MS, deliver=False)
    assert errors(harness[1].answer()) == [ErrorCode.CONCURRENT_TRANSACTIONS]


def test_a_request_that_may_not_wait_is_refused_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    transactions = Transactions(2)
    harness = transactions.harness
    producer = transactions.begin()
    monkeypatch.setattr(purgatory, "LIMITS", msgspec.structs.replace(LIMITS, purgatory_requests=0))
    harness[1].send_request(end(producer), 4, 50, 50)
    # This request would wait for the one before it.
    harness[1].send_request(add(producer, 0), 3, 51, 51)
    assert errors(harness[1].answer()) == [ErrorCode.CONCURRENT_TRANSACTIONS]
    harness.deliver(drop=lambda source, target, message: isinstance(message, bus.KafkaRequest))
    assert harness[1].answer().error_code == 0
    # This one would wait for the markers.
    harness[1].send_request(add(producer, 0), 3, 52, 52)
    assert errors(harness[1].answer()) == [ErrorCode.CONCURRENT_TRANSACTIONS]


def test_a_former_coordinator_does_not_confirm_a_transaction_of_its_successor() -> None:
    """TXN-1. With version 1 of the protocol, both transactions have the same producer epoch."""
    transactions = Transactions(3)
    producer = transactions.begin()
    harness = transactions.harness
    assert transactions.ask(end(producer), 4).error_code == 0
    assert transactions.ask(end(producer), 4).error_code == 0
    replicas = transactions.replicas
    harness.commit_metadata(
        r.PartitionChanged(
            topic_id=STATE_ID,
            partition=0,
            replicas=replicas,
            isr=[2, 3],
            leader=2,
            leader_epoch=1,
            partition_epoch=1,
        ),
        to=[2, 3],
    )
    transactions.settle()
    assert errors(transactions.ask(add(producer, 0), 3, to=2)) == [0]
    harness[1].send_request(end(producer), 4, 99, 99)
    transactions.settle()
    assert harness[1].answers() == []
    harness.send_metadata(1)
    transactions.settle()
    assert harness[1].answer().error_code == ErrorCode.NOT_COORDINATOR
    assert transactions.state(2) == "ONGOING"
