"""TxnOffsetCommit (28): commit offsets of a group together with a transaction.

Versions 0-6, flexible from 3.

The group coordinator responds when the offsets are in `__consumer_offsets`. They count when the
transaction is committed.

  2   leader epochs (KIP-320)
  3   the member of the group and its generation (KIP-447)
  4   TRANSACTION_ABORTABLE
  5   adds the offsets to the transaction, so that AddOffsetsToTxn is not needed (KIP-890)
  6   topics by id; GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH (KIP-1319)

Sources: KIP-98, KIP-320, KIP-447, KIP-890, KIP-1319.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import ZERO_UUID, Int16, Int32, Int64, String, Uuid, versions


class TxnOffsetCommitRequestPartition(Struct):
    partition_index: Annotated[Int32, versions("0+")] = 0
    committed_offset: Annotated[Int64, versions("0+")] = 0
    committed_leader_epoch: Annotated[Int32, versions("2+")] = -1
    committed_metadata: Annotated[String | None, versions("0+", nullable="0+")] = ""


class TxnOffsetCommitRequestTopic(Struct):
    name: Annotated[String, versions("0-5")] = ""
    topic_id: Annotated[Uuid, versions("6+")] = ZERO_UUID
    partitions: Annotated[list[TxnOffsetCommitRequestPartition], versions("0+")] = []


class TxnOffsetCommitRequest(ApiMessage):
    transactional_id: Annotated[String, versions("0+")] = ""
    group_id: Annotated[String, versions("0+")] = ""
    producer_id: Annotated[Int64, versions("0+")] = 0
    producer_epoch: Annotated[Int16, versions("0+")] = 0
    generation_id: Annotated[Int32, versions("3+")] = -1
    member_id: Annotated[String, versions("3+")] = ""
    group_instance_id: Annotated[String | None, versions("3+", nullable="3+")] = None
    topics: Annotated[list[TxnOffsetCommitRequestTopic], versions("0+")] = []


class TxnOffsetCommitResponsePartition(Struct):
    partition_index: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0


class TxnOffsetCommitResponseTopic(Struct):
    name: Annotated[String, versions("0-5")] = ""
    topic_id: Annotated[Uuid, versions("6+")] = ZERO_UUID
    partitions: Annotated[list[TxnOffsetCommitResponsePartition], versions("0+")] = []


class TxnOffsetCommitResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    topics: Annotated[list[TxnOffsetCommitResponseTopic], versions("0+")] = []
