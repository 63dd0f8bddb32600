"""Members of a simulated group read every record, and commit no offset before its record is
processed."""

from __future__ import annotations

import re

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core.assignors import COOPERATIVE_STICKY, RANGE
from kcluster.client_core.classic_membership import MembershipSettings, MemberState
from kcluster.client_core.consumer import (
    ConsumerRecord,
    ConsumerSettings,
    OffsetSpec,
    OffsetSpecType,
)
from kcluster.client_core.exchange import BrokerExchange, Timeouts
from kcluster.client_core.group_consumer import (
    GroupConsumerCore,
    PartitionsAssigned,
    PartitionsRevoked,
)
from kcluster.errors import ErrorCode, UsageError
from kcluster.wire.messages.heartbeat import HeartbeatRequest
from kcluster.wire.messages.leave_group import LeaveGroupRequest
from kcluster.wire.records.batches import patch_header
from kcluster.wire.records.markers import Marker, build_marker
from tests.support.client_core.fake_group_coordinator import EMPTY, PREPARING, FakeGroupCoordinator
from tests.support.client_core.group_members import group, member, step_until, write
from tests.support.seeds import quick_first

BOTH = pytest.mark.parametrize("assignor", [RANGE, COOPERATIVE_STICKY])


def is_shared(cluster: FakeGroupCoordinator, cores: list[GroupConsumerCore]) -> bool:
    """Whether all members are in one generation, and each partition has one owner."""
    owned = [tp for core in cores for tp in core.membership.owned]
    return (
        all(core.membership.state is MemberState.STABLE for core in cores)
        and {core.membership.generation for core in cores} == {cluster.generation}
        and sorted(owned) == sorted(cluster.logs)
    )


def committed(cluster: FakeGroupCoordinator) -> bool:
    return all(cluster.offsets.get(tp) == log.end_offset for tp, log in cluster.logs.items())


def values(records: list[ConsumerRecord]) -> list[tuple[TopicPartition, int]]:
    return [(consumed.tp, consumed.record.offset) for consumed in records]


def everything(cluster: FakeGroupCoordinator) -> set[tuple[TopicPartition, int]]:
    return {(tp, offset) for tp, log in cluster.logs.items() for offset in range(log.end_offset)}


@pytest.mark.parametrize(
    ("settings", "why"),
    [
        ({"assignor": "roundrobin"}, "it must be range or cooperative-sticky"),
        ({"heartbeat_ms": 6_000, "session_ms": 6_000}, "is removed"),
        ({"heartbeat_ms": 0}, "is removed"),
    ],
)
def test_settings_with_which_no_member_can_work_are_refused(
    settings: dict[str, object], why: str
) -> None:
    with pytest.raises(UsageError, match=why):
        MembershipSettings(**settings)  # type: ignore[arg-type]


def test_a_member_sends_its_requests_in_the_order_of_the_protocol() -> None:
    cluster = group()
    core = member()
    core.join(0)
    step_until(cluster, [core], lambda: core.membership.state is MemberState.STABLE)
    step_until(cluster, [core], lambda: committed(cluster))
    request_names = [name for name in cluster.requests if name != "Heartbeat"]
    assert request_names[:5] == [
        "FindCoordinator",
        "JoinGroup",
        "JoinGroup",
        "SyncGroup",
        "OffsetFetch",
    ]
    assert set(request_names[5:]) == {"OffsetCommit"}
    assert core.events == [PartitionsAssigned(1, tuple(sorted(cluster.logs)))]


def test_heartbeats_do_not_wait_behind_fetches() -> None:
    cluster = group()
    core = member()
    core.join(0)
    step_until(cluster, [core], lambda: "Heartbeat" in cluster.requests)
    lanes = {type(o.request).__name__: o.broker_id for o in cluster.served_requests}
    assert lanes["FetchRequest"] in (1, 2, 3)


@BOTH
def test_members_share_the_partitions_and_read_each_record_once(
    assignor: str,
) -> None:
    cluster = group()
    cores = [member(assignor) for _ in range(3)]
    received = []
    for core in cores:
        core.join(cluster.now_ms)
        step_until(cluster, cores, lambda: core.membership.state is MemberState.STABLE, received)  # noqa: B023
    step_until(cluster, cores, lambda: is_shared(cluster, cores) and committed(cluster), received)
    write(cluster, 10)
    step_until(cluster, cores, lambda: committed(cluster), received)
    assert sorted(values(received)) == sorted(everything(cluster))


