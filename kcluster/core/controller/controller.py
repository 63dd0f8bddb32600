"""The state machine of the controller: receives messages, decides, and responds.

    message --> decision: records --replay--> image (the next decision sees it)
                             |
                             v append              SyncCompleted
                       metadata log  ------------------------------> committed
                                                                        |
      metadata changes to the brokers, then the responses that waited <---'

A response is sent only when the records that it depends on are on disk (REP-7). To ensure that, the
controller notes the end of the metadata log when it makes the response. The response waits until
the log is committed up to that end. So a response may also wait for records of other decisions.

This file routes messages and timers. `brokers.py`, `partitions.py` and `apis/` make the
decisions, and `outbox.py` sends the results.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from random import Random

import msgspec

from kcluster.basics.partitions import topic_id_text
from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.config import Settings
from kcluster.core.controller.apis import decide_request
from kcluster.core.controller.brokers import BrokerSession, BrokerSessions
from kcluster.core.controller.decision import MetadataDecision
from kcluster.core.controller.outbox import ApplyWaitTimer, ControllerOutbox
from kcluster.core.controller.partitions import PartitionControl
from kcluster.core.controller.topics import DecisionContext, check_case_collisions
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import BROKER_RESOURCE, ClusterImage
from kcluster.core.metadata.metadata_log import MetadataLog
from kcluster.core.metadata.response_cache import ResponseCache
from kcluster.core.state_watchers import Watchers, WatchersDue
from kcluster.core.traces import ClockAdvanced, Warned
from kcluster.core.turn import (
    ConnectionClosed,
    Delete,
    DiskOperation,
    Event,
    Files,
    MessageReceived,
    ProcessStalled,
    Request,
    SyncCompleted,
    Timer,
    Turn,
)
from kcluster.errors import ApiError, DiskError, ErrorCode, errno_name
from kcluster.wire.apis import ALTER_PARTITION_REASSIGNMENTS, ELECT_LEADERS
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus
from kcluster.wire.bus.clock_moves import ClockMoved, MoveClock

START_WAIT_MS = 200
"""How long the first elections wait for all expected brokers, after the first broker has been heard
from (REP-8)."""

LEADERS_RETURN_FACTOR = 2
LEADERS_RETURN_LEAST_MS = 2_000
LEADERS_RETURN_MOST_MS = 30_000
"""When a preferred leader is in sync again, it becomes the leader after twice the time that it was
down, within these bounds.

Its clients must be able to connect to it by then. They back off exponentially, so they may wait for
about as long as the broker was down, and librdkafka neither reads nor writes the broker's
partitions meanwhile. The current leader can serve them until then."""


class SessionTimer(Timer):
    """Fires when a broker's session may have expired."""


class StartupWaitTimer(Timer):
    """Fires when the controller should stop waiting for the expected brokers and elect leaders."""


class LeaderRebalanceTimer(Timer, msgspec.Struct, eq=False):
    """Fires when preferred leaders should become the leaders again. If `is_periodic`, the next
    periodic timer is started when this one fires."""

    is_periodic: bool


