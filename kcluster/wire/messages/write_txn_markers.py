"""WriteTxnMarkers (27): end transactions in the logs of their partitions.

Versions 1-2, flexible from 1.

The transaction coordinator sends it to the leaders of the partitions.

  2   the transaction version of a marker (KIP-1228)

Sources: KIP-98, KIP-1228.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Bool, Int8, Int16, Int32, Int64, String, versions


class WritableTxnMarkerTopic(Struct):
    name: Annotated[String, versions("0+")] = ""
    partition_indexes: Annotated[list[Int32], versions("0+")] = []


class WritableTxnMarker(Struct):
    producer_id: Annotated[Int64, versions("0+")] = 0
    producer_epoch: Annotated[Int16, versions("0+")] = 0
    transaction_result: Annotated[Bool, versions("0+")] = False
    """True for a commit, False for an abort."""
    topics: Annotated[list[WritableTxnMarkerTopic], versions("0+")] = []
    coordinator_epoch: Annotated[Int32, versions("0+")] = 0
    """The leader epoch of the coordinator's partition of `__transaction_state`."""
    transaction_version: Annotated[Int8, versions("2+")] = 0


class WriteTxnMarkersRequest(ApiMessage):
    markers: Annotated[list[WritableTxnMarker], versions("0+")] = []


class WritableTxnMarkerPartitionResult(Struct):
    partition_index: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0


class WritableTxnMarkerTopicResult(Struct):
    name: Annotated[String, versions("0+")] = ""
    partitions: Annotated[list[WritableTxnMarkerPartitionResult], versions("0+")] = []


class WritableTxnMarkerResult(Struct):
    producer_id: Annotated[Int64, versions("0+")] = 0
    topics: Annotated[list[WritableTxnMarkerTopicResult], versions("0+")] = []


class WriteTxnMarkersResponse(ApiMessage):
    markers: Annotated[list[WritableTxnMarkerResult], versions("0+")] = []
