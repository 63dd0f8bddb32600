"""Computes the state of a log's producers after a restart or a truncation, or at an earlier offset.

With the newest readable snapshot, only the batches after it have to be read.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from kcluster.core.log.producers import ProducerStates
from kcluster.core.turn import Buffer, Turn
from kcluster.wire.records.batch_header import Field, Header, size_of
from kcluster.wire.records.batches import CONTROL, HEADER
from kcluster.wire.records.markers import read_marker

if TYPE_CHECKING:
    from kcluster.core.log.log_state import LogState


def recover_producers(log: LogState, turn: Turn, upto: int, lost_snapshots: Iterable[int]) -> None:
    """Compute the producers' state of a log that has just been opened.

    Aborted transactions are added to the indexes of their segments. The segments from offset `upto`
    on lack their transaction indexes, so only snapshots up to `upto` are used. The snapshots at the
    ascending offsets `lost_snapshots` are written again if the batches before them are read."""
    log.producers = _load_newest_snapshot(log, min(log.log_end_offset, upto))
    offset = log.producers.end_offset
    for snapshot_offset in lost_snapshots:
        if snapshot_offset > offset:
            _replay_written_batches(log, offset, snapshot_offset)
            log.snapshots.write(turn, snapshot_offset, log.producers)
            offset = snapshot_offset
    _replay_written_batches(log, offset, log.log_end_offset)


def rebuild_producers(log: LogState) -> None:
    """Compute the producers' state of a truncated log, from the newest readable snapshot and the
    batches after it."""
    log.producers = _load_newest_snapshot(log, log.log_end_offset)
    offset = log.producers.end_offset
    _replay_written_batches(log, offset, min(log.written_end, log.log_end_offset))
    for header, staged in _staged_batches(log):
        has_producer = header[Field.PRODUCER_ID] >= 0
        if has_producer and offset <= header[Field.BASE_OFFSET] < log.log_end_offset:
            log.replay_producer(header, staged)


def producers_at(log: LogState, offset: int) -> ProducerStates:
    """Return the state that the producers had when the log ended at `offset`, which is not above
    the written end. Raises CorruptLogError."""
    producers = _load_newest_snapshot(log, offset)
    for header, batch in _written_producer_batches(log, producers.end_offset, offset):
        if not header[Field.ATTRIBUTES] & CONTROL:
            producers.update(header, header[Field.BASE_OFFSET], header[Field.MAX_TIMESTAMP])
        elif (marker := read_marker(batch)) is not None:
            producers.end_transaction(header, marker, log.high_watermark)
    return producers


def _load_newest_snapshot(log: LogState, upto: int) -> ProducerStates:
    """Return the producers' state in the newest readable snapshot up to offset `upto`; its
    `end_offset` is the offset of the snapshot. Without a snapshot, the state is empty and ends
    where the first segment begins."""
    producers = ProducerStates()
    offset = log.chain.bases[0]
    for candidate in reversed(log.snapshots.offsets):
        if not log.chain.bases[0] <= candidate <= upto:
            continue
        snapshot = log.snapshots.read(candidate)
        # If a snapshot is missing or damaged, an older one and more batches give the same state.
        if snapshot is not None:
            producers = snapshot
            offset = candidate
            break
    producers.end_offset = offset
    return producers


def _replay_written_batches(log: LogState, offset: int, end_offset: int) -> None:
    for header, batch in _written_producer_batches(log, offset, end_offset):
        log.replay_producer(header, batch)


def _written_producer_batches(
    log: LogState, offset: int, end_offset: int
) -> Iterator[tuple[Header, Buffer]]:
    """Yield (header, bytes) of the batches in [`offset`, `end_offset`) that have a producer id. The
    bytes are read only for control batches, and are empty for others."""
    if offset >= end_offset:
        return
    for segment in log.chain.items[log.chain.index_of(offset) :]:
        start, _ = segment.find_batch(max(offset, segment.base_offset))
        for position, header in segment.headers(start, segment.written_size):
            if header[Field.BASE_OFFSET] >= end_offset:
                return
            if header[Field.PRODUCER_ID] >= 0 and header[Field.BASE_OFFSET] >= offset:
                batch: Buffer = b""
                if header[Field.ATTRIBUTES] & CONTROL:
                    batch = segment.files.read(segment.path, position, size_of(header))
                yield header, batch


def _staged_batches(log: LogState) -> list[tuple[Header, memoryview]]:
    """Return the batches of this turn that are not written yet and are still in the log."""
    batches: list[tuple[Header, memoryview]] = []
    for buffer in log.staged_buffers():
        position = 0
        while position < len(buffer):
            header: Header = HEADER.unpack_from(buffer, position)
            while batches and batches[-1][0][Field.BASE_OFFSET] >= header[Field.BASE_OFFSET]:
                # These batches were truncated in this turn, and others were appended in their
                # place.
                batches.pop()
            end = position + size_of(header)
            batches.append((header, memoryview(buffer)[position:end]))
            position = end
    return batches
