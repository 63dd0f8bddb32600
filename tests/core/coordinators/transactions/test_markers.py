"""The markers of a transaction with thousands of partitions are written in parts (INV-21)."""

from __future__ import annotations

from unittest import mock

from kcluster.basics.partitions import TopicPartition
from kcluster.core.coordinators.transactions.markers import MarkerSender, OnResponse
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch, State
from kcluster.core.purgatory import Deadlines
from kcluster.core.turn import Turn
from kcluster.errors import ErrorCode
from kcluster.wire.error_responses import error_response
from kcluster.wire.messages.write_txn_markers import WriteTxnMarkersRequest

PARTITIONS = [TopicPartition("orders", index) for index in range(2500)]
FIRST, SECOND, THIRD = range(1000), range(1000, 2000), range(2000, 2500)


class Markers:
    """A committed transaction whose partitions all have the same leader."""

    def __init__(self) -> None:
        self.turn = Turn()
        self.complete = mock.Mock()
        self.requests: list[tuple[WriteTxnMarkersRequest, OnResponse]] = []
        image = mock.Mock()
        state = mock.Mock(leader=1)
        image.partition = lambda _: state
        self.sender = MarkerSender(
            0,
            lambda: image,
            lambda _turn, _leader, request, done: self.requests.append((request, done)),
            self.complete,
            Deadlines(),
        )
        transaction = mock.Mock(
            producer=ProducerIdAndEpoch(7, 0), state=State.PREPARE_COMMIT, partitions=PARTITIONS
        )
        self.sender.write(self.turn, "pay", transaction)

    def respond(self, error: ErrorCode | None = ErrorCode.NONE) -> range:
        """Respond to the only open request, and return its partitions. None loses the response."""
        [(request, done)] = self.requests
        self.requests.clear()
        done(self.turn, None if error is None else error_response(request.KEY, request, error))
        indexes = request.markers[0].topics[0].partition_indexes
        return range(indexes[0], indexes[0] + len(indexes))


def test_a_leader_gets_the_next_markers_when_it_has_responded() -> None:
    markers = Markers()
    assert [markers.respond(), markers.respond()] == [FIRST, SECOND]
    assert markers.sender.unmarked_partitions("pay") == set(PARTITIONS[THIRD.start :])
    markers.complete.assert_not_called()
    assert markers.respond() == THIRD
    markers.complete.assert_called_once()


def test_refused_markers_do_not_hold_up_the_later_ones() -> None:
    markers = Markers()
    assert markers.respond(ErrorCode.NOT_ENOUGH_REPLICAS) == FIRST
    assert [markers.respond(), markers.respond()] == [SECOND, THIRD]
    markers.complete.assert_not_called()
    markers.sender.retry(markers.turn)
    assert markers.respond() == FIRST
    markers.complete.assert_called_once()


def test_after_a_lost_response_all_missing_markers_wait_for_the_next_attempt() -> None:
    markers = Markers()
    assert [markers.respond(), markers.respond(None)] == [FIRST, SECOND]
    assert not markers.requests
    markers.sender.retry(markers.turn)
    assert [markers.respond(), markers.respond()] == [SECOND, THIRD]
    markers.complete.assert_called_once()


def test_a_former_coordinator_sends_no_more_markers() -> None:
    markers = Markers()
    markers.sender.close()
    assert markers.respond() == FIRST
    assert not markers.requests
