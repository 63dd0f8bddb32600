"""The operations of Admin on transactions. Each is a generator.

A transaction is open in two places: the transaction coordinator knows its transactional id and its
partitions, and the log of each partition knows its producer and first offset. If only the log knows
the transaction, the transaction hangs: nothing will end it, and consumers with read_committed stop
there.

Sources: KIP-664, Kafka's `TransactionsCommand`, `AbortTransactionHandler` and
`FenceProducersHandler`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final, cast

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.client_core import results as r
from kcluster.client_core.admin import Operation, SendRequest
from kcluster.client_core.coordinator_connection import NOT_YET
from kcluster.client_core.coordinator_operations import (
    FIRST_TIMEOUT_MS,
    TRANSACTIONS,
    find_coordinator,
    send_to_all_coordinators,
    send_to_coordinator,
    split_into_chunks,
)
from kcluster.client_core.operations import LastRetryError, raise_for_error, send_to_leaders, topics
from kcluster.client_core.partition_requests import build_request_topics
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.codec.message import Message
from kcluster.wire.messages import describe_producers as dp
from kcluster.wire.messages import describe_transactions as dt
from kcluster.wire.messages import init_producer_id as ip
from kcluster.wire.messages import list_transactions as lt
from kcluster.wire.messages import write_txn_markers as wm

FENCING_TIMEOUT_MS: Final = 30_000
"""Transaction timeout in the InitProducerId request that fences a producer.

