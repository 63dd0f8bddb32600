"""The markers of a transaction with thousands of partitions are written in parts (INV-21)."""

from __future__ import annotations

from unittest import mock

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.core.coordinators.transactions.markers import MarkerSender, OnResponse
from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch, State
from kcluster.core.purgatory import Deadlines, DeadlinesDue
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
        self.receivers: list[int] = []
        self.state = mock.Mock(leader=1)
        self.deadlines = Deadlines()
        image = mock.Mock()
        image.partition = lambda _: self.state
        self.sender = MarkerSender(0, lambda: image, self._send, self.complete, self.deadlines)
        transaction = mock.Mock(
            producer=ProducerIdAndEpoch(7, 0), state=State.PREPARE_COMMIT, partitions=PARTITIONS
        )
        self.sender.write(self.turn, "pay", transaction)

    def _send(
        self, _: Turn, leader: int, request: WriteTxnMarkersRequest, done: OnResponse
    ) -> None:
        self.receivers.append(leader)
        self.requests.append((request, done))

    def wait(self, ms: int) -> None:
        for _ in range(ms):
            self.turn.now_ms += 1
            self.deadlines.expire_due(DeadlinesDue(self.turn.now_ms), self.turn)

    def respond(self, error: ErrorCode | None = ErrorCode.NONE, *, stalled: int = 0) -> range:
        """Respond to the only open request besides the `stalled` oldest ones, and return its
        partitions. None loses the response."""
        [(request, done)] = self.requests[stalled:]
        del self.requests[stalled:]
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


def test_a_stalled_partition_does_not_hold_up_the_later_portions() -> None:
    markers = Markers()
    markers.wait(400)
    assert len(markers.requests) == 1, "the leader may still be writing"
    markers.wait(200)
    assert [markers.respond(stalled=1), markers.respond(stalled=1)] == [SECOND, THIRD]
    assert markers.sender.unmarked_partitions("pay") == set(PARTITIONS[: FIRST.stop])
    assert markers.respond(None) == FIRST
    markers.complete.assert_not_called()
    markers.wait(1000)
    assert markers.respond() == FIRST
    markers.complete.assert_called_once()
    assert (markers.requests, markers.deadlines.count) == ([], 0)


def test_after_a_lost_response_the_later_portions_go_to_the_new_leader() -> None:
    markers = Markers()
    markers.state.leader = 2
    assert [markers.respond(None), markers.respond(), markers.respond()] == [FIRST, SECOND, THIRD]
    markers.sender.retry(markers.turn)
    assert markers.respond() == FIRST
    assert markers.receivers == [1, 2, 2, 2]
    markers.complete.assert_called_once()


def test_later_portions_without_a_leader_wait_for_the_next_attempt() -> None:
    markers = Markers()
    markers.state.leader = NO_LEADER
    markers.wait(600)
    assert markers.respond() == FIRST
    markers.complete.assert_not_called()
    markers.state.leader = 2
    markers.wait(200)
    assert [markers.respond(), markers.respond()] == [SECOND, THIRD]
    markers.complete.assert_called_once()


def test_a_former_coordinator_sends_no_more_markers() -> None:
    markers = Markers()
    markers.sender.close()
    markers.wait(600)
    assert markers.respond() == FIRST
    assert not markers.requests
