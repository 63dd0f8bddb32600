"""Reads the log of each leader from its files, to learn which records it writes and removes.

`ledger_observer` compares the ledger with these facts. So this module reads none of its rows, and
it tolerates every fault that loses records.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from kcluster.basics.partitions import TopicPartition
from kcluster.core.broker.broker import BrokerCore
from kcluster.core.log.segment import Segment
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.core.replication.replica import Replica
from kcluster.errors import RemoteProtocolError
from kcluster.guarantee_checks.losses import PartitionFacts, RecordId
from kcluster.guarantee_checks.observations import ObservedBatch
from kcluster.sim.cluster import SimCluster
from kcluster.sim.ledger import PartitionKey
from kcluster.sim.process import SimProcess
from kcluster.sim.state_checks.cluster_observer import summarize_batches
from kcluster.wire.records.batches import has_valid_crc, iter_batches


class RecordContent(NamedTuple):
    """A record as its producer knows it after the response."""

    tp: TopicPartition
    offset: int
    key: bytes | None
    value: bytes | None


class WrittenRecord(NamedTuple):
    facts: PartitionFacts
    id: RecordId


@dataclass(slots=True, eq=False, kw_only=True)
class Leadership:
    """The log of one leader, as it was after the last turn of its leader epoch."""

    broker: int
    replica: Replica
    leader_epoch: int
    facts: PartitionFacts
    start: int
    end: int
    compactions: int | None = None
    """The log's count of compactions when it was last read in full at the end of a turn."""
    records: set[RecordId] = field(default_factory=set)
    read_bytes: dict[str, int] = field(default_factory=dict)
    """How much of each segment has been read, by its path."""


class LeaderLogs:
    """Follows all leaderships of a cluster. It does not influence the simulation."""

    def __init__(self, cluster: SimCluster) -> None:
        self._cluster = cluster
        self.newest: dict[PartitionKey, Leadership] = {}
        """The leadership with the highest epoch of each partition, which may have ended."""
        self.topic_names: dict[bytes, str] = {}
        self._leading: dict[int, dict[Replica, Leadership]] = {id: {} for id in cluster.broker_ids}
        self._written: dict[RecordContent, dict[int, WrittenRecord]] = {}
        """For each broker, the last record with this content that it has had as a leader."""
        cluster.watchers.append(lambda process, _: self._read_changes(process))
        cluster.ending_hooks.append(lambda process, _: self._on_process_exit(process))
        cluster.ledger.new_row_hooks.append(self._find_new_leader)

    def identify(self, broker: int, content: RecordContent) -> WrittenRecord | None:
        """Return the record that a response of this broker refers to; None if no leader had it."""
        by_broker = self._written.get(content, {})
        # A leader recognizes a repeated batch even if it has never had its records.
        return by_broker.get(broker) or next(reversed(by_broker.values()), None)

    def read_running_leaders_again(self) -> None:
        """Read the whole log of each running leader, instead of relying on its changes."""
        for leading in self._leading.values():
            for leadership in leading.values():
                self._read_whole_log(leadership)

    def _find_new_leader(self) -> None:
        """Read a new leader's log at once, because it may delete records in the same turn."""
        for process in self._cluster.live_processes():
            self._read_changes(process, is_turn_over=False)

    def _on_process_exit(self, process: SimProcess) -> None:
        # A disk error ends a process without an end of its turn.
        self._read_changes(process)
        self._leading.get(process.id, {}).clear()

    def _read_changes(self, process: SimProcess, *, is_turn_over: bool = True) -> None:
        """Follow the logs that a broker leads. Its files lag behind until its turn is over."""
        if not isinstance(process.core, BrokerCore):
            return
        leading = self._leading[process.id]
        for replica, leadership in list(leading.items()):
            self._note_deletions(leadership)
            if is_turn_over:
                self._read_changed_files(leadership)
            if replica.leader is None or replica.leader_epoch != leadership.leader_epoch:
                del leading[replica]
        for replica in process.core.replicas.values():
            if replica.leader is not None and replica not in leading:
                leading[replica] = self._begin(process.id, replica)

    def _begin(self, broker: int, replica: Replica) -> Leadership:
        key = bytes(replica.topic_id), replica.tp.partition
        self.topic_names[bytes(replica.topic_id)] = replica.tp.topic
        newest = self.newest.get(key)
        log = replica.log
        leadership = Leadership(
            broker=broker,
            replica=replica,
            leader_epoch=replica.leader_epoch,
            facts=newest.facts if newest is not None else PartitionFacts(replica.tp),
            start=log.log_start_offset,
            end=log.log_start_offset,
        )
        if newest is None or newest.leader_epoch < leadership.leader_epoch:
            self.newest[key] = leadership
        self._read_new_records(leadership)
        return leadership

    def _note_deletions(self, leadership: Leadership) -> None:
        log = leadership.replica.log
        if log.log_start_offset > leadership.start:
            leadership.start = log.log_start_offset
            deleted = {record for record in leadership.records if record.offset < leadership.start}
            leadership.records -= deleted
            leadership.facts.deleted |= deleted

    def _read_changed_files(self, leadership: Leadership) -> None:
        log = leadership.replica.log
        if log.compactions != leadership.compactions:
            leadership.compactions = log.compactions
            self._read_whole_log(leadership)
        elif log.written_end > leadership.end:
            self._read_new_records(leadership)

    def _read_whole_log(self, leadership: Leadership) -> None:
        leadership.records.clear()
        leadership.read_bytes.clear()
        leadership.end = leadership.start
        self._read_new_records(leadership)

    def _read_new_records(self, leadership: Leadership) -> None:
        if leadership.facts.tp.topic in INTERNAL_TOPICS:
            return  # No client writes to these, and no run may lose their records.
        log = leadership.replica.log
        for segment in log.chain:
            segment_end = min(segment.end_offset, log.written_end)
            if segment_end <= leadership.end:
                continue
            position = leadership.read_bytes.get(segment.path, 0)
            leadership.read_bytes[segment.path] = segment.written_size
            for batch in _intact_batches(segment, position):
                self._add_batch(leadership, batch)
            # Damaged records count as lost only when a broker has found the damage.
            for offset in range(max(leadership.end, segment.base_offset), segment_end):
                leadership.records.add(RecordId(log.epochs.epoch_of(offset), offset))
            leadership.end = segment_end

    def _add_batch(self, leadership: Leadership, batch: ObservedBatch) -> None:
        facts = leadership.facts
        records = {record.offset: record for record in batch.records}
        for offset in range(max(batch.base_offset, leadership.start), batch.last_offset + 1):
            id = RecordId(batch.leader_epoch, offset)
            leadership.records.add(id)
            record = records.get(offset)
            if record is None:
                # Compaction keeps the offsets and the leader epoch of the records that it removes.
                facts.compacted.add(id)
                continue
            content = RecordContent(facts.tp, offset, record.key, record.value)
            self._written.setdefault(content, {})[leadership.broker] = WrittenRecord(facts, id)
        leadership.end = max(leadership.end, batch.last_offset + 1)


def _intact_batches(segment: Segment, position: int) -> Iterator[ObservedBatch]:
    """Yield the batches of a segment from a position in its file, up to the first damaged one."""
    data = segment.files.read(segment.path, position, segment.written_size - position)
    with suppress(RemoteProtocolError):
        for start, header in iter_batches(data):
            if not has_valid_crc(data, start, header.size):
                return
            yield from summarize_batches(data[start : start + header.size], has_keys=True)
