"""The log of one partition, a list of segments: PartitionLog > Segment > SegmentIndexes.

An append only *stages* the batch: it adds it to the turn, and the next batch already follows it.
When `write(2)` has returned, `on_written` is called, and only then is the batch read, pushed or
counted. If a write fails, `on_write_failed` removes all staged batches, and the log accepts no more
appends (INV-15), because the content of the disk is unknown.

This file appends. The other work is done in files of their own: `recovery`, `reading`,
`timestamps`, `truncation` and `retention`.
"""

from __future__ import annotations

import msgspec

from kcluster.basics.restart_kind import RestartKind
from kcluster.core.log import reading, retention, timestamps, truncation, write_times
from kcluster.core.log.follower_validation import check_pushed_batches
from kcluster.core.log.log_state import LogState, StagedAppend
from kcluster.core.log.producers import SEQUENCE_MASK
from kcluster.core.log.reading import ReadResult
from kcluster.core.log.recovery.recovery import LogRecovery
from kcluster.core.log.transaction_index import AbortedTransaction
from kcluster.core.log.validation import validate_batch
from kcluster.core.turn import Append, Buffer, Turn
from kcluster.errors import ApiError, ErrorCode, errno_name
from kcluster.wire.records.batch_header import Field, last_offset_of, size_of
from kcluster.wire.records.batches import HEADER, TRANSACTIONAL, patch_header
from kcluster.wire.records.markers import read_marker

__all__ = ["LogAppendInfo", "PartitionLog", "ReadResult", "RestartKind"]


class LogAppendInfo(msgspec.Struct, frozen=True, gc=False):
    base_offset: int
    last_offset: int
    """The offset of the batch's last record (inclusive)."""
    log_append_time: int
    """The timestamp that the broker has set; -1 unless `message.timestamp.type` is
    LogAppendTime."""
    log_start_offset: int
    is_duplicate: bool = False
    """Whether nothing was appended, because the batch is a repeated one. The offsets belong to the
    original batch."""


