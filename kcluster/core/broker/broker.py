"""The state machine of a broker: passes each event on to the part that lists it.

    Request, KafkaRequest     --> RequestAdmission --> handlers (one for each API)
    Open, Ack                 --> OutgoingStreams, to the followers of partitions that it leads
    Push, Diverge, Refuse     --> IncomingStreams, from the leaders of partitions that it follows
    Registered, MetadataDelta --> Membership --> MetadataUpdates --> ReplicaRoles: what it leads
    timers                    --> PeriodicTasks: lag, probes, flushes, retention, checkpoints

A turn has two steps. `handle` takes in an event, adds writes to the turn, and marks the replicas
that changed as dirty. When the disk has carried out the writes, `after_writes` moves the positions
and high watermarks of the dirty replicas, responds to the requests that waited for them, and sends
one push to each follower and one acknowledgement to each leader. So no message or response leaves
before the writes that it depends on are done.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from random import Random
from typing import Any

from kcluster.basics.partitions import TopicPartition
from kcluster.config import LONG_MAX, Settings
from kcluster.core import traces
from kcluster.core.broker.confirmation_wait import ConfirmationWait
from kcluster.core.broker.log_portions import LogPortions
from kcluster.core.broker.quotas.quotas import Stopwatch
from kcluster.core.broker.state import BrokerState
from kcluster.core.broker.wiring import BrokerParts
from kcluster.core.coordinators.groups.sessions import SessionExpiryDue
from kcluster.core.log.checkpoints import CLEAN_SHUTDOWN
from kcluster.core.log.partition_log import RestartKind
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.purgatory import DeadlinesDue
from kcluster.core.replication.replica import Replica
from kcluster.core.turn import (
    CallDue,
    Delete,
    DiskOperation,
    Event,
    EventHandlers,
    Files,
    MessageHandlers,
    MessageReceived,
    Rename,
    SyncCompleted,
    Turn,
)
from kcluster.errors import errno_name
from kcluster.wire.bus import servers as bus


class BrokerCore:
    """The state machine of a broker, without I/O. One instance lives from the start of the broker's
    process to its exit."""

    def __init__(
        self,
        broker_id: int,
        incarnation: int,
        host: str,
        port: int,
        endpoint: str,
        files: Files,
        settings: Settings,
        random: Random,
        restart: str,
        rack: str | None = None,
        stopwatch: Stopwatch = lambda: 0,
        follows_silent_end: bool = False,
    ) -> None:
        """Build the parts of the broker. `restart` says how the previous incarnation ended:
        "clean", "crash" or "lossy" (see docs/reference/guarantees.md in kcluster's repository).
        `stopwatch` returns nanoseconds; it measures large requests, and the requests of clients
        with a quota. For `follows_silent_end`, see `Register`."""
        self.state = BrokerState(broker_id, incarnation, settings, files)
        self._restart = RestartKind(restart)
        self.has_started = False
        self.has_stopped = False
        """Whether everything is on disk, including the clean-shutdown marker, so that the process
        may exit."""
        identity = bus.Register(
            broker_id=broker_id,
            incarnation=incarnation,
            host=host,
            port=port,
            endpoint=endpoint,
            restart=self._restart,
            logs=[],
            rack=rack,
            follows_silent_end=follows_silent_end,
        )
        parts = BrokerParts(self.state, identity, random, stopwatch)
        self.parts = parts
        self.context = parts.context
        self.confirmation_wait = ConfirmationWait(parts.channel)
        self._first_flushes = LogPortions(self.state)
        """The flushes that follow the first records of logs. Each opens several files in this
        thread, and no acknowledgement depends on them."""
        self._events: EventHandlers = {
            MessageReceived: self._dispatch_bus_message,
            SyncCompleted: self._on_log_synced,
            DeadlinesDue: self.context.deadlines.expire_due,
            SessionExpiryDue: self.context.groups.check_sessions,
            CallDue: lambda event, turn: event.call(turn),
            **parts.admission.events,
            **parts.channel.events,
            **parts.membership.events,
            **parts.status.events,
            **parts.periodic_tasks.events,
            **parts.shutdown.events,
        }
        self._messages: MessageHandlers = {
            **parts.context.messages,
            **parts.admission.messages,
            **parts.incoming.messages,
            **parts.roles.messages,
            **parts.membership.messages,
            **parts.status.messages,
            **parts.periodic_tasks.messages,
            **parts.shutdown.messages,
        }

    # --- for the process and the simulator ------------------------------------------------

    @property
    def epoch(self) -> int:
        """The broker epoch, -1 while it is not registered."""
        return self.state.broker_epoch

    @property
    def image(self) -> ClusterImage:
        return self.state.image

    @property
    def has_image(self) -> bool:
        return self.state.has_image

    @property
    def replicas(self) -> dict[TopicPartition, Replica]:
        return self.state.replicas

    # --- events ---------------------------------------------------------------------------

    def start(self, turn: Turn) -> None:
        """Recover the logs and register with the controller.

        If `start` was not called before the first event, `handle` or `after_writes` calls it."""
        if self.has_started:
            return
        self.has_started = True
        if self.state.security.has_acls:
            from kcluster.core.broker.authorization.authorizer import RequestAuthorizer  # noqa: PLC0415 - often not needed

            self.context.authorization = RequestAuthorizer(self.state)
        # If the process exits without a controlled shutdown from here on, the marker is missing.
        turn.disk.append(Delete(CLEAN_SHUTDOWN))
        self.parts.checkpoints.load(has_lost_power=self._restart is RestartKind.LOSSY)
        previous_broker_epoch = self.parts.checkpoints.read_previous_broker_epoch()
        self.parts.replica_set.recover(turn, self._restart)
        self.parts.channel.begin(turn, previous_broker_epoch)
        self.parts.periodic_tasks.start_timers(turn)

    def handle(self, event: Event, turn: Turn) -> None:
        if not self.has_started:
            self.start(turn)
        kind = type(event)
        if self.state.is_closing and (
            self.parts.shutdown.is_complete or kind in self.parts.periodic_tasks.events
        ):
            # The logs are closed and must not change any more.
            return
        route = self._events.get(kind)
        if route is not None:
            route(event, turn)

    def _dispatch_bus_message(self, event: MessageReceived, turn: Turn) -> None:
        route = self._messages.get(type(event.message))
        if route is None or not self.context.peers.is_from_running_process(event, turn):
            return
        route(event.message, event, turn)

    def _on_log_synced(self, event: SyncCompleted, turn: Turn) -> None:
        replica = self.parts.replica_set.on_synced(event, turn)
        if replica is not None:
            self.context.pending_work.mark_dirty(replica)
        self.parts.shutdown.on_synced(event)

    def require_authentication(
        self,
        random: Random,
        run_in_thread: Callable[[Any], None],
        token_keys: Callable[[], Any],
        salt_secret: str,
    ) -> None:
        """Serve only TCP clients that have authenticated. For the arguments see `Authenticator`."""
        from kcluster.core.broker.authentication import Authenticator, PasswordCheckJob  # noqa: PLC0415 - few clusters need it

        self.context.connections.gate_of = Authenticator(
            state=self.state,
            connections=self.context.connections,
            deadlines=self.context.deadlines,
            random=random,
            work=run_in_thread,
            serve=self.parts.admission.serve_or_hold,
            token_keys=token_keys,
            _salt_secret=salt_secret,
        ).new_authentication
        self._events[PasswordCheckJob] = PasswordCheckJob.on_done

    def after_writes(self, turn: Turn) -> None:
        """Do what had to wait for the writes of this turn, in stages. Most turns have nothing for
        most parts, so a stage looks at an attribute before it calls one, which costs less."""
        if not self.has_started:
            self.start(turn)
            return
        self._confirm_file_changes(turn)
        self._advance_dirty_replicas(turn)
        self._send_to_other_processes(turn)
        self._continue_waiting_work(turn)

    def _confirm_file_changes(self, turn: Turn) -> None:
        """Tell the parts that change files in steps that their last step is on disk."""
        compactions = self.parts.periodic_tasks.compactions
        if compactions.swap is not None:
            compactions.on_writes_done(turn)
        if self.parts.replica_set.moved or self.parts.checkpoints.depending:
            self.parts.replica_set.on_writes_done()
        if self.parts.roles.deferred:
            self.parts.roles.create_deferred_replicas(turn)

    def _advance_dirty_replicas(self, turn: Turn) -> None:
        """Move the positions and high watermarks, and respond to the requests that waited."""
        pending_work = self.context.pending_work
        while pending_work.replicas:
            dirty = pending_work.replicas
            pending_work.replicas = []
            for replica in dirty:
                replica.is_dirty = False
                # The replica may have been deleted, and created anew, in this very turn.
                if self.state.replicas.get(replica.tp) is replica:
                    self._advance_replication(replica, turn)

    def _send_to_other_processes(self, turn: Turn) -> None:
        """Push to followers, acknowledge to leaders, and propose ISRs to the controller."""
        for peer in self.parts.outgoing.peers.values():
            if peer.queue:
                self.parts.outgoing.push(peer, turn)
        pending_work = self.context.pending_work
        if pending_work.with_tail:
            for replica in pending_work.with_tail:
                if replica.leader is not None:
                    replica.leader.clear_cached_batches()
                if replica.log.written_end < replica.log.log_end_offset:
                    # A coordinator has appended records just now, because its previous record was
                    # committed. `after_writes` is called again after the write.
                    pending_work.mark_dirty(replica)
            pending_work.with_tail.clear()
        if self.parts.incoming.to_ack or self.parts.incoming.to_open:
            self.parts.incoming.send_acks_and_opens(turn)
        if self.parts.checkpoints.moved_starts:
            self.parts.checkpoints.write_log_starts(turn)
        if self.parts.roles.proposing:
            self.parts.roles.send_isr_proposals(turn)

    def _continue_waiting_work(self, turn: Turn) -> None:
        """Serve the woken requests, and take the next step of a shutdown or a compaction."""
        pending_work = self.context.pending_work
        while pending_work.woken:
            woken = pending_work.woken
            pending_work.woken = {}
            for callback in woken:
                callback(turn)
        if self.context.request_faults is not None:
            self.context.request_faults.report_hits(turn)
        if self.state.is_closing:
            self.parts.shutdown.advance_stage(turn)
            self.has_stopped = self.parts.shutdown.is_complete
        compactions = self.parts.periodic_tasks.compactions
        if compactions.swap is not None:
            compactions.advance_segment_swap(turn)

    def _advance_replication(self, replica: Replica, turn: Turn) -> None:
        """Process the completed writes of one replica. A leader advances its high watermark,
        responds to the requests that waited for it, and queues records for its followers. A
        follower queues an acknowledgement to its leader. A failed log is taken offline."""
        log = replica.log
        if log.failure:
            self.parts.roles.take_offline(replica, turn, log.failure)
            return
        if log.syncs.is_flush_configured(turn.now_ms):
            log.syncs.flush(turn)
        elif log.syncs.unsynced_path and log.syncs.needs_flush(turn.now_ms):
            self._first_flushes.add(replica, partial(self._flush_if_needed, replica), turn)
        elif log.config.flush_ms < LONG_MAX:
            self.parts.periodic_tasks.schedule_flush(replica, turn)
        leader = replica.leader
        if leader is None:
            if replica not in self.parts.incoming.to_ack:
                self.parts.incoming.queue_ack(replica)
            return
        position = log.acknowledgeable_end
        if position != leader.position:
            leader.set_own_end_offset(position, turn.now_ms)
            leader.waiting_for_write.complete_up_to(turn, position)
        before = log.high_watermark
        lag_max_ms = turn.add_own_waits(self.state.lag_max_ms)
        if leader.advance_high_watermark(turn.now_ms, lag_max_ms, self.context.peers):
            high_watermark = log.high_watermark
            if before <= leader.epoch_start_offset < high_watermark:
                turn.trace(traces.FirstCommitted(*replica.tp, leader.leader_epoch, high_watermark))
            leader.waiting_for_commit.complete_up_to(turn, high_watermark)
            if leader.fetches:
                for waiter in leader.fetches:
                    waiter.wake()
        if leader.deletions.entries:
            low_watermark = leader.low_watermark(log.log_start_offset, self.state.image.is_alive)
            leader.deletions.complete_up_to(turn, low_watermark)
        self.parts.outgoing.queue_pushes(leader, turn)
        if len(leader.maximal_isr) < len(leader.replicas):
            self.parts.roles.expand_isr(replica, turn)

    def _flush_if_needed(self, replica: Replica, turn: Turn) -> None:
        is_present = self.state.replicas.get(replica.tp) is replica
        if is_present and replica.log.syncs.needs_flush(turn.now_ms):
            replica.log.syncs.flush(turn)

    def on_disk_failure(self, turn: Turn, operation: DiskOperation, errno: int) -> None:
        """Handle the failure of a disk operation other than an append.

        The log that `operation` belongs to goes offline, unless `operation` was the periodic write
        of its manifest. If `operation` wrote a checkpoint, the logs that depend on the checkpoint
        go offline."""
        path = operation.source if isinstance(operation, Rename) else operation.path
        cause = f"{errno_name(errno)} on {path}"
        replica = self.parts.replica_set.replica_of_path(path)
        if replica is not None and not replica.log.manifest.tolerate_failure(operation):
            self.parts.roles.take_offline(replica, turn, cause)
        else:
            turn.trace(traces.Warned(cause))
        for tp in self.parts.checkpoints.on_write_failed(path):
            if tp in self.state.replicas:
                self.parts.roles.take_offline(self.state.replicas[tp], turn, cause)
