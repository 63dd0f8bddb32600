"""Compacts the logs of a broker, one at a time, with the help of a separate compactor process.

    idle --CompactionDue, a log is due------> running: the job is written to a file, and a
     ^                                           |     compactor process works on it
     |                                           | CompactionEnded
     |<-- failed: this log is tried later -------|
     |<-- discarded: the log has changed --------|
     |                                           v
     '<-------- done, or cancelled ---------- swapping: the compacted segments replace the old ones

After a compaction the broker looks for the next log at once. It waits for `log.cleaner.backoff.ms`
only when no log was due or a compaction failed, as Kafka's `LogCleaner.CleanerThread` does. Kafka
does not compact a failed log again until the broker restarts. Here it is tried again after
`FAILURE_PAUSE` backoffs, and other logs are compacted meanwhile.

The supervisor starts the compactor and reports its exit, because only the parent of a process
reliably learns that it has exited. Messages may be lost, so the broker repeats its request with the
same number until it receives the report.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import SUPERVISOR
from kcluster.core import traces
from kcluster.core.log.compaction import job_files as files
from kcluster.core.log.compaction import plan
from kcluster.core.log.compaction.swap import SegmentSwap, SwapStage, delete_cleaned_files
from kcluster.core.turn import Delete, MessageReceived, Replace, Timer, Turn
from kcluster.errors import CorruptLogError
from kcluster.wire.bus import servers as bus

if TYPE_CHECKING:
    from kcluster.core.broker.checkpoints import Checkpoints
    from kcluster.core.broker.pending_work import PendingWork
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.replication.replica import Replica

FAILURE_PAUSE: Final = 4
"""How many backoffs a log waits after a failed compaction. The cause may be a full disk, which
takes time to resolve."""

REPEAT_MS: Final = 1000
"""The interval at which the broker repeats its request for a compactor until the compactor has
exited."""

LEAST_BACKOFF_MS: Final = 10
"""Used when `log.cleaner.backoff.ms` is lower. Kafka allows 0, which would cause constant load."""

SYNC_MS: Final = 100
"""How soon the broker looks again when a segment must be synced before it can be compacted."""


class CompactionDue(Timer, msgspec.Struct):
    clock: int = 0
    """The sequence number of this timer. Only the newest timer has an effect; earlier ones are
    ignored."""


class RunningCompaction(msgspec.Struct):
    """The compaction that a compactor process works on."""

    number: int
    replica: Replica
    plan: plan.CompactionPlan
    losses: int
    """The log's `losses` when the compaction was planned. If it has changed since, the log has lost
    segments, and the result is discarded."""


class Compactions:
    def __init__(
        self, state: BrokerState, pending_work: PendingWork, checkpoints: Checkpoints
    ) -> None:
        self._state = state
        self._pending_work = pending_work
        self._checkpoints = checkpoints
        self._backoff_ms = 0
        """`log.cleaner.backoff.ms` when the timer was last started; 0 before the first time."""
        self._clock = 0
        self._number = 0
        self._running: RunningCompaction | None = None
        self.swap: tuple[Replica, SegmentSwap] | None = None
        self._passed_over: dict[TopicPartition, int] = {}
        """Logs whose compaction failed, and the time (`now_ms`) until which each has to wait."""
        self.idle_checks = 0
        """How often the broker has looked for a log to compact, and found none."""
        self.failures = 0
        """How many compactions have failed since the broker started."""

    def start_timer(self, turn: Turn) -> None:
        if self._state.settings.bool("log.cleaner.enable"):
            self._check_after_backoff(turn)

    def on_settings_change(self, turn: Turn) -> None:
        """Apply a changed `log.cleaner.backoff.ms` at once, instead of waiting until the old
        interval has passed."""
        if self._backoff_ms and self._backoff_ms != self._configured_backoff_ms():
            self._check_after_backoff(turn)

    @property
    def is_enabled(self) -> bool:
        return self._backoff_ms > 0

    def check_now(self, turn: Turn) -> None:
        """Look for logs to compact without waiting for the backoff."""
        if self.is_enabled:
            self._schedule_check(turn, 0)

    def compact_soon(self, replicas: Iterable[Replica], turn: Turn) -> set[TopicPartition]:
        """Compact the logs of `replicas` without waiting for the backoff, if they are due.

        Returns the partitions whose compaction is due or under way."""
        if not self.is_enabled:
            return set()
        is_busy = self._running is not None or self.swap is not None
        due = {replica.tp for replica in replicas if self._needs_compaction(replica, turn)}
        if due and not is_busy:
            self.check_now(turn)
        return due

    def _needs_compaction(self, replica: Replica, turn: Turn) -> bool:
        log = replica.log
        if not log.config.is_compacted or replica.tp in self._passed_over:
            return False
        if log.swap is not None or (self._running and self._running.replica is replica):
            return True
        try:
            planned = plan.plan_compaction(log, turn)
        except CorruptLogError as error:
            self._pending_work.fail_corrupt_log(replica, error)
            return False
        return planned.is_due if planned is not None else plan.waits_for_sync(log)

    def _configured_backoff_ms(self) -> int:
        return max(self._state.settings.int("log.cleaner.backoff.ms"), LEAST_BACKOFF_MS)

    def _schedule_check(self, turn: Turn, delay_ms: int) -> None:
        """Look for a log to compact after `delay_ms`, and not earlier."""
        self._clock += 1
        turn.set_timer(delay_ms, CompactionDue(self._clock))

    def _check_after_backoff(self, turn: Turn) -> None:
        self._backoff_ms = self._configured_backoff_ms()
        self._schedule_check(turn, self._backoff_ms)

    def on_check_due(self, event: CompactionDue, turn: Turn) -> None:
        if event.clock != self._clock:
            return
        self._check_after_backoff(turn)
        if self._running is not None:
            self._request_compactor(turn, self._running.number)
        elif self.swap is None and self._state.is_ready and not self._state.is_frozen:
            self._start_compaction(turn)

    def _start_compaction(self, turn: Turn) -> None:
        candidates = []
        waits_for_sync = False
        self._passed_over = {
            tp: end_ms for tp, end_ms in self._passed_over.items() if end_ms > turn.now_ms
        }
        for replica in self._state.replicas.values():
            log = replica.log
            if replica.offline or not log.config.is_compacted or replica.tp in self._passed_over:
                continue
            try:
                planned = plan.plan_compaction(log, turn)
            except CorruptLogError as error:
                self._pending_work.fail_corrupt_log(replica, error)
                continue
            if planned is not None and planned.is_due:
                candidates.append((planned.is_overdue, planned.dirty_ratio, replica, planned))
            waits_for_sync |= planned is None and plan.waits_for_sync(log)
        if not candidates:
            if waits_for_sync:
                self._schedule_check(turn, min(SYNC_MS, self._backoff_ms))
            else:
                self.idle_checks += 1
            return
        _, _, replica, chosen = max(candidates, key=lambda candidate: candidate[:2])
        self._number += 1
        self._running = RunningCompaction(self._number, replica, chosen, replica.log.losses)
        map_bytes = self._state.settings.int("log.cleaner.dedupe.buffer.size")
        keeps_expired = self._has_copying_follower(replica, chosen.segments[-1].end_offset)
        job = chosen.make_job(self._number, turn.wall_ms, map_bytes, keeps_expired=keeps_expired)
        # The compactor writes the outcome file. Delete the previous outcome file, which this
        # process may still have open.
        turn.disk.append(Delete(files.OUTCOME_FILE))
        turn.disk.append(Replace(files.JOB_FILE, files.encode_job_or_result(job)))
        self._request_compactor(turn, self._number)

    def _has_copying_follower(self, replica: Replica, end_offset: int) -> bool:
        """Whether a follower is still copying the records below `end_offset`. It has to start over
        if tombstones or markers are removed there (REP-15), so a slow one would never finish."""
        if replica.leader is None:
            return False
        return any(
            follower.stream is not None
            and follower.log_end < end_offset
            and self._state.image.is_alive(id)
            for id, follower in replica.leader.followers.items()
        )

    def _request_compactor(self, turn: Turn, number: int) -> None:
        state = self._state
        turn.send(SUPERVISOR, bus.StartCompaction(state.broker_id, state.incarnation, number))
        self._schedule_check(turn, REPEAT_MS)

    def on_compactor_exit(
        self, message: bus.CompactionEnded, received: MessageReceived, turn: Turn
    ) -> None:
        running = self._running
        if running is None or message.number != running.number or received.source != SUPERVISOR:
            return
        self._running = None
        state = self._state
        replica = running.replica
        log = running.plan.log
        if state.is_closing:
            # The logs are closed. The next start deletes the compactor's files.
            return
        self._schedule_check(turn, 0)
        if state.replicas.get(replica.tp) is not replica or replica.offline:
            # The replica was deleted. Its directory may belong to a new replica by now, or have
            # only the compactor's files in it.
            delete_cleaned_files(state.files, log.directory, turn)
            if all(name.endswith(files.CLEANED) for name in state.files.list(log.directory)):
                turn.disk.append(Delete(log.directory))
            return
        if log.losses != running.losses:
            # The compactor has worked on segments that the log no longer has.
            delete_cleaned_files(state.files, log.directory, turn)
            return
        try:
            outcome = self._read_result(message)
        except CorruptLogError as error:
            self._record_failure(turn, replica, str(error))
            delete_cleaned_files(state.files, log.directory, turn)
            return
        if outcome.damage:
            # Take the log offline, as after a read that finds damage (C3).
            self._pending_work.fail_corrupt_log(replica, CorruptLogError(outcome.damage))
            delete_cleaned_files(state.files, log.directory, turn)
            return
        swap = SegmentSwap(log, outcome, running.plan.segments)
        swap.create_swap_files(turn)
        self.swap = replica, swap

    def _read_result(self, message: bus.CompactionEnded) -> files.CompactionResult:
        if message.status:
            raise CorruptLogError(f"the compactor ended with status {message.status}")
        outcome = files.read_outcome(self._state.files)
        if outcome.number != message.number:
            raise CorruptLogError(f"the outcome file belongs to job {outcome.number}")
        return outcome

    def _record_failure(self, turn: Turn, replica: Replica, why: str) -> None:
        self.failures += 1
        self._check_after_backoff(turn)
        self._passed_over[replica.tp] = turn.now_ms + FAILURE_PAUSE * self._backoff_ms
        turn.trace(traces.Warned.about(replica.tp, f"{replica.tp} was not compacted: {why}"))

    # --- within a turn ----------------------------------------------------------------------

    def on_writes_done(self, turn: Turn) -> None:
        """Replace the old segments in memory with the compacted ones, if the disk writes that have
        just completed replaced their files. `BrokerCore.after_writes` calls this first."""
        assert self.swap is not None, "no segments are being replaced"
        if self.swap[1].stage is SwapStage.REPLACING:
            self.swap[1].replace_segments(turn)

    def advance_segment_swap(self, turn: Turn) -> None:
        """Begin or finish replacing a log's old segments with the compacted ones.
        `BrokerCore.after_writes` calls this last, so that nothing reads the log until the files
        have been replaced."""
        assert self.swap is not None, "no segments are being replaced"
        replica, swap = self.swap
        # The replica may have been deleted in this turn, and another may have its name.
        is_gone = self._state.replicas.get(replica.tp) is not replica
        if is_gone or replica.offline or replica.log.failure or swap.stage is SwapStage.CANCELLED:
            self.swap = None
        elif swap.stage is SwapStage.FAILED:
            self.swap = None
            self._record_failure(turn, replica, "its sync failed")
            swap.cancel(turn)
        elif swap.stage is SwapStage.READY and not self._state.is_closing:
            swap.replace_files(turn)
        elif swap.stage is SwapStage.DONE:
            self.swap = None
            turn.trace(swap.compaction_trace())
            self._checkpoints.write_cleaner_offsets(turn, self._state.replicas.values())
            self._schedule_check(turn, 0)
