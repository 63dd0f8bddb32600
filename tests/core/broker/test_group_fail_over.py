"""Groups when their coordinator moves to another broker, and when its log fails."""

from __future__ import annotations

from kcluster.basics.partitions import NO_LEADER, OFFSETS_TOPIC, TopicId
from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.core.coordinators.shard import LOAD_WAIT_MS, ShardPhase
from kcluster.core.metadata import records as r
from kcluster.core.traces import GroupsLoaded, Warned
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from kcluster.wire.messages.describe_groups import DescribeGroupsRequest
from kcluster.wire.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from kcluster.wire.messages.list_groups import ListGroupsRequest
from kcluster.wire.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from kcluster.wire.records.batches import Record, build_batch
from kcluster.wire.records.group_records import OffsetCommitKey, encode_key
from tests.support.core.broker.groups_harness import (
    OFFSETS,
    OFFSETS_ID,
    Groups,
    commit,
    errors_of,
    everything,
    fetch,
    join,
    member,
    sync,
)
from tests.support.core.broker.harness import TOPIC_ID, batch

# --- somebody else's, and not yet ---------------------------------------------------------


def test_a_broker_that_never_led_a_partition_of_groups_coordinates_none() -> None:
    groups = Groups(2)
    for request, version in everything():
        response = groups.ask(request, version, to=2)
        assert errors_of(response) == {ErrorCode.NOT_COORDINATOR}, request
    assert groups.ask(ListGroupsRequest(), 4, to=2).groups == []


def test_a_broker_that_loses_the_leadership_no_longer_coordinates() -> None:
    groups = Groups(2)
    groups.ask(commit(), 9)
    groups.lead(2)
    for request, version in everything():
        response = groups.ask(request, version)
        assert errors_of(response) == {ErrorCode.NOT_COORDINATOR}, request
    assert groups.offset(to=2) == 5


def loading() -> Groups:
    """Broker 2 leads. Its log has an offset that is not known to be committed."""
    groups = Groups(3)
    groups.ask(commit(), 9)
    groups.state(2, 1, to=[2])
    groups.harness.wait(1, deliver=False)
    assert groups.shard(2).phase is ShardPhase.LOADING
    return groups


def test_requests_wait_for_a_shard_that_is_loaded() -> None:
    groups = loading()
    for request, version in everything():
        groups.say(request, version, to=2)
    assert groups.harness[2].answers() == []
    groups.harness.send_metadata(1)
    groups.harness.send_metadata(3)
    groups.settle()
    assert len(groups.harness[2].answers()) == len(everything())
    assert [trace.groups for trace in groups.harness[2].traced(GroupsLoaded)] == [1]


def test_requests_wait_for_a_shard_for_a_limited_time() -> None:
    groups = loading()
    for request, version in everything():
        groups.say(request, version, to=2)
    groups.harness.wait(LOAD_WAIT_MS + 200, deliver=False)
    for response in groups.harness[2].answers():
        # No member is removed while the coordinator is still loading.
        is_beat = isinstance(response, HeartbeatResponse)
        expected = set() if is_beat else {ErrorCode.COORDINATOR_LOAD_IN_PROGRESS}
        assert errors_of(response) == expected, response
    response = groups.ask(ListGroupsRequest(), 4, to=2)
    assert (response.error_code, response.groups) == (ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, [])


# --- fail over ----------------------------------------------------------------------------


def test_the_next_coordinator_shows_exactly_what_was_committed() -> None:
    groups = Groups(3)
    id = member(groups)
    groups.ask(commit(offset=5, member_id=id, generation_id_or_member_epoch=1), 9)
    # The next commit does not reach any follower.
    groups.say(commit(offset=6, member_id=id, generation_id_or_member_epoch=1), 9)
    groups.harness.deliver(lambda source, target, message: isinstance(message, bus.Push))
    assert groups.harness[1].answers() == []
    log = groups.shard(1).log
    assert log.log_end_offset == log.high_watermark + 1
    groups.lead(2)
    refused = groups.harness[1].answer()
    assert errors_of(refused) == {ErrorCode.NOT_COORDINATOR}
    assert groups.offset(to=2) == 5
    heartbeat_request = HeartbeatRequest(group_id="g", generation_id=1, member_id=id)
    assert groups.ask(heartbeat_request, 4, to=2).error_code == 0
    assert groups.ask(sync(id), 5, to=2).assignment == b"mine"


def test_an_offset_is_never_shown_before_it_is_committed() -> None:
    groups = Groups(3)
    groups.ask(commit(offset=5), 9)
    groups.say(commit(offset=6), 9)
    assert groups.shard().log.high_watermark < groups.shard().log.log_end_offset
    groups.say(fetch(9), 9)
    [shown] = groups.harness[1].answers()
    assert shown.groups[0].topics[0].partitions[0].committed_offset == 5
    groups.settle()
    assert errors_of(groups.harness[1].answer()) == set()
    assert groups.offset() == 6


