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


class ConsumerGroupMetadataKey(Message):
    KEY: ClassVar[int] = 3

    group_id: Annotated[String, versions("0")] = ""


class ConsumerGroupMetadataValue(Message):
    FLEXIBLE: ClassVar[str] = "0+"

    epoch: Annotated[Int32, versions("0+")] = 0
    metadata_hash: Annotated[Int64, versions("0+", tag=0, tagged="0+")] = 0


class ConsumerGroupPartitionMetadataKey(Message):
    KEY: ClassVar[int] = 4

    group_id: Annotated[String, versions("0")] = ""


class PartitionMetadata(Struct):
    partition: Annotated[Int32, versions("0+")] = 0
    racks: Annotated[list[String], versions("0+")] = []


class TopicMetadata(Struct):
    topic_id: Annotated[Uuid, versions("0+")] = ZERO_UUID
    topic_name: Annotated[String, versions("0+")] = ""
    num_partitions: Annotated[Int32, versions("0+")] = 0
    partition_metadata: Annotated[list[PartitionMetadata], versions("0+")] = []


class ConsumerGroupPartitionMetadataValue(Message):
    FLEXIBLE: ClassVar[str] = "0+"

    topics: Annotated[list[TopicMetadata], versions("0+")] = []


class ConsumerGroupMemberMetadataKey(Message):
    KEY: ClassVar[int] = 5

    group_id: Annotated[String, versions("0")] = ""
    member_id: Annotated[String, versions("0")] = ""


class ClassicProtocol(Struct):
    name: Annotated[String, versions("0+")] = ""
    metadata: Annotated[Bytes, versions("0+")] = b""


class ClassicMemberMetadata(Struct):
    session_timeout_ms: Annotated[Int32, versions("0+")] = 0
    supported_protocols: Annotated[list[ClassicProtocol], versions("0+")] = []


class ConsumerGroupMemberMetadataValue(Message):
    FLEXIBLE: ClassVar[str] = "0+"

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


class ConsumerGroupTargetAssignmentMetadataKey(Message):
    KEY: ClassVar[int] = 6

    group_id: Annotated[String, versions("0")] = ""


class ConsumerGroupTargetAssignmentMetadataValue(Message):
    FLEXIBLE: ClassVar[str] = "0+"

    assignment_epoch: Annotated[Int32, versions("0+")] = 0
    assignment_timestamp: Annotated[Int64, versions("0+", tag=0, tagged="0+")] = 0
    """When the target assignment was computed, in ms since 1970."""


class ConsumerGroupTargetAssignmentMemberKey(Message):
    KEY: ClassVar[int] = 7

    group_id: Annotated[String, versions("0")] = ""
    member_id: Annotated[String, versions("0")] = ""


class TopicPartition(Struct):
    topic_id: Annotated[Uuid, versions("0+")] = ZERO_UUID
    partitions: Annotated[list[Int32], versions("0+")] = []


class ConsumerGroupTargetAssignmentMemberValue(Message):
    FLEXIBLE: ClassVar[str] = "0+"

    topic_partitions: Annotated[list[TopicPartition], versions("0+")] = []


class ConsumerGroupCurrentMemberAssignmentKey(Message):
    KEY: ClassVar[int] = 8

    group_id: Annotated[String, versions("0")] = ""
    member_id: Annotated[String, versions("0")] = ""


class TopicPartitions(Struct):
    topic_id: Annotated[Uuid, versions("0+")] = ZERO_UUID
    partitions: Annotated[list[Int32], versions("0+")] = []
    assignment_epochs: Annotated[
        list[Int32] | None, versions("0+", nullable="0+", tag=0, tagged="0+")
    ] = None
    """The member epoch in which each of `partitions` was assigned."""


class ConsumerGroupCurrentMemberAssignmentValue(Message):
    FLEXIBLE: ClassVar[str] = "0+"

    member_epoch: Annotated[Int32, versions("0+")] = 0
    previous_member_epoch: Annotated[Int32, versions("0+")] = 0
    state: Annotated[Int8, versions("0+")] = 0
    assigned_partitions: Annotated[list[TopicPartitions], versions("0+")] = []
    partitions_pending_revocation: Annotated[list[TopicPartitions], versions("0+")] = []


class ConsumerGroupRegularExpressionKey(Message):
    KEY: ClassVar[int] = 16

    group_id: Annotated[String, versions("0")] = ""
    regular_expression: Annotated[String, versions("0")] = ""


class ConsumerGroupRegularExpressionValue(Message):
    FLEXIBLE: ClassVar[str] = "0+"

    topics: Annotated[list[String], versions("0+")] = []
    version: Annotated[Int64, versions("0+")] = 0
    """The version of the metadata from which the matching topics were computed."""
    timestamp: Annotated[Int64, versions("0+")] = 0
    """When the matching topics were computed, in ms since 1970."""


Key = (
    ConsumerGroupMetadataKey
    | ConsumerGroupPartitionMetadataKey
    | ConsumerGroupMemberMetadataKey
    | ConsumerGroupTargetAssignmentMetadataKey
    | ConsumerGroupTargetAssignmentMemberKey
    | ConsumerGroupCurrentMemberAssignmentKey
    | ConsumerGroupRegularExpressionKey
)
Value = (
    ConsumerGroupMetadataValue
    | ConsumerGroupPartitionMetadataValue
    | ConsumerGroupMemberMetadataValue
    | ConsumerGroupTargetAssignmentMetadataValue
    | ConsumerGroupTargetAssignmentMemberValue
    | ConsumerGroupCurrentMemberAssignmentValue
    | ConsumerGroupRegularExpressionValue
)

KINDS: Final[tuple[tuple[type[Key], type[Value]], ...]] = (
    (ConsumerGroupMetadataKey, ConsumerGroupMetadataValue),
    (ConsumerGroupPartitionMetadataKey, ConsumerGroupPartitionMetadataValue),
    (ConsumerGroupMemberMetadataKey, ConsumerGroupMemberMetadataValue),
    (ConsumerGroupTargetAssignmentMetadataKey, ConsumerGroupTargetAssignmentMetadataValue),
    (ConsumerGroupTargetAssignmentMemberKey, ConsumerGroupTargetAssignmentMemberValue),
    (ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupCurrentMemberAssignmentValue),
    (ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue),
)
"""The classes for key and value of each record type."""
