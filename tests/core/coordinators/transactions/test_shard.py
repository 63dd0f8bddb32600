"""The coordinator survives failures: lost answers, lost markers, lost records and lost leaders."""

from __future__ import annotations

import msgspec
import pytest

from kcluster.basics.limits import LIMITS
from kcluster.core.cluster_clock import ClockJump, ClusterClock
from kcluster.core.coordinators.shard import LOAD_WAIT_MS, ShardPhase
from kcluster.core.coordinators.transactions import markers, records, shard
from kcluster.core.coordinators.transactions.markers import RETRY_MS
from kcluster.core.coordinators.transactions.shard import TransactionSettings
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch, State
from kcluster.core.metadata import records as r
from kcluster.core.traces import ProducerFenced, TransactionTimedOut, Warned
from kcluster.errors import ApiError, ErrorCode
from tests.support.core.coordinators.fake_log import FakeShardLog
from tests.support.core.coordinators.transactions.harness import (
    A0,
    A1,
    B0,
    ID,
    PRODUCER,
    TIMEOUT_MS,
    TOPIC_IDS,
    WALL_MS,
    Coordinator,
    stored,
    successor,
)

BUSY = ErrorCode.CONCURRENT_TRANSACTIONS
STATES = [state for state in State if state is not State.DEAD]


def marked(coordinator: Coordinator) -> list[tuple[int, list[object], bool, int]]:
    """(leader, partitions, whether it commits, producer epoch) of each unanswered marker."""
    return [
        (
            marker.leader,
            list(marker.partitions),
            marker.marker.transaction_result,
            marker.marker.producer_epoch,
        )
        for marker in coordinator.markers
    ]


def test_a_transaction_from_its_first_partition_to_its_last_marker() -> None:
    coordinator = Coordinator()
    coordinator.initialize()
    [producer] = coordinator.commit()
    assert coordinator.add(A0, A1, producer=producer) == []
    assert coordinator.commit() == [ErrorCode.NONE]
    coordinator.add(B0, producer=producer)
    coordinator.commit()
    assert coordinator.end(commits=True, producer=producer) == []
    # No marker leaves before the decision is committed, because another one could still be made.
    assert coordinator.markers == []
    assert coordinator.ended == []
    assert coordinator.commit() == [ErrorCode.NONE]
    assert coordinator.ended == [(ID, 3, True)]
    assert marked(coordinator) == [(1, [A0, B0], True, 0), (2, [A1], True, 0)]
    assert {marker.marker.coordinator_epoch for marker in coordinator.markers} == {5}
    coordinator.markers.pop().answer(coordinator.turn)
    assert coordinator.last.state is State.PREPARE_COMMIT
    coordinator.answer_markers()
    assert coordinator.last.state is State.COMPLETE_COMMIT
    assert coordinator.last.partitions == frozenset()
    assert [
        transaction.state.name for transaction in coordinator.written if transaction is not None
    ] == [
        "EMPTY",
        "ONGOING",
        "ONGOING",
        "PREPARE_COMMIT",
        "COMPLETE_COMMIT",
    ]


def test_a_transaction_without_partitions_needs_no_markers() -> None:
    coordinator = Coordinator(stored(State.ONGOING, partitions=frozenset()))
    coordinator.end(commits=False)
    assert coordinator.commit() == [ErrorCode.NONE]
    assert coordinator.markers == []
    assert coordinator.last.state is State.COMPLETE_ABORT


# --- records that are not committed --------------------------------------------------------------


def test_until_a_record_is_committed_all_other_requests_are_repeated() -> None:
    coordinator = Coordinator(stored(State.EMPTY))
    coordinator.add(A0)
    assert coordinator.add(A0) == [BUSY]
    assert coordinator.end(commits=True) == [BUSY]
    assert coordinator.initialize() == [BUSY]
    coordinator.wait(TIMEOUT_MS)
    coordinator.answers()
    coordinator.shard.abort_overdue(coordinator.turn, 10)
    assert len(coordinator.written) == 2
    coordinator.commit()
    assert coordinator.add(A0) == [ErrorCode.NONE]


