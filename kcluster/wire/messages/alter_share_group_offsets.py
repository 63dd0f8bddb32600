"""AlterShareGroupOffsets (91): set the start offsets of a share group that has no members.

Version 0, flexible.

Source: KIP-932.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import ZERO_UUID, Int16, Int32, Int64, String, Uuid, versions


class AlterShareGroupOffsetsRequestPartition(Struct):
    partition_index: Annotated[Int32, versions("0+")] = 0
    start_offset: Annotated[Int64, versions("0+")] = 0


class AlterShareGroupOffsetsRequestTopic(Struct):
    topic_name: Annotated[String, versions("0+")] = ""
    partitions: Annotated[list[AlterShareGroupOffsetsRequestPartition], versions("0+")] = []


class AlterShareGroupOffsetsRequest(ApiMessage):
    group_id: Annotated[String, versions("0+")] = ""
    topics: Annotated[list[AlterShareGroupOffsetsRequestTopic], versions("0+")] = []


class AlterShareGroupOffsetsResponsePartition(Struct):
    partition_index: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = None


class AlterShareGroupOffsetsResponseTopic(Struct):
    topic_name: Annotated[String, versions("0+")] = ""
    topic_id: Annotated[Uuid, versions("0+")] = ZERO_UUID
    partitions: Annotated[list[AlterShareGroupOffsetsResponsePartition], versions("0+")] = []


class AlterShareGroupOffsetsResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = None
    responses: Annotated[list[AlterShareGroupOffsetsResponseTopic], versions("0+")] = []