@BOTH
def test_a_leaving_member_commits_and_the_others_continue_there(assignor: str) -> None:
    cluster = group()
    cores = [member(assignor) for _ in range(2)]
    received = []
    for core in cores:
        core.join(0)
    step_until(cluster, cores, lambda: is_shared(cluster, cores), received)
    leaver, stayer = cores
    leaver.leave(cluster.now_ms)
    step_until(cluster, cores, lambda: leaver.is_out_of_group, received)
    assert leaver.membership.member_id == ""
    step_until(
        cluster, cores, lambda: is_shared(cluster, [stayer]) and committed(cluster), received
    )
    assert sorted(values(received)) == sorted(everything(cluster))


def test_cooperative_members_keep_reading_the_partitions_that_they_keep() -> None:
    cluster = group()
    first = member(COOPERATIVE_STICKY)
    second = member(COOPERATIVE_STICKY)
    first.join(0)
    step_until(cluster, [first], lambda: is_shared(cluster, [first]))
    second.join(cluster.now_ms)
    step_until(cluster, [first, second], lambda: is_shared(cluster, [first, second]))
    [_, revoked] = first.events
    assert isinstance(revoked, PartitionsRevoked)
    assert len(revoked.partitions) == 2
    assert set(revoked.partitions) == second.membership.owned


def test_a_cooperative_member_that_leaves_during_a_rebalance_commits_all_partitions() -> None:
    cluster = group()
    first = member(COOPERATIVE_STICKY)
    second = member(COOPERATIVE_STICKY)
    first.join(0)
    step_until(cluster, [first], lambda: is_shared(cluster, [first]))
    step_until(cluster, [first], lambda: committed(cluster))
    write(cluster, 5)
    second.join(cluster.now_ms)
    records: list[ConsumerRecord] = []
    while first.membership.state is not MemberState.GIVING_UP:
        cluster.step_all([first, second])
        records += first.take_records()
        first.mark_processed(records)
        # Delay the commit, so that the member is still giving up partitions when it has to leave.
        cluster.errors["OffsetCommit"] = [ErrorCode.COORDINATOR_LOAD_IN_PROGRESS] * 2
    first.leave(cluster.now_ms)
    step_until(cluster, [first, second], lambda: first.is_out_of_group)
    for tp in cluster.logs:
        offsets = [consumed.record.offset for consumed in records if consumed.tp == tp]
        assert cluster.offsets[tp] >= max(offsets, default=0)
    step_until(cluster, [second], lambda: is_shared(cluster, [second]) and committed(cluster))


@pytest.mark.extended
@BOTH
def test_a_slow_program_keeps_its_partitions_until_its_next_poll(assignor: str) -> None:
    """A rebalance begins while the program works. Heartbeats continue, and the offsets of all its
    records can still be committed."""
    cluster = group()
    slow = member(assignor)
    other = member(assignor)
    slow.asks_before_revoking = True
    slow.join(0)
    records: list[ConsumerRecord] = []
    while len(records) < 80:
        cluster.step_all([slow])
        records += slow.take_records()
    other.join(cluster.now_ms)
    until_ms = cluster.now_ms + 60_000
    while not slow.partitions_to_revoke:
        cluster.step_all([slow, other])
    cluster.requests.clear()
    write(cluster, 5)
    while cluster.now_ms < until_ms:
        cluster.step_all([slow, other])
        assert not [
            record for record in slow.take_records() if record.tp in slow.partitions_to_revoke
        ]
    assert cluster.requests.count("Heartbeat") >= 50
    revoking = slow.partitions_to_revoke
    assert slow.membership.owned >= set(revoking)
    assert not other.membership.owned
    slow.mark_processed(records)
    slow.revoke_now(cluster.now_ms, revoking)
    step_until(cluster, [slow], lambda: all(cluster.offsets[tp] >= 20 for tp in revoking))
    slow.asks_before_revoking = False
    step_until(cluster, [slow, other], lambda: is_shared(cluster, [slow, other]))
    assert other.membership.owned


