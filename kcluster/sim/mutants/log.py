"""Mutants of the partition log: producer state, failed writes, reads, retention, compaction."""

from __future__ import annotations

from typing import Any

from kcluster.core.broker.apis import produce
from kcluster.core.broker.confirmation_wait import ConfirmationWait
from kcluster.core.broker.controller_channel import ControllerChannel
from kcluster.core.broker.peer_liveness import PeerProcesses
from kcluster.core.log import reading, retention, truncation
from kcluster.core.log.compaction import plan
from kcluster.core.log.fsyncs import FsyncTracker
from kcluster.core.log.log_state import LogState
from kcluster.core.log.partition_log import PartitionLog
from kcluster.core.log.producer_snapshots import ProducerSnapshots
from kcluster.core.log.producers import ProducerStates
from kcluster.core.turn import Turn
from kcluster.errors import ApiError, CorruptLogError, ErrorCode
from kcluster.sim.mutants.mutant import (
    Mutant,
    Patch,
    RequiredClientCounts,
    always_return,
    index_by_name,
    patch,
    wrap,
)
from kcluster.wire.records.batch_header import Field
from kcluster.wire.records.batches import HEADER


def _acks_before_replication(real: Any, replica: Any, records: Any, acks: int, *rest: Any) -> None:
    real(replica, records, 1 if acks == produce.ALL else acks, *rest)


def _acks_duplicates_early(real: Any, replica: Any, *rest: Any) -> None:
    _records, _acks, delayed, index, _turn = rest
    log_end_offset = replica.log.log_end_offset
    real(replica, *rest)
    if replica.log.log_end_offset == log_end_offset and index in delayed.waiting:
        delayed.outcomes[index] = delayed.waiting.pop(index)


def _refuses_after_append(real: Any, replica: Any, records: Any, acks: int, *rest: Any) -> Any:
    leader = replica.leader
    if acks != produce.ALL or leader is None or leader.has_enough_replicas:
        return real(replica, records, acks, *rest)
    real(replica, records, 0, *rest)
    raise ApiError(ErrorCode.NOT_ENOUGH_REPLICAS)


def _reads_torn_snapshot_as_empty(real: Any) -> Any:
    def decode_corrupt_as_empty(cls: Any, data: bytes, *rest: Any) -> Any:
        try:
            return real.__func__(cls, data, *rest)
        except CorruptLogError:
            return cls(*rest)

    return classmethod(decode_corrupt_as_empty)


_STAGING: list[Any] = []
"""The headers and base offsets of the batches that are being staged for the next write."""


def _spy_on_staged_batches(real: Any) -> Any:
    _STAGING.clear()

    def stage_and_remember_batch(self: Any, turn: Any, batch: Any, *rest: Any) -> Any:
        _STAGING.append((HEADER.unpack_from(batch), self.log_end_offset))
        try:
            return real(self, turn, batch, *rest)
        finally:
            _STAGING.pop()

    return stage_and_remember_batch


def _trusts_every_snapshot(real: Any, snapshots: Any, offset: int) -> Any:
    try:
        return ProducerStates.decode(snapshots._files.read(snapshots.path(offset), 0, 1 << 20))
    except CorruptLogError:
        return None


def _snapshots_staged_batches(real: Any, self: Any, turn: Any) -> Any:
    before = self.producers
    self.producers = ProducerStates.decode(before.encode())
    for header, base_offset in _STAGING:
        if header[Field.PRODUCER_ID] >= 0:
            self.producers.update(header, base_offset, header[Field.MAX_TIMESTAMP])
    real(self, turn)
    self.producers = before


def _ignores_write_errors(real: Any, self: Any, failure: str, *rest: Any, **options: Any) -> Any:
    return None if failure.startswith("write to") else real(self, failure, *rest, **options)


def _keeps_failed_append_bytes(real: Any, log: Any, turn: Any) -> None:
    log.log_end_offset = log.written_end


def _counts_unsynced_as_flushed(real: Any, self: Any, event: Any) -> Any:
    before = self.flushed_end
    real(self, event)
    if self.flushed_end > before:
        self.flushed_end = self._log.written_end


def _reads_sealed_segments_to_their_end(
    real: Any, self: Any, offset: int, max_bytes: int, upto: int, *rest: Any, **options: Any
) -> Any:
    segment = self.chain.items[self.chain.index_of(max(upto - 1, offset))]
    if segment is not self.chain.active:
        upto = max(upto, segment.end_offset)
    return real(self, offset, max_bytes, upto, *rest, **options)


def _fetch_omits_oversized_batch(
    real: Any, self: Any, offset: int, max_bytes: int, *rest: Any, **options: Any
) -> Any:
    result = real(self, offset, max_bytes, *rest, **options)
    if result.size > max_bytes:
        return reading.ReadResult([], 0, offset, offset)
    return result


def _compacts_uncommitted(real: Any, log: Any, turn: Any) -> Any:
    high_watermark = log.high_watermark
    log.high_watermark = log.written_end
    try:
        return real(log, turn)
    finally:
        log.high_watermark = high_watermark


def _skips_roll_at_new_log_start(real: Any, log: Any, turn: Any, offset: int) -> None:
    with Patch(retention, "_roll_if_below_start", always_return(None)).apply_temporarily():
        real(log, turn, offset)


def _leaves_retention_to_leaders(
    real: Any, self: Any, turn: Any, *, may_advance_start: bool = True
) -> Any:
    return real(self, turn) if may_advance_start else []