def test_the_next_coordinator_commits_offsets_that_it_has_received() -> None:
    groups = Groups(3)
    groups.ask(commit(offset=5), 9)
    groups.say(commit(offset=6), 9)
    groups.harness.deliver(lambda source, target, message: isinstance(message, bus.Ack))
    groups.lead(2)
    assert errors_of(groups.harness[1].answer()) == {ErrorCode.NOT_COORDINATOR}
    assert groups.offset(to=2) == 6


def test_waiting_members_get_an_error_when_the_coordinator_loses_the_leadership() -> None:
    groups = Groups(3)
    id = member(groups)
    groups.say(join(), 3)
    groups.settle()
    assert groups.harness[1].answers() == []
    groups.lead(2)
    assert errors_of(groups.harness[1].answer()) == {ErrorCode.NOT_COORDINATOR}
    # The next coordinator begins a new rebalance when a member joins.
    heartbeat_request = HeartbeatRequest(group_id="g", generation_id=1, member_id=id)
    assert groups.ask(heartbeat_request, 4, to=2).error_code == 0


def test_a_leader_of_a_new_epoch_reads_its_own_groups_again() -> None:
    groups = Groups(3)
    groups.ask(commit(), 9)
    before = groups.shard()
    groups.lead(1)
    assert groups.shard() is not before
    assert (before.phase, groups.offset()) == (ShardPhase.CLOSED, 5)


def test_a_change_of_the_isr_leaves_the_groups_as_they_are() -> None:
    groups = Groups(3)
    before = groups.shard()
    groups.state(1, 0, isr=[1, 2])
    groups.settle()
    assert groups.shard() is before


def test_too_few_replicas_refuse_commits_and_serve_fetches() -> None:
    groups = Groups(3, min_insync_replicas="2")
    groups.ask(commit(), 9)
    groups.state(1, 0, isr=[1])
    groups.settle()
    response = groups.ask(commit(offset=6), 9)
    assert errors_of(response) == {ErrorCode.COORDINATOR_NOT_AVAILABLE}
    assert groups.offset() == 5


def test_groups_survive_a_restart_of_their_only_broker() -> None:
    groups = Groups()
    id = member(groups)
    groups.ask(commit(offset=5, member_id=id, generation_id_or_member_epoch=1), 9)
    groups.harness.restart(1)
    groups.lead(1)
    assert groups.offset() == 5
    heartbeat_request = HeartbeatRequest(group_id="g", generation_id=1, member_id=id)
    assert groups.ask(heartbeat_request, 4).error_code == 0


def test_sessions_end_by_the_clock_of_the_broker() -> None:
    groups = Groups()
    member(groups)
    groups.harness.wait(12_000)
    [described] = groups.ask(DescribeGroupsRequest(groups=["g"]), 5).groups
    assert (described.group_state, described.members) == ("Empty", [])


def test_a_broker_that_closes_its_logs_coordinates_nothing_any_more() -> None:
    groups = Groups(2)
    broker = groups.harness[1]
    broker.holds_syncs = True
    id = member(groups)
    groups.say(join(), 3)
    broker.answers()
    broker.receive(COORDINATOR, bus.Stop(controlled=False))
    assert not broker.core.has_stopped
    assert [errors_of(response) for response in broker.answers()] == [{ErrorCode.NOT_COORDINATOR}]
    # The next leader may be able to write it.
    groups.say(HeartbeatRequest(group_id="g", generation_id=1, member_id=id), 4)
    groups.say(fetch(9), 9)
    error_codes = [errors_of(response) for response in broker.answers()]
    assert error_codes == [{ErrorCode.NOT_COORDINATOR}] * 2


# --- topics that go, logs that fail -------------------------------------------------------


def create_orders_again(groups: Groups) -> None:
    other = bytes(range(32, 48))
    groups.harness.commit_metadata(
        r.TopicDeleted(TOPIC_ID),
        r.TopicCreated("orders", other),
        r.PartitionChanged(
            topic_id=other,
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        ),
    )
    groups.settle()


def test_offsets_of_a_deleted_topic_do_not_apply_to_a_new_one() -> None:
    groups = Groups(3)
    groups.ask(commit(), 9)
    create_orders_again(groups)
    assert groups.offset() == -1
    groups.lead(2)
    assert groups.offset(to=2) == -1


def test_a_new_topic_has_no_old_offsets_although_they_cannot_be_deleted() -> None:
    groups = Groups(3, min_insync_replicas="2")
    groups.ask(commit(), 9)
    groups.lead(1, isr=[1])
    create_orders_again(groups)
    assert groups.offset() == -1
    groups.lead(2)
    assert groups.offset(to=2) == -1


