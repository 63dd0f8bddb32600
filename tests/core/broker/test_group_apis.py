"""Every API of groups in each version, with a real broker."""

from __future__ import annotations

import pytest

from kcluster.basics.partitions import TopicId
from kcluster.core.metadata import records as r
from kcluster.errors import ErrorCode
from kcluster.wire.messages.delete_groups import DeleteGroupsRequest
from kcluster.wire.messages.describe_groups import DescribeGroupsRequest
from kcluster.wire.messages.heartbeat import HeartbeatRequest
from kcluster.wire.messages.join_group import JoinGroupRequest
from kcluster.wire.messages.leave_group import LeaveGroupRequest, MemberIdentity
from kcluster.wire.messages.list_groups import ListGroupsRequest
from kcluster.wire.messages.offset_commit import (
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from kcluster.wire.messages.offset_fetch import (
    OffsetFetchRequest,
)
from kcluster.wire.messages.sync_group import SyncGroupRequestAssignment
from tests.support.core.broker.groups_harness import (
    Groups,
    commit,
    delete,
    fetch,
    join,
    member,
    sync,
    versions,
)
from tests.support.core.broker.harness import TOPIC_ID

# --- every version ------------------------------------------------------------------------


@pytest.mark.parametrize("version", versions(11))
def test_a_group_of_one_is_joined_in_each_version(version: int) -> None:
    groups = Groups()
    response = groups.ask(join(), version)
    if version >= 4:
        assert (response.error_code, response.protocol_name) == (
            ErrorCode.MEMBER_ID_REQUIRED,
            None if version >= 7 else "",
        )
        response = groups.ask(join(response.member_id), version)
    assert (response.error_code, response.generation_id, response.protocol_name) == (0, 1, "range")
    assert response.protocol_type == ("consumer" if version >= 7 else None)
    assert response.leader == response.member_id
    assert [member.member_id for member in response.members] == [response.member_id]
    assert not response.skip_assignment


@pytest.mark.parametrize("version", versions(11))
@pytest.mark.parametrize(
    ("request_", "error"),
    [
        (join(group=""), ErrorCode.INVALID_GROUP_ID),
        (join(session_timeout_ms=1), ErrorCode.INVALID_SESSION_TIMEOUT),
        (join("who"), ErrorCode.UNKNOWN_MEMBER_ID),
        (join(protocols=[]), ErrorCode.INCONSISTENT_GROUP_PROTOCOL),
    ],
)
def test_a_refused_join_has_its_error_in_each_version(
    version: int, request_: JoinGroupRequest, error: ErrorCode
) -> None:
    response = Groups().ask(request_, version)
    assert (response.error_code, response.generation_id, response.members) == (error, -1, [])
    assert response.protocol_name == (None if version >= 7 else "")
    assert response.member_id == request_.member_id


@pytest.mark.parametrize("version", versions(14))
def test_an_assignment_is_handed_out_in_each_version(version: int) -> None:
    groups = Groups()
    id = groups.ask(join(), 3).member_id
    assignments = [SyncGroupRequestAssignment(member_id=id, assignment=b"mine")]
    response = groups.ask(sync(id, version=version, assignments=assignments), version)
    assert (response.error_code, response.assignment) == (0, b"mine")
    assert response.protocol_name == ("range" if version >= 5 else None)
    refused = groups.ask(sync("who", version=version), version)
    assert (refused.error_code, refused.assignment) == (ErrorCode.UNKNOWN_MEMBER_ID, b"")
    assert refused.protocol_name is None


def test_from_version_5_on_a_sync_names_its_protocol() -> None:
    groups = Groups()
    id = groups.ask(join(), 3).member_id
    for type, name in ((None, "range"), ("consumer", None), ("", "")):
        request = sync(id, version=4)
        request.protocol_type = type
        request.protocol_name = name
        response = groups.ask(request, 5)
        assert response.error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL


@pytest.mark.parametrize("version", versions(12))
def test_a_member_beats_in_each_version(version: int) -> None:
    groups = Groups()
    id = member(groups)
    heartbeat_request = HeartbeatRequest(group_id="g", generation_id=1, member_id=id)
    assert groups.ask(heartbeat_request, version).error_code == 0
    heartbeat_request.generation_id = 2
    assert groups.ask(heartbeat_request, version).error_code == ErrorCode.ILLEGAL_GENERATION
    heartbeat_request.group_id = ""
    assert groups.ask(heartbeat_request, version).error_code == ErrorCode.INVALID_GROUP_ID


@pytest.mark.parametrize("version", versions(13))
def test_a_member_leaves_in_each_version(version: int) -> None:
    groups = Groups()
    id = member(groups)
    if version < 3:
        leave = LeaveGroupRequest(group_id="g", member_id=id)
        outcomes = [groups.ask(leave, version).error_code for _ in range(2)]
        assert outcomes == [0, ErrorCode.UNKNOWN_MEMBER_ID]
        return
    leave = LeaveGroupRequest(
        group_id="g", members=[MemberIdentity(member_id=id), MemberIdentity(member_id="who")]
    )
    response = groups.ask(leave, version)
    assert response.error_code == 0
    assert [(member.member_id, member.error_code) for member in response.members] == [
        (id, 0),
        ("who", ErrorCode.UNKNOWN_MEMBER_ID),
    ]
    assert response.members[0].group_instance_id is None
    assert groups.shard().groups["g"].state.value == "Empty"


@pytest.mark.parametrize("version", versions(8))
def test_an_offset_is_committed_in_each_version(version: int) -> None:
    groups = Groups()
    response = groups.ask(commit(version), version)
    [topic] = response.topics
    assert [
        (partition.partition_index, partition.error_code) for partition in topic.partitions
    ] == [(0, 0)]
    assert topic.name == ("orders" if version < 10 else "")
    assert bytes(topic.topic_id) == (TOPIC_ID if version >= 10 else bytes(16))
    assert groups.offset() == 5


@pytest.mark.parametrize("version", versions(8))
def test_a_commit_to_a_missing_group_has_the_error_of_each_version(version: int) -> None:
    groups = Groups()
    request = commit(version)
    request.generation_id_or_member_epoch = 3
    request.member_id = "who"
    [topic] = groups.ask(request, version).topics
    expected = ErrorCode.GROUP_ID_NOT_FOUND if version >= 9 else ErrorCode.ILLEGAL_GENERATION
    assert [partition.error_code for partition in topic.partitions] == [expected]


@pytest.mark.parametrize("version", [2, 3, 4, 5, 9])
def test_the_retention_time_of_a_commit_applies(version: int) -> None:
    groups = Groups()
    request = commit(version)
    request.retention_time_ms = 1000
    groups.ask(request, version)
    core = groups.harness[1].core
    offsets = []
    for wait_ms in (500, 1000):
        groups.harness.wait(wait_ms)
        groups.harness[1].run()
        core.context.groups.expire_offsets(groups.harness[1].turn)
        groups.harness[1].run()
        groups.settle()
        offsets.append(groups.offset())
    assert offsets == [5, -1 if version <= 4 else 5]


def test_the_retention_time_of_a_commit_begins_again_at_a_restore() -> None:
    groups = Groups()
    groups.ask(commit(4, retention_time_ms=1000), 4)
    broker = groups.harness[1]
    groups.harness.commit_metadata(r.ProducersFenced(1000, broker.turn.wall_ms + 900))
    broker.core.context.groups.on_settings_change()
    offsets = []
    for wait_ms in (1500, 1000):
        groups.harness.wait(wait_ms)
        broker.run()
        broker.core.context.groups.expire_offsets(broker.turn)
        broker.run()
        groups.settle()
        offsets.append(groups.offset())
    assert offsets == [5, -1]


@pytest.mark.parametrize("version", versions(8))
def test_an_error_for_one_partition_does_not_affect_the_others(version: int) -> None:
    groups = Groups(offset_metadata_max_bytes="4")
    request = commit(version)
    [topic] = request.topics
    topic.partitions += [
        OffsetCommitRequestPartition(partition_index=7, committed_offset=1),
        OffsetCommitRequestPartition(
            partition_index=1, committed_offset=1, committed_metadata="12345"
        ),
    ]
    missing = OffsetCommitRequestTopic(partitions=list(topic.partitions[:1]))
    if version >= 10:
        missing.topic_id = TopicId(bytes(15) + b"x")
    else:
        missing.name = "nothing"
    request.topics.append(missing)
    response = groups.ask(request, version)
    unknown = ErrorCode.UNKNOWN_TOPIC_ID if version >= 10 else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert [
        [partition.error_code for partition in topic.partitions] for topic in response.topics
    ] == [
        [
            0,
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
            ErrorCode.OFFSET_METADATA_TOO_LARGE,
        ],
        [unknown],
    ]
    assert groups.offset() == 5


@pytest.mark.parametrize("offset", [-1, -2, -1001, -(1 << 63)])
@pytest.mark.parametrize("version", versions(8))
def test_a_negative_offset_is_returned_as_it_was_committed(version: int, offset: int) -> None:
    """KafkaJS commits -1 and -2 for the end and the start of a partition."""
    groups = Groups()
    request = commit(version)
    request.topics[0].partitions[0].committed_offset = offset
    response = groups.ask(request, version)
    assert [part.error_code for part in response.topics[0].partitions] == [0]
    assert groups.offset() == offset


def test_an_offset_with_null_metadata_is_committed() -> None:
    groups = Groups()
    request = commit(9)
    request.topics[0].partitions[0].committed_metadata = None
    groups.ask(request, 9)
    assert groups.offset() == 5


def test_the_length_of_metadata_is_counted_in_utf_16_units() -> None:
    """The limit counts UTF-16 units, although its name says bytes."""
    groups = Groups(offset_metadata_max_bytes="4")
    for metadata, error in (("éééé", 0), ("😀😀", 0), ("😀😀x", 12), ("12345", 12)):
        request = commit(9)
        request.topics[0].partitions[0].committed_metadata = metadata
        assert groups.ask(request, 9).topics[0].partitions[0].error_code == error


@pytest.mark.parametrize("version", versions(9))
def test_offsets_are_fetched_in_each_version(version: int) -> None:
    groups = Groups()
    groups.ask(commit(), 9)
    response = groups.ask(fetch(version, indexes=(0, 1)), version)
    topics = response.topics if version < 8 else response.groups[0].topics
    assert [
        (
            partition.partition_index,
            partition.committed_offset,
            partition.committed_leader_epoch,
            partition.metadata,
            partition.error_code,
        )
        for partition in topics[0].partitions
    ] == [(0, 5, -1, "note", 0), (1, -1, -1, "", 0)]


@pytest.mark.parametrize("version", versions(9)[1:])
def test_without_topics_all_offsets_are_fetched(version: int) -> None:
    groups = Groups()
    groups.ask(commit(), 9)
    request = fetch(version)
    if version < 8:
        request.topics = None
    else:
        request.groups[0].topics = None
    response = groups.ask(request, version)
    [topic] = response.topics if version < 8 else response.groups[0].topics
    assert topic.name == ("orders" if version < 10 else "")
    assert [partition.committed_offset for partition in topic.partitions] == [5]
    if version >= 10:
        assert bytes(topic.topic_id) == TOPIC_ID


@pytest.mark.parametrize("version", versions(9))
def test_a_missing_group_has_no_committed_offsets(version: int) -> None:
    response = Groups().ask(fetch(version, "none"), version)
    topics = response.topics if version < 8 else response.groups[0].topics
    assert [
        (partition.committed_offset, partition.error_code) for partition in topics[0].partitions
    ] == [(-1, 0)]


@pytest.mark.parametrize("version", [2, 7])
def test_a_refused_fetch_of_all_offsets_does_not_look_like_a_group_without_any(
    version: int,
) -> None:
    request = OffsetFetchRequest(group_id="g", topics=None)
    assert Groups(2).ask(request, version, to=2).error_code == ErrorCode.NOT_COORDINATOR


def test_offsets_of_many_groups_are_fetched_at_once() -> None:
    groups = Groups()
    groups.ask(commit(), 9)
    request = OffsetFetchRequest(groups=[*fetch(9, "h").groups, *fetch(9).groups])
    response = groups.ask(request, 9)
    offsets = [(g.group_id, g.topics[0].partitions[0].committed_offset) for g in response.groups]
    assert offsets == [("h", -1), ("g", 5)]
    assert groups.ask(OffsetFetchRequest(groups=[]), 9).groups == []


def test_each_partition_of_an_unknown_topic_id_has_an_error() -> None:
    request = fetch(10)
    request.groups[0].topics[0].topic_id = TopicId(bytes(15) + b"x")  # type: ignore[index]
    response = Groups().ask(request, 10)
    [part] = response.groups[0].topics[0].partitions
    assert (part.error_code, part.committed_offset) == (ErrorCode.UNKNOWN_TOPIC_ID, -1)


def test_a_group_whose_offsets_were_deleted_can_still_be_deleted() -> None:
    """`kafka-consumer-groups --delete-offsets`, then `--delete`, of a group without members."""
    groups = Groups()
    groups.ask(commit(), 9)
    assert groups.ask(delete(), 0).error_code == 0
    [described] = groups.ask(DescribeGroupsRequest(groups=["g"]), 6).groups
    assert (described.error_code, described.group_state) == (0, "Empty")
    deletion = DeleteGroupsRequest(groups_names=["g"])
    error_codes = [groups.ask(deletion, 2).results[0].error_code for _ in range(2)]
    assert error_codes == [0, ErrorCode.GROUP_ID_NOT_FOUND]


def test_a_group_whose_offsets_were_deleted_is_gone_with_the_next_look_for_expired_ones() -> None:
    groups = Groups(offsets_retention_check_interval_ms="60000")
    groups.ask(commit(), 9)
    groups.ask(delete(), 0)
    assert [group.group_id for group in groups.ask(ListGroupsRequest(), 5).groups] == ["g"]
    groups.harness.wait(60_000)
    assert groups.ask(ListGroupsRequest(), 5).groups == []


def test_offsets_are_deleted_where_nobody_subscribes() -> None:
    groups = Groups()
    assert groups.ask(delete(), 0).error_code == ErrorCode.GROUP_ID_NOT_FOUND
    groups.ask(commit(), 9)
    response = groups.ask(delete("orders", 0, 1, 7), 0)
    assert response.error_code == 0
    assert [partition.error_code for partition in response.topics[0].partitions] == [
        0,
        0,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ]
    assert groups.offset() == -1
    member(groups)
    response = groups.ask(delete(), 0)
    [part] = response.topics[0].partitions
    assert part.error_code == ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC


@pytest.mark.parametrize("version", versions(16))
def test_groups_are_listed_in_each_version(version: int) -> None:
    groups = Groups()
    member(groups)
    groups.ask(commit(group_id="h"), 9)
    response = groups.ask(ListGroupsRequest(), version)
    assert response.error_code == 0
    assert [(g.group_id, g.protocol_type) for g in response.groups] == [
        ("g", "consumer"),
        ("h", ""),
    ]
    if version >= 4:
        assert [g.group_state for g in response.groups] == ["Stable", "Empty"]
        response = groups.ask(ListGroupsRequest(states_filter=["sTABLE"]), version)
        assert [g.group_id for g in response.groups] == ["g"]
    if version >= 5:
        assert [g.group_type for g in response.groups] == ["classic"]
        response = groups.ask(ListGroupsRequest(types_filter=["consumer"]), version)
        assert response.groups == []
        response = groups.ask(ListGroupsRequest(types_filter=["Classic"]), version)
        assert len(response.groups) == 2


@pytest.mark.parametrize("version", versions(15))
def test_groups_are_described_in_each_version(version: int) -> None:
    groups = Groups()
    id = member(groups)
    groups.ask(commit(group_id="h"), 9)
    request = DescribeGroupsRequest(groups=["g", "h", "none"])
    request.include_authorized_operations = version >= 3
    response = groups.ask(request, version)
    g, h, none = response.groups
    assert (g.error_code, g.group_id, g.group_state) == (0, "g", "Stable")
    assert (g.protocol_type, g.protocol_data) == ("consumer", "range")
    [described] = g.members
    assert (described.member_id, described.client_id, described.client_host) == (
        id,
        "test",
        "/127.0.0.1",
    )
    assert described.member_assignment == b"mine"
    assert described.member_metadata
    assert (g.authorized_operations > 0) is (version >= 3)
    assert (h.group_state, h.protocol_type, h.members) == ("Empty", "", [])
    assert none.group_state == "Dead"
    assert none.error_code == (ErrorCode.GROUP_ID_NOT_FOUND if version >= 6 else 0)
    assert groups.ask(DescribeGroupsRequest(groups=[]), version).groups == []


def test_a_group_that_is_not_stable_is_described_without_assignments() -> None:
    groups = Groups()
    groups.ask(join(), 3)
    [described] = groups.ask(DescribeGroupsRequest(groups=["g"]), 5).groups
    assert (described.group_state, described.protocol_data) == ("CompletingRebalance", "")
    [member] = described.members
    assert (member.member_metadata, member.member_assignment) == (b"", b"")


def test_a_rebalancing_group_shows_the_current_assignments() -> None:
    groups = Groups()
    member(groups)
    groups.say(join(), 3)
    groups.settle()
    [described] = groups.ask(DescribeGroupsRequest(groups=["g"]), 5).groups
    assert described.group_state == "PreparingRebalance"
    assert [member.member_assignment for member in described.members] == [b"mine", b""]


@pytest.mark.parametrize("version", versions(42))
def test_groups_are_deleted_in_each_version(version: int) -> None:
    groups = Groups()
    member(groups)
    groups.ask(commit(group_id="h"), 9)
    names = ["g", "h", "h", "none"]
    response = groups.ask(DeleteGroupsRequest(groups_names=names), version)
    not_found = ErrorCode.GROUP_ID_NOT_FOUND
    assert [(result.group_id, result.error_code) for result in response.results] == [
        ("g", ErrorCode.NON_EMPTY_GROUP),
        ("h", 0),
        ("none", not_found),
    ]
    assert [g.group_id for g in groups.ask(ListGroupsRequest(), 4).groups] == ["g"]
    assert groups.ask(DeleteGroupsRequest(groups_names=[]), version).results == []