def test_revoke_now_does_not_give_up_partitions_that_the_program_has_not_seen() -> None:
    cluster = group()
    core = member()
    other = member()
    core.asks_before_revoking = True
    core.join(0)
    while core.membership.state is not MemberState.STABLE:
        cluster.step_all([core])
    other.join(cluster.now_ms)
    while not core.partitions_to_revoke:
        cluster.step_all([core, other])
    core.revoke_now(cluster.now_ms, core.partitions_to_revoke[1:])
    assert core.partitions_to_revoke


@pytest.mark.extended
@pytest.mark.parametrize("instance_id", [None, "first"])
def test_a_member_that_is_not_polled_leaves_the_group_until_the_next_poll(
    instance_id: str | None,
) -> None:
    cluster = group()
    core = member(rebalance_ms=30_000, instance_id=instance_id)
    core.join(0)
    while core.membership.state is not MemberState.STABLE:
        cluster.step_all([core])
    core.reset_poll_timer(1_000)
    while core.membership.owned:
        cluster.step_all([core])
    assert 31_000 <= cluster.now_ms <= 31_100
    assert core.events[-1] == PartitionsRevoked(tuple(sorted(cluster.logs)), is_lost=True)
    cluster.step_all([core])
    # A static member keeps its place in the group until its session ends.
    assert ("LeaveGroup" in cluster.requests) is (instance_id is None)
    cluster.requests.clear()
    while cluster.now_ms < 100_000:
        cluster.step_all([core])
    assert not cluster.requests
    step_until(cluster, [core], lambda: core.membership.state is MemberState.STABLE)
    assert core.fatal_error is None


def stand_still(cluster: FakeGroupCoordinator, core: GroupConsumerCore, ms: int) -> None:
    """The process of a member is stopped (SIGSTOP) while it has fetched records."""
    core.join(0)
    while not core.consumer.has_records:
        cluster.step_all([core])
    cluster.carry(core.exchange)
    cluster.now_ms += ms


@BOTH
def test_a_member_that_was_removed_while_it_stood_still_returns_no_records(assignor: str) -> None:
    cluster = group()
    core = member(assignor)
    stand_still(cluster, core, 13_000)
    cluster.put_out(core.membership.member_id)
    core.reset_poll_timer(cluster.now_ms)
    assert core.take_records() == []
    while core.membership.owned:
        core.tick(cluster.now_ms)
        assert core.take_records() == []
        cluster.carry(core.exchange)
    assert core.events[-1] == PartitionsRevoked(tuple(sorted(cluster.logs)), is_lost=True)
    received: list[ConsumerRecord] = []
    step_until(cluster, [core], lambda: committed(cluster), received)
    assert sorted(values(received)) == sorted(everything(cluster))


def test_a_member_that_stood_still_and_was_not_removed_goes_on_after_one_heartbeat() -> None:
    cluster = group()
    core = member()
    stand_still(cluster, core, 13_000)
    cluster.requests.clear()
    core.tick(cluster.now_ms)
    assert core.take_records() == []
    cluster.carry(core.exchange)
    assert core.take_records()
    assert cluster.requests.count("Heartbeat") == 1


def test_a_response_from_before_a_standstill_proves_nothing() -> None:
    cluster = group()
    core = member()
    stand_still(cluster, core, 1_000)
    core.tick(cluster.now_ms)
    assert any(
        isinstance(outgoing.request, HeartbeatRequest) for outgoing in core.exchange.outgoing
    )
    cluster.carry(core.exchange)
    assert core.take_records(1)
    core.tick(cluster.now_ms + 1_000)
    cluster.now_ms += 13_000
    core.reset_poll_timer(cluster.now_ms)
    cluster.carry(core.exchange)
    assert core.take_records() == []


def test_a_member_that_works_for_a_while_gets_its_next_records_at_once() -> None:
    cluster = group()
    core = member()
    stand_still(cluster, core, 5_000)
    core.reset_poll_timer(cluster.now_ms)
    assert core.take_records()


def test_a_member_without_a_partition_learns_that_and_when_it_gets_one() -> None:
    cluster = group(partitions=1)
    first = member()
    second = member()
    first.join(0)
    step_until(cluster, [first], lambda: is_shared(cluster, [first]))
    second.join(cluster.now_ms)
    step_until(cluster, [first, second], lambda: is_shared(cluster, [first, second]))
    [idle] = [core for core in (first, second) if not core.membership.owned]
    assert idle.events[-1] == PartitionsAssigned(cluster.generation, ())
    (second if idle is first else first).leave(cluster.now_ms)
    step_until(cluster, [first, second], lambda: bool(idle.membership.owned))
    assert idle.events[-1] == PartitionsAssigned(cluster.generation, tuple(cluster.logs))


