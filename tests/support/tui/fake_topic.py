"""A topic without a cluster. It answers Fetch requests from the batches that a test has added."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from kcluster.client_core.admin import Operation, SendRequest
from kcluster.errors import ErrorCode
from kcluster.observe.snapshot import PartitionStatus, ReplicaStatus
from kcluster.wire.messages.fetch import (
    AbortedTransaction,
    FetchableTopicResponse,
    FetchResponse,
    PartitionData,
)
from kcluster.wire.records.batches import (
    TRANSACTIONAL,
    Record,
    build_batch,
    patch_header,
    read_header,
)
from kcluster.wire.records.markers import Marker, build_marker


class Log:
    def __init__(self) -> None:
        self.batches: list[tuple[int, bytes]] = []
        """(last offset, bytes)."""
        self.start = 0
        self.end = 0
        self.stable = 0
        self.aborted: list[tuple[int, AbortedTransaction]] = []
        """With the offsets of the markers."""

    @property
    def size(self) -> int:
        return sum(len(batch) for _, batch in self.batches)

    def add(self, records: Sequence[Record], *, producer: int = -1, **options: Any) -> None:
        attributes = TRANSACTIONAL if producer >= 0 else 0
        batch = build_batch(
            records,
            base_offset=self.end,
            leader_epoch=3,
            producer_id=producer,
            attributes=attributes,
            **options,
        )
        self._append(batch)
        if producer < 0 and self.stable == self.end - len(records):
            self.stable = self.end

    def mark(self, producer: int, *, is_commit: bool, first: int, at_ms: int = 0) -> None:
        """End the only open transaction, which began at the offset `first`."""
        batch = build_marker(Marker(is_commit, 0), producer, 0, at_ms)
        patch_header(batch, 0, self.end, 3)
        self._append(batch)
        self.stable = self.end
        if not is_commit:
            transaction = AbortedTransaction(producer_id=producer, first_offset=first)
            self.aborted.append((self.end - 1, transaction))

    def _append(self, batch: bytes | bytearray) -> None:
        self.end = read_header(batch).last_offset + 1
        self.batches.append((self.end - 1, bytes(batch)))


class Topic:
    partition_bytes = 1 << 20
    """A response has at most this size for each partition, or one batch."""

    def __init__(self, partitions: int) -> None:
        self.logs = [Log() for _ in range(partitions)]
        self.fetch_count = 0
        """How many Fetch requests were answered."""
        self.refused_below = 0
        """Fetches from a lower offset get an error."""

    def write(self, partition: int, *records: Record) -> None:
        self.logs[partition].add(records)

    def statuses(self, name: str) -> list[PartitionStatus]:
        return [
            PartitionStatus(
                topic=name,
                partition=index,
                leader=1,
                leader_epoch=3,
                isr=[1],
                elr=[],
                replicas=[
                    ReplicaStatus(
                        broker=1,
                        role="leader",
                        log_start=log.start,
                        log_end=log.end,
                        high_watermark=log.end,
                        lag=0,
                        size=log.size,
                        segments=[(0, log.size)],
                    ),
                ],
                topic_id=name,
                last_stable_offset=log.stable,
            )
            for index, log in enumerate(self.logs)
        ]

    def do(self, operation: Operation[Any], timeout_ms: int | None = None) -> Any:
        """Run an operation to its end, as `Admin.do` does."""
        responses = None
        try:
            while True:
                requests = operation.send(responses)
                assert isinstance(requests, list)
                responses = [self._answer(ask) for ask in requests]
        except StopIteration as end:
            return end.value

    def close(self) -> None:
        """Part of an Admin."""

    def _answer(self, send_request: SendRequest) -> FetchResponse:
        self.fetch_count += 1
        request: Any = send_request.request
        partition_data = []
        for request_partition in request.topics[0].partitions:
            if request_partition.fetch_offset < self.refused_below:
                code = ErrorCode.NOT_LEADER_OR_FOLLOWER
                partition_data.append(
                    PartitionData(partition_index=request_partition.partition, error_code=code)
                )
                continue
            log = self.logs[request_partition.partition]
            record_bytes = b""
            for last, batch in log.batches:
                is_readable = last < (log.stable if request.isolation_level else log.end)
                if last < max(request_partition.fetch_offset, log.start) or not is_readable:
                    continue
                limit = min(request_partition.partition_max_bytes, self.partition_bytes)
                if record_bytes and len(record_bytes) + len(batch) > limit:
                    break
                record_bytes += batch
            partition_data.append(
                PartitionData(
                    partition_index=request_partition.partition,
                    records=memoryview(record_bytes),
                    aborted_transactions=[
                        aborted
                        for marker, aborted in log.aborted
                        if marker >= request_partition.fetch_offset
                    ]
                    if request.isolation_level
                    else None,
                )
            )
        topic = FetchableTopicResponse(topic=request.topics[0].topic, partitions=partition_data)
        return FetchResponse(responses=[topic])
