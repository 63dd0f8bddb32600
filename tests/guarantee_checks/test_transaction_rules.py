"""Each check of transactions fails for the error that it has to find."""

from __future__ import annotations

from dataclasses import replace

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.core.coordinators.transactions.records import state_record, tombstone
from kcluster.core.coordinators.transactions.transaction import (
    ProducerIdAndEpoch,
    State,
    TransactionMetadata,
)
from kcluster.guarantee_checks.observations import (
    InvariantViolated,
    ObservedBatch,
    ObservedRecord,
    ObservedReplica,
)
from kcluster.guarantee_checks.transaction_rules import (
    AbortedFilter,
    PartitionTransactions,
    ProducerEpochChecker,
    TransactionStateChecker,
)
from kcluster.wire.records.batches import CONTROL, TRANSACTIONAL
from kcluster.wire.records.markers import Marker

HERE = TopicPartition("payments", 0)
THERE = TopicPartition("payments", 1)
COMMIT = Marker(True, 0)
ABORT = Marker(False, 0)


def data(offset: int, producer: int = 7, epoch: int = 0) -> ObservedBatch:
    return ObservedBatch(
        base_offset=offset,
        last_offset=offset,
        leader_epoch=0,
        digest=0,
        producer_id=producer,
        producer_epoch=epoch,
        base_sequence=0,
        attributes=TRANSACTIONAL,
    )


def marker(offset: int, marker_type: Marker, producer: int = 7, epoch: int = 0) -> ObservedBatch:
    attributes = TRANSACTIONAL | CONTROL
    return ObservedBatch(
        base_offset=offset,
        last_offset=offset,
        leader_epoch=0,
        digest=0,
        producer_id=producer,
        producer_epoch=epoch,
        attributes=attributes,
        marker=marker_type,
    )


def log_of(*batches: ObservedBatch) -> PartitionTransactions:
    log = PartitionTransactions()
    for batch in batches:
        log.add_replicated_batch(batch, "here")
    return log


def replica(end: int, stable_end: int, open: dict[int, int]) -> ObservedReplica:
    return ObservedReplica(
        broker=1,
        incarnation=1,
        tp=HERE,
        topic_id=bytes(16),
        is_leader=False,
        leader_epoch=0,
        log_start_offset=0,
        log_end_offset=end,
        high_watermark=end,
        last_stable_offset=stable_end,
        open_transactions=open,
    )


def violates(rule: str) -> pytest.RaisesExc[InvariantViolated]:
    return pytest.RaisesExc(InvariantViolated, check=lambda error: error.rule == rule)


# --- the log of a partition -------------------------------------------------------------------


def test_last_stable_offset_stays_below_open_transactions() -> None:
    log = log_of(data(0), marker(1, COMMIT), data(2), data(3, producer=8))
    log.check_replica(replica(4, 2, {7: 2, 8: 3}), 4)
    with violates("TXN-3"):
        log.check_replica(replica(4, 3, {7: 2, 8: 3}), 4)


@pytest.mark.parametrize("open_transactions", [{}, {7: 1}, {7: 0, 8: 0}])
def test_a_replica_knows_the_open_transactions(open_transactions: dict[int, int]) -> None:
    log = log_of(data(0), data(1))
    log.check_replica(replica(2, 0, {7: 0}), 2)
    with violates("TXN-14"):
        log.check_replica(replica(2, 0, open_transactions), 2)


def test_a_replica_need_not_know_transactions_whose_records_are_deleted() -> None:
    log = log_of(data(0), data(1), data(2, producer=8))
    begun = replace(replica(3, 2, {8: 2}), log_start_offset=2)
    log.check_replica(begun, 3)
    log.check_replica(replace(begun, open_transactions={7: 0, 8: 2}), 3)
    with violates("TXN-14"):
        log.check_replica(replace(begun, open_transactions={7: 0}), 3)
    with violates("TXN-3"):
        log.check_replica(replace(begun, last_stable_offset=3), 3)


def test_markers_of_earlier_coordinators_are_refused() -> None:
    log = log_of(marker(0, Marker(True, 3)), marker(1, Marker(True, 3)))
    with violates("TXN-9"):
        log.add_replicated_batch(marker(2, Marker(True, 2)), "here")


def read(
    log: PartitionTransactions, batches: list[ObservedBatch], *aborted: tuple[int, int]
) -> None:
    aborted_filter = AbortedFilter(aborted)
    for batch in batches:
        log.check_fetched_batch(batch, aborted_filter, "here", is_empty=False)


def test_a_response_names_aborted_transactions_and_no_others() -> None:
    batches = [data(0), data(1, 8), marker(2, ABORT), data(3), marker(4, COMMIT, 8)]
    batches += [marker(5, COMMIT)]
    log = log_of(*batches)
    read(log, batches, (7, 0))
    read(log, batches[3:])
    with violates("TXN-4"):
        read(log, batches)
    with violates("TXN-4"):
        read(log, batches, (7, 0), (8, 1))


def test_a_response_has_no_records_of_open_transactions() -> None:
    log = log_of(data(0), marker(1, COMMIT), data(2))
    read(log, [data(0), marker(1, COMMIT)])
    with violates("TXN-3"):
        read(log, [data(2)])


