"""The syncs of one log, and what is durable because of them.

A sync covers what was written to a file before it began. When it has ended, `flushed_end` rises to
the end of the durable records. That is also the log's recovery point: after a power failure,
records below it are complete, and all others may be missing or damaged.

The leader epochs of durable records must be durable too (INV-8). So after a change of the epochs,
each sync of a segment first syncs their file, until one of these syncs has ended.

After a failed sync, the log takes no more appends, because the kernel marks the pages as clean
although they were lost (KAFKA-10778).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from kcluster.core.log.segment import Segment
from kcluster.core.turn import Sync, SyncCompleted, Turn
from kcluster.errors import errno_name

if TYPE_CHECKING:
    from kcluster.core.log.log_state import LogState


class FlushPoint(NamedTuple):
    """A segment and the offset up to which it is durable when a sync has ended."""

    segment: Segment
    end_offset: int


class FsyncTracker:
    """Starts the fsyncs of one log, and tracks how far it is durable. `flushed_end` is never above
    the log's `written_end`."""

    __slots__ = (
        "_first_token",
        "_last_flush_ms",
        "_log",
        "_of_epochs",
        "_targets",
        "_tokens",
        "flushed_end",
        "of_truncation",
        "under_way",
        "unsynced_path",
    )

    def __init__(self, log: LogState, tokens: Iterator[int]) -> None:
        """Create the tracker for `log`. `tokens` yields the ids by which a `SyncCompleted` event is
        matched with its sync. `tokens` must be shared by all logs that may ever have the same
        path."""
        self._log = log
        self._tokens = tokens
        self._first_token = next(tokens)
        """Syncs with a lower token belong to deleted logs of the same name."""
        self.flushed_end = 0
        """Exclusive end of the batches that are synced to disk."""
        self.under_way: dict[int, str] = {}
        """The path of each running sync, by its token."""
        self._targets: dict[int, FlushPoint] = {}
        """What each running sync makes durable, by its token. A truncation removes these targets,
        because they may lie above the new log end."""
        self.of_truncation = 0
        """Token of the sync after the last truncation, while it runs; otherwise 0."""
        self._of_epochs = 0
        """Token of the first sync that covers the present leader epochs, while it runs; otherwise
        0."""
        self.unsynced_path = ""
        """Another file of the log that the next sync must make durable; empty for none."""
        self._last_flush_ms = 0

    def on_log_opened(self, flushed_end: int, now_ms: int) -> None:
        """Record that the log was opened, and that its records below `flushed_end` are durable."""
        self.flushed_end = flushed_end
        self._last_flush_ms = now_ms

    def needs_flush(self, now_ms: int) -> bool:
        """Whether `flush.messages` or `flush.ms` demand a flush, or a file is unsynced. `now_ms` is
        monotonic."""
        if self.unsynced_path:
            return self._log.log_end_offset > self.flushed_end
        return self.is_flush_configured(now_ms)

    def is_flush_configured(self, now_ms: int) -> bool:
        """Whether `flush.messages` or `flush.ms` demand a flush. `now_ms` is monotonic."""
        config = self._log.config
        unflushed = self._log.log_end_offset - self.flushed_end
        return unflushed > 0 and (
            unflushed >= config.flush_messages or now_ms - self._last_flush_ms >= config.flush_ms
        )

    def flush_due_ms(self) -> int | None:
        """Return the monotonic time at which `flush.ms` demands the next flush, or None if all
        records are durable or covered by a running sync."""
        running_ends = (target.end_offset for target in self._targets.values())
        if self._log.log_end_offset <= max(running_ends, default=self.flushed_end):
            return None
        return self._last_flush_ms + self._log.config.flush_ms

    def flush(self, turn: Turn) -> None:
        """Start to sync everything that was appended. `on_synced` is called for each file."""
        if self._log.failure:
            return
        self._last_flush_ms = turn.now_ms
        chain = self._log.chain
        for segment in chain.items[chain.index_of(self.flushed_end) :]:
            self.sync_segment(turn, segment)

    def sync_segment(self, turn: Turn, segment: Segment) -> None:
        """Start to sync a segment, unless it is durable or a running sync covers it."""
        end_offset = segment.end_offset
        if segment.synced_end >= end_offset:
            return
        for target in self._targets.values():
            if target.segment is segment and target.end_offset >= end_offset:
                return
        self._targets[self._sync_with_epochs(turn, segment)] = FlushPoint(segment, end_offset)

    def sync_epochs(self, turn: Turn) -> None:
        """Start to sync the leader epochs, unless they are durable or a running sync covers them.
        A log without records has nothing to lose, and is not synced."""
        if self._log.epochs.is_dirty and self._log.size_bytes:
            self._sync_with_epochs(turn, self._log.chain.active)

    def _sync_with_epochs(self, turn: Turn, segment: Segment) -> int:
        epochs = self._log.epochs
        beside = (self._log.epochs_path,) if epochs.is_dirty or self._of_epochs else ()
        token = self.sync_file(turn, segment.path, beside)
        if epochs.is_dirty:
            epochs.is_dirty = False
            self._of_epochs = token
        return token

    def sync_truncation(self, turn: Turn) -> None:
        """Start to sync the truncated file and the deletions in its directory."""
        self.of_truncation = self.sync_file(turn, self._log.chain.active.path)

    def sync_file(self, turn: Turn, path: str, beside: tuple[str, ...] = ()) -> int:
        """Start an fsync of a file, and of the files `beside` it. Returns the id (`token`) that the
        `SyncCompleted` event will have when it ends."""
        token = next(self._tokens)
        self.under_way[token] = path
        if self.unsynced_path:
            beside = (self.unsynced_path, *beside)
            self.unsynced_path = ""
        turn.disk.append(Sync(path, token, beside))
        return token

    def on_synced(self, event: SyncCompleted) -> None:
        """Handle the end of a sync: raise `flushed_end`, or fail the log after an error."""
        log = self._log
        self.under_way.pop(event.token, None)
        if log.swap is not None and log.swap.on_synced(event):
            return
        if event.token == self.of_truncation:
            self.of_truncation = 0
        if event.token == self._of_epochs:
            self._of_epochs = 0
            # The segment may have been deleted before the sync began, which fails no log.
            log.epochs.is_dirty |= bool(event.errno)
        target = self._targets.pop(event.token, None)
        # The failure also counts when a truncation has removed the target, if the file is in use.
        is_own = event.token > self._first_token
        if event.errno and is_own and any(segment.path == event.path for segment in log.chain):
            why = f"sync of {event.path}: {errno_name(event.errno)}"
            log.mark_failed(why, is_damage=True)
        if target is not None and not event.errno:
            target.segment.synced_end = max(target.segment.synced_end, target.end_offset)
            self.update_flushed_end(self.flushed_end)

    def update_flushed_end(self, offset: int) -> None:
        """Recompute `flushed_end`, the end of the durable records. The caller knows that all
        records below `offset` are durable or deleted."""
        log = self._log
        self.flushed_end = log.chain.durable_end(offset)
        # INV-18: a sync covers only what was written before it.
        assert self.flushed_end <= log.written_end, (log, self.flushed_end)

    def on_truncated(self, flushed_end: int) -> None:
        """Record that the log was truncated, and that its remaining records below `flushed_end` are
        durable. Running syncs no longer raise `flushed_end`."""
        self.flushed_end = flushed_end
        self.ignore_running_syncs()

    def ignore_running_syncs(self) -> None:
        """Let no running sync raise `flushed_end`, because the log was truncated or has failed."""
        self._targets.clear()