No transaction follows. But the timeout must not be above the cluster's
`transaction.max.timeout.ms`, and in Apache Kafka it also limits how long the coordinator may take
to store the new epoch (`TransactionStateManager`)."""

PARTITIONS_PER_REQUEST: Final = 500
"""The most partitions in one DescribeProducers request. Each may have thousands of producers, and
other clients wait while a broker describes them. Kafka's `TransactionsCommand` has the same
limit."""

DESCRIBES_AT_ONCE: Final = 10
"""How many DescribeTransactions requests are in flight. Thousands would time out while they wait
for each other, and keep the brokers from serving other clients."""

OPEN_STATES: Final[frozenset[r.TransactionState]] = frozenset(
    {"Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"}
)

IdsByCoordinator = dict[int, list[str]]
"""Transactional ids by the broker id of their transaction coordinator."""


# --- transactional ids --------------------------------------------------------------------


def transactions() -> Operation[list[r.TransactionListing]]:
    """List all transactional ids, sorted.

    The list is always complete. Raises ApiError when some ids have no transaction coordinator until
    the operation times out, and with MESSAGE_TOO_LARGE when a broker of kcluster has more than
    20,000."""
    return _list_ids()


def _list_ids(states: Iterable[r.TransactionState] = ()) -> Operation[list[r.TransactionListing]]:
    """List the transactional ids in these states, or all."""
    request = lt.ListTransactionsRequest(state_filters=sorted(states))
    responses = yield from send_to_all_coordinators(TRANSACTIONS, request)
    listings = [
        r.TransactionListing(
            transactional_id=state.transactional_id,
            state=cast("r.TransactionState", state.transaction_state),
            producer_id=state.producer_id,
            coordinator=broker,
        )
        for broker, response in responses
        for state in response.transaction_states
    ]
    return sorted(listings, key=lambda listing: listing.transactional_id)


def describe_transactions(ids: Iterable[str] | None = None) -> Operation[list[r.Transaction]]:
    """Describe all transactional ids, or the ids in `ids` that exist, sorted."""
    if ids is None:
        return _describe(partial(_locate_matching, lambda _: True))
    return _describe(partial(_locate_named, frozenset(ids)))


def describe_open_transactions() -> Operation[list[r.Transaction]]:
    """Describe the transactional ids that have an open transaction, sorted.

    The brokers leave out the other ids, of which there may be millions."""
    descriptions = yield from _describe(partial(_locate_matching, lambda _: True, OPEN_STATES))
    return [transaction for transaction in descriptions if transaction.is_open]


def _locate_matching(
    is_wanted: Callable[[r.TransactionListing], bool], states: Iterable[r.TransactionState] = ()
) -> Operation[IdsByCoordinator]:
    located: IdsByCoordinator = {}
    for listing in (yield from _list_ids(states)):
        if is_wanted(listing):
            located.setdefault(listing.coordinator, []).append(listing.transactional_id)
    return located


def _locate_named(ids: frozenset[str]) -> Operation[IdsByCoordinator]:
    """Find the coordinators of these ids. The list of all ids is tried first, because
    FindCoordinator creates `__transaction_state`, and fails for an id that the user may not see."""
    try:
        return (yield from _locate_matching(lambda listing: listing.transactional_id in ids))
    except ApiError as error:
        if error.code is not ErrorCode.MESSAGE_TOO_LARGE:
            raise
    located: IdsByCoordinator = {}
    for id in sorted(ids):
        coordinator = yield from find_coordinator(TRANSACTIONS, id)
        located.setdefault(coordinator, []).append(id)
    return located


def _describe(locate: Callable[[], Operation[IdsByCoordinator]]) -> Operation[list[r.Transaction]]:
    """Describe the ids that `locate` finds.

    `locate` is run again when a coordinator has changed."""
    with LastRetryError() as reason:
        while True:
            ids_by_coordinator = yield from locate()
            parts = split_into_chunks(ids_by_coordinator)
            requests = [
                SendRequest(
                    broker, dt.DescribeTransactionsRequest(chunk), timeout_ms=FIRST_TIMEOUT_MS
                )
                for broker, chunk in parts
            ]
            responses: list[Any] = []
            for first in range(0, len(requests), DESCRIBES_AT_ONCE):
                next_responses = yield requests[first : first + DESCRIBES_AT_ONCE]
                responses += next_responses
            if None in responses:
                yield from reason.record_and_back_off(ErrorCode.COORDINATOR_NOT_AVAILABLE)
                continue
            states = [
                (state, broker)
                for (broker, _), response in zip(parts, responses, strict=True)
                for state in response.transaction_states
            ]
            codes = {state.error_code for state, _ in states}
            if moved := codes & NOT_YET:
                yield from reason.record_and_back_off(min(moved))
                continue
            # An id that was listed may have expired since.
            for code in codes - {ErrorCode.TRANSACTIONAL_ID_NOT_FOUND}:
                raise_for_error(code)
            results = [
                _to_transaction(state, broker) for state, broker in states if not state.error_code
            ]
            return sorted(results, key=lambda transaction: transaction.transactional_id)


def _to_transaction(state: dt.TransactionState, coordinator: int) -> r.Transaction:
    is_open = state.transaction_state in OPEN_STATES
    return r.Transaction(
        transactional_id=state.transactional_id,
        state=cast("r.TransactionState", state.transaction_state),
        producer_id=state.producer_id,
        producer_epoch=state.producer_epoch,
        timeout_ms=state.transaction_timeout_ms,
        started_ms=state.transaction_start_time_ms if is_open else None,
        coordinator=coordinator,
        partitions=sorted(
            TopicPartition(topic.topic, index)
            for topic in state.topics
            for index in topic.partitions
        ),
    )


def fence_producer(transactional_id: str) -> Operation[None]:
    """Fence the producer of a transactional id, and abort its open transaction.

    When this returns, consumers read past the transaction. A new producer can use the id at once.
    An id that does not exist is created, as in Kafka.

    A program with two-phase commit, such as Flink, may still finish the transaction when it is
    restarted. Aborting it loses the records that the program has checkpointed."""
    timeout_ms = FENCING_TIMEOUT_MS
    while True:
        request = ip.InitProducerIdRequest(
            transactional_id=transactional_id, transaction_timeout_ms=timeout_ms
        )
        response, _ = yield from send_to_coordinator(TRANSACTIONS, transactional_id, request)
        is_too_long = response.error_code == ErrorCode.INVALID_TRANSACTION_TIMEOUT
        if not is_too_long or timeout_ms == 1:
            raise_for_error(response.error_code, None, f"transactional id {transactional_id}")
            return
        timeout_ms //= 2


# --- transactions in logs -----------------------------------------------------------------


def open_transactions(
    partitions: Iterable[TopicPartition] | None = None,
) -> Operation[list[r.OpenTransaction]]:
    """The transactions that are open in the logs of these partitions, or of all that have a leader.
    They are sorted by partition and offset."""
    if partitions is None:
        partitions = yield from _all_online_partitions()
    requested_partitions = list(partitions)
    in_logs = yield from _describe_open_producers(requested_partitions)
    if not in_logs:
        return []
    producers = {producer.producer_id for _, producer in in_logs}
    locate = partial(
        _locate_matching, lambda listing: listing.producer_id in producers, OPEN_STATES
    )
    descriptions = yield from _describe(locate)
    descriptions_by_producer = {entry.producer_id: entry for entry in descriptions}
    results = []
    for tp, producer in in_logs:
        transaction = descriptions_by_producer.get(producer.producer_id)
        if transaction is not None and tp not in transaction.partitions:
            transaction = None
        results.append(_to_open_transaction(tp, producer, transaction))
    return (yield from _drop_ended_transactions(results))


def _drop_ended_transactions(
    candidates: list[r.OpenTransaction],
) -> Operation[list[r.OpenTransaction]]:
    """Leave out transactions that have ended since the leaders were asked. They would seem to hang,
    because their coordinator has forgotten their partitions."""
    unknown = [entry for entry in candidates if entry.transaction is None]
    partitions_to_recheck = {TopicPartition(entry.topic, entry.partition) for entry in unknown}
    rechecked = yield from _describe_open_producers(partitions_to_recheck)
    still_open = {
        (*tp, producer.producer_id, producer.current_txn_start_offset) for tp, producer in rechecked
    }
    return [
        entry
        for entry in candidates
        if entry.transaction is not None
        or (entry.topic, entry.partition, entry.producer_id, entry.first_offset) in still_open
    ]


def _to_open_transaction(
    tp: TopicPartition, producer: dp.ProducerState, transaction: r.Transaction | None
) -> r.OpenTransaction:
    return r.OpenTransaction(
        topic=tp.topic,
        partition=tp.partition,
        first_offset=producer.current_txn_start_offset,
        producer_id=producer.producer_id,
        producer_epoch=producer.producer_epoch,
        coordinator_epoch=producer.coordinator_epoch,
        last_timestamp=producer.last_timestamp,
        transaction=transaction,
    )


def _all_online_partitions() -> Operation[list[TopicPartition]]:
    return [
        TopicPartition(topic.name, partition.index)
        for topic in (yield from topics(internal=True))
        for partition in topic.partitions
        if partition.leader != NO_LEADER
    ]


def _describe_open_producers(
    partitions: Iterable[TopicPartition],
) -> Operation[list[tuple[TopicPartition, dp.ProducerState]]]:
    def build_describe_producers(of_leader: list[TopicPartition]) -> Message:
        topics = build_request_topics(of_leader, dp.TopicRequest, lambda tp: tp.partition)
        return dp.DescribeProducersRequest(topics=topics)

    results: dict[TopicPartition, tuple[Any, int]] = {}
    left = sorted(partitions)
    while left:
        results |= yield from send_to_leaders(
            left[:PARTITIONS_PER_REQUEST], build_describe_producers
        )
        left = left[PARTITIONS_PER_REQUEST:]
    in_logs = []
    for tp, (part, _) in results.items():
        producers = sorted(part.active_producers, key=lambda state: state.current_txn_start_offset)
        in_logs += [(tp, state) for state in producers if state.current_txn_start_offset >= 0]
    return in_logs


def abort_transaction(partition: TopicPartition, first_offset: int) -> Operation[None]:
    """End a hanging transaction: write an abort marker for it into the log of the partition.

    Raises ApiError with INVALID_TXN_STATE when no transaction begins at this offset, and when its
    transaction coordinator will still end it. `fence_producer` aborts such a transaction in all of
    its partitions."""
    about = f"the transaction at offset {first_offset} of {partition}"
    in_log = yield from open_transactions([partition])
    hanging = next((entry for entry in in_log if entry.first_offset == first_offset), None)
    if hanging is None:
        raise ApiError(ErrorCode.INVALID_TXN_STATE, f"{about} is not open")
    if hanging.transaction is not None:
        why = f"it belongs to transactional id {hanging.transaction.transactional_id}"
        raise ApiError(ErrorCode.INVALID_TXN_STATE, f"{about} does not hang: {why}")

    def build_abort_marker_request(tps: list[TopicPartition]) -> Message:
        marker = wm.WritableTxnMarker(
            producer_id=hanging.producer_id,
            producer_epoch=hanging.producer_epoch,
            transaction_result=False,
            topics=build_request_topics(tps, wm.WritableTxnMarkerTopic, lambda tp: tp.partition),
            # A producer without a marker has the epoch -1, which leaders would refuse.
            coordinator_epoch=max(hanging.coordinator_epoch, 0),
        )
        return wm.WriteTxnMarkersRequest(markers=[marker])

    yield from send_to_leaders(
        [partition],
        build_abort_marker_request,
        topics_of=lambda response: response.markers[0].topics,
    )
