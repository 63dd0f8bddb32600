"""ListTransactions (66): the transactions of a transaction coordinator.

Versions 0-2, flexible from 0.

  1   a filter by duration (KIP-994)
  2   a filter by a pattern of transactional ids (KIP-1152)

Source: KIP-664.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Int16, Int32, Int64, String, versions


class ListTransactionsRequest(ApiMessage):
    state_filters: Annotated[list[String], versions("0+")] = []
    producer_id_filters: Annotated[list[Int64], versions("0+")] = []
    duration_filter: Annotated[Int64, versions("1+")] = -1
    transactional_id_pattern: Annotated[String | None, versions("2+", nullable="2+")] = None


class TransactionState(Struct):
    transactional_id: Annotated[String, versions("0+")] = ""
    producer_id: Annotated[Int64, versions("0+")] = 0
    transaction_state: Annotated[String, versions("0+")] = ""


class ListTransactionsResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0
    unknown_state_filters: Annotated[list[String], versions("0+")] = []
    transaction_states: Annotated[list[TransactionState], versions("0+")] = []