@pytest.mark.parametrize("event", ["init", "add", "end", "overdue", "unused"])
def test_a_failed_append_changes_nothing_and_may_be_repeated(event: str) -> None:
    """TXN-7, TXN-8. KAFKA-5351, KAFKA-7519: the id was stuck. KAFKA-9666: each failed fence raised
    the epoch."""
    settings = TransactionSettings(expiration_ms=TIMEOUT_MS)
    before = stored(State.COMPLETE_COMMIT if event == "unused" else State.ONGOING)
    coordinator = Coordinator(before, settings=settings)

    def act() -> object:
        match event:
            case "init":
                return coordinator.initialize()
            case "add":
                return coordinator.add(B0)
            case "end":
                return coordinator.end(commits=True)
            case "overdue":
                return coordinator.shard.abort_overdue(coordinator.turn, 10)
            case _:
                return coordinator.shard.expire_ids(coordinator.turn)

    coordinator.wait(TIMEOUT_MS)
    coordinator.log.failures = [ErrorCode.NOT_ENOUGH_REPLICAS] * 3
    for _ in range(3):
        assert act() in ([ErrorCode.COORDINATOR_NOT_AVAILABLE], None, False)
    assert coordinator.written == [before]
    act()
    coordinator.commit()
    assert len(coordinator.written) == 2
    raised = 1 if event in ("init", "overdue") else 0
    if event != "unused":
        assert coordinator.last.producer == ProducerIdAndEpoch(PRODUCER.id, PRODUCER.epoch + raised)


def test_a_transaction_is_completed_once_and_not_before_its_record_can_be_written() -> None:
    """TXN-2, TXN-7. KAFKA-10080: the record was written twice."""
    coordinator = Coordinator(stored(State.ONGOING))
    coordinator.end(commits=True)
    coordinator.commit()
    coordinator.log.failures = [ErrorCode.NOT_ENOUGH_REPLICAS] * 2
    coordinator.answer_markers()
    assert coordinator.last.state is State.PREPARE_COMMIT
    coordinator.wait(3 * RETRY_MS)
    coordinator.commit()
    coordinator.wait(10 * RETRY_MS)
    assert [
        transaction.state for transaction in coordinator.written[1:] if transaction is not None
    ] == [
        State.PREPARE_COMMIT,
        State.COMPLETE_COMMIT,
    ]
    assert coordinator.markers == []


def test_a_decision_that_is_late_is_carried_out() -> None:
    """TXN-2. The producer does not know the outcome, and learns it when it repeats its request."""
    coordinator = Coordinator(stored(State.ONGOING))
    coordinator.end(commits=True)
    coordinator.wait(shard.COMMIT_TIMEOUT_MS)
    assert coordinator.answers() == [ErrorCode.COORDINATOR_NOT_AVAILABLE]
    assert coordinator.commit() == []
    assert coordinator.end(commits=True) == [BUSY]
    coordinator.answer_markers()
    coordinator.commit()
    assert coordinator.end(commits=True) == []
    assert coordinator.commit() == [ErrorCode.NONE]


def test_a_decision_that_may_be_lost_sends_no_markers() -> None:
    """TXN-1. The next coordinator may not have it, and then aborts the transaction."""
    coordinator = Coordinator(stored(State.ONGOING))
    coordinator.end(commits=True)
    coordinator.log.depose(coordinator.turn)
    assert coordinator.answers() == [ErrorCode.NOT_COORDINATOR]
    assert coordinator.markers == []


@pytest.mark.parametrize("state", [State.PREPARE_COMMIT, State.PREPARE_ABORT])
def test_no_partition_is_verified_for_a_transaction_that_is_decided(state: State) -> None:
    """TXN-6. The partition may have its marker already."""
    coordinator = Coordinator(stored(state))
    with pytest.raises(ApiError, match="CONCURRENT_TRANSACTIONS"):
        coordinator.shard.partitions_of(ID, PRODUCER)