@pytest.mark.extended
def test_without_a_limit_a_member_takes_few_enough_records_to_process_them_in_time() -> None:
    cluster = group(partitions=1, records=700)
    core = member()
    core.join(0)
    counts = []
    while sum(counts) < 700:
        cluster.step_all([core])
        if not core.consumer.is_at_end():
            continue
        counts.append(len(core.take_records()))
    assert counts == [500, 200]


def test_records_not_marked_as_processed_are_delivered_to_the_next_owner() -> None:
    cluster = group(partitions=1)
    core = member()
    core.join(0)
    records: list[ConsumerRecord] = []
    while len(records) < 20:
        cluster.step_all([core])
        records += core.take_records()
    core.mark_processed(records[:7])
    core.leave(cluster.now_ms)
    step_until(cluster, [core], lambda: core.is_out_of_group)
    assert cluster.offsets == {TopicPartition("orders", 0): 7}
    other = member()
    received = []
    other.join(cluster.now_ms)
    step_until(cluster, [other], lambda: committed(cluster), received)
    assert [consumed.record.offset for consumed in received] == list(range(7, 20))


@pytest.mark.parametrize("later", [3, 30])
@pytest.mark.parametrize("is_new", [True, False])
def test_a_member_reads_what_replaced_records_with_committed_offsets(
    later: int, is_new: bool
) -> None:
    """After an unclean election, or when a cluster was restored from a snapshot (KIP-320)."""
    cluster = group(partitions=1)
    core = member()
    core.join(0)
    step_until(cluster, [core], lambda: committed(cluster))
    if is_new:
        core.leave(cluster.now_ms)
        step_until(cluster, [core], lambda: core.is_out_of_group)
        core = member()
        core.join(cluster.now_ms)
    [log] = cluster.logs.values()
    log.truncate(12)
    write(cluster, later)
    received: list[ConsumerRecord] = []
    step_until(cluster, [core], lambda: committed(cluster), received)
    assert [consumed.record.offset for consumed in received] == list(range(12, 12 + later))


def test_the_first_position_is_committed_before_anything_is_read() -> None:
    cluster = group()
    core = member(start=OffsetSpec(OffsetSpecType.END))
    core.join(0)
    step_until(cluster, [core], lambda: committed(cluster))
    core.leave(cluster.now_ms)
    step_until(cluster, [core], lambda: core.is_out_of_group)
    write(cluster, 3)
    other = member(start=OffsetSpec(OffsetSpecType.END))
    received = []
    other.join(cluster.now_ms)
    step_until(cluster, [other], lambda: committed(cluster), received)
    assert len(received) == 3 * 4


@pytest.mark.extended
@pytest.mark.parametrize(
    ("request_name", "code"),
    [
        ("FindCoordinator", ErrorCode.COORDINATOR_NOT_AVAILABLE),
        ("JoinGroup", ErrorCode.COORDINATOR_LOAD_IN_PROGRESS),
        ("JoinGroup", ErrorCode.NOT_COORDINATOR),
        ("JoinGroup", ErrorCode.UNKNOWN_MEMBER_ID),
        ("SyncGroup", ErrorCode.REBALANCE_IN_PROGRESS),
        ("SyncGroup", ErrorCode.NOT_COORDINATOR),
        ("SyncGroup", ErrorCode.ILLEGAL_GENERATION),
        ("Heartbeat", ErrorCode.NOT_COORDINATOR),
        ("Heartbeat", ErrorCode.COORDINATOR_NOT_AVAILABLE),
        ("Heartbeat", ErrorCode.ILLEGAL_GENERATION),
        ("Heartbeat", ErrorCode.REBALANCE_IN_PROGRESS),
        ("OffsetFetch", ErrorCode.COORDINATOR_LOAD_IN_PROGRESS),
        ("OffsetFetch", ErrorCode.NOT_COORDINATOR),
        ("OffsetCommit", ErrorCode.NOT_COORDINATOR),
        ("OffsetCommit", ErrorCode.REBALANCE_IN_PROGRESS),
        ("OffsetCommit", ErrorCode.ILLEGAL_GENERATION),
        ("LeaveGroup", ErrorCode.NOT_COORDINATOR),
    ],
)
@BOTH
def test_a_member_recovers_from_temporary_errors(
    request_name: str, code: ErrorCode, assignor: str
) -> None:
    cluster = group()
    core = member(assignor)
    cluster.errors[request_name] = [code, code]
    core.join(0)
    step_until(cluster, [core], lambda: "Heartbeat" in cluster.requests)
    write(cluster, 3)
    step_until(cluster, [core], lambda: is_shared(cluster, [core]) and committed(cluster))
    core.leave(cluster.now_ms)
    step_until(cluster, [core], lambda: core.is_out_of_group)
    assert core.fatal_error is None
    assert not cluster.errors[request_name]
    assert cluster.members == {}


