"""EndTxn (26): commit or abort a transaction.

Versions 0-5, flexible from 3.

  2   PRODUCER_FENCED instead of INVALID_PRODUCER_EPOCH
  5   each transaction has its own epoch, and the response has the next one (KIP-890)

Sources: KIP-98, KIP-588, KIP-890.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.types import Bool, Int16, Int32, Int64, String, versions


class EndTxnRequest(ApiMessage):
    transactional_id: Annotated[String, versions("0+")] = ""
    producer_id: Annotated[Int64, versions("0+")] = 0
    producer_epoch: Annotated[Int16, versions("0+")] = 0
    committed: Annotated[Bool, versions("0+")] = False


class EndTxnResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0
    producer_id: Annotated[Int64, versions("5+")] = -1
    producer_epoch: Annotated[Int16, versions("5+")] = -1
