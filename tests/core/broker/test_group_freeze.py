"""Groups whose coordinator stands still for longer than their sessions, and then continues."""

from __future__ import annotations

import pytest

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.coordinators.groups.sessions import GRACE_MS, NOT_SERVING_MS
from kcluster.core.turn import EXCUSED_WAITS, ProcessStalled
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.messages.heartbeat import HeartbeatRequest
from kcluster.wire.messages.sync_group import SyncGroupRequestAssignment
from tests.support.core.broker.groups_harness import Groups, join, member, sync
from tests.support.core.broker.heartbeats import beat as consumer_beat

FREEZE_MS = 60_000
SESSION_MS = 10_000
"""The session timeout of all members in this file."""


def freeze(groups: Groups, *, is_answered: bool = True, for_ms: int = FREEZE_MS) -> None:
    """Let the broker stand still while time passes. `is_answered`: the controller answers its
    heartbeat afterwards."""
    groups.harness.now_ms += for_ms
    for broker in groups.harness.members.values():
        broker.take_messages(bus.Heartbeat)
        broker.run(ProcessStalled(for_ms))
    if is_answered:
        may_serve(groups)


def may_serve(groups: Groups) -> None:
    for broker in groups.harness.members.values():
        last_heartbeat = broker.take_messages(bus.Heartbeat)[-1]
        broker.receive(
            COORDINATOR, bus.HeartbeatReply(broker.core.epoch, last_heartbeat.nonce, False)
        )


def heartbeat(groups: Groups, member_id: str, generation: int = 1) -> int:
    request = HeartbeatRequest(group_id="g", generation_id=generation, member_id=member_id)
    return int(groups.ask(request, 4).error_code)


@pytest.mark.parametrize("heartbeat_ms", [1000, SESSION_MS // 3])
def test_a_member_that_sends_heartbeats_after_a_freeze_stays(heartbeat_ms: int) -> None:
    groups = Groups()
    alive = member(groups)
    for _ in range(2):
        groups.harness.wait(heartbeat_ms)
        assert heartbeat(groups, alive) == ErrorCode.NONE
    freeze(groups)
    for _ in range(2 * SESSION_MS // heartbeat_ms):
        groups.harness.wait(heartbeat_ms)
        assert heartbeat(groups, alive) == ErrorCode.NONE


def test_a_rebalance_after_a_freeze_waits_for_a_replaced_member_for_the_grace_time_only() -> None:
    """librdkafka joins with a new member id when it has missed its own session timeout."""
    groups = Groups()
    member(groups)
    freeze(groups)
    groups.say(join(), 3)
    groups.harness.wait(GRACE_MS - 1)
    assert groups.harness[1].answers() == []
    groups.harness.wait(1)
    joined = groups.harness[1].answer()
    assert (joined.error_code, joined.generation_id) == (0, 2)
    assert [member.member_id for member in joined.members] == [joined.member_id]


def test_a_heartbeat_from_before_the_freeze_does_not_keep_a_replaced_member() -> None:
    """The heartbeat waited in the broker's socket, or the client sent it before it noticed the
    time."""
    groups = Groups()
    gone_member = member(groups)
    freeze(groups)
    assert heartbeat(groups, gone_member) == ErrorCode.NONE
    groups.say(join(), 3)
    groups.harness.wait(GRACE_MS)
    assert groups.harness[1].answer().generation_id == 2


def test_a_member_that_sends_heartbeats_after_a_freeze_has_its_usual_session() -> None:
    groups = Groups()
    alive = member(groups)
    freeze(groups)
    groups.say(join(), 3)
    for _ in range(2):
        groups.harness.wait(GRACE_MS - 1000)
        assert heartbeat(groups, alive) == ErrorCode.REBALANCE_IN_PROGRESS
    groups.say(join(alive), 3)
    assert [response.error_code for response in groups.harness[1].answers()] == [0, 0]


def test_no_session_ends_while_the_broker_may_not_serve() -> None:
    groups = Groups()
    alive = member(groups)
    freeze(groups, is_answered=False)
    groups.harness.wait(SESSION_MS + GRACE_MS)
    may_serve(groups)
    groups.harness.wait(GRACE_MS - 1)
    assert heartbeat(groups, alive) == ErrorCode.NONE


def test_a_coordinator_that_takes_over_after_a_freeze_waits_no_whole_session() -> None:
    groups = Groups(2)
    groups.ask(join(session_timeout_ms=30_000), 3)
    [gone_member] = groups.shard().groups["g"].members
    assignments = [SyncGroupRequestAssignment(member_id=gone_member, assignment=b"mine")]
    assert not groups.ask(sync(gone_member, 1, assignments=assignments), 5).error_code
    freeze(groups)
    groups.harness.wait(NOT_SERVING_MS)
    groups.lead(2)
    groups.say(join(), 3, to=2)
    groups.harness.wait(9_900)
    assert groups.harness[2].answers() == []
    groups.harness.wait(100)
    assert groups.harness[2].answer().generation_id == 2


@pytest.mark.parametrize("has_joined", [False, True])
def test_a_rebalance_that_was_under_way_goes_on_after_a_freeze(has_joined: bool) -> None:
    groups = Groups()
    first = member(groups)
    groups.say(join(), 3)
    if has_joined:
        groups.say(join(first), 3)
        assert len(groups.harness[1].answers()) == 2
    freeze(groups)
    groups.harness.wait(GRACE_MS - 1)
    if not has_joined:
        groups.say(join(first), 3)
        assert [response.error_code for response in groups.harness[1].answers()] == [0, 0]
    assignments = [SyncGroupRequestAssignment(member_id=first, assignment=b"all")]
    assert groups.ask(sync(first, 2, assignments=assignments), 5).assignment == b"all"


def test_members_of_the_consumer_protocol_have_the_same_grace() -> None:
    groups = Groups()
    for name in ("alive", "gone"):
        assert not groups.ask(consumer_beat(name), 1).error_code
    freeze(groups)
    groups.harness.wait(GRACE_MS - 1)
    members = groups.shard().groups["g"].members
    epoch = members["alive"].epoch
    assert not groups.ask(consumer_beat("alive", epoch), 1).error_code
    assert set(members) == {"alive", "gone"}
    groups.harness.wait(1)
    assert set(groups.shard().groups["g"].members) == {"alive"}


def test_only_the_silent_member_expires_when_the_broker_stalls_again_and_again() -> None:
    groups = Groups()
    for name in ("alive", "gone"):
        assert not groups.ask(consumer_beat(name), 1).error_code
    for stall in range(EXCUSED_WAITS + 1):
        members = groups.shard().groups["g"].members
        assert set(members) == {"alive", "gone"}
        freeze(groups)
        groups.harness.wait(NOT_SERVING_MS)
        if stall == 2:
            assert not groups.ask(consumer_beat("alive", members["alive"].epoch), 1).error_code
    assert set(groups.shard().groups["g"].members) == {"alive"}


def test_a_short_stall_takes_no_more_from_a_session_than_its_own_length() -> None:
    groups = Groups()
    alive = member(groups)
    freeze(groups, for_ms=3_100)
    assert heartbeat(groups, alive) == ErrorCode.NONE
    groups.harness.wait(SESSION_MS - 3_100 - 1)
    assert heartbeat(groups, alive) == ErrorCode.NONE