def test_a_member_leaves_although_its_last_commit_has_an_old_generation() -> None:
    """Otherwise the others would wait for it until its session ends."""
    cluster = group()
    core = member()
    core.join(0)
    step_until(cluster, [core], lambda: committed(cluster))
    write(cluster, 3)
    while not (records := core.take_records()):
        cluster.step_all([core])
    core.mark_processed(records)
    cluster.errors["OffsetCommit"] = [ErrorCode.ILLEGAL_GENERATION]
    core.leave(cluster.now_ms)
    step_until(cluster, [core], lambda: core.is_out_of_group)
    assert not cluster.errors["OffsetCommit"]
    assert cluster.members == {}


def test_a_commit_for_a_partition_that_the_coordinator_does_not_know_yet_is_repeated() -> None:
    """Without the repetition, the commit would wait until the next record (seed 1601909)."""
    cluster = group()
    core = member()
    cluster.errors["OffsetCommit"] = [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION] * 2
    core.join(0)
    step_until(cluster, [core], lambda: committed(cluster))
    assert not cluster.errors["OffsetCommit"]


@pytest.mark.parametrize(
    ("request_name", "code"),
    [
        ("FindCoordinator", ErrorCode.GROUP_AUTHORIZATION_FAILED),
        ("JoinGroup", ErrorCode.INCONSISTENT_GROUP_PROTOCOL),
        ("JoinGroup", ErrorCode.INVALID_SESSION_TIMEOUT),
        ("SyncGroup", ErrorCode.FENCED_INSTANCE_ID),
        ("Heartbeat", ErrorCode.FENCED_INSTANCE_ID),
        ("OffsetCommit", ErrorCode.FENCED_INSTANCE_ID),
    ],
)
def test_a_permanent_error_ends_the_membership(request_name: str, code: ErrorCode) -> None:
    cluster = group()
    core = member()
    cluster.errors[request_name] = [code]
    core.join(0)
    step_until(cluster, [core], lambda: core.fatal_error is not None)
    assert core.fatal_error is not None
    assert core.fatal_error.code is code
    assert core.is_out_of_group
    assert core.take_records() == []


def test_a_removed_member_loses_its_partitions_and_commits_nothing() -> None:
    cluster = group()
    core = member()
    core.join(0)
    step_until(cluster, [core], lambda: committed(cluster))
    before = len(cluster.commits)
    write(cluster, 5)
    while not (records := core.take_records()):
        cluster.step_all([core])
    cluster.put_out(core.membership.member_id)
    core.mark_processed(records)
    step_until(
        cluster,
        [core],
        lambda: PartitionsRevoked(tuple(sorted(cluster.logs)), is_lost=True) in core.events,
    )
    assert len(cluster.commits) == before
    step_until(cluster, [core], lambda: is_shared(cluster, [core]) and committed(cluster))


def test_the_leader_starts_a_rebalance_when_a_topic_gets_partitions() -> None:
    cluster = group(partitions=2)
    core = member(recount_ms=500)
    core.join(0)
    step_until(cluster, [core], lambda: is_shared(cluster, [core]))
    cluster.create("orders", 3)
    step_until(cluster, [core], lambda: is_shared(cluster, [core]))
    assert len(core.membership.owned) == 3


