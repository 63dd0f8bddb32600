"""Writes transactions into a log in tests, and reads them as a consumer does."""

from __future__ import annotations

from kcluster.core.log.partition_log import LogAppendInfo, PartitionLog
from kcluster.wire.records.batches import (
    TRANSACTIONAL,
    Record,
    build_batch,
    iter_batches,
    read_records,
)
from kcluster.wire.records.markers import Marker, build_marker, read_marker
from tests.support.core.log.harness import WALL_MS, LogHarness


def transactional(
    producer_id: int, sequence: int = 0, count: int = 1, *, epoch: int = 0, value: bytes = b"v"
) -> bytearray:
    """A batch of a transaction. Its records have the key `k`."""
    return build_batch(
        [Record(value, b"k", timestamp=WALL_MS) for _ in range(count)],
        producer_id=producer_id,
        producer_epoch=epoch,
        base_sequence=sequence,
        attributes=TRANSACTIONAL,
    )


def end(
    harness: LogHarness,
    producer_id: int,
    *,
    is_commit: bool = True,
    epoch: int = 0,
    coordinator_epoch: int = 0,
    version: int = 1,
    timestamp: int = WALL_MS,
    leader_epoch: int = 0,
) -> LogAppendInfo:
    """Append the marker that ends a transaction."""
    marker = build_marker(Marker(is_commit, coordinator_epoch), producer_id, epoch, timestamp)
    return harness.log.append_marker(harness.turn, marker, leader_epoch, version)


def read_committed(log: PartitionLog, offset: int, max_bytes: int = 1 << 20) -> list[Record]:
    """The records from `offset` on that a consumer with read_committed returns. It skips those of
    aborted transactions as Kafka's CompletedFetch does."""
    committed_records: list[Record] = []
    end_offset = log.last_stable_offset
    while offset < end_offset:
        data, following = log.read_bytes(offset, max_bytes, end_offset)
        if following <= offset:
            break
        waiting = sorted(
            log.aborted_transactions(offset, following), key=lambda transaction: transaction[1]
        )
        aborted: set[int] = set()
        for position, header in iter_batches(data):
            while waiting and waiting[0].first_offset <= header.last_offset:
                aborted.add(waiting.pop(0).producer_id)
            if header.is_control:
                marker = read_marker(data[position : position + header.size])
                if marker is not None and not marker.is_commit:
                    aborted.discard(header.producer_id)
            elif not (header.is_transactional and header.producer_id in aborted):
                records = read_records(data, position)
                committed_records += [record for record in records if record.offset >= offset]
        offset = following
    return committed_records