# --- markers ----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "error",
    [
        None,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.REQUEST_TIMED_OUT,
        ErrorCode.KAFKA_STORAGE_ERROR,
        ErrorCode.NOT_ENOUGH_REPLICAS,
        ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    ],
)
def test_a_marker_that_is_not_written_is_sent_again_to_the_leader_of_then(
    error: ErrorCode | None,
) -> None:
    """TXN-7. KAFKA-9749: KAFKA_STORAGE_ERROR ended the retries."""
    coordinator = Coordinator(stored(State.PREPARE_ABORT))
    first, second = coordinator.markers
    assert (first.leader, second.leader) == (1, 2)
    coordinator.markers = []
    second.answer(coordinator.turn)
    if error is None:
        first.done(coordinator.turn, None)
    else:
        first.answer(coordinator.turn, error)
    coordinator.lead(A0, 3)
    assert coordinator.markers == []
    coordinator.wait(RETRY_MS)
    assert marked(coordinator) == [(3, [A0], False, PRODUCER.epoch)]
    coordinator.answer_markers()
    assert coordinator.last.state is State.COMPLETE_ABORT


def test_markers_wait_for_a_leader_but_not_for_a_deleted_topic() -> None:
    """KAFKA-5202."""
    coordinator = Coordinator(stored(State.ONGOING, partitions=frozenset({A0, B0})))
    coordinator.lead(A0, -1)
    coordinator.image.replay(r.TopicDeleted(TOPIC_IDS["b"]))
    coordinator.end(commits=True)
    coordinator.commit()
    coordinator.wait(10 * RETRY_MS)
    assert coordinator.markers == []
    assert coordinator.last.state is State.PREPARE_COMMIT
    coordinator.lead(A0, 2)
    coordinator.wait(RETRY_MS)
    assert marked(coordinator) == [(2, [A0], True, PRODUCER.epoch)]
    coordinator.answer_markers()
    assert coordinator.last.state is State.COMPLETE_COMMIT


def test_the_next_transaction_is_described_with_its_own_partitions() -> None:
    """An administrator aborts a transaction as hanging if its partition is not listed."""
    coordinator = Coordinator(stored(State.PREPARE_COMMIT))
    coordinator.answer_markers()
    coordinator.commit()
    coordinator.add(B0)
    described = coordinator.shard.describe(ID)
    assert described is not None
    assert described.partitions == {B0}


