"""StreamsGroupDescribe (89): state, topology and members of streams groups. Only the client has it.

Version 0, flexible.

Source: KIP-1071.
"""

from __future__ import annotations

from typing import Annotated

import msgspec

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.plan import Struct
from kcluster.wire.codec.types import Bool, Int16, Int32, Int64, String, UInt16, versions


class StreamsGroupDescribeRequest(ApiMessage):
    group_ids: Annotated[list[String], versions("0+")] = []
    include_authorized_operations: Annotated[Bool, versions("0+")] = False


class KeyValue(Struct):
    key: Annotated[String, versions("0+")] = ""
    value: Annotated[String, versions("0+")] = ""


class TopicInfo(Struct):
    name: Annotated[String, versions("0+")] = ""
    partitions: Annotated[Int32, versions("0+")] = 0
    replication_factor: Annotated[Int16, versions("0+")] = 0
    topic_configs: Annotated[list[KeyValue], versions("0+")] = []


class Subtopology(Struct):
    subtopology_id: Annotated[String, versions("0+")] = ""
    source_topics: Annotated[list[String], versions("0+")] = []
    repartition_sink_topics: Annotated[list[String], versions("0+")] = []
    state_changelog_topics: Annotated[list[TopicInfo], versions("0+")] = []
    repartition_source_topics: Annotated[list[TopicInfo], versions("0+")] = []


class Topology(Struct):
    epoch: Annotated[Int32, versions("0+")] = 0
    subtopologies: Annotated[list[Subtopology] | None, versions("0+", nullable="0+")] = None


class Endpoint(Struct):
    host: Annotated[String, versions("0+")] = ""
    port: Annotated[UInt16, versions("0+")] = 0


class TaskOffset(Struct):
    subtopology_id: Annotated[String, versions("0+")] = ""
    partition: Annotated[Int32, versions("0+")] = 0
    offset: Annotated[Int64, versions("0+")] = 0


class TaskIds(Struct):
    subtopology_id: Annotated[String, versions("0+")] = ""
    partitions: Annotated[list[Int32], versions("0+")] = []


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


class StreamsGroupDescribeResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    groups: Annotated[list[DescribedGroup], versions("0+")] = []