class ControllerCore:
    """The controller's state machine, which turns messages and timers into metadata records.

    `expected_brokers` are the ids of the brokers that a start waits for, for at most
    `START_WAIT_MS`. `cluster_id` replaces the id of the cluster; when it is empty, the cluster
    keeps its id. `ignores_case` says whether the file system of the brokers ignores case.
    `applied_offset` is how far any broker has applied the metadata; the controller refuses to start
    with less."""

    def __init__(
        self,
        incarnation: int,
        files: Files,
        settings: Settings,
        random: Random,
        expected_brokers: Sequence[int] = (),
        cluster_id: str = "",
        *,
        ignores_case: bool = False,
        applied_offset: int = 0,
    ) -> None:
        self.incarnation = incarnation
        self.settings = Settings(settings.static)
        """The controller's own copy of the settings. In this copy, the metadata's settings for all
        brokers take precedence."""
        self.random = random
        self.log = MetadataLog(files, incarnation)
        self.image = ClusterImage()
        """The metadata with all decisions. `log.image` has only what is committed."""
        self.expected_brokers = tuple(expected_brokers)
        self._wanted_id = cluster_id
        self._ignores_case = ignores_case
        self._applied_offset = applied_offset
        self.first_users: Callable[[ClusterImage], list[r.Record]] | None = None
        """Returns the records of users that the cluster needs and does not have yet."""
        self.is_frozen = False
        self.is_stopping = False
        self._is_loaded = False
        self._is_ready = False
        self._has_start_timer = False
        self._session_timer_ms = -1
        """When the running session timer is due; -1 when none is running."""
        self._watchers = Watchers()
        self._watched_offset = -1
        """The end of the metadata that was last sent to watchers."""
        self._rebalance_ms: int | None = None
        """When preferred leaders that have returned to an ISR get their leaderships back; None when
        no return is scheduled."""

    @property
    def has_stopped(self) -> bool:
        """Whether the process may exit: it was told to stop, and all records are on disk."""
        return self.is_stopping and self.log.committed_offset == self.log.end_offset

    # --- events -----------------------------------------------------------------------------

    def handle(self, event: Event, turn: Turn) -> None:
        self._load_metadata_once(turn)
        match event:
            case MessageReceived():
                self._dispatch_message(event, turn)
            case SyncCompleted():
                self.log.on_synced(turn, event)
            case SessionTimer():
                self._session_timer_ms = -1
                self._expire_sessions(turn)
            case StartupWaitTimer():
                self._finish_startup(turn)
            case ApplyWaitTimer():
                pass  # `outbox.publish` checks the deadlines at the end of each turn
            case LeaderRebalanceTimer():
                self._rebalance_leaders(turn, event.is_periodic)
            case WatchersDue():
                self._update_watchers(turn)
            case ProcessStalled():
                self.brokers.renew_all_sessions(turn.now_ms)
            case Request() | ConnectionClosed() | Timer():
                pass  # no Kafka clients here

    def after_writes(self, turn: Turn) -> None:
        self._load_metadata_once(turn)
        self.log.start_sync(turn)
        if self.outbox.send_committed(turn):
            self.log.snapshot_if_due(turn)
        if not self._is_ready and 0 < self.log.committed_offset == self.log.end_offset:
            self._is_ready = True
            turn.send(SUPERVISOR, bus.Ready(COORDINATOR, self.incarnation))
        self._arm_session_timer(turn)

    def on_disk_failure(self, turn: Turn, operation: DiskOperation, errno: int) -> None:
        if isinstance(operation, Delete):
            turn.trace(Warned(f"{operation.path} could not be deleted: {errno_name(errno)}"))
            return
        raise DiskError(errno, repr(operation)[:200], "metadata log:")

    # --- loading ----------------------------------------------------------------------------

    def _load_metadata_once(self, turn: Turn) -> None:
        """Load the metadata log in the first turn, even when that turn has no event. In a new
        cluster, write the first record."""
        if self._is_loaded:
            return
        self._is_loaded = True
        self.image = self.log.load(turn, self._applied_offset)
        if self._ignores_case:
            check_case_collisions(self.image)
        self.settings.dynamic = dict(self.image.config_overrides(BROKER_RESOURCE, ""))
        self.partitions = PartitionControl(self.image, self.settings)
        self.brokers = BrokerSessions(
            self.image, self.partitions, self.settings, self.expected_brokers
        )
        self.brokers.restore_sessions(turn.now_ms, self.log.end_offset)
        self.outbox = ControllerOutbox(self.log, self.image, self.brokers)
        with self._decision_scope(turn) as decision:
            if not self.image.cluster_id or self._wanted_id not in ("", self.image.cluster_id):
                # A cluster id has the same format as a topic id.
                id = topic_id_text(self.random.randbytes(16))
                decision.add(r.ClusterCreated(self._wanted_id or id))
            if self.first_users is not None:
                for record in self.first_users(self.image):
                    decision.add(record)
        self._arm_imbalance_timer(turn)

    # --- decide and commit --------------------------------------------------------------------

    @contextmanager
    def _decision_scope(self, turn: Turn) -> Iterator[MetadataDecision]:
        """Yield a new decision, and append it to the metadata log if the block ends without an
        exception."""
        decision = self._new_decision(turn)
        yield decision
        self._append_decision(turn, decision)

    def _new_decision(self, turn: Turn) -> MetadataDecision:
        return MetadataDecision(self.image, turn, self.log.end_offset)

    def _append_decision(self, turn: Turn, decision: MetadataDecision) -> None:
        if decision.records:
            self.log.append(turn, decision.records)
        turn.traces.extend(decision.traces)

    # --- messages -----------------------------------------------------------------------------

    def _dispatch_message(self, event: MessageReceived, turn: Turn) -> None:
        message = event.message
        match message:
            case bus.Register():
                self._handle_register(event, message, turn)
            case bus.Heartbeat():
                self._handle_heartbeat(event, message, turn)
            case bus.StillRunning(broker_epoch):
                session = self.brokers.find_session(event.source, event.source_epoch, broker_epoch)
                if session is not None:
                    self.brokers.extend_session(session, turn.now_ms)
            case bus.AlterPartition():
                self._alter_partition(event, message, turn)
            case bus.AllocateProducerIds():
                self._allocate_producer_ids(event, message, turn)
            case bus.Forward():
                self._handle_forwarded(event, message, turn)
            case bus.LogDirFailed():
                self._on_log_dir_failed(event, message, turn)
            case bus.RecordsMissing():
                self._on_records_missing(event, message, turn)
            case bus.Died() if message.id != COORDINATOR:
                self._on_broker_died(message, turn)
            case bus.Announce():
                self._on_process_states(message, turn)
            case MoveClock():
                self._move_clock(event, message, turn)
            case bus.Freeze():
                self.is_frozen = True
            case bus.Stop():
                self.is_stopping = True
            case monitoring.DescribeImage():
                self.outbox.queue_response(event.source, monitoring.Image(message.request, -1))
            case monitoring.Watch():
                if self._watchers.start_or_renew(event.source, message, turn):
                    self._respond_with_image(event.source)
            case _:
                pass  # not for a controller; the sender repeats it or gives up

    def _update_watchers(self, turn: Turn) -> None:
        """Send the metadata to all watchers if it has changed. It is sent completely, because it is
        small and rarely changes."""
        sources = self._watchers.expire_and_list(turn)
        if self._watched_offset != self.log.committed_offset:
            self._watched_offset = self.log.committed_offset
            for source in sources:
                self._respond_with_image(source)

    def _respond_with_image(self, source: int) -> None:
        request, number = self._watchers.next_message_number(source)
        self.outbox.queue_response(source, monitoring.Image(request, -1, number))

    def _handle_register(self, event: MessageReceived, message: bus.Register, turn: Turn) -> None:
        incarnation = message.incarnation
        if (event.source, event.source_epoch) != (message.broker_id, incarnation):
            return
        if self.is_frozen or self.brokers.is_dead(message.broker_id, incarnation):
            return
        reason = self.brokers.registration_error(message)
        if reason:
            self.outbox.queue_response(event.source, bus.RegisterRefused(incarnation, reason))
            return
        with self._decision_scope(turn) as decision:
            self.brokers.register(decision, message)
        session = self.brokers.sessions[message.broker_id]
        self.outbox.queue_response(
            event.source, bus.Registered(incarnation, session.broker_epoch, -1)
        )
        self._maybe_finish_startup(turn)

    def _handle_heartbeat(self, event: MessageReceived, message: bus.Heartbeat, turn: Turn) -> None:
        session = self.brokers.find_session(event.source, event.source_epoch, message.broker_epoch)
        if session is None or message.metadata_offset > self.log.end_offset:
            unknown = bus.HeartbeatReply(
                message.broker_epoch, message.nonce, is_fenced=True, unknown_epoch=True
            )
            self.outbox.queue_response(event.source, unknown)
            return
        if self.is_frozen:
            is_fenced = not self.image.is_alive(event.source)
            reply = bus.HeartbeatReply(
                session.broker_epoch, message.nonce, is_fenced, may_shut_down=message.wants_shutdown
            )
            self.outbox.queue_response(event.source, reply)
            return
        with self._decision_scope(turn) as decision:
            self.brokers.handle_heartbeat(decision, session, message)
        lacks_log_ends = session.broker_id in self.partitions.brokers_without_log_ends()
        must_report = lacks_log_ends and self.image.is_alive(session.broker_id)
        self._reply_to_heartbeat(session, must_report)
        for waiting in self.brokers.sessions_ready_to_stop():
            self._reply_to_heartbeat(waiting, needs_log_ends=False)
        self.outbox.send_missing_metadata(session, message, turn)
        self._maybe_finish_startup(turn)

    def _reply_to_heartbeat(self, session: BrokerSession, needs_log_ends: bool) -> None:
        """Respond to a broker's heartbeat. With `needs_log_ends`, the broker is told to register
        again: it keeps its broker epoch, and reports the ends of its logs."""
        may_shut_down = self.brokers.may_shut_down(session)
        session.was_told_to_stop = may_shut_down
        is_fenced = not self.image.is_alive(session.broker_id)
        reply = bus.HeartbeatReply(
            session.broker_epoch,
            session.nonce,
            is_fenced,
            may_shut_down,
            unknown_epoch=needs_log_ends,
        )
        self.outbox.queue_response(session.broker_id, reply)

    def _alter_partition(
        self, event: MessageReceived, message: bus.AlterPartition, turn: Turn
    ) -> None:
        session = self.brokers.find_session(event.source, event.source_epoch, message.broker_epoch)
        is_stale = session is None or not self.image.is_alive(event.source)
        if session is None or is_stale or self.is_frozen:
            error = ErrorCode.STALE_BROKER_EPOCH if is_stale else ErrorCode.OPERATION_NOT_ATTEMPTED
            self.outbox.queue_response(
                event.source, bus.PartitionAltered(message.request, [], error)
            )
            return
        if message.request <= session.last_alter:
            return
        session.last_alter = message.request
        with self._decision_scope(turn) as decision:
            outcomes = self.partitions.alter_isrs(decision, event.source, message.changes)
        self.outbox.queue_response(event.source, bus.PartitionAltered(message.request, outcomes))
        # Kafka gives leaderships back only at its periodic check.
        if self.partitions.returned and not self.settings.like_kafka:
            outage_ms = max(map(self.brokers.last_outage_ms, self.partitions.returned))
            self.partitions.returned.clear()
            self._schedule_leader_return(turn, outage_ms)

    def _allocate_producer_ids(
        self, event: MessageReceived, message: bus.AllocateProducerIds, turn: Turn
    ) -> None:
        session = self.brokers.find_session(event.source, event.source_epoch, message.broker_epoch)
        if session is None:
            stale = bus.ProducerIdBlock(message.request, 0, 0, ErrorCode.STALE_BROKER_EPOCH)
            self.outbox.queue_response(event.source, stale)
            return
        first = self.image.next_producer_id
        with self._decision_scope(turn) as decision:
            decision.add(r.ProducerIdsAllocated(first + r.PRODUCER_ID_BLOCK))
        block = bus.ProducerIdBlock(message.request, first, r.PRODUCER_ID_BLOCK)
        self.outbox.queue_response(event.source, block)

    def _handle_forwarded(self, event: MessageReceived, message: bus.Forward, turn: Turn) -> None:
        number = message.correlation
        responses = self.image.responses.get(event.source, ResponseCache())
        if responses.is_stale_request(event.source_epoch, number):
            return
        response = responses.response(event.source_epoch, number)
        if response is not None:
            # The broker repeats the request, so the response may have been lost.
            self.outbox.queue_response(event.source, bus.Forwarded(number), [response])
            return
        if self.is_frozen and message.api_key in (ELECT_LEADERS, ALTER_PARTITION_REASSIGNMENTS):
            # There are no elections while the cluster stops (REP-8).
            refused = bus.Forwarded(number, ErrorCode.OPERATION_NOT_ATTEMPTED)
            self.outbox.queue_response(event.source, refused)
            return
        decision = self._new_decision(turn)
        context = DecisionContext(
            decision=decision,
            brokers=self.brokers,
            partitions=self.partitions,
            log=self.log,
            settings=self.settings,
            random=self.random,
            ignores_case=self._ignores_case,
        )
        body = b"".join(event.payload)
        try:
            response = decide_request(context, message.api_key, message.api_version, body)
        except ApiError as error:
            self.outbox.queue_response(event.source, bus.Forwarded(number, error.code))
            return
        responded = r.RequestAnswered(
            event.source, event.source_epoch, number, message.first_open, response
        )
        if decision.records:
            decision.add(responded)
        else:
            # Without a change, a later incarnation of the controller may decide anew.
            self.image.replay(responded)
        self._append_decision(turn, decision)
        self.outbox.queue_response(event.source, bus.Forwarded(number), [response])

    def _on_log_dir_failed(
        self, event: MessageReceived, message: bus.LogDirFailed, turn: Turn
    ) -> None:
        session = self.brokers.find_session(event.source, event.source_epoch, message.broker_epoch)
        if session is None or self.is_frozen:
            return
        with self._decision_scope(turn) as decision:
            self.partitions.on_log_dir_failed(decision, event.source, message.partitions)

    def _on_records_missing(
        self, event: MessageReceived, message: bus.RecordsMissing, turn: Turn
    ) -> None:
        session = self.brokers.find_session(event.source, event.source_epoch, message.broker_epoch)
        if session is None or self.is_frozen:
            return
        with self._decision_scope(turn) as decision:
            self.partitions.on_records_missing(decision, event.source, message)

    def _on_broker_died(self, message: bus.Died, turn: Turn) -> None:
        if self.is_frozen:
            return
        with self._decision_scope(turn) as decision:
            self.brokers.on_process_exit(decision, message.id, message.incarnation)

    def _on_process_states(self, message: bus.Announce, turn: Turn) -> None:
        if self.is_frozen:
            return
        with self._decision_scope(turn) as decision:
            self.brokers.fence_exited_brokers(decision, message.processes)
        if any(session.is_confirmed for session in self.brokers.sessions.values()):
            self._maybe_finish_startup(turn)

    def _move_clock(self, event: MessageReceived, message: MoveClock, turn: Turn) -> None:
        """Record a jump of the cluster's clock in the metadata. The controller itself keeps the
        real time, because nothing that it does depends on the cluster's clock."""
        by_ms = message.ahead_ms - self.image.clock.ahead_ms
        if by_ms > 0:
            with self._decision_scope(turn) as decision:
                decision.add(r.ClockAdvanced(turn.real_ms, by_ms))
                decision.add_trace(ClockAdvanced(by_ms, message.ahead_ms))
        self.outbox.queue_response(
            event.source, ClockMoved(message.number, self.image.clock.ahead_ms)
        )

    # --- time -----------------------------------------------------------------------------------

    def _maybe_finish_startup(self, turn: Turn) -> None:
        """Finish the cluster's startup if all expected brokers have registered. Otherwise start the
        timer that limits the wait for them, unless it is running already."""
        if not self.partitions.is_starting:
            return
        if self.brokers.have_brokers_started():
            self._finish_startup(turn)
        elif not self._has_start_timer:
            self._has_start_timer = True
            turn.set_timer(START_WAIT_MS, StartupWaitTimer())

    def _finish_startup(self, turn: Turn) -> None:
        if self.partitions.is_starting and not self.is_frozen:
            with self._decision_scope(turn) as decision:
                self.brokers.finish_startup(decision)
            # An election waits for these log ends, so they are requested before the next heartbeat.
            for id in sorted(self.partitions.comparison.unreported()):
                if id in self.brokers.sessions:
                    self._reply_to_heartbeat(self.brokers.sessions[id], needs_log_ends=True)

    def _expire_sessions(self, turn: Turn) -> None:
        if self.is_frozen:
            return
        with self._decision_scope(turn) as decision:
            self.brokers.expire_sessions(decision)

    def _arm_session_timer(self, turn: Turn) -> None:
        deadline = self.brokers.next_deadline()
        if deadline is not None and self._session_timer_ms < 0 and not self.is_frozen:
            self._session_timer_ms = deadline
            turn.set_timer(max(deadline - turn.now_ms, 0), SessionTimer())

    def _arm_imbalance_timer(self, turn: Turn) -> None:
        seconds = self.settings.int("leader.imbalance.check.interval.seconds")
        turn.set_timer(seconds * 1000, LeaderRebalanceTimer(True))

    def _schedule_leader_return(self, turn: Turn, outage_ms: int) -> None:
        wait_ms = max(LEADERS_RETURN_FACTOR * outage_ms, LEADERS_RETURN_LEAST_MS)
        wait_ms = min(wait_ms, LEADERS_RETURN_MOST_MS)
        due_ms = turn.now_ms + wait_ms
        if self._rebalance_ms is None:
            turn.set_timer(wait_ms, LeaderRebalanceTimer(False))
        self._rebalance_ms = max(due_ms, self._rebalance_ms or due_ms)

    def _rebalance_leaders(self, turn: Turn, is_periodic: bool) -> None:
        if is_periodic:
            self._arm_imbalance_timer(turn)
        elif self._rebalance_ms is not None and turn.now_ms < self._rebalance_ms:
            # Another preferred leader has come back since, and needs more time.
            turn.set_timer(self._rebalance_ms - turn.now_ms, LeaderRebalanceTimer(False))
            return
        else:
            self._rebalance_ms = None
        if self.is_frozen or not self.settings.bool("auto.leader.rebalance.enable"):
            return
        with self._decision_scope(turn) as decision:
            self.partitions.rebalance_leaders(decision, coordinators_too=is_periodic)
