"""What each event makes of each state of a transactional id, as Kafka's coordinator does it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from kcluster.core.coordinators.transactions import records
from kcluster.core.coordinators.transactions.shard import TransactionSettings
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch, State
from kcluster.core.traces import ProducerFenced
from kcluster.errors import CorruptLogError, ErrorCode
from kcluster.wire.records.transaction_records import TransactionLogValue, encode_value
from tests.support.core.coordinators.transactions.harness import (
    A0,
    A1,
    B0,
    ID,
    PRODUCER,
    TIMEOUT_MS,
    Coordinator,
    stored,
)

BEFORE = ProducerIdAndEpoch(PRODUCER.id, PRODUCER.epoch - 1)
"""The current producer, before its last EndTxn in version 2 of the protocol."""

EXPIRATION_MS = 30 * TIMEOUT_MS


def _overdue(coordinator: Coordinator) -> None:
    coordinator.wait(TIMEOUT_MS)
    coordinator.shard.abort_overdue(coordinator.turn, 10)


def _unused(coordinator: Coordinator) -> None:
    coordinator.pass_time(EXPIRATION_MS)
    coordinator.shard.expire_ids(coordinator.turn)


EVENTS: dict[str, Callable[[Coordinator], Any]] = {
    "init": lambda c: c.initialize(),
    "add": lambda c: c.add(B0),
    "add again": lambda c: c.add(A0),
    "commit": lambda c: c.end(commits=True),
    "abort": lambda c: c.end(commits=False),
    "commit 2": lambda c: c.end_2(commits=True),
    "abort 2": lambda c: c.end_2(commits=False),
    "commit again": lambda c: c.end_2(commits=True, producer=BEFORE),
    "abort again": lambda c: c.end_2(commits=False, producer=BEFORE),
    "marked": lambda c: c.answer_markers(),
    "overdue": _overdue,
    "unused": _unused,
}

# The state that is written, with "+1" for the next producer epoch, and the error, if there is one.
# A dot means that nothing is written, and "=" that the same state is stored again.
CELLS = """
           | EMPTY    | ONGOING           | PREPARE_COMMIT  | PREPARE_ABORT  | COMPLETE_COMMIT | COMPLETE_ABORT