@BOTH
def test_a_static_member_that_comes_back_with_another_topic_reads_that_one(assignor: str) -> None:
    cluster = group()
    other = member(assignor)
    before = member(assignor, instance_id="one")
    for core in (other, before):
        core.join(cluster.now_ms)
        step_until(cluster, [other, before], lambda: core.membership.state is MemberState.STABLE)  # noqa: B023
    step_until(cluster, [other, before], lambda: is_shared(cluster, [other, before]))
    cluster.create("payments", 2)
    write(cluster, 3)
    after = member(assignor, topics="payments", instance_id="one")
    received = []
    after.join(cluster.now_ms)
    step_until(cluster, [other, after], lambda: is_shared(cluster, [other, after]), received)
    assert after.membership.owned == {TopicPartition("payments", index) for index in range(2)}
    step_until(cluster, [other, after], lambda: committed(cluster), received)
    assert {consumed.tp.topic for consumed in after.consumer.take_records()} <= {"payments"}


@BOTH
def test_a_static_leader_that_comes_back_notices_new_partitions(assignor: str) -> None:
    cluster = group()
    before = member(assignor, instance_id="one")
    other = member(assignor)
    before.join(0)
    step_until(cluster, [before], lambda: is_shared(cluster, [before]))
    other.join(cluster.now_ms)
    step_until(cluster, [before, other], lambda: is_shared(cluster, [before, other]))
    after = member(assignor, instance_id="one")
    generation = cluster.generation
    after.join(cluster.now_ms)
    step_until(cluster, [after, other], lambda: is_shared(cluster, [after, other]))
    assert after.membership.is_leader
    assert cluster.generation == generation
    cluster.create("orders", 7)
    step_until(cluster, [after, other], lambda: is_shared(cluster, [after, other]))


@pytest.mark.parametrize(("topics", "added"), [("orders", "orders"), ("orders new", "new")])
@BOTH
def test_a_static_member_that_is_alone_gets_what_was_added_while_it_was_away(
    assignor: str, topics: str, added: str
) -> None:
    cluster = group()
    before = member(assignor, instance_id="one")
    before.join(0)
    step_until(cluster, [before], lambda: is_shared(cluster, [before]))
    cluster.create(added, 6)
    after = member(assignor, topics=topics, instance_id="one")
    after.join(cluster.now_ms)
    step_until(cluster, [after], lambda: is_shared(cluster, [after]))


def test_a_damaged_assignment_ends_the_membership() -> None:
    cluster = group()
    core = member(instance_id="one")
    core.join(0)
    step_until(cluster, [core], lambda: is_shared(cluster, [core]))
    for group_member in cluster.members.values():
        group_member.assignment = b"\0\1\0\0\0\5"
    other = member(instance_id="one")
    other.join(cluster.now_ms)
    step_until(cluster, [other], lambda: other.fatal_error is not None)
    assert "damaged assignment" in str(other.fatal_error)


def test_members_with_different_assignors_share_a_group() -> None:
    """Java's client offers both by default, too. The group takes the one that all support."""
    cluster = group()
    cores = [member(RANGE), member(COOPERATIVE_STICKY), member(RANGE)]
    received: list[ConsumerRecord] = []
    for core in cores:
        core.join(cluster.now_ms)
        step_until(cluster, cores, lambda: core.membership.state is MemberState.STABLE, received)  # noqa: B023
    step_until(cluster, cores, lambda: is_shared(cluster, cores) and committed(cluster), received)
    assert sorted(values(received)) == sorted(everything(cluster))


def test_a_missing_topic_is_reported_once_and_holds_up_no_other() -> None:
    cluster = group()
    core = member(topics="missing orders", recount_ms=500)
    core.join(0)
    step_until(cluster, [core], lambda: bool(core.consumer.problems))
    [(_, error)] = core.consumer.problems
    assert "there is no topic missing" in str(error)
    core.consumer.problems.clear()
    step_until(cluster, [core], lambda: is_shared(cluster, [core]) and committed(cluster))
    cluster.create("missing", 2)
    write(cluster, 3)
    step_until(cluster, [core], lambda: is_shared(cluster, [core]) and committed(cluster))
    assert not core.consumer.problems
    assert core.fatal_error is None


def test_a_deleted_topic_is_reported_and_holds_up_no_other() -> None:
    cluster = group()
    cluster.create("payments", 2)
    core = member(topics="orders payments", recount_ms=500)
    core.join(0)
    step_until(cluster, [core], lambda: is_shared(cluster, [core]))
    for index in range(2):
        del cluster.logs[TopicPartition("payments", index)]
    step_until(cluster, [core], lambda: bool(core.consumer.problems))
    assert "there is no topic payments" in str(core.consumer.problems.pop()[1])
    write(cluster, 3)
    step_until(cluster, [core], lambda: is_shared(cluster, [core]) and committed(cluster))
    assert not core.consumer.problems


