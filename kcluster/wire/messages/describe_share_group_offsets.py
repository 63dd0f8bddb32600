"""DescribeShareGroupOffsets (90): the start offsets of share groups in their partitions.

Versions 0-1, flexible from 0.

  1   lag (KIP-1226)

Sources: KIP-932, KIP-1226.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import ZERO_UUID, Int16, Int32, Int64, String, Uuid, versions


class DescribeShareGroupOffsetsRequestTopic(Struct):
    topic_name: Annotated[String, versions("0+")] = ""
    partitions: Annotated[list[Int32], versions("0+")] = []


class DescribeShareGroupOffsetsRequestGroup(Struct):
    group_id: Annotated[String, versions("0+")] = ""
    topics: Annotated[
        list[DescribeShareGroupOffsetsRequestTopic] | None, versions("0+", nullable="0+")
    ] = []
    """null for all topics of the group."""


class DescribeShareGroupOffsetsRequest(ApiMessage):
    groups: Annotated[list[DescribeShareGroupOffsetsRequestGroup], versions("0+")] = []


class DescribeShareGroupOffsetsResponsePartition(Struct):
    partition_index: Annotated[Int32, versions("0+")] = 0
    start_offset: Annotated[Int64, versions("0+")] = 0
    leader_epoch: Annotated[Int32, versions("0+")] = 0
    lag: Annotated[Int64, versions("1+")] = -1
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = None


class DescribeShareGroupOffsetsResponseTopic(Struct):
    topic_name: Annotated[String, versions("0+")] = ""
    topic_id: Annotated[Uuid, versions("0+")] = ZERO_UUID
    partitions: Annotated[list[DescribeShareGroupOffsetsResponsePartition], versions("0+")] = []


class DescribeShareGroupOffsetsResponseGroup(Struct):
    group_id: Annotated[String, versions("0+")] = ""
    topics: Annotated[list[DescribeShareGroupOffsetsResponseTopic], versions("0+")] = []
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = None


class DescribeShareGroupOffsetsResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    groups: Annotated[list[DescribeShareGroupOffsetsResponseGroup], versions("0+")] = []
