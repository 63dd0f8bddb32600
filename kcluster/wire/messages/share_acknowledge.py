"""ShareAcknowledge (79): say what a member of a share group has done with its records.

Versions 1-2, flexible. Kafka 4.1 has removed version 0.

  2   is_renew_ack and acquisition_lock_timeout_ms (KIP-1222)

Sources: KIP-932, KIP-1222.
"""

from __future__ import annotations

import enum
from typing import Annotated

import msgspec

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import (
    ZERO_UUID,
    Bool,
    Int8,
    Int16,
    Int32,
    Int64,
    String,
    Uuid,
    versions,
)


class AcknowledgeType(enum.IntEnum):
    """What a member says about an offset that it has acquired."""

    GAP = 0
    """The offset has no record for programs: it was compacted, or is a transaction marker."""
    ACCEPT = 1
    """The record is processed."""
    RELEASE = 2
    """The record is to be delivered again."""
    REJECT = 3
    """The record cannot be processed, and is not to be delivered again."""
    RENEW = 4
    """The member is still working on the record, and its lock starts again (version 2)."""


class AcknowledgementBatch(Struct):
    first_offset: Annotated[Int64, versions("0+")] = 0
    last_offset: Annotated[Int64, versions("0+")] = 0
    """Inclusive."""
    acknowledge_types: Annotated[list[Int8], versions("0+")] = []
    """One `AcknowledgeType` for all of the offsets, or one for each."""


class AcknowledgePartition(Struct):
    partition_index: Annotated[Int32, versions("0+")] = 0
    acknowledgement_batches: Annotated[list[AcknowledgementBatch], versions("0+")] = []


class AcknowledgeTopic(Struct):
    topic_id: Annotated[Uuid, versions("0+")] = ZERO_UUID
    partitions: Annotated[list[AcknowledgePartition], versions("0+")] = []


class ShareAcknowledgeRequest(ApiMessage):
    group_id: Annotated[String | None, versions("0+", nullable="0+")] = None
    member_id: Annotated[String | None, versions("0+", nullable="0+")] = ""
    share_session_epoch: Annotated[Int32, versions("0+")] = 0
    """The next number of the session that a ShareFetch has opened; -1 closes the session."""
    is_renew_ack: Annotated[Bool, versions("2+")] = False
    topics: Annotated[list[AcknowledgeTopic], versions("0+")] = []


class LeaderIdAndEpoch(Struct):
    leader_id: Annotated[Int32, versions("0+")] = 0
    leader_epoch: Annotated[Int32, versions("0+")] = 0


class PartitionData(Struct):
    partition_index: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = None
    current_leader: Annotated[LeaderIdAndEpoch, versions("0+")] = msgspec.field(
        default_factory=LeaderIdAndEpoch
    )


class ShareAcknowledgeTopicResponse(Struct):
    topic_id: Annotated[Uuid, versions("0+")] = ZERO_UUID
    partitions: Annotated[list[PartitionData], versions("0+")] = []


class NodeEndpoint(Struct):
    node_id: Annotated[Int32, versions("0+")] = 0
    host: Annotated[String, versions("0+")] = ""
    port: Annotated[Int32, versions("0+")] = 0
    rack: Annotated[String | None, versions("0+", nullable="0+")] = None


class ShareAcknowledgeResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = None
    acquisition_lock_timeout_ms: Annotated[Int32, versions("2+")] = 0
    responses: Annotated[list[ShareAcknowledgeTopicResponse], versions("0+")] = []
    node_endpoints: Annotated[list[NodeEndpoint], versions("0+")] = []
