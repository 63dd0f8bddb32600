"""The types of groups: the request that describes each of them, and what its response means."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from kcluster.client_core import results as r
from kcluster.client_core.membership import CLASSIC, CONSUMER
from kcluster.client_core.results import SHARE, STREAMS
from kcluster.errors import RemoteProtocolError
from kcluster.model import TopicPartition
from kcluster.wire.consumer_protocol import PROTOCOL_TYPE, decode_assignment
from kcluster.wire.message import Message
from kcluster.wire.messages import consumer_group_describe as cd
from kcluster.wire.messages import describe_groups as de
from kcluster.wire.messages import list_groups as ls

if TYPE_CHECKING:
    from kcluster.wire.messages import share_group_describe as sd
    from kcluster.wire.messages import streams_group_describe as st

KNOWN_TYPES: Final = ("", CLASSIC, CONSUMER, SHARE, STREAMS)
"""The types of the groups that can be described. Before version 5, ListGroups has no type."""

MEMBER_TYPES: Final = {0: CLASSIC, 1: CONSUMER}
"""Member types in ConsumerGroupDescribe, from version 1 on."""


def listings(broker: int, response: ls.ListGroupsResponse) -> list[r.GroupListing]:
    """The groups in the response of this broker."""
    return [
        r.GroupListing(
            each.group_id, each.group_state, each.protocol_type, each.group_type.lower(), broker
        )
        for each in response.groups
    ]


def describe_request(type: str, names: list[str]) -> Message:
    """The request that describes groups of one of the KNOWN_TYPES."""
    if type == SHARE:
        from kcluster.wire.messages import share_group_describe as sd  # noqa: PLC0415 - rare

        return sd.ShareGroupDescribeRequest(group_ids=names)
    if type == STREAMS:
        from kcluster.wire.messages import streams_group_describe as st  # noqa: PLC0415 - rare

        return st.StreamsGroupDescribeRequest(group_ids=names)
    if type == CONSUMER:
        return cd.ConsumerGroupDescribeRequest(group_ids=names)
    return de.DescribeGroupsRequest(groups=names)


def as_described(listed: r.GroupListing, group: Any) -> r.Group:
    """`group` is a part of the response to `describe_request`."""
    if listed.type == SHARE:
        return _share_group(listed, group)
    if listed.type == STREAMS:
        return _streams_group(listed, group)
    return (_consumer_group if listed.type == CONSUMER else _classic_group)(listed, group)


def as_listed(listed: r.GroupListing) -> r.Group:
    """What is known of a group that cannot be described."""
    return r.Group(
        listed.group, listed.state, listed.protocol_type, "", listed.coordinator, [],
        type=listed.type or CLASSIC, are_members_known=False,
    )  # fmt: skip


def _classic_group(listed: r.GroupListing, group: de.DescribedGroup) -> r.Group:
    members = [
        r.GroupMember(
            each.member_id,
            each.group_instance_id,
            each.client_id,
            each.client_host.removeprefix("/"),
            assigned(group.protocol_type, each.member_assignment),
        )
        for each in group.members
    ]
    return r.Group(
        listed.group,
        group.group_state,
        group.protocol_type,
        group.protocol_data,
        listed.coordinator,
        _in_order(members),
    )


def _consumer_group(listed: r.GroupListing, group: cd.DescribedGroup) -> r.Group:
    members = [
        r.GroupMember(
            each.member_id,
            each.instance_id,
            each.client_id,
            each.client_host.removeprefix("/"),
            _partitions(each.assignment),
            each.member_epoch,
            _partitions(each.target_assignment),
            MEMBER_TYPES.get(each.member_type, ""),
        )
        for each in group.members
    ]
    return r.Group(
        listed.group,
        group.group_state,
        PROTOCOL_TYPE,
        group.assignor_name,
        listed.coordinator,
        _in_order(members),
        type=CONSUMER,
        epoch=group.group_epoch,
        assignment_epoch=group.assignment_epoch,
    )


def _share_group(listed: r.GroupListing, group: sd.DescribedGroup) -> r.Group:
    members = [
        r.GroupMember(
            each.member_id, None, each.client_id, each.client_host.removeprefix("/"),
            own := _partitions(each.assignment), each.member_epoch, own, SHARE,
        )
        for each in group.members
    ]  # fmt: skip
    return r.Group(
        listed.group, group.group_state, SHARE, group.assignor_name, listed.coordinator,
        _in_order(members), [], SHARE, group.group_epoch, group.assignment_epoch,
    )  # fmt: skip


def _streams_group(listed: r.GroupListing, group: st.DescribedGroup) -> r.Group:
    parts = group.topology.subtopologies if group.topology is not None else None
    topics = {
        each.subtopology_id: each.source_topics + [t.name for t in each.repartition_source_topics]
        for each in parts or ()
    }

    def read_by(assignment: st.Assignment) -> list[TopicPartition]:
        """An active task reads the partition with its number in each topic of its subtopology."""
        return sorted(
            TopicPartition(topic, index)
            for tasks in assignment.active_tasks
            for topic in topics.get(tasks.subtopology_id, ())
            for index in tasks.partitions
        )

    members = [
        r.GroupMember(
            each.member_id, each.instance_id, each.client_id, each.client_host.removeprefix("/"),
            read_by(each.assignment), each.member_epoch, read_by(each.target_assignment),
            CLASSIC if each.is_classic else STREAMS,
        )
        for each in group.members
    ]  # fmt: skip
    return r.Group(
        listed.group, group.group_state, STREAMS, "", listed.coordinator, _in_order(members), [],
        STREAMS, group.group_epoch, group.assignment_epoch,
    )  # fmt: skip


def _in_order(members: list[r.GroupMember]) -> list[r.GroupMember]:
    return sorted(members, key=lambda each: (each.client_id, each.member))


def _partitions(assignment: cd.Assignment) -> list[TopicPartition]:
    return sorted(
        TopicPartition(topic.topic_name, index)
        for topic in assignment.topic_partitions
        for index in topic.partitions
    )


def assigned(protocol_type: str, assignment: bytes) -> list[TopicPartition]:
    """The partitions in a member's assignment. Only the format of consumers is known; for other
    protocol types the result is empty."""
    if protocol_type != PROTOCOL_TYPE:
        return []
    try:
        return sorted(decode_assignment(assignment))
    except RemoteProtocolError:
        return []