init       | EMPTY+1  | PREPARE_ABORT+1 B | . B             | . B            | EMPTY+1         | EMPTY+1
add        | ONGOING  | ONGOING           | . B             | . B            | ONGOING         | ONGOING
add again  | ONGOING  | .                 | . B             | . B            | ONGOING         | ONGOING
commit     | . I      | PREPARE_COMMIT    | . B             | . I            | =               | . I
abort      | =        | PREPARE_ABORT     | . I             | . B            | . I             | =
marked     | .        | .                 | COMPLETE_COMMIT | COMPLETE_ABORT | .               | .
overdue    | .        | PREPARE_ABORT+1   | .               | .              | .               | .
unused     | DEAD     | .                 | .               | .              | DEAD            | DEAD
commit 2   | . I      | PREPARE_COMMIT+1  | . B             | . B            | . I             | . I
abort 2    | PREPARE_ABORT+1 | PREPARE_ABORT+1 | . B        | . B            | PREPARE_ABORT+1 | PREPARE_ABORT+1
commit again | . F    | . F               | . B             | . F            | .               | . F
abort again  | . F    | . F               | . I             | . B            | . I             | .
"""  # noqa: E501 - a table
ERRORS = {
    "B": ErrorCode.CONCURRENT_TRANSACTIONS,
    "F": ErrorCode.PRODUCER_FENCED,
    "I": ErrorCode.INVALID_TXN_STATE,
}


def cells() -> list[tuple[str, str, str]]:
    head, *rows = [[cell.strip() for cell in line.split("|")] for line in CELLS.split("\n")[1:-1]]
    return [
        (row[0], state, cell) for row in rows for state, cell in zip(head[1:], row[1:], strict=True)
    ]


@pytest.mark.extended
@pytest.mark.parametrize(("event", "state", "cell"), cells())
def test_an_event_makes_of_a_state_what_the_table_says(event: str, state: str, cell: str) -> None:
    transaction = stored(State[state], previous_producer_id=PRODUCER.id if "again" in event else -1)
    coordinator = Coordinator(
        transaction, settings=TransactionSettings(expiration_ms=EXPIRATION_MS)
    )
    responses = EVENTS[event](coordinator) or coordinator.commit()
    result, _, error = cell.partition(" ")
    written = coordinator.written[1:]
    if result == ".":
        assert written == []
    elif result == "=":
        # The same state is stored again.
        assert written == coordinator.written[:1]
    elif result == "DEAD":
        assert written == [None]
    else:
        name, _, raised = result.partition("+")
        new = written[0]
        assert new is not None
        # A transaction without partitions is complete at once.
        is_complete = event == "abort 2" and not new.partitions
        assert len(written) == (2 if is_complete else 1)
        assert new.state is State[name]
        assert new.producer == ProducerIdAndEpoch(PRODUCER.id, PRODUCER.epoch + int(raised or 0))
    if event in ("marked", "overdue", "unused"):
        return
    [response] = responses
    assert (response if isinstance(response, ErrorCode) else 0) == ERRORS.get(error, 0)
    if isinstance(response, ProducerIdAndEpoch):
        assert response == coordinator.last.producer


# --- producers ----------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("producer", "error"),
    [
        (ProducerIdAndEpoch(8, 3), ErrorCode.INVALID_PRODUCER_ID_MAPPING),
        (ProducerIdAndEpoch(7, 2), ErrorCode.PRODUCER_FENCED),
        (ProducerIdAndEpoch(7, 4), ErrorCode.PRODUCER_FENCED),
    ],
)
@pytest.mark.parametrize("state", [state for state in State if state is not State.DEAD])
def test_only_the_current_producer_adds_partitions_and_ends_transactions(
    state: State, producer: ProducerIdAndEpoch, error: ErrorCode
) -> None:
    """TXN-5. KAFKA-9600: EndTxn with a higher epoch was accepted."""
    coordinator = Coordinator(stored(state))
    assert coordinator.add(B0, producer=producer) == [error]
    assert coordinator.end(commits=True, producer=producer) == [error]
    assert coordinator.end(commits=False, producer=producer) == [error]
    assert len(coordinator.written) == 1


@pytest.mark.parametrize("state", [State.PREPARE_COMMIT, State.PREPARE_ABORT])
def test_a_producer_may_abort_the_transaction_that_waits_for_the_last_one(state: State) -> None:
    """In version 1 of the protocol. librdkafka does this when a broker has died."""
    coordinator = Coordinator(stored(state))
    busy = [ErrorCode.CONCURRENT_TRANSACTIONS]
    assert coordinator.add(A0) == busy
    assert coordinator.end(commits=False) == busy
    coordinator.answer_markers()
    coordinator.commit()
    for _ in range(2):
        assert coordinator.end(commits=False) == []
        assert coordinator.commit() == [ErrorCode.NONE]
    coordinator.add(A0)
    coordinator.commit()
    coordinator.end(commits=True)
    coordinator.commit()
    # This abort could belong to the transaction that was committed.
    assert coordinator.end(commits=False) == [ErrorCode.INVALID_TXN_STATE]


def test_an_unknown_id_has_no_transactions() -> None:
    coordinator = Coordinator()
    assert coordinator.add(A0) == [ErrorCode.INVALID_PRODUCER_ID_MAPPING]
    assert coordinator.end(commits=True) == [ErrorCode.INVALID_PRODUCER_ID_MAPPING]
    assert coordinator.end_2(commits=True) == [ErrorCode.INVALID_PRODUCER_ID_MAPPING]


def test_a_request_without_a_producer_id_is_no_retry() -> None:
    coordinator = Coordinator(stored(State.COMPLETE_COMMIT))
    responses = coordinator.end_2(commits=True, producer=ProducerIdAndEpoch(-1, 32766))
    assert responses == [ErrorCode.INVALID_PRODUCER_ID_MAPPING]


def test_a_producer_of_an_unknown_id_gets_a_new_producer_id() -> None:
    """Also one that goes on after an error, because its id may have expired."""
    for expected in (None, PRODUCER):
        coordinator = Coordinator()
        assert coordinator.initialize(expected) == []
        assert coordinator.commit() == [ProducerIdAndEpoch(100, 0)]
        assert coordinator.last.state is State.EMPTY


def test_a_producer_that_goes_on_after_an_error_gets_the_next_epoch_and_may_retry() -> None:
    """KIP-360. Its retry also works with the next coordinator."""
    coordinator = Coordinator(stored(State.COMPLETE_ABORT))
    coordinator.initialize(PRODUCER)
    next_producer = ProducerIdAndEpoch(7, 4)
    assert coordinator.commit() == [next_producer]
    for instance in (coordinator, Coordinator(coordinator.last)):
        instance.initialize(PRODUCER)
        assert instance.commit() == [next_producer]
    coordinator.add(A0, producer=next_producer)
    coordinator.commit()
    # Nobody but the producer with the next epoch could have begun this transaction.
    assert coordinator.initialize(PRODUCER) == [ErrorCode.PRODUCER_FENCED]


@pytest.mark.parametrize("state", [State.EMPTY, State.ONGOING, State.COMPLETE_COMMIT])
def test_a_fenced_producer_does_not_go_on_and_aborts_nothing(state: State) -> None:
    """TXN-5. Kafka 4.3.1 aborts the transaction of the successor."""
    coordinator = Coordinator(stored(state))
    for zombie in (ProducerIdAndEpoch(7, 2), ProducerIdAndEpoch(6, 3), ProducerIdAndEpoch(7, 4)):
        assert coordinator.initialize(zombie) == [ErrorCode.PRODUCER_FENCED]
    assert len(coordinator.written) == 1


def test_a_producer_that_goes_on_in_the_middle_of_its_transaction_aborts_it_first() -> None:
    coordinator = Coordinator(stored(State.ONGOING))
    coordinator.initialize(PRODUCER)
    assert coordinator.commit() == [ErrorCode.CONCURRENT_TRANSACTIONS]
    coordinator.answer_markers()
    coordinator.commit()
    coordinator.initialize(PRODUCER)
    assert coordinator.commit() == [ProducerIdAndEpoch(7, 4)]


@pytest.mark.parametrize(
    ("state", "expected", "events"),
    [
        (State.ONGOING, None, [ProducerFenced(ID)]),
        (State.ONGOING, PRODUCER, []),
        (State.COMPLETE_COMMIT, None, []),
    ],
)
def test_a_producer_is_reported_as_fenced_when_another_one_aborts_its_transaction(
    state: State, expected: ProducerIdAndEpoch | None, events: list[ProducerFenced]
) -> None:
    coordinator = Coordinator(stored(state))
    coordinator.initialize(expected)
    assert coordinator.turn.traces == events


@pytest.mark.parametrize("timeout_ms", [-1, 0, 900_001])
def test_a_timeout_has_bounds(timeout_ms: int) -> None:
    coordinator = Coordinator()
    responses = coordinator.initialize(timeout_ms=timeout_ms)
    assert responses == [ErrorCode.INVALID_TRANSACTION_TIMEOUT]
    coordinator.initialize(timeout_ms=900_000)
    assert coordinator.commit() == [ProducerIdAndEpoch(100, 0)]


# --- the last epochs --------------------------------------------------------------------------


@pytest.mark.parametrize("expected", [None, ProducerIdAndEpoch(7, 32766)])
def test_after_the_last_epoch_comes_a_new_producer_id(expected: ProducerIdAndEpoch | None) -> None:
    """TXN-8."""
    coordinator = Coordinator(stored(State.COMPLETE_COMMIT, producer=ProducerIdAndEpoch(7, 32765)))
    coordinator.initialize()
    assert coordinator.commit() == [ProducerIdAndEpoch(7, 32766)]
    coordinator.initialize(expected)
    assert coordinator.commit() == [ProducerIdAndEpoch(100, 0)]
    responses = coordinator.initialize(ProducerIdAndEpoch(7, 32766))
    # The second request is a retry only if the first one named the same producer.
    assert (responses or coordinator.commit()) == [
        ProducerIdAndEpoch(100, 0) if expected else ErrorCode.PRODUCER_FENCED
    ]


@pytest.mark.parametrize("fence", ["init", "go on", "overdue"])
def test_no_client_gets_the_epoch_that_fences_the_last_one(fence: str) -> None:
    """TXN-8. KAFKA-20090: no new producer id after a timeout at the last epoch."""
    last = ProducerIdAndEpoch(7, 32766)
    coordinator = Coordinator(stored(State.ONGOING, producer=last))
    if fence == "overdue":
        _overdue(coordinator)
    else:
        coordinator.initialize(last if fence == "go on" else None)
    coordinator.commit()
    assert {marker.marker.producer_epoch for marker in coordinator.markers} == {32767}
    coordinator.answer_markers()
    coordinator.commit()
    coordinator = Coordinator(coordinator.last)
    coordinator.initialize(last if fence == "go on" else None)
    assert coordinator.commit() == [ProducerIdAndEpoch(100, 0)]


@pytest.mark.parametrize("producer_id", [0, 7])
def test_a_repeated_request_gets_the_last_epoch_again(producer_id: int) -> None:
    """A producer whose commit is refused would write its records a second time."""
    before_last = ProducerIdAndEpoch(producer_id, 32765)
    last = ProducerIdAndEpoch(producer_id, 32766)
    coordinator = Coordinator(stored(State.ONGOING, producer=before_last))
    coordinator.end_2(commits=True, producer=before_last)
    assert coordinator.commit() == [last]
    coordinator.answer_markers()
    coordinator.commit()
    assert coordinator.end_2(commits=True, producer=before_last) == [last]
    coordinator.initialize(before_last)
    assert coordinator.commit() == [last]


def test_without_a_new_producer_id_the_request_fails() -> None:
    coordinator = Coordinator(stored(State.EMPTY, producer=ProducerIdAndEpoch(7, 32766)))
    coordinator.next_producer_id = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    assert coordinator.initialize() == [ErrorCode.COORDINATOR_LOAD_IN_PROGRESS]
    assert coordinator.initialize(id="other") == [ErrorCode.COORDINATOR_LOAD_IN_PROGRESS]
    assert len(coordinator.log.records) == 1


# --- version 2 of the protocol ----------------------------------------------------------------


def test_a_late_request_does_not_touch_the_next_transaction() -> None:
    """TXN-1, KAFKA-17754. In version 1, both transactions have the same epoch."""
    coordinator = Coordinator(stored(State.ONGOING))
    coordinator.end_2(commits=False)
    [successor] = coordinator.commit()
    coordinator.answer_markers()
    coordinator.commit()
    assert coordinator.end_2(commits=False) == [successor]
    coordinator.add(A0, producer=successor)
    coordinator.commit()
    for commits in (True, False):
        assert coordinator.end_2(commits=commits) == [ErrorCode.PRODUCER_FENCED]
    assert coordinator.last.state is State.ONGOING


@pytest.mark.parametrize(("commits", "new_id"), [(True, 0), (False, 100)])
def test_the_transaction_of_the_last_epoch_ends_with_a_new_producer_id(
    commits: bool, new_id: int
) -> None:
    """TXN-8. The next coordinator goes on with it, and recognizes a retry."""
    last = ProducerIdAndEpoch(7, 32766)
    successor = ProducerIdAndEpoch(new_id, 0)
    coordinator = Coordinator(stored(State.ONGOING, producer=last))
    coordinator.next_producer_id = new_id
    coordinator.end_2(commits=commits, producer=last)
    assert coordinator.commit() == [successor]
    coordinator = Coordinator(coordinator.last)
    assert {marker.marker.producer_epoch for marker in coordinator.markers} == {32767}
    busy = ErrorCode.CONCURRENT_TRANSACTIONS
    assert coordinator.end_2(commits=commits, producer=last) == [busy]
    # The producer may begin its next transaction before this one has all markers.
    assert coordinator.add(A0, producer=successor) == [busy]
    assert coordinator.end_2(commits=commits, producer=successor) == [busy]
    coordinator.answer_markers()
    coordinator.commit()
    coordinator = Coordinator(coordinator.last)
    assert coordinator.end_2(commits=commits, producer=last) == [successor]
    coordinator.add(A0, producer=successor)
    assert coordinator.commit() == [ErrorCode.NONE]


def test_a_producer_goes_on_after_a_timeout() -> None:
    """Only with version 2 of the protocol. It cannot commit, because its records are aborted."""
    coordinator = Coordinator(stored(State.ONGOING))
    _overdue(coordinator)
    coordinator.commit()
    coordinator.answer_markers()
    coordinator.commit()
    assert coordinator.end_2(commits=True) == [ErrorCode.PRODUCER_FENCED]
    assert coordinator.end_2(commits=False) == [ProducerIdAndEpoch(7, 4)]
    coordinator.initialize(PRODUCER)
    assert coordinator.commit() == [ProducerIdAndEpoch(7, 4)]


def test_no_client_gets_the_highest_epoch_after_a_timeout() -> None:
    """TXN-8, KAFKA-20090."""
    last = ProducerIdAndEpoch(7, 32766)
    coordinator = Coordinator(stored(State.ONGOING, producer=last))
    _overdue(coordinator)
    coordinator.commit()
    coordinator.answer_markers()
    coordinator.commit()
    assert coordinator.end_2(commits=False, producer=last) == [ErrorCode.PRODUCER_FENCED]
    highest = ProducerIdAndEpoch(7, 32767)
    assert coordinator.end_2(commits=False, producer=highest) == [ErrorCode.PRODUCER_FENCED]
    coordinator.initialize(last)
    assert coordinator.commit() == [ProducerIdAndEpoch(102, 0)]


# --- records ----------------------------------------------------------------------------------


@pytest.mark.parametrize("state", [state for state in State if state is not State.DEAD])
def test_a_state_survives_as_a_record(state: State) -> None:
    partitions = frozenset() if state is State.EMPTY else frozenset({A0, A1, B0})
    before = stored(
        state, partitions=partitions, previous_producer_id=6, next_producer_id=8, version=2
    )
    assert records.decode_transaction(records.state_record("id", before).value or b"") == before


@pytest.mark.parametrize("status", [-1, 6, 7])
def test_an_unknown_state_in_the_log_is_an_error(status: int) -> None:
    with pytest.raises(CorruptLogError, match="no stored state"):
        records.decode_transaction(encode_value(TransactionLogValue(transaction_status=status)))