def test_a_topic_that_is_created_again_without_a_coordinator_has_only_its_own_offsets() -> None:
    groups = Groups(3)
    groups.ask(commit(offset=5), 9)
    groups.lead(NO_LEADER)
    create_orders_again(groups)
    groups.lead(2)
    assert groups.offset(to=2) == -1
    groups.ask(commit(offset=1), 9, to=2)
    groups.lead(3)
    assert groups.offset(to=3) == 1


def test_an_offset_whose_record_has_no_topic_id_applies_under_the_next_coordinator() -> None:
    """Records of earlier releases have no topic id, nor have those with their own expiry time."""
    groups = Groups(3)
    groups.ask(commit(4, offset=5, retention_time_ms=60_000), 4)
    groups.lead(2)
    assert groups.offset(to=2) == 5


def test_a_topic_of_groups_that_is_deleted_takes_its_groups_along() -> None:
    groups = Groups()
    groups.ask(commit(), 9)
    groups.harness.commit_metadata(r.TopicDeleted(OFFSETS_ID))
    groups.settle()
    assert groups.shard() is None
    assert errors_of(groups.ask(commit(), 9)) == {ErrorCode.NOT_COORDINATOR}


def poison(groups: Groups, batch: bytearray) -> None:
    """Produce a record to `__consumer_offsets`, as a client could try."""
    core = groups.harness[1].core
    replica = core.replicas[OFFSETS]
    turn = groups.harness[1].turn
    turn.now_ms, turn.wall_ms = groups.harness[1].clock()
    replica.log.append_broker_batch(turn, batch, replica.leader.leader_epoch)
    core.context.pending_work.mark_dirty(replica)
    groups.harness[1].run()
    groups.settle()


def test_a_record_that_cannot_be_decoded_stops_neither_broker_nor_log() -> None:
    groups = Groups(3)
    groups.ask(commit(), 9)
    key = encode_key(OffsetCommitKey("g", "orders", 0))
    poison(groups, build_batch([Record(b"\x00\x03\x00", key)]))
    groups.lead(2)
    two = groups.harness[2]
    assert groups.shard(2).phase is ShardPhase.FAILED
    assert not two.core.replicas[OFFSETS].offline
    assert any("cannot be loaded" in trace.text for trace in two.traced(Warned))
    for request, version in everything():
        response = groups.ask(request, version, to=2)
        assert errors_of(response) == {ErrorCode.COORDINATOR_NOT_AVAILABLE}, request


def test_clients_do_not_produce_into_the_log_of_groups() -> None:
    groups = Groups()
    data = PartitionProduceData(index=0, records=batch(b"x"))
    for version in (9, 13):
        topic = TopicProduceData(partition_data=[data])
        if version >= 13:
            topic.topic_id = TopicId(OFFSETS_ID)
        else:
            topic.name = OFFSETS_TOPIC
        request = ProduceRequest(acks=-1, timeout_ms=1_000, topic_data=[topic])
        response = groups.ask(request, version)
        [part] = response.responses[0].partition_responses
        assert part.error_code == ErrorCode.INVALID_TOPIC_EXCEPTION
    assert groups.harness[1].core.replicas[OFFSETS].log.log_end_offset == 0


def test_a_batch_that_cannot_be_decoded_stops_neither_broker_nor_log() -> None:
    groups = Groups(3)
    batch = build_batch([Record(b"value", b"key")])
    # The header says gzip, but the records are not compressed.
    from kcluster.wire.records.batches import crc_of

    batch[22] |= 1
    batch[17:21] = crc_of(batch, 0, len(batch)).to_bytes(4, "big")
    poison(groups, batch)
    groups.lead(2)
    assert groups.shard(2).phase is ShardPhase.FAILED
    assert not groups.harness[2].core.replicas[OFFSETS].offline


def test_control_batches_in_the_log_of_groups_are_skipped() -> None:
    groups = Groups(3)
    groups.ask(commit(), 9)
    marker = Record(b"\x00\x00\x00\x00\x00\x00", b"\x00\x00\x00\x01")
    poison(groups, build_batch([marker], attributes=0x30))
    groups.lead(2)
    assert groups.offset(to=2) == 5


def test_a_damaged_log_of_groups_goes_offline() -> None:
    groups = Groups(1)
    groups.ask(commit(), 9)
    disk = groups.harness[1].disk
    [path] = [f"{OFFSETS}/{name}" for name in disk.list(str(OFFSETS)) if name.endswith(".log")]
    groups.harness[1].receive(SUPERVISOR, bus.Stop(controlled=False))
    groups.harness.restart(1, "clean")
    file = groups.harness[1].disk.files[path]
    file.data[70] ^= 0xFF
    groups.state(1, 1)
    groups.settle()
    assert groups.harness[1].core.replicas[OFFSETS].offline
    assert errors_of(groups.ask(fetch(9), 9)) == {ErrorCode.NOT_COORDINATOR}
