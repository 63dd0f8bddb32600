"""Sends DeleteRecords to a staged broker."""

from __future__ import annotations

from typing import Any

from kcluster.wire.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from kcluster.wire.records.batches import Record, build_batch
from tests.support.core.broker.harness import BrokerHarness, produce


def trim(offset: int, topic: str = "orders", timeout_ms: int = 30_000) -> DeleteRecordsRequest:
    part = DeleteRecordsPartition(partition_index=0, offset=offset)
    return DeleteRecordsRequest(
        topics=[DeleteRecordsTopic(name=topic, partitions=[part])], timeout_ms=timeout_ms
    )


def trimmed(response: Any) -> tuple[int, int]:
    part = response.topics[0].partitions[0]
    return part.error_code, part.low_watermark


def filled(brokers: int = 1, **configs: str) -> BrokerHarness:
    """Ten batches with one record each, committed on all brokers."""
    harness = BrokerHarness(brokers)
    harness.create(list(range(1, brokers + 1)), **configs)
    harness.deliver()
    for number in range(10):
        record = Record(b"%d" % number, key=b"k")
        harness[1].send_request(produce(data=bytes(build_batch([record]))), 9)
        harness.deliver()
    harness.wait(50)
    for id in range(1, brokers + 1):
        harness[id].answers()
    return harness
