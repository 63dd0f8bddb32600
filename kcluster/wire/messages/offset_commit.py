"""OffsetCommit (8): store the offsets up to which a group has read.

Versions 2-10, flexible from 8.

The coordinator responds when the offsets are committed to `__consumer_offsets`. A consumer that
chooses its own partitions sends generation -1 and no member id.

  2   retention_time_ms, until v4; later only the broker's setting counts (KIP-211)
  6   leader epochs (KIP-320)
  7   group_instance_id (KIP-345)
  9   members of the consumer protocol send their epoch as the generation (KIP-848)
  10  topics by id instead of name (KIP-848)

Sources: KIP-211, KIP-320, KIP-345, KIP-848.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import ZERO_UUID, Int16, Int32, Int64, String, Uuid, versions


class OffsetCommitRequestPartition(Struct):
    partition_index: Annotated[Int32, versions("0+")] = 0
    committed_offset: Annotated[Int64, versions("0+")] = 0
    committed_leader_epoch: Annotated[Int32, versions("6+")] = -1
    committed_metadata: Annotated[String | None, versions("0+", nullable="0+")] = ""


class OffsetCommitRequestTopic(Struct):
    name: Annotated[String, versions("0-9")] = ""
    topic_id: Annotated[Uuid, versions("10+")] = ZERO_UUID
    partitions: Annotated[list[OffsetCommitRequestPartition], versions("0+")] = []


class OffsetCommitRequest(ApiMessage):
    group_id: Annotated[String, versions("0+")] = ""
    generation_id_or_member_epoch: Annotated[Int32, versions("1+")] = -1
    member_id: Annotated[String, versions("1+")] = ""
    group_instance_id: Annotated[String | None, versions("7+", nullable="7+")] = None
    retention_time_ms: Annotated[Int64, versions("2-4")] = -1
    topics: Annotated[list[OffsetCommitRequestTopic], versions("0+")] = []


class OffsetCommitResponsePartition(Struct):
    partition_index: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0


class OffsetCommitResponseTopic(Struct):
    name: Annotated[String, versions("0-9")] = ""
    topic_id: Annotated[Uuid, versions("10+")] = ZERO_UUID
    partitions: Annotated[list[OffsetCommitResponsePartition], versions("0+")] = []


class OffsetCommitResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("3+")] = 0
    topics: Annotated[list[OffsetCommitResponseTopic], versions("0+")] = []
