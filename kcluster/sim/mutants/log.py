"""Mutants of the partition log: producer state, failed writes, reads, retention, compaction."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kcluster.core.broker.apis import produce
from kcluster.core.broker.controller_channel import ControllerChannel
from kcluster.core.broker.fast_path import repeated_produce
from kcluster.core.broker.peers import Peers
from kcluster.core.log import reading, retention, truncation
from kcluster.core.log.compaction import plan
from kcluster.core.log.log_state import LogState
from kcluster.core.log.partition_log import PartitionLog
from kcluster.core.log.producer_snapshots import ProducerSnapshots
from kcluster.core.log.producers import ProducerStates
from kcluster.core.log.syncs import LogSyncs
from kcluster.errors import ApiError, CorruptLogError, ErrorCode
from kcluster.sim.mutants.mutant import Mutant, Patch, always_return, index_by_name, patch
from kcluster.wire.records.batch_header import Field
from kcluster.wire.records.batches import HEADER


def _acks_before_replication(was: Any) -> Any:
    def buggy_append(broker: Any, replica: Any, data: Any, part: Any, acks: int, *rest: Any) -> Any:
        return was(broker, replica, data, part, 1 if acks == -1 else acks, *rest)

    return buggy_append


def _acks_duplicates_early(was: Any) -> Any:
    def append(broker: Any, replica: Any, data: Any, part: Any, acks: int, version: int,
               delayed: Any, *rest: Any) -> Any:  # fmt: skip
        before = replica.log.log_end_offset, delayed.open if delayed is not None else 0
        was(broker, replica, data, part, acks, version, delayed, *rest)
        if replica.log.log_end_offset == before[0] and delayed is not None:
            for index in range(before[1], delayed.open):
                delayed.parts[index - delayed.open] = None
            delayed.open = before[1]

    return append


def patch_produce_path(change: Callable[[Any], Any]) -> tuple[Patch, Patch]:
    """Return patches that change how `produce.py` appends a batch, and turn off the fast path so
    that this code serves all requests."""
    short_way = Patch(repeated_produce, "serve", always_return(False))
    return short_way, Patch(produce, "_append_batch", change)


def _refuses_after_append(was: Any) -> Any:
    def buggy_append(broker: Any, replica: Any, data: Any, part: Any, acks: int, *rest: Any) -> Any:
        leader = replica.leader
        if acks != produce.ALL or leader is None or leader.has_enough_replicas:
            return was(broker, replica, data, part, acks, *rest)
        was(broker, replica, data, part, 0, rest[0], None, *rest[2:])
        raise ApiError(ErrorCode.NOT_ENOUGH_REPLICAS)

    return buggy_append


def _reads_torn_snapshot_as_empty(was: Any) -> Any:
    def buggy_decode(cls: Any, data: bytes, *rest: Any) -> Any:
        try:
            return was.__func__(cls, data, *rest)
        except CorruptLogError:
            return cls(*rest)

    return classmethod(buggy_decode)


_STAGING: list[Any] = []
"""The headers and base offsets of the batches that are being staged for the next write."""


def _tracks_staged_batches(was: Any) -> Any:
    _STAGING.clear()

    def buggy_stage(self: Any, turn: Any, batch: Any, *rest: Any) -> Any:
        _STAGING.append((HEADER.unpack_from(batch), self.log_end_offset))
        try:
            return was(self, turn, batch, *rest)
        finally:
            _STAGING.pop()

    return buggy_stage


def _trusts_every_snapshot(was: Any) -> Any:
    def buggy_read(snapshots: Any, offset: int) -> Any:
        try:
            return ProducerStates.decode(snapshots._files.read(snapshots.path(offset), 0, 1 << 20))
        except CorruptLogError:
            return None

    return buggy_read


def _snapshots_staged_batches(was: Any) -> Any:
    def take_snapshot(self: Any, turn: Any) -> Any:
        before = self.producers
        self.producers = ProducerStates.decode(before.encode())
        for header, base_offset in _STAGING:
            if header[Field.PRODUCER_ID] >= 0:
                self.producers.update(header, base_offset, header[Field.MAX_TIMESTAMP])
        was(self, turn)
        self.producers = before

    return take_snapshot


def _ignores_write_errors(was: Any) -> Any:
    def buggy_mark_failed(self: Any, failure: str, *rest: Any, **options: Any) -> Any:
        return None if failure.startswith("write to") else was(self, failure, *rest, **options)

    return buggy_mark_failed


def _keeps_failed_append_bytes(was: Any) -> Any:
    def undo_staged(log: Any, turn: Any) -> None:
        log.log_end_offset = log.written_end

    return undo_staged


def _counts_unsynced_as_flushed(was: Any) -> Any:
    def buggy_on_synced(self: Any, event: Any) -> Any:
        before = self.flushed_end
        was(self, event)
        if self.flushed_end > before:
            self.flushed_end = self._log.written_end

    return buggy_on_synced


def _reads_sealed_segments_to_their_end(was: Any) -> Any:
    def read(self: Any, offset: int, max_bytes: int, upto: int, *rest: Any, **options: Any) -> Any:
        segment = self.chain.items[self.chain.index_of(max(upto - 1, offset))]
        if segment is not self.chain.active:
            upto = max(upto, segment.end_offset)
        return was(self, offset, max_bytes, upto, *rest, **options)

    return read


def _drops_oversized_batch(was: Any) -> Any:
    def read(self: Any, offset: int, max_bytes: int, upto: int, at_least_one: bool = True,
             **options: Any) -> Any:  # fmt: skip
        result = was(self, offset, max_bytes, upto, at_least_one, **options)
        if result.size > max_bytes:
            return reading.ReadResult([], 0, offset, offset)
        return result

    return read


def _compacts_uncommitted(was: Any) -> Any:
    def buggy_plan_compaction(log: Any, turn: Any) -> Any:
        high_watermark = log.high_watermark
        log.high_watermark = log.written_end
        try:
            return was(log, turn)
        finally:
            log.high_watermark = high_watermark

    return buggy_plan_compaction


def _skips_segment_roll(was: Any) -> Any:
    def advance_log_start(log: Any, turn: Any, offset: int) -> None:
        with patch(retention, "_roll_if_below_start", always_return(None))[0].applied():
            was(log, turn, offset)

    return advance_log_start


def _leaves_retention_to_leaders(was: Any) -> Any:
    def apply_retention(self: Any, turn: Any, *, decides: bool = True) -> Any:
        return was(self, turn) if decides else []

    return apply_retention


LOG_MUTANTS = index_by_name(
    Mutant(
        "followers-know-no-producers",
        "followers keep no producer state, so the next leader accepts repeated batches",
        "INV-14", (), patch(LogState, "replay_producer", always_return(None)),
    ),
    Mutant(
        "believes-a-torn-snapshot",
        "a producer snapshot that a power failure has damaged is read as an empty one",
        "INV-14", ("KAFKA-9892",),
        patch(ProducerStates, "decode", _reads_torn_snapshot_as_empty),
    ),
    Mutant(
        "snapshot-of-what-is-to-come",
        "the producer snapshot for a new segment already contains that segment's first batch",
        "INV-14", ("KAFKA-6683",),
        (
            Patch(PartitionLog, "_stage_batch", _tracks_staged_batches),
            Patch(LogState, "take_snapshot", _snapshots_staged_batches),
            Patch(ProducerSnapshots, "read", _trusts_every_snapshot),
        ),
    ),
    Mutant(
        "truncation-keeps-producers",
        "the producer state keeps batches that a truncation has removed from the log",
        "INV-14", ("KAFKA-12153",), patch(ProducerStates, "reaches_offset", always_return(False)),
    ),
    Mutant(
        "acks-all-at-write",
        "acks=all gets its response as soon as the leader has written the records",
        "INV-15", (), patch_produce_path(_acks_before_replication),
    ),
    Mutant(
        "appends-after-an-error",
        "a log accepts appends after a write to it has failed",
        "INV-15, REP-1", ("KAFKA-10778",), patch(LogState, "mark_failed", _ignores_write_errors),
    ),
    Mutant(
        "gives-offsets-twice",
        "the bytes of a failed append stay in the file, and their offsets are used again",
        "INV-15", ("KAFKA-7866",),
        (
            Patch(LogState, "mark_failed", _ignores_write_errors),
            Patch(truncation, "undo_failed_write", _keeps_failed_append_bytes),
        ),
    ),
    Mutant(
        "copies-do-not-wait",
        "a repeated idempotent batch is acknowledged before the original is committed",
        "INV-15, REP-5", (), patch_produce_path(_acks_duplicates_early),
    ),
    Mutant(
        "refuses-after-the-append",
        "a produce request gets NOT_ENOUGH_REPLICAS after its records were appended",
        "INV-6, REP-12", (), patch_produce_path(_refuses_after_append),
    ),
    Mutant(
        "reads-to-the-end-of-a-segment",
        "consumers read a rolled segment to its end, beyond the high watermark",
        "INV-16", ("KAFKA-9196",), patch(PartitionLog, "read", _reads_sealed_segments_to_their_end),
    ),
    Mutant(
        "gives-no-more-than-asked",
        "a fetch whose limit is smaller than the next batch returns nothing",
        "REP-11", (), patch(PartitionLog, "read", _drops_oversized_batch),
    ),
    Mutant(
        "session-is-not-woken",
        "a fetch session does not read an idle partition again when its log changes",
        "REP-14", (), patch(LogState, "wake_watchers", always_return(None)), session_consumers=2,
    ),
    Mutant(
        "compacts-above-high-watermark",
        "compaction removes records because of newer ones that are not committed yet",
        "INV-3, INV-16", (), patch(plan, "plan_compaction", _compacts_uncommitted),
    ),
    Mutant(
        "followers-keep-the-active-segment",
        "a follower moves its log start offset to the end of its log, but deletes no records",
        "INV-20", (),
        (
            Patch(retention, "advance_log_start", _skips_segment_roll),
            Patch(PartitionLog, "apply_retention", _leaves_retention_to_leaders),
        ),
    ),
    Mutant(
        "sync-covers-too-much",
        "a completed fsync also counts for records that were written after it had begun",
        "INV-18", (), patch(LogSyncs, "on_synced", _counts_unsynced_as_flushed),
    ),
    Mutant(
        "serves-after-standing-still",
        "a broker that stood still for longer than its session serves clients before it asks",
        "INV-19", ("etcd #20418",),
        patch(ControllerChannel, "on_process_stall", always_return(None)),
    ),
    Mutant(
        "names-the-dead",
        "Metadata gets its response before the election, with a leader that is known to have ended",
        "REP-9", (),
        (
            Patch(Peers, "is_dead", always_return(False)),
            Patch(Peers, "has_dead_brokers", always_return(False)),
        ),
    ),
)  # fmt: skip