def _holds_back_no_events(real: Any, self: Any, arrived: Any) -> Any:
    return arrived


def _adds_no_waits(real: Any, self: Any, limit_ms: int) -> int:
    return limit_ms


LOG_MUTANTS = index_by_name(
    Mutant(
        "followers-know-no-producers",
        "followers keep no producer state, so the next leader accepts repeated batches",
        "INV-14",
        (),
        patch(LogState, "replay_producer", always_return(None)),
    ),
    Mutant(
        "believes-a-torn-snapshot",
        "a producer snapshot that a power failure has damaged is read as an empty one",
        "INV-14",
        ("KAFKA-9892",),
        patch(ProducerStates, "decode", _reads_torn_snapshot_as_empty),
    ),
    Mutant(
        "snapshot-of-what-is-to-come",
        "the producer snapshot for a new segment already contains that segment's first batch",
        "INV-14",
        ("KAFKA-6683",),
        patch(PartitionLog, "_stage_batch", _spy_on_staged_batches)
        + wrap(LogState, "snapshot_producers", _snapshots_staged_batches)
        + wrap(ProducerSnapshots, "read", _trusts_every_snapshot),
    ),
    Mutant(
        "truncation-keeps-producers",
        "the producer state keeps batches that a truncation has removed from the log",
        "INV-14",
        ("KAFKA-12153",),
        patch(ProducerStates, "has_batch_at_or_after", always_return(False)),
    ),
    Mutant(
        "acks-all-at-write",
        "acks=all gets its response as soon as the leader has written the records",
        "INV-15",
        (),
        wrap(produce, "_append_batch", _acks_before_replication),
    ),
    Mutant(
        "appends-after-an-error",
        "a log accepts appends after a write to it has failed",
        "INV-15, REP-1",
        ("KAFKA-10778",),
        wrap(LogState, "mark_failed", _ignores_write_errors),
    ),
    Mutant(
        "gives-offsets-twice",
        "the bytes of a failed append stay in the file, and their offsets are used again",
        "INV-15",
        ("KAFKA-7866",),
        wrap(LogState, "mark_failed", _ignores_write_errors)
        + wrap(truncation, "undo_failed_write", _keeps_failed_append_bytes),
    ),
    Mutant(
        "copies-do-not-wait",
        "a repeated idempotent batch is acknowledged before the original is committed",
        "INV-15, REP-5",
        (),
        wrap(produce, "_append_batch", _acks_duplicates_early),
    ),
    Mutant(
        "refuses-after-the-append",
        "a produce request gets NOT_ENOUGH_REPLICAS after its records were appended",
        "INV-6, REP-12",
        (),
        wrap(produce, "_append_batch", _refuses_after_append),
    ),
    Mutant(
        "reads-to-the-end-of-a-segment",
        "consumers read a rolled segment to its end, beyond the high watermark",
        "INV-16",
        ("KAFKA-9196",),
        wrap(PartitionLog, "read", _reads_sealed_segments_to_their_end),
    ),
    Mutant(
        "gives-no-more-than-asked",
        "a fetch whose limit is smaller than the next batch returns nothing",
        "REP-11",
        (),
        wrap(PartitionLog, "read", _fetch_omits_oversized_batch),
    ),
    Mutant(
        name="session-is-not-woken",
        description="a fetch session does not read an idle partition again when its log changes",
        breaks="REP-14",
        bugs=(),
        patches=patch(LogState, "wake_watchers", always_return(None)),
        client_counts=RequiredClientCounts(session_consumers=2),
    ),
    Mutant(
        "compacts-above-high-watermark",
        "compaction removes records because of newer ones that are not committed yet",
        "INV-3, INV-16",
        (),
        wrap(plan, "plan_compaction", _compacts_uncommitted),
    ),
    Mutant(
        "followers-keep-the-active-segment",
        "a follower moves its log start offset to the end of its log, but deletes no records",
        "INV-20",
        (),
        wrap(retention, "advance_log_start", _skips_roll_at_new_log_start)
        + wrap(PartitionLog, "apply_retention", _leaves_retention_to_leaders),
    ),
    Mutant(
        "sync-covers-too-much",
        "a completed fsync also counts for records that were written after it had begun",
        "INV-18",
        (),
        wrap(FsyncTracker, "on_synced", _counts_unsynced_as_flushed),
    ),
    Mutant(
        "serves-after-standing-still",
        "a broker that was stalled for longer than its session serves clients before it asks",
        "INV-19",
        ("etcd #20418",),
        patch(ControllerChannel, "on_process_stall", always_return(None))
        + wrap(ConfirmationWait, "select_events", _holds_back_no_events),
    ),
    Mutant(
        "blocks-before-confirmation",
        "a broker that was stalled writes to its slow disk again before the controller responds",
        "INV-25",
        (),
        wrap(ConfirmationWait, "select_events", _holds_back_no_events),
        RequiredClientCounts(has_liveness_phase=True),
    ),
    Mutant(
        "blames-followers-for-own-wait",
        "a leader counts the time for which it has waited for its disk as lag of its followers",
        "INV-26",
        (),
        wrap(Turn, "add_own_waits", _adds_no_waits),
        RequiredClientCounts(has_liveness_phase=True),
    ),
    Mutant(
        "names-the-dead",
        "Metadata gets its response before the election, with a leader that is known to be dead",
        "REP-9",
        (),
        patch(PeerProcesses, "is_dead", always_return(False))
        + patch(PeerProcesses, "has_dead_brokers", always_return(False)),
    ),
)
