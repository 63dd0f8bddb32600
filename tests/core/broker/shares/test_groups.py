"""The members and offsets of share groups, in the group coordinator."""

from __future__ import annotations

import subprocess
import sys
from collections import Counter
from typing import Any

import pytest

from kcluster.basics.partitions import TopicId
from kcluster.config.startup_settings import parse_settings
from kcluster.core.metadata import records as r
from kcluster.core.traces import MemberChangeKind, ShareGroupChanged
from kcluster.errors import ErrorCode
from kcluster.wire.bus.share_commands import ShareKey
from kcluster.wire.messages import alter_share_group_offsets as alter
from kcluster.wire.messages import delete_share_group_offsets as delete
from kcluster.wire.messages import describe_share_group_offsets as describe
from kcluster.wire.messages.delete_groups import DeleteGroupsRequest
from kcluster.wire.messages.list_groups import ListGroupsRequest
from kcluster.wire.messages.share_group_describe import ShareGroupDescribeRequest
from tests.support.core.broker.groups_harness import commit, errors_of, join
from tests.support.core.broker.heartbeats import beat as consumer_beat
from tests.support.core.broker.shares.harness import ACCEPT, ORDERS, STATE_ID, Queue, acquired, beat
from tests.support.core.coordinators.groups.assigning import assign_share_partitions


def partitions(answer: Any) -> list[int]:
    return [index for topic in answer.assignment.topic_partitions for index in topic.partitions]


def described(queue: Queue, to: int = 1) -> Any:
    return queue.ask(ShareGroupDescribeRequest(["g"]), 1, to=to).groups[0]


def reset_to(offset: int, topic: str = "orders") -> Any:
    parts = [alter.AlterShareGroupOffsetsRequestPartition(0, offset)]
    topics = [alter.AlterShareGroupOffsetsRequestTopic(topic, parts)]
    return alter.AlterShareGroupOffsetsRequest("g", topics)


def offsets(queue: Queue) -> list[tuple[int, int]]:
    """(start offset, lag) of each partition."""
    request_group = describe.DescribeShareGroupOffsetsRequestGroup("g", None)
    [group] = queue.ask(describe.DescribeShareGroupOffsetsRequest([request_group]), 1).groups
    assert not errors_of(group)
    return [
        (partition.start_offset, partition.lag)
        for topic in group.topics
        for partition in topic.partitions
    ]


