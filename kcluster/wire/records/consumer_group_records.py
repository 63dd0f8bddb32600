"""The records of `__consumer_offsets` for groups of the consumer protocol, in Kafka's format.

    3  ConsumerGroupMetadata                    epoch of the group
    4  ConsumerGroupPartitionMetadata           written by Kafka before 4.1; only read here
    5  ConsumerGroupMemberMetadata              subscription and settings of a member
    6  ConsumerGroupTargetAssignmentMetadata    epoch of the target assignment
    7  ConsumerGroupTargetAssignmentMember      partitions that a member is meant to have
    8  ConsumerGroupCurrentMemberAssignment     epoch, state and present partitions of a member
    16 ConsumerGroupRegularExpression           topics that match a regular expression

Each key has the group id, and the member id or the regular expression if there is one. A null value
deletes the entry.

Sources: KIP-848, KIP-1101 (metadata hash), KIP-1251 (assignment epochs), KIP-1263.
"""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from kcluster.wire.codec.fields import Message, Struct
from kcluster.wire.codec.types import ZERO_UUID, Bytes, Int8, Int32, Int64, String, Uuid, versions


class GroupKey(Message):
    """The base class of the record keys of consumer, share and streams groups."""

    group_id: Annotated[String, versions("0")] = ""


class MemberKey(GroupKey):
    """The base class of the keys of records about one member of a consumer or share group."""

    member_id: Annotated[String, versions("0")] = ""


class GroupValue(Message):
    """The base class of the record values of consumer, share and streams groups."""

    FLEXIBLE: ClassVar[str] = "0+"


class ConsumerGroupMetadataKey(GroupKey):
    KEY: ClassVar[int] = 3


class ConsumerGroupMetadataValue(GroupValue):
    epoch: Annotated[Int32, versions("0+")] = 0
    metadata_hash: Annotated[Int64, versions("0+", tag=0, tagged="0+")] = 0


class ConsumerGroupPartitionMetadataKey(GroupKey):
    KEY: ClassVar[int] = 4


class PartitionMetadata(Struct):
    partition: Annotated[Int32, versions("0+")] = 0
    racks: Annotated[list[String], versions("0+")] = []


class TopicMetadata(Struct):
    topic_id: Annotated[Uuid, versions("0+")] = ZERO_UUID
    topic_name: Annotated[String, versions("0+")] = ""
    num_partitions: Annotated[Int32, versions("0+")] = 0
    partition_metadata: Annotated[list[PartitionMetadata], versions("0+")] = []


class ConsumerGroupPartitionMetadataValue(GroupValue):
    topics: Annotated[list[TopicMetadata], versions("0+")] = []


class ConsumerGroupMemberMetadataKey(MemberKey):
    KEY: ClassVar[int] = 5


class ClassicProtocol(Struct):
    name: Annotated[String, versions("0+")] = ""
    metadata: Annotated[Bytes, versions("0+")] = b""


class ClassicMemberMetadata(Struct):
    session_timeout_ms: Annotated[Int32, versions("0+")] = 0
    supported_protocols: Annotated[list[ClassicProtocol], versions("0+")] = []


class ConsumerGroupMemberMetadataValue(GroupValue):
    instance_id: Annotated[String | None, versions("0+", nullable="0+")] = ""
    rack_id: Annotated[String | None, versions("0+", nullable="0+")] = ""
    client_id: Annotated[String, versions("0+")] = ""
    client_host: Annotated[String, versions("0+")] = ""
    subscribed_topic_names: Annotated[list[String], versions("0+")] = []
    subscribed_topic_regex: Annotated[String | None, versions("0+", nullable="0+")] = ""
    rebalance_timeout_ms: Annotated[Int32, versions("0+")] = -1
    server_assignor: Annotated[String | None, versions("0+", nullable="0+")] = ""
    classic_member_metadata: Annotated[
        ClassicMemberMetadata | None, versions("0+", nullable="0+", tag=0, tagged="0+")
    ] = None
    """Set for a member that uses the classic protocol."""


class ConsumerGroupTargetAssignmentMetadataKey(GroupKey):
    KEY: ClassVar[int] = 6


class ConsumerGroupTargetAssignmentMetadataValue(GroupValue):
    assignment_epoch: Annotated[Int32, versions("0+")] = 0
    assignment_timestamp: Annotated[Int64, versions("0+", tag=0, tagged="0+")] = 0
    """When the target assignment was computed, in ms since 1970."""


class ConsumerGroupTargetAssignmentMemberKey(MemberKey):
    KEY: ClassVar[int] = 7


class TopicPartition(Struct):
    topic_id: Annotated[Uuid, versions("0+")] = ZERO_UUID
    partitions: Annotated[list[Int32], versions("0+")] = []


class ConsumerGroupTargetAssignmentMemberValue(GroupValue):
    topic_partitions: Annotated[list[TopicPartition], versions("0+")] = []


class ConsumerGroupCurrentMemberAssignmentKey(MemberKey):
    KEY: ClassVar[int] = 8


class TopicPartitions(Struct):
    topic_id: Annotated[Uuid, versions("0+")] = ZERO_UUID
    partitions: Annotated[list[Int32], versions("0+")] = []
    assignment_epochs: Annotated[
        list[Int32] | None, versions("0+", nullable="0+", tag=0, tagged="0+")
    ] = None
    """The member epoch in which each of `partitions` was assigned."""


class ConsumerGroupCurrentMemberAssignmentValue(GroupValue):
    member_epoch: Annotated[Int32, versions("0+")] = 0
    previous_member_epoch: Annotated[Int32, versions("0+")] = 0
    state: Annotated[Int8, versions("0+")] = 0
    assigned_partitions: Annotated[list[TopicPartitions], versions("0+")] = []
    partitions_pending_revocation: Annotated[list[TopicPartitions], versions("0+")] = []


class ConsumerGroupRegularExpressionKey(GroupKey):
    KEY: ClassVar[int] = 16

    regular_expression: Annotated[String, versions("0")] = ""


class ConsumerGroupRegularExpressionValue(GroupValue):
    topics: Annotated[list[String], versions("0+")] = []
    version: Annotated[Int64, versions("0+")] = 0
    """The version of the metadata from which the matching topics were computed."""
    timestamp: Annotated[Int64, versions("0+")] = 0
    """When the matching topics were computed, in ms since 1970."""


KINDS: Final[tuple[tuple[type[GroupKey], type[GroupValue]], ...]] = (
    (ConsumerGroupMetadataKey, ConsumerGroupMetadataValue),
    (ConsumerGroupPartitionMetadataKey, ConsumerGroupPartitionMetadataValue),
    (ConsumerGroupMemberMetadataKey, ConsumerGroupMemberMetadataValue),
    (ConsumerGroupTargetAssignmentMetadataKey, ConsumerGroupTargetAssignmentMetadataValue),
    (ConsumerGroupTargetAssignmentMemberKey, ConsumerGroupTargetAssignmentMemberValue),
    (ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupCurrentMemberAssignmentValue),
    (ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue),
)
"""The classes for key and value of each record type."""
