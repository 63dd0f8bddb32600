"""The heartbeats of a member that uses the consumer protocol (KIP-848)."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from kcluster.basics.partitions import TopicId, TopicPartition
from kcluster.client_core.classic_membership import MembershipSettings, MemberState
from kcluster.client_core.consumer_membership import ConsumerMembership
from kcluster.client_core.coordinator_connection import CoordinatorConnection
from kcluster.client_core.exchange import BrokerExchange, Timeouts
from kcluster.client_core.topic_view import PartitionLeader, TopicView
from kcluster.errors import ErrorCode
from kcluster.wire.messages import consumer_group_heartbeat as h

ORDERS = TopicId(b"o" * 16)
TPS = [TopicPartition("orders", index) for index in range(4)]


class RecordingOwner:
    """An owner that records the calls of the membership, and gives up partitions when the test
    calls for it."""

    def __init__(self) -> None:
        self.callbacks: list[tuple[str, list[int]]] = []
        self.give_up: Callable[[int], None] | None = None

    def on_assigned(self, partitions: list[TopicPartition], now_ms: int) -> None:
        self.callbacks.append(("assigned", [tp.partition for tp in partitions]))

    def revoke(
        self, partitions: list[TopicPartition], now_ms: int, on_done: Callable[[int], None]
    ) -> None:
        self.callbacks.append(("revoke", [tp.partition for tp in partitions]))
        self.give_up = on_done

    def on_lost(self, partitions: list[TopicPartition], now_ms: int) -> None:
        self.callbacks.append(("lost", [tp.partition for tp in partitions]))


class MemberHarness:
    """A member whose coordinator is known. The test answers its requests."""

    def __init__(self, **settings: object) -> None:
        self.exchange = BrokerExchange([1], Timeouts(backoff_ms=20))
        view = self.exchange.track_topic("orders", 0)
        view.topic_id = ORDERS
        view.leaders = {index: PartitionLeader(1, 0) for index in range(4)}
        self.exchange.outgoing.clear()
        coordinator = CoordinatorConnection(self.exchange, "billing")
        coordinator.broker = 1
        self.owner = RecordingOwner()
        self.member = ConsumerMembership(
            coordinator, ["orders"], self.owner, MembershipSettings(**settings), "me"
        )
        self.now_ms = 0

    def heartbeat(self) -> h.ConsumerGroupHeartbeatRequest:
        """The heartbeat that the member sends now."""
        self.member.send_due_requests(self.now_ms)
        [outgoing] = self.exchange.outgoing
        self.exchange.outgoing = []
        assert isinstance(outgoing.request, h.ConsumerGroupHeartbeatRequest)
        self._correlation = outgoing.correlation
        return outgoing.request

    def is_silent(self) -> bool:
        self.member.send_due_requests(self.now_ms)
        return not self.exchange.outgoing

    def answer(
        self,
        epoch: int = 1,
        *partitions: int,
        error: ErrorCode = ErrorCode.NONE,
        is_assigned: bool = False,
    ) -> None:
        """`is_assigned`: the response has an assignment, even if it is empty."""
        assignment = h.Assignment(
            topic_partitions=[h.TopicPartitions(topic_id=ORDERS, partitions=list(partitions))]
        )
        self.exchange.on_response(
            self._correlation,
            h.ConsumerGroupHeartbeatResponse(
                error_code=error,
                member_id="me",
                member_epoch=epoch,
                heartbeat_interval_ms=3_000,
                assignment=assignment if partitions or is_assigned else None,
            ),
            self.now_ms,
        )

    def joined(self, *partitions: int) -> None:
        self.member.join(self.now_ms)
        self.heartbeat()
        self.answer(1, *partitions)
        if partitions:
            self.heartbeat()
            self.answer(1)


def owned(request: h.ConsumerGroupHeartbeatRequest) -> list[int] | None:
    if request.topic_partitions is None:
        return None
    return [index for topic in request.topic_partitions for index in topic.partitions]


def test_a_member_joins_takes_its_partitions_and_reports_them() -> None:
    harness = MemberHarness(server_assignor="range", rebalance_ms=9_000)
    harness.member.join(0)
    first = harness.heartbeat()
    assert (first.member_id, first.member_epoch, owned(first)) == ("me", 0, [])
    assert (first.subscribed_topic_names, first.server_assignor) == (["orders"], "range")
    assert first.rebalance_timeout_ms == 9_000
    harness.answer(1, 0, 1)
    assert harness.owner.callbacks == [("assigned", [0, 1])]
    second = harness.heartbeat()
    assert (second.member_epoch, owned(second)) == (1, [0, 1])
    assert (second.subscribed_topic_names, second.rebalance_timeout_ms) == (None, -1)
    harness.answer(1)
    assert harness.is_silent()
    harness.now_ms = 3_000
    third = harness.heartbeat()
    assert (owned(third), third.subscribed_topic_names) == (None, None)


def test_after_a_standstill_the_member_is_sure_again_with_the_next_response() -> None:
    harness = MemberHarness()
    harness.joined(0, 1)
    harness.now_ms = 3_000
    harness.heartbeat()  # its response arrives after the standstill
    harness.now_ms = 60_000
    harness.member.check_for_process_pause(harness.now_ms)
    assert not harness.member.pause_detector.is_sure
    harness.answer(1)
    assert not harness.member.pause_detector.is_sure
    harness.heartbeat()
    harness.answer(1)
    assert harness.member.pause_detector.is_sure
    assert harness.is_silent()


def test_a_member_without_a_partition_learns_that() -> None:
    harness = MemberHarness()
    harness.member.join(0)
    harness.heartbeat()
    harness.answer(1, is_assigned=True)
    assert harness.owner.callbacks == [("assigned", [])]
    harness.heartbeat()
    harness.answer(1)
    assert harness.owner.callbacks == [("assigned", [])]


def test_revoked_partitions_are_given_up_before_new_ones_are_taken() -> None:
    harness = MemberHarness()
    harness.joined(0, 1)
    harness.now_ms = 3_000
    harness.heartbeat()
    harness.answer(2, 1, 2)
    assert harness.owner.callbacks[1:] == [("revoke", [0])]
    assert harness.member.state is MemberState.GIVING_UP
    harness.now_ms = 6_000  # heartbeats continue in the meantime
    assert owned(harness.heartbeat()) is None
    harness.answer(2)
    assert harness.owner.give_up is not None
    harness.owner.give_up(6_100)
    harness.now_ms = 6_100
    assert harness.owner.callbacks[2:] == [("assigned", [2])]
    assert owned(harness.heartbeat()) == [1, 2]


@pytest.mark.parametrize(
    "code",
    [
        ErrorCode.FENCED_MEMBER_EPOCH,
        ErrorCode.UNKNOWN_MEMBER_ID,
        ErrorCode.GROUP_ID_NOT_FOUND,  # the group has gone back to the classic protocol
    ],
)
def test_a_fenced_member_loses_its_partitions_and_joins_again(code: ErrorCode) -> None:
    harness = MemberHarness()
    harness.joined(0, 1)
    harness.now_ms = 3_000
    harness.heartbeat()
    harness.answer(error=code)
    assert harness.owner.callbacks[1:] == [("lost", [0, 1])]
    again = harness.heartbeat()
    assert (again.member_id, again.member_epoch, owned(again)) == ("me", 0, [])


def test_a_join_refused_by_a_classic_group_ends_the_membership() -> None:
    harness = MemberHarness()
    harness.member.join(0)
    harness.heartbeat()
    harness.answer(error=ErrorCode.GROUP_ID_NOT_FOUND)
    assert harness.member.state is MemberState.OUT
    assert harness.member.problem is not None
    assert harness.member.problem.code is ErrorCode.GROUP_ID_NOT_FOUND


def test_after_a_lost_response_the_heartbeat_has_all_fields_again() -> None:
    harness = MemberHarness()
    harness.joined(0, 1)
    harness.now_ms = 3_000
    harness.heartbeat()
    harness.exchange.on_response(harness._correlation, None, harness.now_ms)
    harness.member.coordinator.broker = 2
    harness.exchange.outgoing.clear()
    whole = harness.heartbeat()
    assert (whole.member_epoch, owned(whole)) == (1, [0, 1])
    assert whole.subscribed_topic_names == ["orders"]
    assert harness.owner.callbacks == [("assigned", [0, 1])]


def test_a_commit_with_a_stale_epoch_causes_an_immediate_heartbeat() -> None:
    harness = MemberHarness()
    harness.joined(0)
    harness.member.on_commit_error(ErrorCode.STALE_MEMBER_EPOCH, 100)
    harness.now_ms = 100
    harness.heartbeat()
    harness.answer(7)
    assert (harness.member.generation, harness.member.state) == (7, MemberState.STABLE)
    assert harness.member.owned == {TPS[0]}


def test_a_leaving_member_first_gives_up_its_partitions_and_then_sends_its_kind_of_leave() -> None:
    for instance_id, epoch in ((None, -1), ("one", -2)):
        harness = MemberHarness(instance_id=instance_id)
        harness.joined(0, 1)
        harness.member.leave(10)
        assert harness.owner.callbacks[1:] == [("revoke", [0, 1])]
        assert harness.owner.give_up is not None
        harness.owner.give_up(20)
        harness.now_ms = 20
        [outgoing] = harness.exchange.outgoing
        assert isinstance(outgoing.request, h.ConsumerGroupHeartbeatRequest)
        assert (outgoing.request.member_epoch, outgoing.request.instance_id) == (epoch, instance_id)
        harness.exchange.on_response(
            outgoing.correlation, h.ConsumerGroupHeartbeatResponse(member_epoch=epoch), 30
        )
        assert harness.member.state is MemberState.OUT


def test_a_member_that_leaves_before_it_has_got_its_instance_id_ends_without_an_error() -> None:
    harness = MemberHarness(instance_id="one")
    harness.member.join(0)
    assert harness.heartbeat().member_epoch == 0
    harness.member.leave(0)
    assert harness.heartbeat().member_epoch == -2
    harness.answer(error=ErrorCode.FENCED_INSTANCE_ID)
    assert (harness.member.state, harness.member.problem) == (MemberState.OUT, None)


def test_a_member_that_goes_away_sends_one_heartbeat_until_it_comes_back() -> None:
    for instance_id, epoch in ((None, -1), ("one", -2)):
        harness = MemberHarness(instance_id=instance_id)
        harness.joined(0, 1)
        harness.now_ms = 10
        harness.member.leave_until_next_poll(10)
        assert harness.owner.callbacks[1:] == [("lost", [0, 1])]
        assert harness.heartbeat().member_epoch == epoch
        harness.answer(epoch)
        harness.now_ms = 50_000
        assert harness.is_silent()
        assert harness.member.next_deadline() is None
        harness.member.rejoin_after_poll_timeout(harness.now_ms)
        joins = harness.heartbeat()
        assert (joins.member_epoch, joins.subscribed_topic_names) == (0, ["orders"])


def test_a_permanent_error_ends_the_membership() -> None:
    harness = MemberHarness(server_assignor="best")
    harness.member.join(0)
    harness.heartbeat()
    harness.answer(error=ErrorCode.UNSUPPORTED_ASSIGNOR)
    assert harness.member.state is MemberState.OUT
    assert harness.member.problem is not None
    assert harness.member.problem.code is ErrorCode.UNSUPPORTED_ASSIGNOR


def test_a_heartbeat_is_repeated_while_the_coordinator_loads() -> None:
    harness = MemberHarness()
    harness.member.join(0)
    harness.heartbeat()
    harness.answer(error=ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
    assert harness.is_silent()
    harness.now_ms = 20
    assert harness.heartbeat().subscribed_topic_names == ["orders"]


def test_an_unknown_topic_id_does_not_hold_up_the_other_topics() -> None:
    harness = MemberHarness()
    harness.member.join(0)
    harness.heartbeat()
    unknown = TopicId(b"x" * 16)
    assignment = h.Assignment(
        topic_partitions=[
            h.TopicPartitions(topic_id=unknown, partitions=[0]),
            h.TopicPartitions(topic_id=ORDERS, partitions=[1]),
        ]
    )
    response = h.ConsumerGroupHeartbeatResponse(
        member_id="me", member_epoch=1, heartbeat_interval_ms=3_000, assignment=assignment
    )
    harness.exchange.on_response(harness._correlation, response, 0)
    assert harness.owner.callbacks == [("assigned", [1])]
    assert owned(harness.heartbeat()) == [1]
    harness.answer(1)
    assert harness.is_silent()
    harness.exchange.topics["payments"] = TopicView(topic_id=unknown)
    assert owned(harness.heartbeat()) == [1, 0]
    assert harness.owner.callbacks[1:] == [("assigned", [0])]


def test_an_assignment_waits_for_the_name_of_an_unknown_topic_id() -> None:
    harness = MemberHarness()
    harness.exchange.topics["orders"].topic_id = TopicId(b"x" * 16)
    harness.member.join(0)
    harness.heartbeat()
    harness.answer(1, 0)
    assert harness.owner.callbacks == []
    harness.exchange.topics["orders"].topic_id = ORDERS
    harness.member.send_due_requests(10)
    assert harness.owner.callbacks == [("assigned", [0])]
