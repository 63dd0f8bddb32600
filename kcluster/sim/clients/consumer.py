"""A simulated consumer that reads one partition without a consumer group.

With a rack, it reads from the replica that the leader names (KIP-392). After an error it reads from
the leader again.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from dataclasses import dataclass
from typing import Any

from kcluster.basics.partitions import READ_COMMITTED, ZERO_TOPIC_ID, TopicPartition
from kcluster.errors import ErrorCode
from kcluster.guarantee_checks.transaction_rules import aborted_filter_of
from kcluster.sim.clients.sim_client import (
    RETRY_BACKOFF_MS,
    SimClient,
    SimRequest,
    Sleep,
    Step,
    Task,
)
from kcluster.wire.messages import fetch as f
from kcluster.wire.messages import list_offsets as lo
from kcluster.wire.records.batches import iter_batches, read_records
from kcluster.wire.records.markers import read_marker

EARLIEST_TIMESTAMP = -2
"""Asks ListOffsets for the log start offset."""

LATEST_TIMESTAMP = -1
"""Asks ListOffsets for the high watermark."""


@dataclass(slots=True)
class SimConsumer:
    """Reads one partition in order, from its start or, with `is_from_latest`, from its end."""

    client: SimClient
    tp: TopicPartition
    version: int = 12
    max_wait_ms: int = 300
    max_bytes: int = 1 << 20
    position: int = 0
    label: TopicPartition | None = None
    """The partition's name in the history, if it differs from `tp`."""
    deleted: Callable[[TopicPartition], int] = lambda tp: 0
    """Returns the offset below which retention or a request has deleted the records."""
    is_from_latest: bool = False
    rack: str = ""
    reads_from: int = -1
    """The follower that the consumer reads from; -1 for the leader."""
    is_committed: bool = False
    """Whether the consumer reads only records of committed transactions (read_committed)."""

    def consume_loop(self) -> Task:
        client = self.client
        if self.is_from_latest:
            yield from self._seek_latest()
        while not client.is_stopped:
            leader = yield from client.find_leader(self.tp)
            if leader < 0:
                return
            source = leader if self.reads_from < 0 else self.reads_from
            response = yield SimRequest(source, self.build_fetch_request(), self.version, 3000)
            is_failed = response is None or response.error_code
            if not is_failed and not response.responses:
                continue  # The consumer is over its quota.
            result = None if is_failed else response.responses[0].partitions[0]
            yield from self.handle_partition_data(result, leader)

    def handle_partition_data(
        self, result: f.PartitionData | None, leader: int
    ) -> Generator[Step, Any]:
        """Handle one partition of a Fetch response: consume its records, switch to the preferred
        replica, or recover from an error. None stands for a request that has failed."""
        if result is not None and result.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
            self.reads_from = -1
            yield from self._reset_position(leader)
        elif result is None or result.error_code:
            self.client.forget_leader(self.tp)
            self.reads_from = -1
            yield Sleep(RETRY_BACKOFF_MS)
        elif result.preferred_read_replica >= 0:
            self.reads_from = result.preferred_read_replica
        else:
            self._consume_batches(result)

    def build_fetch_request(self) -> f.FetchRequest:
        name, index = self.tp
        partition = f.FetchPartition(
            partition=index, fetch_offset=self.position, partition_max_bytes=self.max_bytes
        )
        topic_id = self.client.topic_ids.get(name, ZERO_TOPIC_ID)
        topic = f.FetchTopic(topic=name, topic_id=topic_id, partitions=[partition])
        return f.FetchRequest(
            max_wait_ms=self.max_wait_ms,
            min_bytes=1,
            max_bytes=self.max_bytes,
            topics=[topic],
            rack_id=self.rack,
            isolation_level=READ_COMMITTED if self.is_committed else 0,
        )

    def _reset_position(self, leader: int) -> Generator[Step, Any]:
        """Continue at the log start after OFFSET_OUT_OF_RANGE.

        The error is correct only when the records at the position were deleted. A previous leader
        that does not know its successor yet may have a shorter log. Then the position stays, and
        the consumer looks for the leader again."""
        start = yield from self._list_offset(leader, EARLIEST_TIMESTAMP)
        if start > self.position >= self.deleted(self.tp):
            self.client.unexpected_errors.append(
                f"{self.tp}: a consumer at {self.position} got OFFSET_OUT_OF_RANGE. The log starts "
                f"at {start}, but only records below {self.deleted(self.tp)} were deleted"
            )
        self.position = max(self.position, start)
        self.client.forget_leader(self.tp)
        yield Sleep(RETRY_BACKOFF_MS)

    def _seek_latest(self) -> Generator[Step, Any]:
        while not self.client.is_stopped:
            leader = yield from self.client.find_leader(self.tp)
            if leader < 0:
                return
            end = yield from self._list_offset(leader, LATEST_TIMESTAMP)
            if end >= 0:
                self.position = end
                return
            self.client.forget_leader(self.tp)
            yield Sleep(RETRY_BACKOFF_MS)

    def _list_offset(self, leader: int, timestamp: int) -> Generator[Step, Any, int]:
        """Request the offset for a timestamp with ListOffsets. Returns -1 when the request
        fails."""
        request_partition = lo.ListOffsetsPartition(
            partition_index=self.tp.partition, timestamp=timestamp
        )
        topic = lo.ListOffsetsTopic(name=self.tp.topic, partitions=[request_partition])
        response = yield SimRequest(leader, lo.ListOffsetsRequest(replica_id=-1, topics=[topic]), 7)
        if response is None:
            return -1
        result = response.topics[0].partitions[0]
        return -1 if result.error_code else int(result.offset)

    def _consume_batches(self, response: f.PartitionData) -> None:
        fresh = []
        aborted = aborted_filter_of(response)
        data = memoryview(bytes(response.records or b""))
        for position, header in iter_batches(data):
            batch = data[position : position + header.size]
            marker = read_marker(batch) if header.is_control else None
            is_skipped = aborted.advance_and_should_skip(header, marker)
            records = () if is_skipped else read_records(batch)
            for record in records:
                if record.offset >= self.position:
                    if record.value is not None:
                        fresh.append((record.offset, bytes(record.value)))
                    self.position = record.offset + 1
            # Compaction may have removed the last records of a batch, or all of them.
            self.position = max(self.position, header.last_offset + 1)
        self.client.history.record_poll(self.client.name, self.label or self.tp, fresh)
