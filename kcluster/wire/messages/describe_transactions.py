"""DescribeTransactions (65): the state of transactions, by their ids.

Version 0, flexible from 0.

Source: KIP-664.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Int16, Int32, Int64, String, versions


class DescribeTransactionsRequest(ApiMessage):
    transactional_ids: Annotated[list[String], versions("0+")] = []


class TopicData(Struct):
    topic: Annotated[String, versions("0+")] = ""
    partitions: Annotated[list[Int32], versions("0+")] = []


class TransactionState(Struct):
    error_code: Annotated[Int16, versions("0+")] = 0
    transactional_id: Annotated[String, versions("0+")] = ""
    transaction_state: Annotated[String, versions("0+")] = ""
    transaction_timeout_ms: Annotated[Int32, versions("0+")] = 0
    transaction_start_time_ms: Annotated[Int64, versions("0+")] = 0
    producer_id: Annotated[Int64, versions("0+")] = 0
    producer_epoch: Annotated[Int16, versions("0+")] = 0
    topics: Annotated[list[TopicData], versions("0+")] = []


class DescribeTransactionsResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    transaction_states: Annotated[list[TransactionState], versions("0+")] = []