def test_a_damaged_partition_stops_no_other_and_is_committed_up_to_the_damage() -> None:
    cluster = group(partitions=2)
    damaged, whole = sorted(cluster.logs)
    cluster.logs[damaged].batches[5][-1] ^= 1
    core = member()
    core.join(0)
    step_until(cluster, [core], lambda: bool(core.consumer.problems))
    assert [tp for tp, _ in core.consumer.problems] == [damaged]
    core.consumer.problems.clear()
    write(cluster, 10)
    step_until(cluster, [core], lambda: cluster.offsets.get(whole) == 30)
    assert cluster.offsets[damaged] == 5
    assert core.fatal_error is None
    assert core.is_at_end()


def test_a_member_that_waits_for_others_finds_a_new_coordinator() -> None:
    """The coordinator hangs with a JoinGroup that has no response. Another one takes its place."""
    cluster = group()
    core = member()
    other = member()
    other.join(0)
    step_until(cluster, [other], lambda: other.membership.state is MemberState.STABLE)
    core.join(cluster.now_ms)
    while cluster.state != PREPARING:
        cluster.step_all([core])  # `other` stands still, so that the rebalance does not end.
    hanging = cluster.coordinator
    cluster.coordinator = hanging % 3 + 1
    cluster.members.clear()
    cluster.state = EMPTY
    began_ms = cluster.now_ms
    step_until(cluster, [core], lambda: is_shared(cluster, [core]))
    assert cluster.now_ms - began_ms < 5_000


def test_leaving_does_not_wait_for_the_end_of_a_rebalance() -> None:
    """Brokers answer the requests of a connection in order, and JoinGroup may take minutes."""
    cluster = group()
    core = member()
    other = member()
    other.join(0)
    step_until(cluster, [other], lambda: other.membership.state is MemberState.STABLE)
    core.join(cluster.now_ms)
    while cluster.state != PREPARING:
        cluster.step_all([core])
    core.leave(cluster.now_ms)
    [leaves] = [
        outgoing
        for outgoing in core.exchange.outgoing
        if isinstance(outgoing.request, LeaveGroupRequest)
    ]
    assert leaves.broker_id == cluster.coordinator
    step_until(cluster, [core], lambda: core.is_out_of_group)


def test_leaving_ends_in_time_without_a_coordinator() -> None:
    cluster = group()
    core = member()
    core.join(0)
    step_until(cluster, [core], lambda: core.membership.state is MemberState.STABLE)
    cluster.down = {1, 2, 3}
    began = cluster.now_ms
    core.leave(began)
    step_until(cluster, [core], lambda: core.is_out_of_group, steps=20_000)
    assert cluster.now_ms - began <= 5_000 + 5_000 + 2_000


@pytest.mark.extended
@BOTH
@pytest.mark.parametrize("seed", quick_first(range(12), 2))
def test_every_record_is_read_while_members_come_and_go_and_coordinators_move(
    seed: int, assignor: str
) -> None:
    cluster = group(seed=seed)
    rng = cluster.rng
    received = []
    read: set[tuple[TopicPartition, int]] = set()
    checked: dict[TopicPartition, int] = {}
    cores = [member(assignor) for _ in range(3)]
    for core in cores:
        core.join(0)
    cluster.loss = 0.05
    for step in range(1200):
        if step % 97 == 0:
            write(cluster, 2)
        if rng.random() < 0.01:
            cluster.move_coordinator()
        if rng.random() < 0.01:
            cluster.move_leaders()
        if rng.random() < 0.005 and cluster.members:
            cluster.put_out(rng.choice(sorted(cluster.members)))
        if rng.random() < 0.005:
            core = rng.choice(cores)
            if core.is_out_of_group:
                core.join(cluster.now_ms)
            else:
                core.leave(cluster.now_ms)
        cluster.step_all(cores)
        for core in cores:
            core.reset_poll_timer(cluster.now_ms)
            records = core.take_records(5)
            # A removed member may have read a record. It is enough that any member has read it
            # before its offset is committed.
            received += records
            read.update(values(records))
            core.mark_processed(records)
        for tp, offset in cluster.offsets.items():
            for below in range(checked.get(tp, 0), offset):
                assert (tp, below) in read
            checked[tp] = max(offset, checked.get(tp, 0))
    cluster.loss = 0
    for core in cores:
        if core.is_out_of_group:
            assert core.fatal_error is None
            core.join(cluster.now_ms)
    # Remove members that no consumer knows, because the response with their id was lost.
    live_member_ids = {core.membership.member_id for core in cores}
    for id in [id for id in cluster.members if id not in live_member_ids]:
        cluster.put_out(id)
    step_until(cluster, cores, lambda: is_shared(cluster, cores) and committed(cluster), received)
    assert set(values(received)) == everything(cluster)
    one_owner: dict[tuple[int, TopicPartition], str] = {}
    for generation, id, tp, _ in cluster.commits:
        assert one_owner.setdefault((generation, tp), id) == id


