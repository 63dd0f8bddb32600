"""The records of `__consumer_offsets` for streams groups, in Kafka's format.

    17 StreamsGroupMetadata                    epoch of the group
    19 StreamsGroupMemberMetadata              process, endpoint and settings of a member
    20 StreamsGroupTargetAssignmentMetadata    epoch of the target assignment
    21 StreamsGroupTargetAssignmentMember      tasks that a member is meant to have
    22 StreamsGroupCurrentMemberAssignment     epoch, state and present tasks of a member
    23 StreamsGroupTopology                    subtopologies and their topics

Each key has the group id, and the member id if there is one. A null value deletes the entry.

Sources: KIP-1071, KIP-1263, KIP-1331.
"""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from kcluster.wire.codec.types import Int8, Int32, Int64, String, versions
from kcluster.wire.messages.streams_group_heartbeat import Endpoint, KeyValue, Subtopology, TaskIds
from kcluster.wire.records.consumer_group_records import GroupKey, GroupValue


class StreamsGroupKey(GroupKey):
    """The base class of all record keys of streams groups."""


class StreamsGroupMemberKey(StreamsGroupKey):
    """The base class of the keys of records about one member."""

    member_id: Annotated[String, versions("0")] = ""


class StreamsGroupMetadataKey(StreamsGroupKey):
    KEY: ClassVar[int] = 17


class StreamsGroupMetadataValue(GroupValue):
    epoch: Annotated[Int32, versions("0+")] = 0
    metadata_hash: Annotated[Int64, versions("0+")] = 0
    validated_topology_epoch: Annotated[Int32, versions("0+", tag=0, tagged="0+")] = -1
    """The epoch of the topology if all its topics exist and fit, otherwise -1."""
    last_assignment_configs: Annotated[
        list[KeyValue] | None, versions("0+", nullable="0+", tag=1, tagged="0+")
    ] = None
    stored_description_topology_epoch: Annotated[Int32, versions("0+", tag=2, tagged="0+")] = -1
    failed_description_topology_epoch: Annotated[Int32, versions("0+", tag=3, tagged="0+")] = -1


class StreamsGroupMemberMetadataKey(StreamsGroupMemberKey):
    KEY: ClassVar[int] = 19


class StreamsGroupMemberMetadataValue(GroupValue):
    instance_id: Annotated[String | None, versions("0+", nullable="0+")] = ""
    rack_id: Annotated[String | None, versions("0+", nullable="0+")] = ""
    client_id: Annotated[String, versions("0+")] = ""
    client_host: Annotated[String, versions("0+")] = ""
    rebalance_timeout_ms: Annotated[Int32, versions("0+")] = -1
    topology_epoch: Annotated[Int32, versions("0+")] = 0
    process_id: Annotated[String, versions("0+")] = ""
    user_endpoint: Annotated[Endpoint | None, versions("0+", nullable="0+")] = None
    client_tags: Annotated[list[KeyValue], versions("0+")] = []


class StreamsGroupTargetAssignmentMetadataKey(StreamsGroupKey):
    KEY: ClassVar[int] = 20


class StreamsGroupTargetAssignmentMetadataValue(GroupValue):
    assignment_epoch: Annotated[Int32, versions("0+")] = 0
    assignment_timestamp: Annotated[Int64, versions("0+", tag=0, tagged="0+")] = 0
    """When the target assignment was computed, in ms since 1970."""


class StreamsGroupTargetAssignmentMemberKey(StreamsGroupMemberKey):
    KEY: ClassVar[int] = 21


class StreamsGroupTargetAssignmentMemberValue(GroupValue):
    active_tasks: Annotated[list[TaskIds], versions("0+")] = []
    standby_tasks: Annotated[list[TaskIds], versions("0+")] = []
    warmup_tasks: Annotated[list[TaskIds], versions("0+")] = []


class StreamsGroupCurrentMemberAssignmentKey(StreamsGroupMemberKey):
    KEY: ClassVar[int] = 22


class HeldTaskIds(TaskIds):
    assignment_epochs: Annotated[
        list[Int32] | None, versions("0+", nullable="0+", tag=0, tagged="0+")
    ] = None
    """The member epoch in which each of `partitions` was assigned. Only active tasks have it."""


class StreamsGroupCurrentMemberAssignmentValue(GroupValue):
    member_epoch: Annotated[Int32, versions("0+")] = 0
    previous_member_epoch: Annotated[Int32, versions("0+")] = 0
    state: Annotated[Int8, versions("0+")] = 0
    active_tasks: Annotated[list[HeldTaskIds], versions("0+")] = []
    standby_tasks: Annotated[list[HeldTaskIds], versions("0+")] = []
    warmup_tasks: Annotated[list[HeldTaskIds], versions("0+")] = []
    active_tasks_pending_revocation: Annotated[list[HeldTaskIds], versions("0+")] = []
    standby_tasks_pending_revocation: Annotated[list[HeldTaskIds], versions("0+")] = []
    warmup_tasks_pending_revocation: Annotated[list[HeldTaskIds], versions("0+")] = []


class StreamsGroupTopologyKey(StreamsGroupKey):
    KEY: ClassVar[int] = 23


class StreamsGroupTopologyValue(GroupValue):
    epoch: Annotated[Int32, versions("0+")] = 0
    subtopologies: Annotated[list[Subtopology], versions("0+")] = []


KINDS: Final[tuple[tuple[type[StreamsGroupKey], type[GroupValue]], ...]] = (
    (StreamsGroupMetadataKey, StreamsGroupMetadataValue),
    (StreamsGroupMemberMetadataKey, StreamsGroupMemberMetadataValue),
    (StreamsGroupTargetAssignmentMetadataKey, StreamsGroupTargetAssignmentMetadataValue),
    (StreamsGroupTargetAssignmentMemberKey, StreamsGroupTargetAssignmentMemberValue),
    (StreamsGroupCurrentMemberAssignmentKey, StreamsGroupCurrentMemberAssignmentValue),
    (StreamsGroupTopologyKey, StreamsGroupTopologyValue),
)
"""The classes for key and value of each record type."""
