"""The periodic tasks of a broker: ISR checks, retention, checkpoints, expired offsets and others.

Each task has a timer, which starts the next one.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import SUPERVISOR
from kcluster.config import LONG_MAX, Settings
from kcluster.core.broker.compactions import CompactionDue, Compactions
from kcluster.core.broker.log_portions import portion_size
from kcluster.core.log.retention import FileDeletionDue
from kcluster.core.turn import EventHandlers, MessageHandlers, MessageReceived, Timer, Turn
from kcluster.errors import CorruptLogError
from kcluster.wire.bus.clock_moves import ClockMoved, MoveClock
from kcluster.wire.bus.log_cleanup import CleanUp
from kcluster.wire.bus.servers import CompactionEnded
from kcluster.wire.bus.snapshot_messages import Seal, Sealed

if TYPE_CHECKING:
    from kcluster.core.broker.checkpoints import Checkpoints
    from kcluster.core.broker.clock_jump import ClockJumpTasks
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.broker.controller_channel import ControllerChannel
    from kcluster.core.broker.replicas import LocalReplicas
    from kcluster.core.broker.roles import ReplicaRoles
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.broker.transaction_status import TransactionReporter
    from kcluster.core.replication.follower import IncomingStreams
    from kcluster.core.replication.push_sessions import OutgoingStreams
    from kcluster.core.replication.replica import Replica

PROBE_INTERVAL_MS: Final = 500

EXPIRY_PAUSE_MS: Final = 20
"""Expired offsets and segments are deleted in portions, with this pause in between."""

CLOCK_JUMP_PAUSE_MS: Final = 5
"""The pause between two attempts to finish the work that became due when the cluster's clock was
moved."""

FIRST_RETENTION_MS: Final = 30_000
"""How long after the start the broker first looks for old segments, unless the usual interval is
shorter. So space is also freed in clusters that never run for 5 minutes. This is the default of
Kafka's `log.initial.task.delay.ms`."""


OFFSETS_INTERVAL: Final = "offsets.retention.check.interval.ms"
ABORT_INTERVAL: Final = "transaction.abort.timed.out.transaction.cleanup.interval.ms"
REMOVE_INTERVAL: Final = "transaction.remove.expired.transaction.cleanup.interval.ms"
PRODUCERS_INTERVAL: Final = "producer.id.expiration.check.interval.ms"
MARKS_INTERVAL: Final = "replica.high.watermark.checkpoint.interval.ms"
RECOVERY_POINTS_INTERVAL: Final = "log.flush.offset.checkpoint.interval.ms"


class TaskDue(Timer, msgspec.Struct):
    """The timer of a periodic task. The task gets this event, and schedules it again."""

    task: Callable[[TaskDue, Turn], None]


class RetentionDue(Timer, msgspec.Struct):
    """The timer for deleting old segments."""

    rest: list[TopicPartition] = []
    """The logs that are still to be checked in this round; empty at the start of a round."""


class FlushDue(Timer, msgspec.Struct):
    """The timer for syncing a log because of its `flush.ms`."""

    tp: TopicPartition


class ClockJumpDue(Timer, msgspec.Struct):
    """The timer for continuing the work that became due when the cluster's clock was moved."""

    message: MoveClock
    work: ClockJumpTasks
    is_done: bool = False


