"""StreamsGroupDescribe (89): state, topology and members of streams groups.

Versions 0-1, flexible from 0.

  1   the description of the topology (KIP-1331), assignor_name (KIP-1357)

Sources: KIP-1071, KIP-1331, KIP-1357.
"""

from __future__ import annotations

from typing import Annotated

import msgspec

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Bool, Int8, Int16, Int32, String, versions
from kcluster.wire.messages.streams_group_heartbeat import (
    Endpoint,
    KeyValue,
    TaskIds,
    TaskOffset,
    TopicInfo,
)


class StreamsGroupDescribeRequest(ApiMessage):
    group_ids: Annotated[list[String], versions("0+")] = []
    include_authorized_operations: Annotated[Bool, versions("0+")] = False
    include_topology_description: Annotated[Bool, versions("1+")] = False


class Subtopology(Struct):
    subtopology_id: Annotated[String, versions("0+")] = ""
    source_topics: Annotated[list[String], versions("0+")] = []
    repartition_sink_topics: Annotated[list[String], versions("0+")] = []
    state_changelog_topics: Annotated[list[TopicInfo], versions("0+")] = []
    repartition_source_topics: Annotated[list[TopicInfo], versions("0+")] = []


class Topology(Struct):
    epoch: Annotated[Int32, versions("0+")] = 0
    subtopologies: Annotated[list[Subtopology] | None, versions("0+", nullable="0+")] = None


class Assignment(Struct):
    active_tasks: Annotated[list[TaskIds], versions("0+")] = []
    standby_tasks: Annotated[list[TaskIds], versions("0+")] = []
    warmup_tasks: Annotated[list[TaskIds], versions("0+")] = []


class Member(Struct):
    member_id: Annotated[String, versions("0+")] = ""
    member_epoch: Annotated[Int32, versions("0+")] = 0
    instance_id: Annotated[String | None, versions("0+", nullable="0+")] = None
    rack_id: Annotated[String | None, versions("0+", nullable="0+")] = None
    client_id: Annotated[String, versions("0+")] = ""
    client_host: Annotated[String, versions("0+")] = ""
    topology_epoch: Annotated[Int32, versions("0+")] = 0
    process_id: Annotated[String, versions("0+")] = ""
    user_endpoint: Annotated[Endpoint | None, versions("0+", nullable="0+")] = None
    client_tags: Annotated[list[KeyValue], versions("0+")] = []
    task_offsets: Annotated[list[TaskOffset], versions("0+")] = []
    task_end_offsets: Annotated[list[TaskOffset], versions("0+")] = []
    assignment: Annotated[Assignment, versions("0+")] = msgspec.field(default_factory=Assignment)
    target_assignment: Annotated[Assignment, versions("0+")] = msgspec.field(
        default_factory=Assignment
    )
    is_classic: Annotated[Bool, versions("0+")] = False


class TopologyDescriptionNode(Struct):
    name: Annotated[String, versions("0+")] = ""
    node_type: Annotated[Int8, versions("0+")] = 0
    source_topics: Annotated[list[String], versions("0+")] = []
    sink_topic: Annotated[String | None, versions("0+", nullable="0+")] = None
    stores: Annotated[list[String], versions("0+")] = []
    successors: Annotated[list[String], versions("0+")] = []


class TopologyDescriptionSubtopology(Struct):
    subtopology_id: Annotated[String, versions("0+")] = ""
    nodes: Annotated[list[TopologyDescriptionNode], versions("0+")] = []


class TopologyDescriptionGlobalStore(Struct):
    source: Annotated[TopologyDescriptionNode, versions("0+")] = msgspec.field(
        default_factory=TopologyDescriptionNode
    )
    processor: Annotated[TopologyDescriptionNode, versions("0+")] = msgspec.field(
        default_factory=TopologyDescriptionNode
    )


class TopologyDescription(Struct):
    """StreamsGroupTopologyDescriptionUpdate has this struct from its version 0 on."""

    subtopologies: Annotated[list[TopologyDescriptionSubtopology], versions("0+")] = []
    global_stores: Annotated[list[TopologyDescriptionGlobalStore], versions("0+")] = []


class DescribedGroup(Struct):
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = None
    group_id: Annotated[String, versions("0+")] = ""
    group_state: Annotated[String, versions("0+")] = ""
    group_epoch: Annotated[Int32, versions("0+")] = 0
    assignment_epoch: Annotated[Int32, versions("0+")] = 0
    topology: Annotated[Topology | None, versions("0+", nullable="0+")] = None
    members: Annotated[list[Member], versions("0+")] = []
    authorized_operations: Annotated[Int32, versions("0+")] = -2147483648
    topology_description: Annotated[TopologyDescription | None, versions("1+", nullable="1+")] = (
        None
    )
    topology_description_status: Annotated[Int8, versions("1+")] = 0
    """0: it was not requested; 1: none is stored; 2: an error; 3: it is in this response."""
    assignor_name: Annotated[String | None, versions("1+", nullable="1+")] = None


class StreamsGroupDescribeResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    groups: Annotated[list[DescribedGroup], versions("0+")] = []