@pytest.mark.parametrize("members", [1, 2, 3, 4, 7])
@pytest.mark.parametrize("count", [1, 3, 8])
def test_each_member_and_each_partition_is_assigned_evenly(members: int, count: int) -> None:
    parts = [(ORDERS, index) for index in range(count)]
    target = assign_share_partitions({str(id): {ORDERS} for id in range(members)}, parts)
    sizes = [len(assignment) for assignment in target.values()]
    assert 1 <= min(sizes) >= max(sizes) - 1
    readers = Counter(part for assignment in target.values() for part in assignment)
    assert readers == dict.fromkeys(parts, -(-members // count))


def test_a_member_gets_only_topics_that_it_subscribes_to() -> None:
    other = TopicId(b"o" * 16)
    unread = TopicId(b"u" * 16)
    target = assign_share_partitions(
        {"a": {ORDERS}, "b": {ORDERS, other}}, [(ORDERS, 0), (other, 0), (unread, 0)]
    )
    assert target == {"a": {(ORDERS, 0)}, "b": {(ORDERS, 0), (other, 0)}}


def test_partitions_are_assigned_when_they_have_a_state() -> None:
    queue = Queue()
    queue.elect(STATE_ID, -1)
    first = queue.ask(beat(), 1)
    assert (partitions(first), first.heartbeat_interval_ms) == ([], 50)
    queue.elect(STATE_ID, 1)
    queue.harness.wait(100)
    second = queue.ask(beat(epoch=first.member_epoch), 1)
    assert (partitions(second), second.heartbeat_interval_ms) == ([0, 1], 5000)
    assert queue.ask(beat(epoch=second.member_epoch), 1).assignment is None


def test_a_new_member_gets_its_partitions_at_once_and_a_silent_one_is_removed() -> None:
    queue = Queue()
    epoch = queue.join("a").member_epoch
    assert partitions(queue.ask(beat("b"), 1)) == [1]
    for _ in range(2):  # the first answer may be lost
        assert partitions(queue.ask(beat("a", epoch), 1)) == [0]
    queue.harness.wait(30_000)
    queue.ask(beat("a", epoch + 1), 1)
    queue.harness.wait(20_000)
    assert partitions(queue.ask(beat("a", epoch + 1), 1)) == [0, 1]
    assert queue.harness[1].traced(ShareGroupChanged)[-1].change == MemberChangeKind.SESSION_EXPIRED
    assert queue.ask(beat("b", epoch + 1), 1).error_code == ErrorCode.UNKNOWN_MEMBER_ID
    for wrong in (epoch, epoch + 3):
        assert queue.ask(beat("a", wrong), 1).error_code == ErrorCode.FENCED_MEMBER_EPOCH


def test_an_added_partition_begins_with_its_first_record() -> None:
    queue = Queue(auto_offset_reset="latest")
    epoch = queue.join().member_epoch
    queue.harness.commit_metadata(
        r.PartitionChanged(
            topic_id=ORDERS,
            partition=2,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        )
    )
    queue.fill(2, partition=2).ask(beat(epoch=epoch), 1)
    queue.settle()
    assert partitions(queue.ask(beat(epoch=epoch), 1)) == [0, 1, 2]
    assert queue.worker(partitions=(2,)).fetch() == [(0, 1, 1)]


def test_a_new_coordinator_has_the_members_and_finishes_the_initialization() -> None:
    queue = Queue(2)
    queue.elect(STATE_ID, -1)
    epoch = queue.ask(beat(), 1).member_epoch
    queue.lead(2).elect(STATE_ID, 1)
    queue.harness.wait(100)
    assert partitions(queue.ask(beat(epoch=epoch), 1, to=2)) == [0, 1]
    group = described(queue, to=2)
    assert (group.group_state, [member.member_id for member in group.members]) == ("Stable", ["a"])


def test_a_reset_that_waits_learns_at_once_that_another_broker_coordinates() -> None:
    queue = Queue(2)
    queue.elect(STATE_ID, -1)
    queue.say(reset_to(0), 0)
    queue.settle()
    assert queue.harness[1].answers() == []
    queue.lead(2)
    assert queue.harness[1].answer().error_code == ErrorCode.NOT_COORDINATOR


def test_an_id_belongs_to_one_type_of_group() -> None:
    queue = Queue()
    queue.worker()
    assert errors_of(queue.ask(join(), 9)) == {ErrorCode.INCONSISTENT_GROUP_PROTOCOL}
    assert errors_of(queue.ask(consumer_beat(), 1)) == {ErrorCode.GROUP_ID_NOT_FOUND}
    assert errors_of(queue.ask(commit(), 9)) == {ErrorCode.GROUP_ID_NOT_FOUND}
    queue.ask(commit(group_id="h"), 9)
    assert queue.ask(beat(group="h"), 1).error_code == ErrorCode.GROUP_ID_NOT_FOUND
    [listed] = queue.ask(ListGroupsRequest(types_filter=["Share"]), 5).groups
    assert (listed.group_id, listed.protocol_type, listed.group_state) == ("g", "share", "Empty")


def test_the_feature_can_be_turned_off() -> None:
    queue = Queue()
    queue.harness.commit_metadata(r.FeatureChanged("share.version", 0))
    assert queue.ask(beat(), 1).error_code == ErrorCode.UNSUPPORTED_VERSION


def test_the_lag_leaves_out_final_records() -> None:
    queue = Queue().fill(6)
    worker = queue.worker()
    assert offsets(queue) == [(-1, -1), (-1, -1)]
    worker.fetch()
    worker.acknowledge((0, 0, ACCEPT), (3, 4, ACCEPT))
    assert offsets(queue) == [(1, 3), (-1, -1)]


def test_a_reset_needs_a_group_without_members_and_may_create_it() -> None:
    queue = Queue().fill(4)
    assert not errors_of(queue.ask(reset_to(3), 0))
    assert offsets(queue) == [(3, 1), (-1, -1)]
    [topic] = queue.ask(reset_to(3, "missing"), 0).responses
    assert errors_of(topic) == {ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
    queue.join()
    assert queue.ask(reset_to(0), 0).error_code == ErrorCode.NON_EMPTY_GROUP
    assert queue.worker().fetch() == [(3, 3, 1)]


def test_no_state_from_before_a_reset_returns() -> None:
    queue = Queue().fill(2, 2)
    old = queue.worker("old")  # it keeps its session, so the leader keeps its state
    old.fetch()
    old.acknowledge((0, 2, ACCEPT))
    queue.ask(reset_to(1), 0)
    new = queue.worker("new")
    new.begin_fetch()
    assert acquired(new.answer(100)) == [(1, 3, 1)]
    assert old.acknowledge((3, 3, ACCEPT)) == ErrorCode.INVALID_RECORD_STATE
    assert queue.stored() == (1, [])


def test_a_late_reset_changes_nothing() -> None:
    queue = Queue().fill(2)
    queue.say(reset_to(0), 0)
    repeated = list(queue.harness.wires)
    queue.settle()
    queue.harness[1].answer()
    worker = queue.worker()
    worker.fetch()
    worker.acknowledge((0, 1, ACCEPT))
    assert repeated
    queue.harness.wires = repeated
    queue.settle()
    assert queue.stored() == (2, [])


def test_a_late_reset_does_not_bring_a_deleted_state_back() -> None:
    queue = Queue().fill(5)
    queue.say(reset_to(4), 0)
    late = list(queue.harness.wires)
    queue.settle()
    queue.harness[1].answer()
    queue.ask(DeleteGroupsRequest(["g"]), 2)
    queue.harness.wires = late
    queue.settle()
    assert queue.worker().fetch() == [(0, 4, 1)]


def test_a_replaced_leader_with_a_shorter_log_does_not_lower_a_reset() -> None:
    queue = Queue(3).fill(2)
    queue.elect(ORDERS, 2, isr=[2, 3], to=[2, 3])
    old = queue.fill(3, to=2).worker("old")
    queue.ask(reset_to(4), 0)
    assert old.fetch() == []
    old.hang_up()
    queue.worker("another").fetch()
    assert queue.worker("new", to=2).fetch() == [(4, 4, 1)]


def test_deleted_offsets_and_groups_leave_no_state() -> None:
    queue = Queue(2)
    queue.worker()
    request = delete.DeleteShareGroupOffsetsRequest(
        "g", [delete.DeleteShareGroupOffsetsRequestTopic("orders")]
    )
    assert not queue.ask(request, 0).responses[0].error_code
    assert (offsets(queue), queue.states()) == ([], {})
    assert queue.ask(request, 0).responses[0].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    queue.join()
    assert errors_of(queue.ask(DeleteGroupsRequest(["g"]), 2)) == {ErrorCode.NON_EMPTY_GROUP}
    queue.ask(beat(epoch=-1), 1)
    assert ShareKey("g", ORDERS, 0) in queue.states()
    assert not errors_of(queue.ask(DeleteGroupsRequest(["g"]), 2))
    assert not queue.states()
    assert described(queue.lead(2), to=2).error_code == ErrorCode.GROUP_ID_NOT_FOUND


def test_a_group_is_not_reported_as_missing_before_its_deletion_is_committed() -> None:
    groups = Queue(2)
    joining = beat()
    joining.subscribed_topic_names = ["missing"]  # The group then has no states to delete first.
    groups.ask(joining, 1)
    groups.ask(beat(epoch=-1), 1)
    groups.say(DeleteGroupsRequest(["g"]), 2)
    groups.say(ShareGroupDescribeRequest(["g"]), 1)
    assert groups.harness[1].answers() == []
    groups.settle()
    assert groups.harness[1].answers()[-1].groups[0].error_message == "Group g not found."


@pytest.mark.extended
def test_a_broker_without_share_groups_imports_none_of_their_code() -> None:
    program = """
import sys
from tests.support.core.broker.groups_harness import Groups, commit, member
groups = Groups(2)
member(groups)
groups.lead(2).harness[1].disconnect()
groups.harness.wait(1000)
print([name for name in sys.modules if name.startswith("kcluster.") and "share" in name])
"""
    process = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True)
    assert process.stdout.strip() == b"[]"


def test_share_settings_that_earlier_releases_ignored_keep_a_broker_working() -> None:
    start = parse_settings(
        {"share.coordinator.state.topic.segment.bytes": "1000", "group.share.assignors": "a.Class"}
    )
    assert not start.refused
    queue = Queue(settings={name.replace(".", "_"): text for name, text in start.options.items()})
    queue.join()
    configs = queue.harness[1].core.context.shares.states.topic_definition().configs
    assert {config.name: config.value for config in configs}["segment.bytes"] == "1048576"