def test_the_number_of_unanswered_marker_requests_is_limited(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(markers, "REQUESTS_MAX", 2)
    open_one = stored(State.PREPARE_COMMIT, partitions=frozenset({A0}))
    batch = [records.state_record(f"id-{number}", open_one) for number in range(5)]
    coordinator = Coordinator(log=FakeShardLog(batch, 5))
    coordinator.commit()
    responded = 0
    while coordinator.markers:
        assert len(coordinator.markers) <= 2
        coordinator.markers.pop(0).answer(coordinator.turn)
        responded += 1
    assert responded == 5
    assert len(coordinator.log.records) == 15


def test_a_producer_cannot_take_its_id_back_while_its_successor_has_to_retry() -> None:
    """TXN-5."""
    coordinator = Coordinator(stored(State.ONGOING))
    coordinator.initialize()
    assert coordinator.commit() == [BUSY]
    coordinator.answer_markers()
    coordinator.commit()
    assert coordinator.initialize(PRODUCER) == [ErrorCode.PRODUCER_FENCED]


# --- the next coordinator -------------------------------------------------------------------------


@pytest.mark.parametrize("state", STATES)
def test_the_next_coordinator_goes_on_in_every_state(state: State) -> None:
    """TXN-1, TXN-2. KAFKA-5131: it sent no markers."""
    coordinator = successor(Coordinator(stored(state)))
    if state in (State.PREPARE_COMMIT, State.PREPARE_ABORT):
        commits = state is State.PREPARE_COMMIT
        coordinator.commit()
        assert marked(coordinator) == [(1, [A0], commits, 3), (2, [A1], commits, 3)]
        coordinator.answer_markers()
        assert coordinator.last.state is (
            State.COMPLETE_COMMIT if commits else State.COMPLETE_ABORT
        )
        coordinator.commit()
    else:
        assert coordinator.markers == []
    if state is not State.ONGOING:
        coordinator.add(A0)
        assert coordinator.commit() == [ErrorCode.NONE]
    coordinator.end(commits=True)
    assert coordinator.commit() == [ErrorCode.NONE]


def test_the_next_coordinator_sends_markers_only_after_a_record_of_its_own_is_committed() -> None:
    """TXN-1. Before that, its predecessor may lead again with the transaction complete."""
    decided = stored(State.PREPARE_COMMIT)
    log = FakeShardLog([records.state_record(ID, decided)], 1)
    log.failures = [ErrorCode.NOT_ENOUGH_REPLICAS] * 2
    coordinator = Coordinator(log=log)
    coordinator.wait(2 * RETRY_MS)
    assert coordinator.written == [decided, decided]
    assert coordinator.markers == []
    coordinator.commit()
    assert len(coordinator.markers) == 2


def test_the_next_coordinator_ends_the_transaction_in_all_its_partitions() -> None:
    """TXN-1. Redpanda issue 6018: it knew only the partitions that were added later."""
    first = Coordinator()
    first.initialize()
    [producer] = first.commit()
    first.add(A0, producer=producer)
    first.commit()
    second = successor(first)
    second.add(B0, producer=producer)
    second.commit()
    second.end(commits=True, producer=producer)
    second.commit()
    assert [marker.partitions for marker in second.markers] == [[A0, B0]]


@pytest.mark.parametrize("state", STATES)
def test_a_coordinator_that_is_replaced_answers_and_sends_nothing_more(state: State) -> None:
    coordinator = Coordinator(stored(state))
    late = list(coordinator.markers)
    coordinator.initialize()
    coordinator.log.depose(coordinator.turn)
    coordinator.shard.close(coordinator.turn)
    expected = [] if late else [ErrorCode.NOT_COORDINATOR]
    assert coordinator.answers() == expected
    length = len(coordinator.log.records)
    for marker in late:
        marker.answer(coordinator.turn, ErrorCode.REQUEST_TIMED_OUT)
    coordinator.markers = []
    coordinator.wait(10 * RETRY_MS)
    coordinator.shard.abort_overdue(coordinator.turn, 10)
    assert (coordinator.markers, len(coordinator.log.records)) == ([], length)
    assert coordinator.add(A0) == [ErrorCode.NOT_COORDINATOR]
    assert coordinator.deadlines.count == 0


def test_a_coordinator_that_is_replaced_repeats_no_marker() -> None:
    coordinator = Coordinator(stored(State.PREPARE_COMMIT))
    coordinator.answer_markers(ErrorCode.NOT_ENOUGH_REPLICAS)
    coordinator.shard.close(coordinator.turn)
    assert coordinator.deadlines.count == 0
    coordinator.wait(RETRY_MS)
    assert coordinator.markers == []


def test_a_coordinator_that_is_replaced_stops_storing_a_loaded_decision() -> None:
    log = FakeShardLog([records.state_record(ID, stored(State.PREPARE_COMMIT))], 1)
    log.failures = [ErrorCode.NOT_ENOUGH_REPLICAS]
    coordinator = Coordinator(log=log)
    coordinator.shard.close(coordinator.turn)
    coordinator.wait(RETRY_MS)
    assert len(log.records) == 1


def test_the_next_coordinator_confirms_a_repeated_commit_also_when_it_imitates_kafka() -> None:
    """A producer that is refused would write its records a second time."""
    committed = stored(State.COMPLETE_COMMIT, previous_producer_id=PRODUCER.id)
    coordinator = Coordinator(committed, settings=TransactionSettings(like_kafka=(4, 3)))
    before_commit = ProducerIdAndEpoch(PRODUCER.id, PRODUCER.epoch - 1)
    assert coordinator.end_2(commits=True, producer=before_commit) == [PRODUCER]


@pytest.mark.parametrize("state", STATES)
def test_a_coordinator_that_is_loading_decides_nothing(state: State) -> None:
    log = FakeShardLog([records.state_record(ID, stored(state))])
    coordinator = Coordinator(log=log)
    assert coordinator.shard.phase is ShardPhase.LOADING
    coordinator.pass_time(TransactionSettings().expiration_ms)
    assert coordinator.end(commits=True) == []
    coordinator.shard.abort_overdue(coordinator.turn, 10)
    assert not coordinator.shard.expire_ids(coordinator.turn)
    coordinator.wait(LOAD_WAIT_MS)
    assert coordinator.answers() == [ErrorCode.COORDINATOR_LOAD_IN_PROGRESS]
    assert (coordinator.markers, len(log.records)) == ([], 1)


def test_a_busy_id_keeps_only_the_last_request_that_waits() -> None:
    """Clients repeat their requests for as long as a partition of the transaction has no leader."""
    coordinator = Coordinator(stored(State.PREPARE_COMMIT))
    error_codes: list[int] = []
    for number in range(3):
        coordinator.shard.when_idle(ID, lambda turn, number=number: error_codes.append(number))
    coordinator.answer_markers()
    coordinator.commit()
    assert error_codes == [2]
    # The request is not tried again when the id is idle for the next time.
    coordinator.add(A0)
    coordinator.commit()
    assert error_codes == [2]


# --- after a restore --------------------------------------------------------------------------


@pytest.mark.parametrize("state", STATES)
def test_a_restore_fences_all_producers_from_before(state: State) -> None:
    """TXN-5. The snapshot may lack records of their transactions, and epochs that they have got
    since, so the next producer gets a new id."""
    coordinator = Coordinator(stored(state), fenced=PRODUCER.id + 1)
    coordinator.commit()
    for epoch in (PRODUCER.epoch, PRODUCER.epoch + 1):
        old = ProducerIdAndEpoch(PRODUCER.id, epoch)
        assert coordinator.add(A0, producer=old) == [ErrorCode.PRODUCER_FENCED]
        for commits in (True, False):
            assert coordinator.end(commits=commits, producer=old) == [ErrorCode.PRODUCER_FENCED]
            assert coordinator.end_2(commits=commits, producer=old) == [ErrorCode.PRODUCER_FENCED]
        assert coordinator.initialize(old) == [ErrorCode.PRODUCER_FENCED]
    coordinator.answer_markers()
    coordinator.commit()
    coordinator.initialize()
    assert coordinator.commit() == [ProducerIdAndEpoch(100, 0)]
    assert coordinator.initialize(PRODUCER) == [ErrorCode.PRODUCER_FENCED]
    assert coordinator.add(A0, producer=ProducerIdAndEpoch(100, 0)) == []


def test_a_restore_aborts_open_transactions_at_once() -> None:
    coordinator = Coordinator(stored(State.ONGOING), fenced=PRODUCER.id + 1)
    assert coordinator.turn.traces == [ProducerFenced(ID)]
    coordinator.commit()
    assert marked(coordinator) == [
        (1, [A0], False, PRODUCER.epoch + 1),
        (2, [A1], False, PRODUCER.epoch + 1),
    ]


def test_after_a_restore_a_new_producer_first_aborts_the_transaction_that_is_still_open() -> None:
    """TXN-7. Nobody would end it after the id has got another producer id."""
    log = FakeShardLog([records.state_record(ID, stored(State.ONGOING))], 1)
    log.failures = [ErrorCode.NOT_ENOUGH_REPLICAS]
    coordinator = Coordinator(log=log, fenced=PRODUCER.id + 1)
    coordinator.initialize()
    assert coordinator.commit() == [BUSY]
    assert [marker.partitions for marker in coordinator.markers] == [[A0], [A1]]
    assert coordinator.initialize() == [BUSY]


@pytest.mark.parametrize(("id", "error"), [(0, ErrorCode.PRODUCER_FENCED), (10, ErrorCode.NONE)])
def test_a_restore_fences_the_first_producer_id_and_not_the_first_one_after_it(
    id: int, error: ErrorCode
) -> None:
    """TXN-5."""
    producer = ProducerIdAndEpoch(id, 0)
    coordinator = Coordinator(stored(State.EMPTY, producer=producer), fenced=10)
    assert (coordinator.add(A0, producer=producer) or coordinator.commit()) == [error]


# --- time -------------------------------------------------------------------------------------


def test_a_transaction_that_lasts_too_long_is_aborted_and_its_producer_fenced() -> None:
    """TXN-5. KAFKA-6119: the epoch stayed."""
    coordinator = Coordinator(stored(State.EMPTY), version=1)
    coordinator.add(A0)
    coordinator.commit()
    coordinator.wait(TIMEOUT_MS - 1)
    coordinator.shard.abort_overdue(coordinator.turn, 10)
    assert coordinator.last.state is State.ONGOING
    coordinator.wait(1)
    coordinator.shard.abort_overdue(coordinator.turn, 10)
    assert coordinator.turn.traces == [TransactionTimedOut(ID, TIMEOUT_MS)]
    coordinator.commit()
    assert marked(coordinator) == [(1, [A0], False, PRODUCER.epoch + 1)]
    assert coordinator.ended == []
    assert coordinator.end(commits=True) == [ErrorCode.PRODUCER_FENCED]
    coordinator.answer_markers()
    coordinator.commit()
    assert coordinator.initialize(PRODUCER) == [ErrorCode.PRODUCER_FENCED]
    coordinator.initialize()
    assert coordinator.commit() == [ProducerIdAndEpoch(PRODUCER.id, PRODUCER.epoch + 2)]


@pytest.mark.parametrize(
    ("started_ms", "left_ms"),
    [(WALL_MS - TIMEOUT_MS // 2, TIMEOUT_MS // 2), (WALL_MS + 10**9, TIMEOUT_MS), (0, 0)],
)
def test_the_next_coordinator_counts_the_rest_of_the_timeout(started_ms: int, left_ms: int) -> None:
    """But no more than the whole, even if the clock was changed meanwhile (KAFKA-8803)."""
    coordinator = Coordinator(stored(State.ONGOING, started_ms=started_ms))
    if left_ms:
        coordinator.wait(left_ms - 1)
        coordinator.shard.abort_overdue(coordinator.turn, 10)
        assert coordinator.last.state is State.ONGOING
        coordinator.wait(1)
    coordinator.shard.abort_overdue(coordinator.turn, 10)
    assert coordinator.last.state is State.PREPARE_ABORT


def test_adding_a_partition_does_not_extend_the_timeout() -> None:
    """TXN-7."""
    coordinator = Coordinator(stored(State.EMPTY))
    for partition in (A0, A1):
        coordinator.add(partition)
        coordinator.commit()
        coordinator.wait(TIMEOUT_MS // 2)
    coordinator.shard.abort_overdue(coordinator.turn, 10)
    assert coordinator.last.state is State.PREPARE_ABORT


def test_a_transaction_is_overdue_from_a_jump_past_its_timeout_until_it_is_complete() -> None:
    """A jump of the cluster's clock waits for such transactions, and for no others."""
    longer = stored(State.ONGOING, timeout_ms=10 * TIMEOUT_MS)
    batch = [records.state_record("longer", longer), records.state_record(ID, stored(State.EMPTY))]
    coordinator = Coordinator(log=FakeShardLog(batch, 2))
    turn = coordinator.turn
    coordinator.add(A0)
    coordinator.commit()
    assert not coordinator.shard.has_overdue(turn)
    turn.set_clock(ClusterClock((ClockJump(at_ms=turn.real_ms, by_ms=TIMEOUT_MS),)))
    assert coordinator.shard.abort_overdue(turn, 10) == 1
    coordinator.commit()
    assert coordinator.shard.has_overdue(turn)
    coordinator.answer_markers()
    assert not coordinator.shard.has_overdue(turn)


def test_no_more_overdue_transactions_are_aborted_than_the_caller_allows() -> None:
    overdue = stored(State.ONGOING, started_ms=0)
    batch = [records.state_record(f"id-{number}", overdue) for number in range(3)]
    coordinator = Coordinator(log=FakeShardLog(batch, 3))
    assert [coordinator.shard.abort_overdue(coordinator.turn, 2) for _ in range(2)] == [2, 1]


def test_an_id_expires_only_when_its_last_record_is_committed() -> None:
    """REP-7."""
    coordinator = Coordinator(stored(State.PREPARE_COMMIT))
    coordinator.answer_markers()
    coordinator.pass_time(TransactionSettings().expiration_ms)
    coordinator.shard.expire_ids(coordinator.turn)
    assert coordinator.last.state is State.COMPLETE_COMMIT
    coordinator.commit()
    coordinator.shard.expire_ids(coordinator.turn)
    assert coordinator.written[-1] is None
    assert coordinator.add(A0) == [ErrorCode.INVALID_PRODUCER_ID_MAPPING]


def test_unused_ids_expire_in_portions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shard, "EXPIRED_PER_TURN", 2)
    batch = [records.state_record(f"id-{number}", stored(State.EMPTY)) for number in range(3)]
    coordinator = Coordinator(log=FakeShardLog(batch, 3))
    coordinator.pass_time(TransactionSettings().expiration_ms)
    assert coordinator.shard.expire_ids(coordinator.turn)
    assert not coordinator.shard.expire_ids(coordinator.turn)
    assert [record.value for record in coordinator.log.records[3:]] == [None] * 3
    assert coordinator.shard.entries == {}


def with_ids(state: State, *ids: str) -> Coordinator:
    """Return a coordinator whose log takes batches of at most 200 bytes."""
    batch = [records.state_record(id, stored(state)) for id in ids]
    coordinator = Coordinator(log=FakeShardLog(batch, len(batch)))
    coordinator.log.max_batch_bytes = 200
    coordinator.pass_time(TransactionSettings().expiration_ms)
    return coordinator


def test_unused_ids_expire_in_batches_that_fit_the_size_limit() -> None:
    """KAFKA-13099."""
    coordinator = with_ids(State.EMPTY, *(f"id-{number}" for number in range(50)))
    assert not coordinator.shard.expire_ids(coordinator.turn)
    assert coordinator.shard.entries == {}
    assert [record.value for record in coordinator.log.records[50:]] == [None] * 50


def test_an_id_whose_tombstone_is_too_large_is_reported_and_holds_up_no_other() -> None:
    coordinator = with_ids(State.EMPTY, "before", "x" * 200, "after")
    coordinator.shard.expire_ids(coordinator.turn)
    assert list(coordinator.shard.entries) == ["x" * 200]
    [warning] = [trace for trace in coordinator.turn.traces if isinstance(trace, Warned)]
    assert "max.message.bytes" in warning.text


def test_expiry_that_writes_nothing_waits_for_the_next_round(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(shard, "EXPIRED_PER_TURN", 1)
    coordinator = with_ids(State.EMPTY, "first", "second")
    coordinator.log.failures = [ErrorCode.NOT_ENOUGH_REPLICAS]
    assert not coordinator.shard.expire_ids(coordinator.turn)


def test_a_transaction_whose_abort_is_too_large_holds_up_no_other() -> None:
    coordinator = with_ids(State.ONGOING, "x" * 200, "short")
    assert coordinator.shard.abort_overdue(coordinator.turn, 10) == 1
    assert coordinator.shard.entries["short"].transaction.state is State.PREPARE_ABORT


def test_the_number_of_ids_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    bounded = msgspec.structs.replace(LIMITS, transactional_ids_per_shard=1)
    monkeypatch.setattr(shard, "LIMITS", bounded)
    coordinator = Coordinator(stored(State.EMPTY))
    assert coordinator.initialize(id="other") == [ErrorCode.COORDINATOR_NOT_AVAILABLE]
    coordinator.initialize()
    assert coordinator.commit() == [ProducerIdAndEpoch(PRODUCER.id, PRODUCER.epoch + 1)]


def test_a_full_shard_says_once_what_to_do(monkeypatch: pytest.MonkeyPatch) -> None:
    bounded = msgspec.structs.replace(LIMITS, transactional_ids_per_shard=1)
    monkeypatch.setattr(shard, "LIMITS", bounded)
    coordinator = Coordinator(stored(State.EMPTY))
    coordinator.initialize(id="second")
    coordinator.initialize(id="third")
    [warning] = [trace for trace in coordinator.turn.traces if isinstance(trace, Warned)]
    assert "id second is refused" in warning.text
    assert "POOLING" in warning.text and "transactional.id.expiration.ms" in warning.text
