"""The state machine of a broker: builds its parts, and passes events on to them.

    Request, KafkaRequest     --> RequestAdmission --> handlers (one for each API)
    Open, Ack                 --> OutgoingStreams, to the followers of partitions that it leads
    Push, Diverge, Refuse     --> IncomingStreams, from the leaders of partitions that it follows
    Registered, MetadataDelta --> MetadataUpdates --> ReplicaRoles: what it leads and follows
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

from kcluster.basics.partitions import SHARE_STATE_TOPIC, TopicPartition
from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.config import LONG_MAX, RACK_AWARE_SELECTOR, Settings
from kcluster.core import traces
from kcluster.core.access_events import AccessFailureReporter
from kcluster.core.broker.admission import LargeRequestDue, RequestAdmission
from kcluster.core.broker.checkpoints import Checkpoints
from kcluster.core.broker.compactions import Compactions
from kcluster.core.broker.confirmation_wait import ConfirmationWait
from kcluster.core.broker.connections import ClientConnections
from kcluster.core.broker.context import BrokerContext
from kcluster.core.broker.controller_channel import ControllerChannel, HeartbeatDue, RegisterDue
from kcluster.core.broker.coordinator_topic import ShardLoadDue, load_shard
from kcluster.core.broker.delayed_responses import DelayedResponses
from kcluster.core.broker.fetch_sessions import FetchSessions
from kcluster.core.broker.first_fetch_events import FirstFetchReporter
from kcluster.core.broker.forwarding import RequestForwarder
from kcluster.core.broker.groups import GroupCoordinator
from kcluster.core.broker.inter_broker_client import InterBrokerClient
from kcluster.core.broker.liveness_probes import BrokerLiveness
from kcluster.core.broker.log_portions import LogPortions
from kcluster.core.broker.metadata_updates import MetadataUpdates
from kcluster.core.broker.peer_liveness import PeerProcesses
from kcluster.core.broker.pending_work import PendingWork
from kcluster.core.broker.periodic_tasks import PeriodicTasks
from kcluster.core.broker.producer_ids import ProducerIds
from kcluster.core.broker.quotas.quotas import ClientQuotas, Stopwatch
from kcluster.core.broker.read_positions import ReadPositions
from kcluster.core.broker.refused_first_batches import RefusedFirstBatches
from kcluster.core.broker.replicas import LocalReplicas
from kcluster.core.broker.request_outcomes import RequestOutcomes
from kcluster.core.broker.roles import ReplicaRoles
from kcluster.core.broker.shutdown import Shutdown, ShutdownOverdue
from kcluster.core.broker.skipped_records import SkippedRecords
from kcluster.core.broker.state import BrokerState
from kcluster.core.broker.status import StatusReporter
from kcluster.core.broker.traffic import TrafficCounts
from kcluster.core.broker.transaction_status import TransactionReporter
from kcluster.core.broker.transactional_requests import TransactionalRequests, TransactionalRetryDue
from kcluster.core.broker.transactions import TransactionCoordinator
from kcluster.core.coordinators.groups.sessions import SessionExpiryDue
from kcluster.core.log.checkpoints import CLEAN_SHUTDOWN
from kcluster.core.log.partition_log import RestartKind
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.portions import PortionDue
from kcluster.core.purgatory import Deadlines, DeadlinesDue
from kcluster.core.replication.follower import IncomingStreams, StreamRetryDue
from kcluster.core.replication.push_sessions import OutgoingStreams, ThrottleDue, WatermarksDue
from kcluster.core.replication.replica import Replica
from kcluster.core.state_watchers import WatchersDue
from kcluster.core.turn import (
    ConnectionClosed,
    ConnectionFailed,
    ConnectionRefused,
    Delete,
    DiskOperation,
    Event,
    Files,
    MessageReceived,
    ProcessStalled,
    Rename,
    Request,
    SyncCompleted,
    Turn,
)
from kcluster.errors import errno_name
from kcluster.wire.bus import clock_moves, log_cleanup, monitoring, snapshot_messages
from kcluster.wire.bus import servers as bus
from kcluster.wire.bus.faults import ClientFault, SetFaults
from kcluster.wire.bus.request_fault import RequestFault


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
        state = self.state = BrokerState(broker_id, incarnation, settings, files)
        self._restart = RestartKind(restart)
        self._random = random
        self.on_registered: Callable[[], None] = lambda: None
        self.has_started = False
        self.has_stopped = False
        """Whether everything is on disk, including the clean-shutdown marker, so that the process
        may exit."""

        traffic = TrafficCounts()
        self.pending_work = pending_work = PendingWork(traffic)
        self.log_portions = LogPortions(state)
        self._first_flushes = LogPortions(state)
        """The flushes that follow the first records of logs. Each opens several files in this
        thread, and no acknowledgement depends on them."""
        self.deadlines = deadlines = Deadlines()
        self.checkpoints = Checkpoints(files)
        self.replica_set = LocalReplicas(state, random, self.checkpoints)
        self.outgoing = OutgoingStreams(
            settings.int("replica.fetch.max.bytes"),
            pending_work.fail_corrupt_log,
            are_followers_read=settings.get_str("replica.selector.class") == RACK_AWARE_SELECTOR,
        )
        self.incoming = IncomingStreams(
            settings.int("replica.fetch.backoff.ms"),
            pending_work.mark_dirty,
            _warn_refused_records,
            self._on_leader_lacks_records,
            state.first_number,
        )
        session_ms = settings.int("broker.session.timeout.ms")
        third_of_session_ms = max(session_ms // 3, 1)
        heartbeat_ms = min(settings.int("broker.heartbeat.interval.ms"), third_of_session_ms)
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
        self.channel = ControllerChannel(state, identity, heartbeat_ms, self.replica_set.log_ends)
        self.confirmation_wait = ConfirmationWait(self.channel)
        # A new controller waits for the heartbeats of all brokers.
        self.peers = PeerProcesses(state, self.channel.send_heartbeat)
        self.roles = ReplicaRoles(
            _state=state,
            _pending_work=pending_work,
            _peers=self.peers,
            _replica_set=self.replica_set,
            _outgoing=self.outgoing,
            _incoming=self.incoming,
            _channel=self.channel,
            _role_changed=self._update_coordinator_roles,
        )

        forwards = RequestForwarder(state, deadlines)
        bus_requests = InterBrokerClient(state, self.peers, deadlines)
        producer_ids = ProducerIds(state, deadlines)
        read_positions = ReadPositions(state, pending_work)
        self.connections = ClientConnections(files, RequestOutcomes(state))
        self.groups = GroupCoordinator(
            state=state,
            pending_work=pending_work,
            forwards=forwards,
            random=random,
            shares=lambda: self.context.shares,
        )
        self.transactions = TransactionCoordinator(
            state=state,
            pending_work=pending_work,
            forwards=forwards,
            deadlines=deadlines,
            producer_ids=producer_ids,
            bus_requests=bus_requests,
        )
        self.context = BrokerContext(
            state=state,
            pending_work=pending_work,
            log_portions=self.log_portions,
            traffic=traffic,
            deadlines=deadlines,
            connections=self.connections,
            quotas=ClientQuotas(settings, stopwatch),
            peers=self.peers,
            other_brokers=BrokerLiveness(lists_fenced=settings.like_kafka is None),
            delayed_responses=DelayedResponses(deadlines),
            forwards=forwards,
            bus_requests=bus_requests,
            producer_ids=producer_ids,
            refused_first_batches=RefusedFirstBatches(),
            fetch_events=FirstFetchReporter(state),
            fetch_sessions=FetchSessions(state, random),
            read_positions=read_positions,
            skipped_records=SkippedRecords(state, read_positions),
            groups=self.groups,
            transactions=self.transactions,
            transactional_requests=TransactionalRequests(self.transactions, deadlines),
        )
        self.admission = RequestAdmission(self.context, stopwatch)
        transaction_reporter = TransactionReporter(state, self.transactions)
        self.status = StatusReporter(
            _state=state,
            _replica_set=self.replica_set,
            _connections=self.connections,
            _traffic=traffic,
            _outgoing=self.outgoing,
            _incoming=self.incoming,
            _transactions=self.transactions,
            _transaction_reporter=transaction_reporter,
            _read_positions=read_positions,
            _skipped_records=self.context.skipped_records,
            _deadlines=deadlines,
        )
        self.periodic_tasks = PeriodicTasks(
            _state=state,
            _transaction_reporter=transaction_reporter,
            _context=self.context,
            _replica_set=self.replica_set,
            _checkpoints=self.checkpoints,
            _roles=self.roles,
            _outgoing=self.outgoing,
            _incoming=self.incoming,
            _channel=self.channel,
            compactions=Compactions(state, pending_work, self.checkpoints),
        )
        self.shutdown = Shutdown(state, self.checkpoints, self.roles, self.channel)
        self.metadata = MetadataUpdates(
            state,
            self.context,
            self.replica_set,
            self.roles,
            self.outgoing,
            self.channel,
            self.periodic_tasks.compactions,
        )

        failure_reporter = AccessFailureReporter()
        self._events: dict[type[Any], Callable[[Any, Turn], None]] = {
            Request: lambda event, turn: self.admission.serve_or_hold(
                self.connections.get_or_create(event.connection, event.origin), event.frame, turn
            ),
            LargeRequestDue: self.admission.on_large_request_due,
            MessageReceived: self._dispatch_bus_message,
            ConnectionClosed: self._on_disconnect,
            ConnectionRefused: lambda event, turn: self.connections.log_close(
                event.address, event.cause, turn
            ),
            ConnectionFailed: lambda event, turn: failure_reporter.report_failed_authentication(
                "", event.address, "", event.cause, turn
            ),
            SyncCompleted: self._on_log_synced,
            ProcessStalled: self._on_process_stall,
            DeadlinesDue: self.deadlines.expire_due,
            SessionExpiryDue: self.groups.check_sessions,
            ShardLoadDue: lambda event, turn: load_shard(pending_work, event, turn),
            TransactionalRetryDue: lambda event, turn: event.request.serve(turn),
            WatermarksDue: lambda _, turn: self.outgoing.on_watermarks_due(),
            ThrottleDue: lambda _, turn: self.outgoing.on_throttle_due(),
            StreamRetryDue: lambda _, turn: self.incoming.retry_opens(turn),
            HeartbeatDue: lambda _, turn: self.channel.on_heartbeat_due(turn),
            RegisterDue: lambda _, turn: self.channel.on_register_due(turn),
            ShutdownOverdue: self.shutdown.on_overdue,
            PortionDue: lambda event, turn: event.portions.end_pause(turn),
            WatchersDue: self.status.update_watchers,
            **self.periodic_tasks.events,
        }
        self._messages: dict[type[Any], Callable[[Any, MessageReceived, Turn], None]] = {
            bus.Open: self.roles.open_follower_streams,
            bus.Ack: self._on_follower_ack,
            bus.Push: lambda m, r, turn: self.incoming.on_push(
                r.source, m.entries, r.payload, turn
            ),
            bus.Diverge: self._on_diverge,
            bus.Refuse: lambda m, r, turn: self.incoming.on_refuse(r.source, m.entries, turn),
            bus.Registered: self._on_registered,
            bus.RegisterRefused: self._on_register_refused,
            bus.MetadataDelta: self._on_metadata_delta,
            bus.HeartbeatReply: self._on_heartbeat_reply,
            bus.PartitionAltered: self._on_isr_change_reply,
            bus.ProducerIdBlock: lambda m, r, turn: producer_ids.on_block_response(m, turn),
            bus.Forwarded: lambda m, r, turn: forwards.on_response(
                m, memoryview(r.payload[0]) if r.payload else None, turn
            ),
            bus.AreYouThere: lambda m, r, turn: turn.send(r.source, bus.HereIAm(m.number)),
            bus.HereIAm: self._on_probe_response,
            bus.KafkaRequest: self.admission.on_bus_request,
            bus.KafkaResponse: bus_requests.on_response,
            bus.ShareRequest: self._on_share_state_request,
            bus.ShareResponse: bus_requests.on_response,
            monitoring.DescribeShares: self._describe_shares,
            monitoring.DescribeReplicas: self.status.describe_replicas,
            monitoring.DescribeConnections: self.status.describe_connections,
            monitoring.DescribeRequests: self.status.describe_requests,
            monitoring.ReadRequestLog: self.status.read_request_log,
            monitoring.DescribeReaders: self.status.describe_readers,
            monitoring.DescribeLags: self.status.describe_lags,
            monitoring.DescribeImage: self.status.describe_image,
            monitoring.Watch: self.status.add_watcher,
            bus.CompactionEnded: self.periodic_tasks.compactions.on_compactor_exit,
            snapshot_messages.Seal: self.periodic_tasks.roll_for_snapshot,
            clock_moves.MoveClock: self.periodic_tasks.on_clock_moved,
            log_cleanup.CleanUp: self.periodic_tasks.on_log_cleanup_request,
            bus.Announce: self._on_processes_announced,
            bus.Died: self._on_process_died,
            bus.Freeze: self._freeze_isrs,
            SetFaults: self._set_faults,
            bus.Stop: lambda m, r, turn: self.shutdown.begin(turn, controlled=m.controlled),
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
        self.checkpoints.load(has_lost_power=self._restart is RestartKind.LOSSY)
        previous_broker_epoch = self.checkpoints.read_previous_broker_epoch()
        self.replica_set.recover(turn, self._restart)
        self.channel.begin(turn, previous_broker_epoch)
        self.periodic_tasks.start_timers(turn)

    def handle(self, event: Event, turn: Turn) -> None:
        if not self.has_started:
            self.start(turn)
        kind = type(event)
        if self.state.is_closing and (
            self.shutdown.is_complete or kind in self.periodic_tasks.events
        ):
            # The logs are closed and must not change any more.
            return
        route = self._events.get(kind)
        if route is not None:
            route(event, turn)

    def require_authentication(
        self,
        random: Random,
        run_in_thread: Callable[[Any], None],
        token_keys: Callable[[], Any],
        salt_secret: str,
    ) -> None:
        """Serve only TCP clients that have authenticated. For the arguments see `Authenticator`."""
        from kcluster.core.broker.authentication import Authenticator, PasswordCheckJob  # noqa: PLC0415 - few clusters need it

        self.connections.gate_of = Authenticator(
            state=self.state,
            connections=self.connections,
            deadlines=self.deadlines,
            random=random,
            work=run_in_thread,
            serve=self.admission.serve_or_hold,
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
        compactions = self.periodic_tasks.compactions
        if compactions.swap is not None:
            compactions.on_writes_done(turn)
        if self.replica_set.moved or self.checkpoints.depending:
            self.replica_set.on_writes_done()
        if self.roles.deferred:
            self.roles.create_deferred_replicas(turn)

    def _advance_dirty_replicas(self, turn: Turn) -> None:
        """Move the positions and high watermarks, and respond to the requests that waited."""
        pending_work = self.pending_work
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
        for peer in self.outgoing.peers.values():
            if peer.queue:
                self.outgoing.push(peer, turn)
        pending_work = self.pending_work
        if pending_work.with_tail:
            for replica in pending_work.with_tail:
                if replica.leader is not None:
                    replica.leader.clear_cached_batches()
                if replica.log.written_end < replica.log.log_end_offset:
                    # A coordinator has appended records just now, because its previous record was
                    # committed. `after_writes` is called again after the write.
                    pending_work.mark_dirty(replica)
            pending_work.with_tail.clear()
        if self.incoming.to_ack or self.incoming.to_open:
            self.incoming.send_acks_and_opens(turn)
        if self.checkpoints.moved_starts:
            self.checkpoints.write_log_starts(turn)
        if self.roles.proposing:
            self.roles.send_isr_proposals(turn)

    def _continue_waiting_work(self, turn: Turn) -> None:
        """Serve the woken requests, and take the next step of a shutdown or a compaction."""
        pending_work = self.pending_work
        while pending_work.woken:
            woken = pending_work.woken
            pending_work.woken = {}
            for callback in woken:
                callback(turn)
        if self.context.request_faults is not None:
            self.context.request_faults.report_hits(turn)
        if self.state.is_closing:
            self.shutdown.advance_stage(turn)
            self.has_stopped = self.shutdown.is_complete
        compactions = self.periodic_tasks.compactions
        if compactions.swap is not None:
            compactions.advance_segment_swap(turn)

    def _advance_replication(self, replica: Replica, turn: Turn) -> None:
        """Process the completed writes of one replica. A leader advances its high watermark,
        responds to the requests that waited for it, and queues records for its followers. A
        follower queues an acknowledgement to its leader. A failed log is taken offline."""
        log = replica.log
        if log.failure:
            self.roles.take_offline(replica, turn, log.failure)
            return
        if log.syncs.is_flush_configured(turn.now_ms):
            log.syncs.flush(turn)
        elif log.syncs.unsynced_path and log.syncs.needs_flush(turn.now_ms):
            self._first_flushes.add(replica, partial(self._flush_if_needed, replica), turn)
        elif log.config.flush_ms < LONG_MAX:
            self.periodic_tasks.schedule_flush(replica, turn)
        leader = replica.leader
        if leader is None:
            if replica not in self.incoming.to_ack:
                self.incoming.queue_ack(replica)
            return
        position = log.acknowledgeable_end
        if position != leader.position:
            leader.set_own_end_offset(position, turn.now_ms)
            leader.waiting_for_write.complete_up_to(turn, position)
        before = log.high_watermark
        lag_max_ms = turn.add_own_waits(self.state.lag_max_ms)
        if leader.advance_high_watermark(turn.now_ms, lag_max_ms, self.peers):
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
        self.outgoing.queue_pushes(leader, turn)
        if len(leader.maximal_isr) < len(leader.replicas):
            self.roles.expand_isr(replica, turn)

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
        replica = self.replica_set.replica_of_path(path)
        if replica is not None and not replica.log.manifest.tolerate_failure(operation):
            self.roles.take_offline(replica, turn, cause)
        else:
            turn.trace(traces.Warned(cause))
        for tp in self.checkpoints.on_write_failed(path):
            if tp in self.state.replicas:
                self.roles.take_offline(self.state.replicas[tp], turn, cause)

    # --- clients --------------------------------------------------------------------------

    def _on_disconnect(self, event: ConnectionClosed, turn: Turn) -> None:
        connection = self.connections.on_disconnect(event.connection, turn.now_ms)
        if connection is None:
            self.connections.log_close(event.address, event.cause, turn)
        else:
            cause = connection.close_cause or event.cause
            self.connections.log_close(event.address, cause, turn, connection.client_id)
            self.admission.on_disconnect(connection)
            self.context.read_positions.on_disconnect(connection, turn.now_ms)
        if self.context.used_shares is not None:
            self.context.used_shares.on_disconnect(event.connection, turn)

    # --- share groups ---------------------------------------------------------------------

    def _on_share_state_request(
        self, message: bus.ShareRequest, received: MessageReceived, turn: Turn
    ) -> None:
        if received.payload and received.source in self.state.image.brokers:
            self.context.shares.states.on_share_request(message, received, turn)

    def _describe_shares(
        self, message: monitoring.DescribeShares, received: MessageReceived, turn: Turn
    ) -> None:
        shares = self.context.used_shares
        described = [] if shares is None else shares.describe(message.group, turn)
        turn.send(received.source, monitoring.Shares(message.request, described))

    # --- membership -----------------------------------------------------------------------

    def _dispatch_bus_message(self, event: MessageReceived, turn: Turn) -> None:
        route = self._messages.get(type(event.message))
        if route is None or not self.peers.is_from_running_process(event, turn):
            return
        route(event.message, event, turn)

    def _on_processes_announced(
        self, message: bus.Announce, received: MessageReceived, turn: Turn
    ) -> None:
        for process in message.processes:
            is_new = self.peers.record_start(process.id, process.incarnation)
            if is_new and process.id == COORDINATOR:
                if self.state.broker_epoch >= 0:
                    self.channel.send_heartbeat(turn)
                else:
                    self.channel.register(turn)

    def _on_process_died(self, message: bus.Died, received: MessageReceived, turn: Turn) -> None:
        """Handle the supervisor's report that another process has exited. The process may already
        have been restarted (REP-6)."""
        id = message.id
        incarnation = message.incarnation
        if id == self.state.broker_id or not self.peers.record_exit(id, incarnation):
            return
        if id == COORDINATOR:
            return
        self.context.bus_requests.on_broker_died(id, turn)
        peer = self.outgoing.peers.get(id)
        if peer is not None and peer.incarnation <= incarnation:
            self.outgoing.drop_peer(id)
        if not self.peers.has_restarted(id, incarnation):
            self.incoming.on_leader_died(id, turn)

    def _on_probe_response(
        self, message: bus.HereIAm, received: MessageReceived, turn: Turn
    ) -> None:
        self.context.other_brokers.on_probe_response(received.source, message.number)
        self.context.delayed_responses.send_ready(turn)

    def _on_registered(
        self, message: bus.Registered, received: MessageReceived, turn: Turn
    ) -> None:
        if self.metadata.on_registered(message, received, turn):
            self.on_registered()
            self._start_serving_if_ready(turn)

    def _on_metadata_delta(
        self, message: bus.MetadataDelta, received: MessageReceived, turn: Turn
    ) -> None:
        if self.metadata.on_delta(message, received, turn):
            self._start_serving_if_ready(turn)

    def _on_register_refused(
        self, message: bus.RegisterRefused, received: MessageReceived, turn: Turn
    ) -> None:
        if message.incarnation == self.state.incarnation and self.state.broker_epoch < 0:
            self.channel.on_register_refused(message.reason, turn)

    def _on_heartbeat_reply(
        self, message: bus.HeartbeatReply, received: MessageReceived, turn: Turn
    ) -> None:
        self.channel.on_heartbeat_reply(message, turn)
        self.context.forwards.resend_pending(turn, received.source_epoch)
        self._start_serving_if_ready(turn)
        self.shutdown.close_logs_if_approved(turn)

    def _on_process_stall(self, event: ProcessStalled, turn: Turn) -> None:
        text = f"the process stood still for {event.gap_ms} ms"
        turn.trace(traces.Warned(text, traces.WarningKind.PROCESS_STOOD_STILL))
        self.channel.on_process_stall(turn)
        self.groups.sessions.on_stall(turn, event.gap_ms)

    def _start_serving_if_ready(self, turn: Turn) -> None:
        """Start serving clients once this broker is unfenced and has all metadata. After its
        process has stalled, resume serving when the controller has confirmed that the broker is
        still registered."""
        state = self.state
        registration = state.image.brokers.get(state.broker_id)
        is_registered = registration is not None and registration.broker_epoch == state.broker_epoch
        if not state.is_ready and is_registered and state.image.is_alive(state.broker_id):
            state.is_ready = True
            turn.send(SUPERVISOR, bus.Ready(state.broker_id, state.incarnation))
        if state.may_serve:
            self.admission.serve_early_requests(turn)

    def _freeze_isrs(self, message: bus.Freeze, received: MessageReceived, turn: Turn) -> None:
        self.state.is_frozen = True

    def _set_faults(self, message: SetFaults, received: MessageReceived, turn: Turn) -> None:
        faults = {
            number: fault
            for number, fault in message.faults.items()
            if isinstance(fault, RequestFault)
        }
        self.connections.has_client_fault = ClientFault in map(type, message.faults.values())
        request_faults = self.context.request_faults
        if request_faults is None and faults:
            from kcluster.core.broker.request_faults import (  # noqa: PLC0415 - rarely needed
                RequestFaults,
            )

            request_faults = RequestFaults(
                _state=self.state,
                _peers=self.context.peers,
                _deadlines=self.deadlines,
                _random=self._random,
                _first_batches=self.context.refused_first_batches,
                _sessions=self.context.fetch_sessions,
                _postpone=self.admission.postpone,
            )
        self.context.request_faults = request_faults if faults else None
        if request_faults is not None:
            request_faults.set_faults(faults, turn)

    # --- replication ----------------------------------------------------------------------

    def _update_coordinator_roles(self, replica: Replica, turn: Turn) -> None:
        """Handle a change of a replica's role. Load or unload its coordinator shard if it belongs
        to an internal topic, and close the share-partitions of its previous leadership."""
        self.groups.on_role_change(replica, turn)
        self.transactions.on_role_change(replica, turn)
        if self.context.used_shares is not None or replica.tp.topic == SHARE_STATE_TOPIC:
            self.context.shares.on_role_change(replica, turn)

    def _on_leader_lacks_records(
        self, replica: Replica, turn: Turn, entry: bus.DivergeEntry
    ) -> None:
        self.roles.on_leader_lacks_records(replica, turn, entry)

    def _on_diverge(self, message: bus.Diverge, received: MessageReceived, turn: Turn) -> None:
        for entry in message.entries:
            replica = self.incoming.stop_repeating_open(received.source, entry.stream)
            if replica is not None:
                truncate = partial(self.incoming.on_diverge, received.source, [entry])
                self.log_portions.add(replica, truncate, turn)

    def _on_follower_ack(self, message: bus.Ack, received: MessageReceived, turn: Turn) -> None:
        moved = self.outgoing.on_ack(received.source, received.source_epoch, message.entries, turn)
        for replica in moved:
            self.pending_work.mark_dirty(replica)

    def _on_isr_change_reply(
        self, message: bus.PartitionAltered, _: MessageReceived, turn: Turn
    ) -> None:
        for replica in self.channel.on_isr_change_reply(message, turn):
            self.pending_work.mark_dirty(replica)

    def _on_log_synced(self, event: SyncCompleted, turn: Turn) -> None:
        replica = self.replica_set.on_synced(event, turn)
        if replica is not None:
            self.pending_work.mark_dirty(replica)
        self.shutdown.on_synced(event)


def _warn_refused_records(replica: Replica, turn: Turn, cause: str) -> None:
    text = f"{replica.tp}: refused records from its leader: {cause}"
    turn.trace(traces.Warned.about(replica.tp, text, traces.WarningKind.RECORDS_REFUSED))