class PeriodicTasks(msgspec.Struct, eq=False, dict=True, kw_only=True):
    _state: BrokerState
    _transaction_reporter: TransactionReporter
    _context: BrokerContext
    _replica_set: LocalReplicas
    _checkpoints: Checkpoints
    _roles: ReplicaRoles
    _outgoing: OutgoingStreams
    _incoming: IncomingStreams
    _channel: ControllerChannel
    compactions: Compactions
    _scheduled_flushes: set[TopicPartition] = set()
    """The logs that have a `FlushDue` timer."""
    _has_checked_producers: bool = False
    _due: ClockJumpDue | None = None

    def __post_init__(self) -> None:
        self.events: EventHandlers = {
            TaskDue: lambda event, turn: event.task(event, turn),
            RetentionDue: self._on_retention_due,
            FlushDue: self._on_flush_due,
            FileDeletionDue: lambda event, turn: event.delete_paths(turn),
            ClockJumpDue: self._continue_clock_jump,
            CompactionDue: self.compactions.on_check_due,
        }
        self.messages: MessageHandlers = {
            CompactionEnded: self.compactions.on_compactor_exit,
            Seal: self.roll_for_snapshot,
            MoveClock: self.on_clock_moved,
            CleanUp: self.on_log_cleanup_request,
        }

    def start_timers(self, turn: Turn) -> None:
        settings = self._state.settings
        self.compactions.start_timer(turn)
        turn.set_aligned_timer(PROBE_INTERVAL_MS, TaskDue(self._run_frequent_tasks))
        turn.set_timer(max(self._state.lag_max_ms // 2, 1), TaskDue(self._shrink_isrs))
        retention_ms = settings.int("log.retention.check.interval.ms")
        turn.set_timer(min(retention_ms, FIRST_RETENTION_MS), RetentionDue())
        turn.set_timer(settings.int(OFFSETS_INTERVAL), TaskDue(self._expire_offsets))
        turn.set_timer(settings.int(ABORT_INTERVAL), TaskDue(self._abort_overdue_transactions))
        turn.set_timer(settings.int(REMOVE_INTERVAL), TaskDue(self._expire_transactional_ids))
        turn.set_timer(settings.int(PRODUCERS_INTERVAL), TaskDue(self._on_producer_expiry_due))
        interval_ms = self._checkpoint_interval_ms
        turn.set_timer(interval_ms(MARKS_INTERVAL), TaskDue(self._checkpoint_watermarks))
        turn.set_timer(
            interval_ms(RECOVERY_POINTS_INTERVAL), TaskDue(self._checkpoint_recovery_points)
        )

    def roll_for_snapshot(self, message: Seal, received: MessageReceived, turn: Turn) -> None:
        """Roll each log whose active segment has at least `message.size` bytes, because a snapshot
        of the cluster is about to be saved, and confirm that to the sender."""
        if self._state.is_closing:
            return
        for replica in self._state.replicas.values():
            if not replica.offline and replica.log.chain.active.size >= message.size:
                replica.log.roll(turn)
                self._context.pending_work.mark_dirty(replica)
        turn.send(received.source, Sealed(message.number))

    def _shrink_isrs(self, event: TaskDue, turn: Turn) -> None:
        turn.set_timer(max(self._state.lag_max_ms // 2, 1), event)
        self._roles.shrink_isrs(turn)

    def _run_frequent_tasks(self, event: TaskDue, turn: Turn) -> None:
        turn.set_aligned_timer(PROBE_INTERVAL_MS, event)
        self._outgoing.queue_empty_pushes(turn.now_ms)
        self._incoming.acknowledge_idle_streams(turn)
        self._context.producer_ids.retry_block_request(turn)
        self._context.transactions.ended.report_totals(turn)
        self._transaction_reporter.note_open_transactions(turn)
        self._channel.report_offline_logs(turn, self._roles.is_leader_or_in_isr)
        self._replica_set.write_due_manifests(turn)
        for replica in self._state.replicas.values():
            if replica.offline:
                continue
            if replica.leader is not None:
                replica.leader.count_wait(PROBE_INTERVAL_MS)
            self._checkpoints.add_log_start_early(replica.log)
            if replica.log.config.flush_ms < LONG_MAX:
                self.schedule_flush(replica, turn)

    def schedule_flush(self, replica: Replica, turn: Turn) -> None:
        """Set a timer for the moment at which `flush.ms` demands a flush of this log. A log without
        unsynced records gets no timer, so an idle broker is not woken. Timers cannot be cancelled,
        so a distant flush is left to a later round of `_run_frequent_tasks`, which also notices a
        changed setting."""
        due_ms = replica.log.syncs.flush_due_ms()
        if due_ms is None or replica.tp in self._scheduled_flushes:
            return
        delay_ms = max(due_ms - turn.now_ms, 1)
        if delay_ms <= PROBE_INTERVAL_MS:
            self._scheduled_flushes.add(replica.tp)
            turn.set_timer(delay_ms, FlushDue(replica.tp))

    def _on_flush_due(self, event: FlushDue, turn: Turn) -> None:
        self._scheduled_flushes.remove(event.tp)
        replica = self._state.replicas.get(event.tp)
        if replica is None or replica.offline:
            return
        if replica.log.syncs.needs_flush(turn.now_ms):
            replica.log.syncs.flush(turn)
        else:
            self.schedule_flush(replica, turn)

    def on_log_cleanup_request(
        self, message: CleanUp, received: MessageReceived, turn: Turn
    ) -> None:
        if self._state.is_closing:
            return
        from kcluster.core.broker.log_cleanup import clean_up  # noqa: PLC0415 - rarely needed

        response = clean_up(message, self._state, self.compactions, self._delete_old_segments, turn)
        turn.send(received.source, response)

    def on_clock_moved(self, message: MoveClock, received: MessageReceived, turn: Turn) -> None:
        """Run the expiry, retention and compaction that are due because the cluster's clock was
        moved forward, and then respond to the supervisor. The supervisor repeats its message until
        it has the response."""
        if self._state.is_closing or turn.clock.ahead_ms < message.ahead_ms:
            return
        if self._due is None or self._due.message != message:
            from kcluster.core.broker.clock_jump import ClockJumpTasks  # noqa: PLC0415 - rarely needed

            tasks = ClockJumpTasks(
                self._context, self.compactions, self._delete_old_segments, self._expire_producers
            )
            self._due = ClockJumpDue(message, tasks)
            self._continue_clock_jump(self._due, turn)
        elif self._due.is_done:
            self._continue_clock_jump(self._due, turn)

    def _continue_clock_jump(self, event: ClockJumpDue, turn: Turn) -> None:
        if event is not self._due:
            return  # the clock was moved again
        event.is_done = event.work.run_steps(turn)
        if event.is_done:
            turn.send(SUPERVISOR, ClockMoved(event.message.number, turn.clock.ahead_ms))
        else:
            turn.set_timer(CLOCK_JUMP_PAUSE_MS, event)

    def _on_retention_due(self, event: RetentionDue, turn: Turn) -> None:
        state = self._state
        if not self._has_checked_producers:
            # Kafka also drops expired producers when it loads a log. Otherwise a cluster that never
            # runs for a whole interval would keep them for ever.
            self._expire_producers(turn)
        rest = self._delete_old_segments(event.rest or list(state.replicas), turn)
        interval_ms = state.settings.int("log.retention.check.interval.ms")
        _reschedule(turn, RetentionDue(rest), interval_ms, has_more=bool(rest))

    def _delete_old_segments(self, logs: list[TopicPartition], turn: Turn) -> list[TopicPartition]:
        """Apply retention to these logs, but stop when a portion of them has had segments deleted
        (`log_portions.py`). Return the logs that are still to be checked.

        Only the leader decides which segments are old. Its followers take over its log start
        (`Replica.adopt_leader_watermarks`). In Kafka each replica decides for itself. When its
        segments have other boundaries than the leader's, it may delete records that the leader
        still has, and consumers miss them when they read from it or when it becomes the leader."""
        state = self._state
        # Without metadata the topics' settings are unknown, and the defaults could delete records
        # that a topic has to keep.
        rest = list(logs) if state.has_image else []
        trimmed = 0
        while rest and trimmed < portion_size(state):
            replica = state.replicas.get(rest.pop())
            if replica is not None and not replica.offline:
                decides = replica.leader is not None
                try:
                    trimmed += bool(replica.log.apply_retention(turn, may_advance_start=decides))
                except CorruptLogError as error:
                    self._context.pending_work.fail_corrupt_log(replica, error)
                    continue
                self._context.pending_work.mark_dirty(replica)
        return rest

    def _on_producer_expiry_due(self, event: TaskDue, turn: Turn) -> None:
        turn.set_timer(self._state.settings.int(PRODUCERS_INTERVAL), event)
        self._expire_producers(turn)

    def _expire_producers(self, turn: Turn) -> None:
        # The metadata may have a longer `producer.id.expiration.ms` than the default.
        if self._state.has_image:
            self._has_checked_producers = True
            for replica in self._state.replicas.values():
                if not replica.offline:
                    replica.log.expire_producers(turn)

    def _expire_offsets(self, event: TaskDue, turn: Turn) -> None:
        has_more = self._context.groups.expire_offsets(turn)
        if self._context.used_shares is not None:
            self._context.used_shares.states.forget_deleted_topics(turn)
        _reschedule(turn, event, self._state.settings.int(OFFSETS_INTERVAL), has_more=has_more)

    def _abort_overdue_transactions(self, event: TaskDue, turn: Turn) -> None:
        has_more = self._context.transactions.abort_overdue(turn)
        _reschedule(turn, event, self._state.settings.int(ABORT_INTERVAL), has_more=has_more)

    def _expire_transactional_ids(self, event: TaskDue, turn: Turn) -> None:
        has_more = self._context.transactions.expire_ids(turn)
        _reschedule(turn, event, self._state.settings.int(REMOVE_INTERVAL), has_more=has_more)

    def _checkpoint_watermarks(self, event: TaskDue, turn: Turn) -> None:
        turn.set_timer(self._checkpoint_interval_ms(MARKS_INTERVAL), event)
        self._checkpoints.write_high_watermarks(turn, self._state.replicas.values())
        self._replica_set.rebuild_stale_indexes(turn)

    def _checkpoint_recovery_points(self, event: TaskDue, turn: Turn) -> None:
        turn.set_timer(self._checkpoint_interval_ms(RECOVERY_POINTS_INTERVAL), event)
        self._checkpoints.write_recovery_points(turn, self._state.replicas.values())

    def _checkpoint_interval_ms(self, setting: str) -> int:
        """Return the checkpoint interval that `setting` configures. With 0 or less, Kafka writes
        the checkpoint only once (`KafkaScheduler.schedule`). Here the default is used instead, so
        that a recovery stays short."""
        interval_ms = self._state.settings.int(setting)
        return interval_ms if interval_ms > 0 else Settings().int(setting)


def _reschedule(turn: Turn, task: Timer, interval_ms: int, *, has_more: bool) -> None:
    """Start the task again after its interval, or after a short pause if it has more to delete or
    abort. Such a task needs no `Portions`, because no event adds to its work within a turn."""
    turn.set_timer(min(EXPIRY_PAUSE_MS, interval_ms) if has_more else interval_ms, task)
