"""The types of groups: the request that describes each of them, and what its response means."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, cast

from msgspec.structs import replace

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core import results as r
from kcluster.client_core.classic_membership import CLASSIC, CONSUMER
from kcluster.client_core.results import SHARE, STREAMS
from kcluster.errors import RemoteProtocolError
from kcluster.wire.codec.message import Message
from kcluster.wire.consumer_protocol import PROTOCOL_TYPE, decode_assignment
from kcluster.wire.messages import consumer_group_describe as cd
from kcluster.wire.messages import describe_groups as de
from kcluster.wire.messages import list_groups as ls

if TYPE_CHECKING:
    from kcluster.wire.messages import share_group_describe as sd

KNOWN_TYPES: Final = ("", CLASSIC, CONSUMER, SHARE, STREAMS)
"""The types of the groups that can be described. Before version 5, ListGroups has no type."""

MEMBER_TYPES: Final = {0: CLASSIC, 1: CONSUMER}
"""Member types in ConsumerGroupDescribe, from version 1 on."""


def parse_listings(broker: int, response: ls.ListGroupsResponse) -> list[r.GroupListing]:
    """Convert the ListGroups response of this broker to a list of groups."""
    return [
        r.GroupListing(
            group=group.group_id,
            state=cast("r.GroupState", group.group_state),
            protocol_type=group.protocol_type,
            type=group.group_type.lower(),
            coordinator=broker,
        )
        for group in response.groups
    ]


def describe_request(type: str, names: list[str]) -> Message:
    """Build the request that describes groups of one of the KNOWN_TYPES."""
    if type == SHARE:
        from kcluster.wire.messages import share_group_describe as sd  # noqa: PLC0415 - rare

        return sd.ShareGroupDescribeRequest(group_ids=names)
    if type == STREAMS:
        from kcluster.wire.messages import streams_group_describe as st  # noqa: PLC0415 - rare

        return st.StreamsGroupDescribeRequest(group_ids=names)
    if type == CONSUMER:
        return cd.ConsumerGroupDescribeRequest(group_ids=names)
    return de.DescribeGroupsRequest(groups=names)


def group_from_description(listing: r.GroupListing, group: Any) -> r.Group:
    """Convert one group of the response to `describe_request` to a Group."""
    type = listing.type or CLASSIC
    topology = []
    if type == CLASSIC:
        protocol_type = group.protocol_type
        protocol = group.protocol_data
        members = [_classic_member(member, protocol_type) for member in group.members]
    elif type == STREAMS:
        from kcluster.client_core import streams_groups  # noqa: PLC0415 - rare

        protocol_type = STREAMS
        protocol = group.assignor_name or ""
        topology = streams_groups.parse_topology(group)
        members = []
        for member in group.members:
            identity = _member_with_identity(member, member.instance_id)
            members.append(streams_groups.parse_streams_member(identity, member, topology))
    else:
        protocol_type = SHARE if type == SHARE else PROTOCOL_TYPE
        protocol = group.assignor_name
        members = list(map(_share_member if type == SHARE else _consumer_member, group.members))
    epoch = None if type == CLASSIC else group.group_epoch
    assigned_epoch = None if type == CLASSIC else group.assignment_epoch
    members.sort(key=lambda member: (member.client_id, member.member))
    state = group.group_state
    coordinator = listing.coordinator
    return r.Group(
        group=listing.group,
        state=state,
        protocol_type=protocol_type,
        protocol=protocol,
        coordinator=coordinator,
        members=members,
        partitions=[],
        type=type,
        epoch=epoch,
        assignment_epoch=assigned_epoch,
        topology=topology,
    )


def group_from_listing(listing: r.GroupListing) -> r.Group:
    """Build a Group from its listing alone, for a group that cannot be described."""
    return r.Group(
        group=listing.group,
        state=listing.state,
        protocol_type=listing.protocol_type,
        protocol="",
        coordinator=listing.coordinator,
        members=[],
        type=listing.type or CLASSIC,
        are_members_known=False,
    )


def _member_with_identity(member: Any, instance_id: str | None) -> r.GroupMember:
    """Return a GroupMember that has only the ids and the host of a described member.

    Kafka sends the host with a leading slash."""
    return r.GroupMember(
        member=member.member_id,
        instance_id=instance_id,
        client_id=member.client_id,
        host=member.client_host.removeprefix("/"),
        partitions=[],
    )


def _classic_member(member: de.DescribedGroupMember, protocol_type: str) -> r.GroupMember:
    partitions = decode_member_assignment(protocol_type, member.member_assignment)
    return replace(_member_with_identity(member, member.group_instance_id), partitions=partitions)


def _consumer_member(member: cd.Member) -> r.GroupMember:
    return replace(
        _member_with_identity(member, member.instance_id),
        partitions=_assigned_partitions(member.assignment),
        epoch=member.member_epoch,
        target=_assigned_partitions(member.target_assignment),
        protocol=MEMBER_TYPES.get(member.member_type, ""),
    )


def _share_member(member: sd.Member) -> r.GroupMember:
    partitions = _assigned_partitions(member.assignment)
    return replace(
        _member_with_identity(member, None),
        partitions=partitions,
        epoch=member.member_epoch,
        target=partitions,
        protocol=SHARE,
    )


def _assigned_partitions(assignment: cd.Assignment) -> list[TopicPartition]:
    return sorted(
        TopicPartition(topic.topic_name, index)
        for topic in assignment.topic_partitions
        for index in topic.partitions
    )


def decode_member_assignment(protocol_type: str, assignment: bytes) -> list[TopicPartition]:
    """Return the partitions in a member's assignment. Only the format of consumers is known; for
    other protocol types the result is empty."""
    if protocol_type != PROTOCOL_TYPE:
        return []
    try:
        return sorted(decode_assignment(assignment))
    except RemoteProtocolError:
        return []