class PartitionLog(LogState):
    # --- open and close -------------------------------------------------------------------

    def open(
        self,
        turn: Turn,
        restart: RestartKind,
        *,
        recovery_point: int = 0,
        log_start_offset: int = -1,
        high_watermark: int = 0,
        first_dirty_offset: int = 0,
        repair: bool = False,
    ) -> None:
        """Recover the log from its files. Called once, before anything else.

        The offsets come from the checkpoints; a `log_start_offset` of -1 is unknown. Raises
        CorruptLogError when the log is damaged, and leaves the turn unchanged. With `repair`, the
        records before the damage are kept instead."""
        recovery = LogRecovery(self, turn, restart, recovery_point, repair)
        recovery.run(log_start_offset, high_watermark, first_dirty_offset)

    def close(self, turn: Turn) -> None:
        """Prepare a clean shutdown: write indexes, producers and the manifest, and sync the log.
        When all syncs have ended, `flushed_end` is the recovery point for the checkpoint."""
        if self.failure:
            return
        self.save_indexes(turn)
        self.chain.active.aborted.write(turn)
        if self.log_end_offset not in self.snapshots.offsets and len(self.producers):
            self.snapshot_producers(turn)
        self.manifest.write(turn)
        self.syncs.flush(turn)
        self.syncs.sync_epochs(turn)

    def save_indexes(self, turn: Turn) -> None:
        """Write the indexes of the active segment, and of the segments whose index files are
        damaged."""
        if self.failure:
            return
        active = self.chain.active
        for segment in self.chain:
            if segment.size and (segment is active or segment.indexes.is_stale):
                segment.indexes.write(turn)

    @property
    def acknowledgeable_end(self) -> int:
        """Exclusive end of what this replica may acknowledge: what is written, but less than
        `flush.messages` records beyond what is synced to disk (C2)."""
        return min(self.written_end, self.syncs.flushed_end + self.config.flush_messages - 1)

    def segment_sizes(self) -> list[tuple[int, int]]:
        """Return (base offset, bytes) for each segment, oldest first."""
        return [(segment.base_offset, segment.size) for segment in self.chain]

    # --- appending ------------------------------------------------------------------------

    def append_as_leader(
        self, turn: Turn, batch: memoryview, leader_epoch: int, may_be_transactional: bool = True
    ) -> LogAppendInfo:
        """Append one produced batch; its header is changed in place. Raises ApiError."""
        if self.failure:
            raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, self.failure)
        assert leader_epoch >= self.last_epoch, (self, leader_epoch)
        config = self.config
        header = validate_batch(
            batch, config, turn, self.tp, may_be_transactional, self.is_like_kafka
        )
        max_timestamp = header[Field.MAX_TIMESTAMP]
        producer_id = header[Field.PRODUCER_ID]
        base_offset = self.log_end_offset
        last_offset = base_offset + header[Field.LAST_OFFSET_DELTA]
        if producer_id >= 0:
            producers = self.producers
            base_sequence = header[Field.BASE_SEQUENCE]
            last_sequence = (base_sequence + header[Field.LAST_OFFSET_DELTA]) & SEQUENCE_MASK
            original = producers.check_sequence(
                producer_id, header[Field.PRODUCER_EPOCH], base_sequence, last_sequence
            )
            if original is not None:
                _, _, original_base, original_last, _ = original
                return LogAppendInfo(original_base, original_last, -1, self.log_start_offset, True)
            is_in_transaction = producer_id in producers.transactions.open
            if is_in_transaction and not header[Field.ATTRIBUTES] & TRANSACTIONAL:
                why = f"the batch does not belong to the open transaction of producer {producer_id}"
                raise ApiError(ErrorCode.INVALID_TXN_STATE, why)
        log_append_time = -1
        if config.is_log_append_time:
            log_append_time = max_timestamp = turn.wall_ms
            patch_header(batch, 0, base_offset, leader_epoch, log_append_time)
        else:
            patch_header(batch, 0, base_offset, leader_epoch)
        self._stage_batch(turn, batch, last_offset, max_timestamp, leader_epoch)
        if producer_id >= 0:
            self.producers.update(header, base_offset, max_timestamp)
        return LogAppendInfo(base_offset, last_offset, log_append_time, self.log_start_offset)

    def append_broker_batch(self, turn: Turn, batch: bytearray, leader_epoch: int) -> LogAppendInfo:
        """Append a batch that this broker has created. Its header is changed in place. Raises
        ApiError."""
        if self.failure:
            raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, self.failure)
        base_offset = self.log_end_offset
        # As in Kafka, the topic's timestamp type also applies to the markers of transactions
        # (`LogValidator.assignOffsetsNonCompressed`).
        log_append_time = turn.wall_ms if self.config.is_log_append_time else None
        patch_header(batch, 0, base_offset, leader_epoch, log_append_time)
        header = HEADER.unpack_from(batch)
        last_offset = last_offset_of(header)
        self._stage_batch(turn, batch, last_offset, header[Field.MAX_TIMESTAMP], leader_epoch)
        if header[Field.PRODUCER_ID] >= 0:
            self.replay_producer(header, batch)
        return LogAppendInfo(base_offset, last_offset, -1, self.log_start_offset)

    def append_marker(
        self, turn: Turn, batch: bytearray, leader_epoch: int, transaction_version: int
    ) -> LogAppendInfo:
        """Append a batch of `build_marker`, which ends a transaction. Raises ApiError, also if the
        marker is older than the state of its producer."""
        header = HEADER.unpack_from(batch)
        marker = read_marker(batch)
        assert marker is not None
        id = header[Field.PRODUCER_ID]
        epoch = header[Field.PRODUCER_EPOCH]
        self.producers.check_marker(id, epoch, marker.coordinator_epoch, transaction_version)
        return self.append_broker_batch(turn, batch, leader_epoch)

    def append_as_follower(self, turn: Turn, buffer: Buffer) -> None:
        """Append the leader's batches unchanged. Raises CorruptLogError when they are damaged or do
        not continue the log; then nothing has changed."""
        if self.failure:
            raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, self.failure)
        headers = check_pushed_batches(self.tp, buffer, self.log_end_offset, self.last_epoch)
        view = memoryview(buffer)
        position = 0
        for header in headers:
            last_offset = last_offset_of(header)
            end = position + size_of(header)
            max_timestamp = header[Field.MAX_TIMESTAMP]
            leader_epoch = header[Field.LEADER_EPOCH]
            batch = view[position:end]
            self._stage_batch(turn, batch, last_offset, max_timestamp, leader_epoch)
            position = end
            if header[Field.PRODUCER_ID] >= 0:
                self.replay_producer(header, batch)
            if not header[Field.RECORD_COUNT]:
                self.chain.active.empties_end = self.chain.active.size

    def _stage_batch(
        self, turn: Turn, batch: Buffer, last_offset: int, max_timestamp: int, leader_epoch: int
    ) -> None:
        """Add a validated batch to the end of the log in memory, and queue its write to disk. A new
        segment is rolled first if necessary."""
        size = len(batch)
        segment = self.chain.active
        if segment.should_roll(size, last_offset, max_timestamp, turn, self.config) or (
            turn.clock.ahead_ms and write_times.has_segment_ms_passed(self, turn, max_timestamp)
        ):
            segment = self.roll(turn, creates_file=False)
        is_other_epoch = leader_epoch != self.epochs.latest
        if is_other_epoch and self.epochs.assign(leader_epoch, self.log_end_offset):
            # The epoch may be older than the latest: this replica led an epoch without writing, and
            # now follows a leader with records of an older epoch.
            self.save_epochs(turn)
        self.last_epoch = leader_epoch
        append = turn.append_to_file(segment.path, segment.size, self, batch)
        segment.track_batch(last_offset, size, max_timestamp)
        self.log_end_offset = last_offset + 1
        staged = self._staged
        if staged and staged[-1].append is append:
            staged[-1].end_position = segment.size
            staged[-1].end_offset = last_offset + 1
        else:
            staged.append(StagedAppend(append, segment, segment.size, last_offset + 1))

    # --- the end of an append -------------------------------------------------------------

    def on_written(self, turn: Turn, append: Append) -> None:
        staged = self._staged
        if not staged or staged[0].append is not append:
            # An earlier append has failed, and this append was emptied.
            return
        done = staged.pop(0)
        done.segment.written_size = done.end_position
        done.segment.trim_position_cache()
        self.written_end = done.end_offset

    def on_write_failed(self, turn: Turn, append: Append, errno: int) -> None:
        staged = self._staged
        if not staged or staged[0].append is not append:
            return
        for later_write in staged[1:]:
            # These appends are still to be carried out. When they are empty, they leave no gap in
            # the file.
            later_write.append.buffers.clear()
            later_write.append.size = later_write.append.position = 0
        staged.clear()
        self.mark_failed(f"write to {append.path}: {errno_name(errno)}")
        truncation.undo_failed_write(self, turn)

    # --- leader epochs --------------------------------------------------------------------

    def assign_epoch(self, turn: Turn, leader_epoch: int, start_offset: int) -> None:
        """Record that a new leader's epoch starts at `start_offset`, even if it never writes
        (INV-8)."""
        if self.epochs.assign(leader_epoch, start_offset):
            self.save_epochs(turn)

    def end_offset_for_epoch(self, leader_epoch: int) -> tuple[int, int]:
        """Return (largest epoch <= `leader_epoch`, its exclusive end), or (-1, -1) if there is
        none."""
        return self.epochs.end_offset_for(leader_epoch, self.log_end_offset)

    # --- producers and transactions -------------------------------------------------------

    def expire_producers(self, turn: Turn) -> int:
        since_ms = turn.wall_ms - self.config.producer_id_expiration_ms + 1
        return self.producers.expire(write_times.to_record_timestamp(self, turn, since_ms))

    @property
    def last_stable_offset(self) -> int:
        """The exclusive end of what consumers with the isolation level read_committed may read
        (TXN-3)."""
        transactions = self.producers.transactions
        if not (transactions.open or transactions.ended):
            return self.high_watermark
        return max(transactions.first_unstable_offset(self.high_watermark), self.log_start_offset)

    def aborted_transactions(self, offset: int, upto: int) -> list[AbortedTransaction]:
        """Return the aborted transactions that overlap the batches from `offset` to `upto`
        (exclusive), which is at most the last stable offset (TXN-4)."""
        return self.chain.aborted_transactions(offset, upto)

    # --- functions of other files, as methods ---------------------------------------------

    read = reading.read_file_spans
    headers = reading.read_headers
    read_bytes = reading.read_bytes
    read_records = reading.read_records
    verify_segment = reading.verify_segment
    offset_for_timestamp = timestamps.offset_for_timestamp
    max_timestamp = timestamps.max_timestamp
    truncate_to = truncation.truncate_to
    truncate_fully = truncation.truncate_fully
    apply_retention = retention.apply_retention

    def advance_log_start(self, turn: Turn, offset: int) -> None:
        """Let the log start at `offset`, and delete segments that lie below it. Does nothing for a
        lower offset. Raises ApiError OFFSET_OUT_OF_RANGE above the high watermark."""
        retention.advance_log_start(self, turn, offset)
