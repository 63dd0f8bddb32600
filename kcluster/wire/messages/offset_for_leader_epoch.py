"""OffsetForLeaderEpoch (23): where a leader epoch ends, so that consumers notice truncation.

Versions 2-4, flexible from 4.

The response has the largest epoch of the leader's log that is not above the requested one, and the
offset where it ends, exclusive. Both are -1 if there is no such epoch.

  3   replica_id

Sources: KIP-101, KIP-279, KIP-320.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Int16, Int32, Int64, String, versions


class OffsetForLeaderPartition(Struct):
    partition: Annotated[Int32, versions("0+")] = 0
    current_leader_epoch: Annotated[Int32, versions("2+")] = -1
    leader_epoch: Annotated[Int32, versions("0+")] = 0


class OffsetForLeaderTopic(Struct):
    topic: Annotated[String, versions("0+")] = ""
    partitions: Annotated[list[OffsetForLeaderPartition], versions("0+")] = []


class OffsetForLeaderEpochRequest(ApiMessage):
    replica_id: Annotated[Int32, versions("3+")] = -2
    """-1 for a consumer, -2 for a debugging consumer, otherwise a broker id."""
    topics: Annotated[list[OffsetForLeaderTopic], versions("0+")] = []


class EpochEndOffset(Struct):
    error_code: Annotated[Int16, versions("0+")] = 0
    partition: Annotated[Int32, versions("0+")] = 0
    leader_epoch: Annotated[Int32, versions("1+")] = -1
    end_offset: Annotated[Int64, versions("0+")] = -1


class OffsetForLeaderTopicResult(Struct):
    topic: Annotated[String, versions("0+")] = ""
    partitions: Annotated[list[EpochEndOffset], versions("0+")] = []


class OffsetForLeaderEpochResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("2+")] = 0
    topics: Annotated[list[OffsetForLeaderTopicResult], versions("0+")] = []