def test_a_member_that_leaves_commits_past_a_marker_at_the_end_of_the_log() -> None:
    cluster = group(partitions=1, records=3)
    [log] = cluster.logs.values()
    marker = build_marker(Marker(is_commit=True, coordinator_epoch=0), 7, 0, timestamp=0)
    patch_header(marker, 0, log.end_offset, log.leader_epoch)
    log.batches.append(marker)
    log.end_offset += 1
    core = member()
    core.join(0)
    while not core.consumer.is_at_end():
        cluster.step_all([core])
    core.mark_processed(core.take_records())
    core.leave(cluster.now_ms)
    step_until(cluster, [core], lambda: core.is_out_of_group)
    assert committed(cluster)


@pytest.mark.parametrize("is_committed", [True, False])
def test_a_transactional_member_learns_that_uncommitted_records_were_taken_away(
    is_committed: bool,
) -> None:
    cluster = group()
    first = member()
    second = member()
    first.is_transactional = True
    first.join(0)
    records: list[ConsumerRecord] = []
    while len(records) < 80:
        cluster.step_all([first])
        records += first.take_records()
    if is_committed:
        first.on_transaction_commit(dict.fromkeys(cluster.logs, 20))
    second.join(cluster.now_ms)
    step_until(cluster, [second, first], lambda: is_shared(cluster, [first, second]))
    expected = set() if is_committed else set(cluster.logs)
    assert first.taken_away == expected


@BOTH
def test_a_member_with_a_pattern_rejoins_when_matching_topics_change(assignor: str) -> None:
    cluster = group(partitions=2, records=1)
    core = GroupConsumerCore(
        BrokerExchange([1, 2, 3], Timeouts(pattern_ms=200, topic_ms=100)),
        "counts",
        re.compile("orders.*"),
        OffsetSpec(OffsetSpecType.END),
        membership=MembershipSettings(assignor=assignor),
        consumer=ConsumerSettings(max_wait_ms=20),
    )
    core.join(0)
    assert not core.is_out_of_group
    received: list[ConsumerRecord] = []
    step_until(cluster, [core], lambda: committed(cluster), received)
    assert cluster.generation == 1

    cluster.create("orders-eu", 1)
    write(cluster, 1)
    step_until(cluster, [core], lambda: committed(cluster), received)
    assert sorted(values(received)) == [
        (("orders", 0), 1),
        (("orders", 1), 1),
        (("orders-eu", 0), 0),
    ]

    cluster.delete("orders")
    step_until(cluster, [core], lambda: list(core.exchange.topics) == ["orders-eu"])
    step_until(cluster, [core], lambda: is_shared(cluster, [core]))
    assert core.consumer.problems == []


def test_a_member_pauses_between_its_lookups_of_a_coordinator_while_all_brokers_are_down() -> None:
    cluster = group()
    core = member(RANGE)
    core.join(0)
    step_until(cluster, [core], lambda: is_shared(cluster, [core]))
    cluster.down |= {1, 2, 3}
    cluster.requests.clear()
    for _ in range(20_000):
        cluster.now_ms += 1
        core.tick(cluster.now_ms)
        cluster.carry(core.exchange)
    assert 0 < cluster.requests.count("FindCoordinator") < 200
    assert core.next_deadline() > cluster.now_ms
    cluster.down.clear()
    step_until(cluster, [core], lambda: core.coordinator.is_known)