# --- the coordinator --------------------------------------------------------------------------


def store(
    transactions: TransactionStateChecker,
    state: State,
    *partitions: TopicPartition,
    id: str = "a",
    producer: int = 7,
    epoch: int = 0,
) -> None:
    stored = state_record(
        id,
        TransactionMetadata(
            ProducerIdAndEpoch(producer, epoch), 1_000, state, 0, frozenset(partitions)
        ),
    )
    transactions.check_state_records([ObservedRecord(0, stored.key, 0, False, stored.value)])


@pytest.fixture
def checker() -> TransactionStateChecker:
    """Producer 7 has an open transaction in two partitions."""
    checker = TransactionStateChecker()
    store(checker, State.EMPTY)
    store(checker, State.ONGOING, HERE, THERE)
    checker.check_batch(HERE, data(0), "here")
    return checker


def test_a_transaction_is_decided_marked_and_completed(checker: TransactionStateChecker) -> None:
    store(checker, State.PREPARE_COMMIT, HERE, THERE)
    assert checker.describe_open() == "a is in PrepareCommit"
    checker.check_batch(HERE, marker(1, COMMIT), "here")
    checker.check_batch(THERE, marker(1, COMMIT), "there")
    store(checker, State.COMPLETE_COMMIT)
    assert not checker.describe_open()
    deletion = tombstone("a", 0)
    checker.check_state_records([ObservedRecord(0, deletion.key, 0, True, deletion.value)])


def test_a_complete_transaction_has_all_its_markers(checker: TransactionStateChecker) -> None:
    store(checker, State.PREPARE_COMMIT, HERE, THERE)
    checker.check_batch(HERE, marker(1, COMMIT), "here")
    with violates("TXN-1"):
        store(checker, State.COMPLETE_COMMIT)


def test_a_marker_says_what_was_decided(checker: TransactionStateChecker) -> None:
    with violates("TXN-1"):
        checker.check_batch(HERE, marker(1, ABORT), "here")
    store(checker, State.PREPARE_COMMIT, HERE, THERE)
    with violates("TXN-1"):
        checker.check_batch(HERE, marker(1, ABORT), "here")
    with violates("TXN-1"):
        checker.check_batch(HERE, marker(1, COMMIT, epoch=1), "here")


def test_a_transaction_loses_no_partition(checker: TransactionStateChecker) -> None:
    with violates("TXN-1"):
        store(checker, State.PREPARE_COMMIT, HERE)


def test_a_decision_is_carried_out_once(checker: TransactionStateChecker) -> None:
    with violates("TXN-2"):
        store(checker, State.COMPLETE_COMMIT, HERE, THERE)
    store(checker, State.PREPARE_ABORT, HERE, THERE)
    with violates("TXN-2"):
        store(checker, State.PREPARE_COMMIT, HERE, THERE)


def test_epochs_belong_to_one_id_and_rise_by_one(checker: TransactionStateChecker) -> None:
    with violates("TXN-8"):
        store(checker, State.PREPARE_ABORT, HERE, THERE, epoch=2)
    with violates("TXN-8"):
        store(checker, State.EMPTY, id="b")
    with violates("TXN-8"):
        store(checker, State.EMPTY, id="b", producer=8, epoch=32767)


def test_a_decision_may_have_the_next_epoch(checker: TransactionStateChecker) -> None:
    store(checker, State.PREPARE_COMMIT, HERE, THERE, epoch=1)
    checker.check_batch(HERE, data(1), "here")
    with violates("TXN-6"):
        checker.check_batch(HERE, data(2, epoch=1), "here")
    checker.check_batch(HERE, marker(3, COMMIT, epoch=1), "here")
    checker.check_batch(THERE, marker(1, COMMIT, epoch=1), "there")
    store(checker, State.COMPLETE_COMMIT, producer=9)
    with violates("TXN-1"):
        checker.check_batch(HERE, marker(4, COMMIT, epoch=1), "here")


def test_records_enter_only_transactions_of_the_coordinator(
    checker: TransactionStateChecker,
) -> None:
    store(checker, State.PREPARE_ABORT, HERE, THERE, epoch=1)
    checker.check_batch(HERE, data(1), "here")
    checker.check_batch(HERE, marker(2, ABORT, epoch=1), "here")
    with violates("TXN-6"):
        checker.check_batch(HERE, data(3), "here")
    with violates("TXN-6"):
        checker.check_batch(THERE, data(3, producer=9), "there")


def test_one_producer_has_an_epoch() -> None:
    epoch_checker = ProducerEpochChecker()
    epoch_checker.check_init_response((7, 0), "first", 10)
    epoch_checker.check_init_response((7, 0), "first", 20)
    with violates("TXN-8"):
        epoch_checker.check_init_response((7, 0), "second", 30)


def test_a_fenced_producer_ends_no_transaction() -> None:
    epoch_checker = ProducerEpochChecker()
    epoch_checker.check_init_response((7, 0), "first", 10)
    epoch_checker.check_init_response((7, 1), "second", 20)
    epoch_checker.check_not_fenced((7, 0), 20)
    epoch_checker.check_not_fenced((7, 1), 30)
    with violates("TXN-5"):
        epoch_checker.check_not_fenced((7, 0), 21)
