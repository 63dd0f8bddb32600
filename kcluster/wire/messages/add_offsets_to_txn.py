"""AddOffsetsToTxn (25): add the offsets of a group to a transaction, before they are committed.

Versions 0-4, flexible from 3.

  2   PRODUCER_FENCED instead of INVALID_PRODUCER_EPOCH
  4   TRANSACTION_ABORTABLE

Sources: KIP-98, KIP-588, KIP-890.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.types import Int16, Int32, Int64, String, versions


class AddOffsetsToTxnRequest(ApiMessage):
    transactional_id: Annotated[String, versions("0+")] = ""
    producer_id: Annotated[Int64, versions("0+")] = 0
    producer_epoch: Annotated[Int16, versions("0+")] = 0
    group_id: Annotated[String, versions("0+")] = ""


class AddOffsetsToTxnResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0
