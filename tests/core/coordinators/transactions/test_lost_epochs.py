"""After a power loss, partitions may have producer epochs that `__transaction_state` has lost."""

from __future__ import annotations

import pytest

from kcluster.core.coordinators.transactions.markers import RETRY_MS
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch, State
from kcluster.core.metadata.records import UncleanElection
from kcluster.errors import ErrorCode
from tests.support.core.coordinators.transactions.harness import (
    A0,
    A1,
    B0,
    PRODUCER,
    Coordinator,
    stored,
    successor,
)

HIGHEST_EPOCH = 32767
NEW_PRODUCER = ProducerIdAndEpoch(100, 0)
ELECTION = UncleanElection(leader_epoch=0, next_producer_id=NEW_PRODUCER.id)
FENCED = [ErrorCode.PRODUCER_FENCED]


def unanswered(coordinator: Coordinator) -> list[tuple[object, bool, int]]:
    """Return (partitions, whether it commits, producer epoch) of each unanswered marker."""
    return [
        (sent.partitions, sent.marker.transaction_result, sent.marker.producer_epoch)
        for sent in coordinator.markers
    ]


@pytest.mark.parametrize("state", [State.PREPARE_COMMIT, State.PREPARE_ABORT])
def test_a_refused_epoch_fences_all_producers_and_the_next_gets_a_new_id(state: State) -> None:
    """TXN-5, TXN-7."""
    coordinator = Coordinator(stored(state, previous_producer_id=PRODUCER.id))
    coordinator.answer_markers(ErrorCode.INVALID_PRODUCER_EPOCH)
    coordinator.wait(RETRY_MS)
    assert unanswered(coordinator) == [([A0], False, HIGHEST_EPOCH), ([A1], False, HIGHEST_EPOCH)]
    coordinator.answer_markers()
    coordinator = successor(coordinator)
    for epoch in (PRODUCER.epoch - 1, PRODUCER.epoch, PRODUCER.epoch + 5, HIGHEST_EPOCH - 1):
        zombie = ProducerIdAndEpoch(PRODUCER.id, epoch)
        assert coordinator.add(A0, producer=zombie) == FENCED
        assert coordinator.end(commits=True, producer=zombie) == FENCED
        assert coordinator.initialize(zombie) == FENCED
    coordinator.initialize()
    assert coordinator.commit() == [NEW_PRODUCER]


def test_another_partition_of_the_same_leader_still_gets_the_commit() -> None:
    """TXN-1."""
    coordinator = Coordinator(stored(State.PREPARE_COMMIT, partitions=frozenset({A1, B0})))
    coordinator.markers.pop(0).answer(coordinator.turn, ErrorCode.INVALID_PRODUCER_EPOCH)
    coordinator.answer_markers(ErrorCode.NOT_ENOUGH_REPLICAS)
    coordinator.lead(A1, 1)
    coordinator.wait(RETRY_MS)
    assert unanswered(coordinator) == [([A1], False, HIGHEST_EPOCH), ([B0], True, PRODUCER.epoch)]


def test_a_fenced_coordinator_aborts_and_completes_nothing() -> None:
    """TXN-9."""
    coordinator = Coordinator(stored(State.PREPARE_COMMIT))
    before = unanswered(coordinator)
    coordinator.answer_markers(ErrorCode.TRANSACTION_COORDINATOR_FENCED)
    coordinator.wait(RETRY_MS)
    assert unanswered(coordinator) == before
    assert coordinator.last.state is State.PREPARE_COMMIT


def test_after_a_lossy_election_only_the_first_new_producer_gets_a_new_id() -> None:
    """TXN-8. If an epoch were given twice, a partition would drop new batches as duplicates, or
    commit the open transaction of the earlier producer with them."""
    coordinator = Coordinator(stored(State.COMPLETE_COMMIT), election=ELECTION)
    for epoch in (0, 1):
        coordinator.initialize()
        assert coordinator.commit() == [ProducerIdAndEpoch(NEW_PRODUCER.id, epoch)]
        assert coordinator.initialize(PRODUCER) == FENCED


def test_after_a_lossy_election_all_earlier_producers_are_fenced() -> None:
    """TXN-5. The last producer in the log may have had a successor, whose record is lost."""
    coordinator = Coordinator(stored(State.COMPLETE_COMMIT), election=ELECTION)
    for epoch in (PRODUCER.epoch - 1, PRODUCER.epoch, PRODUCER.epoch + 1):
        survivor = ProducerIdAndEpoch(PRODUCER.id, epoch)
        assert coordinator.initialize(survivor) == FENCED
        assert coordinator.add(A0, producer=survivor) == FENCED
