"""AddPartitionsToTxn (24): add partitions to a transaction before records are produced to them.

Versions 0-5, flexible from 3.

  2   PRODUCER_FENCED instead of INVALID_PRODUCER_EPOCH
  4   only brokers send it: several transactions, and `verify_only` asks whether a partition is in
      the transaction (KIP-890)
  5   TRANSACTION_ABORTABLE

Sources: KIP-98, KIP-588, KIP-890.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import OWN_TAG, Bool, Int16, Int32, Int64, String, versions


class AddPartitionsToTxnTopic(Struct):
    name: Annotated[String, versions("0+")] = ""
    partitions: Annotated[list[Int32], versions("0+")] = []


class AddPartitionsToTxnTransaction(Struct):
    transactional_id: Annotated[String, versions("4+")] = ""
    producer_id: Annotated[Int64, versions("4+")] = 0
    producer_epoch: Annotated[Int16, versions("4+")] = 0
    verify_only: Annotated[Bool, versions("4+")] = False
    topics: Annotated[list[AddPartitionsToTxnTopic], versions("4+")] = []
    must_abort: Annotated[Bool, versions("4+", tag=OWN_TAG, tagged="4+")] = False
    """With `verify_only`: the transaction may no longer commit if it has these partitions."""


class AddPartitionsToTxnRequest(ApiMessage):
    transactions: Annotated[list[AddPartitionsToTxnTransaction], versions("4+")] = []
    v3_and_below_transactional_id: Annotated[String, versions("0-3")] = ""
    v3_and_below_producer_id: Annotated[Int64, versions("0-3")] = 0
    v3_and_below_producer_epoch: Annotated[Int16, versions("0-3")] = 0
    v3_and_below_topics: Annotated[list[AddPartitionsToTxnTopic], versions("0-3")] = []


class AddPartitionsToTxnPartitionResult(Struct):
    partition_index: Annotated[Int32, versions("0+")] = 0
    partition_error_code: Annotated[Int16, versions("0+")] = 0


class AddPartitionsToTxnTopicResult(Struct):
    name: Annotated[String, versions("0+")] = ""
    results_by_partition: Annotated[list[AddPartitionsToTxnPartitionResult], versions("0+")] = []


class AddPartitionsToTxnResult(Struct):
    transactional_id: Annotated[String, versions("4+")] = ""
    topic_results: Annotated[list[AddPartitionsToTxnTopicResult], versions("4+")] = []


class AddPartitionsToTxnResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("4+")] = 0
    results_by_transaction: Annotated[list[AddPartitionsToTxnResult], versions("4+")] = []
    results_by_topic_v3_and_below: Annotated[
        list[AddPartitionsToTxnTopicResult], versions("0-3")
    ] = []
