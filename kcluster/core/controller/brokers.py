"""Registration, heartbeats, fencing and controlled shutdown of brokers.

                 Register               Heartbeat: has applied the metadata that fenced it
    (unknown) -------------> fenced -------------------------------------------------> unfenced
                               ^                                                          |
                               |  session expired, process exited, or new incarnation     |
                               +----------------------------------------------------------+

The metadata has the lasting state of a broker (`BrokerImage`). A `BrokerSession` has the state that
only this incarnation of the controller needs: deadlines, how far the broker has applied the
metadata, and what was sent to it. When the controller starts, it gives each unfenced broker a full
session (REP-6).

The broker epoch is the offset of the registration record (KIP-631), so it rises with every
incarnation. A notice that a process has exited names its incarnation, and does not affect later
ones. When a process exits without such a notice (a *silent end*), the session expires, and only
then may the next incarnation register.

Based on KIP-631 (broker lifecycle), KIP-841 (fencing and ISR) and KIP-966 (lossy restarts).
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

import msgspec

from kcluster.basics.addresses import format_address
from kcluster.basics.restart_kind import RestartKind
from kcluster.config import Settings
from kcluster.core.controller.decision import MetadataDecision
from kcluster.core.controller.partitions import PartitionControl
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.traces import BrokerFenced, BrokerRegistered, BrokerUnfenced, ControllerCause
from kcluster.wire.bus.servers import ALIVE_STATES, Heartbeat, ProcessState, Register


class BrokerSession(msgspec.Struct, kw_only=True):
    """What this controller knows of one broker. All offsets are exclusive ends in the metadata
    log."""

    broker_id: int
    incarnation: int
    broker_epoch: int
    deadline_ms: int
    """The time (monotonic) at which the broker is fenced."""
    unfence_offset: int
    """How far the broker must have applied the metadata before it is unfenced. That includes its
    registration, and the records that fenced it, so that it knows which partitions it lost."""
    applied: int = -1
    """How far the broker has applied the metadata, according to its last heartbeat."""
    sent: int = -1
    """How much metadata was sent to the broker; -1 until it has received the complete metadata."""
    sent_ms: int = 0
    is_confirmed: bool = False
    """Whether this controller knows that the broker is running, from the broker itself or from the
    supervisor."""
    is_silent: bool = False
    """Whether the session has expired. Nothing is sent to the broker until it sends a message."""
    shutdown_offset: int = -1
    """The end offset of the metadata records that moved the broker's leaderships away; -1 if the
    broker has not asked to shut down."""
    has_old_files: bool = False
    """Whether the broker has registered with files from an earlier run than its last one."""
    was_told_to_stop: bool = False
    nonce: int = 0
    """The number of its last heartbeat."""
    last_alter: int = -1
    """The highest request number of its AlterPartition messages. Repeated and older ones are
    ignored: the broker may have received a refusal and withdrawn the change."""


class BrokerSessions:
    def __init__(
        self,
        image: ClusterImage,
        partitions: PartitionControl,
        settings: Settings,
        expected: Sequence[int],
    ) -> None:
        self.image = image
        self.partitions = partitions
        self.session_timeout_ms = settings.int("broker.session.timeout.ms")
        is_periodic = settings.like_kafka is not None and settings.like_kafka >= (4, 0)
        self._check_ms = self.session_timeout_ms // 8 if is_periodic else 1
        """Sessions end at a multiple of this time. Kafka checks them eight times in a session, from
        4.0 on (`QuorumController.maybeFenceStaleBrokerPeriodNs`)."""
        self.sessions: dict[int, BrokerSession] = {}
        self.expected = tuple(sorted(expected))
        """The brokers that a start of the cluster waits for."""
        self._dead: dict[int, int] = {}
        """The highest incarnation of each broker that is known to have exited."""
        self._announced: dict[int, ProcessState] = {}
        """The state of each process, as the supervisor last reported it."""
        self._loaded_ms = 0
        self._fenced_ms: dict[int, int] = {}
        """When each broker was last fenced. For a broker whose process exited without a notice, the
        value is the time of its last heartbeat."""
        self._outages_ms: dict[int, int] = {}
        """The duration of each broker's last outage."""
        partitions.is_expected = self._is_running_or_starting
        partitions.comparison.is_process_starting = self._is_process_starting

    # --- start ----------------------------------------------------------------------------

    def restore_sessions(self, now_ms: int, end_offset: int) -> None:
        """Give each registered broker a session after the metadata was loaded. The brokers are
        assumed to have the metadata up to `end_offset`; their heartbeats show if they do not."""
        self._loaded_ms = now_ms
        for id, broker in sorted(self.image.brokers.items()):
            self.sessions[id] = BrokerSession(
                broker_id=id,
                incarnation=broker.incarnation,
                broker_epoch=broker.broker_epoch,
                deadline_ms=now_ms + self.session_timeout_ms,
                unfence_offset=end_offset if broker.is_fenced else broker.broker_epoch + 1,
                sent=end_offset,
                is_silent=broker.is_fenced,
            )

    def renew_all_sessions(self, now_ms: int) -> None:
        """Give all brokers a full session, because this process was stalled and could not receive
        their heartbeats."""
        for session in self.sessions.values():
            session.deadline_ms = now_ms + self.session_timeout_ms

    def have_brokers_started(self) -> bool:
        """Whether each expected broker is unfenced, or its process is known to have exited."""
        return all(self._is_confirmed_alive(id) or self._has_exited(id) for id in self.expected)

    def _is_confirmed_alive(self, id: int) -> bool:
        session = self.sessions.get(id)
        return self.image.is_alive(id) and session is not None and session.is_confirmed

    def _has_exited(self, id: int) -> bool:
        process = self._announced.get(id)
        return process is not None and process.state not in ALIVE_STATES

    def _is_running_or_starting(self, id: int) -> bool:
        """Whether the broker is running or starting, according to the supervisor or to its own
        messages. The broker's messages may arrive before the supervisor's notice."""
        process = self._announced.get(id)
        session = self.sessions.get(id)
        has_session = session is not None and not session.is_silent
        return has_session or (process is not None and process.state in ALIVE_STATES)

    def _is_process_starting(self, id: int) -> bool:
        """Whether a fenced broker may be about to return. The supervisor's notice may be late."""
        session = self.sessions.get(id)
        if session is not None and not session.is_silent and session.shutdown_offset < 0:
            return True
        process = self._announced.get(id)
        if process is None:
            return id in self.expected and id not in self._dead
        return process.state == "starting"

    def finish_startup(self, decision: MetadataDecision) -> None:
        """End the start of the cluster: elect leaders, then move leaderships away from brokers that
        have asked to shut down meanwhile."""
        self.partitions.finish_startup(decision)
        for _, session in sorted(self.sessions.items()):
            if session.shutdown_offset >= 0:
                self._prepare_shutdown(decision, session)

    # --- registration ---------------------------------------------------------------------

    def registration_error(self, message: Register) -> str:
        """Return why a broker's registration is refused, or an empty string if it is accepted."""
        if message.broker_id < 0:
            return f"{message.broker_id} is not a valid broker id: ids cannot be negative"
        registration = self.image.brokers.get(message.broker_id)
        if registration is not None and message.incarnation < registration.incarnation:
            return (
                f"broker {message.broker_id} is already registered with incarnation "
                f"{registration.incarnation}, which is later than {message.incarnation}"
            )
        is_successor = registration is not None and message.incarnation > registration.incarnation
        if is_successor and message.follows_silent_end and self.image.is_alive(message.broker_id):
            # Kafka's ClusterControlManager.registerBroker refuses while the old session is valid.
            return "the session of its last process has not ended (DUPLICATE_BROKER_REGISTRATION)"
        for broker in self.image.alive_brokers():
            is_other = broker.id != message.broker_id
            if is_other and (broker.host, broker.port) == (message.host, message.port):
                where = format_address(message.host, message.port)
                return f"broker {broker.id} already uses the address {where}"
        return ""

    def is_dead(self, broker_id: int, incarnation: int) -> bool:
        return incarnation <= self._dead.get(broker_id, -1)

    def register(self, decision: MetadataDecision, message: Register) -> None:
        """Register a new incarnation of a broker, or the same one again. `registration_error` must
        have returned an empty string, and the incarnation must not be dead."""
        id = message.broker_id
        registration = self.image.brokers.get(id)
        if registration is not None and registration.incarnation == message.incarnation:
            # The first response was lost, or the controller needs the ends of its logs. The broker
            # keeps its epoch.
            self._renew_session(self.sessions[id], decision.now_ms)
            self.partitions.record_log_ends(id, message.logs)
            self.partitions.elect_missing_leaders(decision)
            return
        if registration is not None and not registration.is_fenced:
            self.fence(decision, [id], ControllerCause.BROKER_RESTARTED)
        if message.follows_silent_end and id in self._fenced_ms:
            self._fenced_ms[id] -= self.session_timeout_ms
        broker_epoch = decision.next_offset
        location = message.host, message.port, message.endpoint, message.rack
        decision.add(r.BrokerRegistered(id, broker_epoch, message.incarnation, *location))
        decision.add_trace(BrokerRegistered(id, broker_epoch, str(message.restart)))
        self.partitions.on_broker_registered(id, message.logs)
        # KIP-966: a clean shutdown counts only if it has ended the broker's last registration.
        has_old_files = (
            registration is not None
            and message.restart == RestartKind.CLEAN
            and message.previous_broker_epoch not in (-1, registration.broker_epoch)
        )
        self.partitions.on_data_lost(
            decision,
            id,
            all_partitions=message.restart == RestartKind.LOSSY or has_old_files,
            cause=ControllerCause.OLD_FILES if has_old_files else ControllerCause.RECORDS_LOST,
        )
        self.sessions[id] = BrokerSession(
            broker_id=id,
            incarnation=message.incarnation,
            broker_epoch=broker_epoch,
            deadline_ms=decision.now_ms + self.session_timeout_ms,
            unfence_offset=decision.next_offset,
            is_confirmed=True,
            has_old_files=has_old_files,
        )

    # --- heartbeat ------------------------------------------------------------------------

    def find_session(
        self, source: int, source_epoch: int, broker_epoch: int
    ) -> BrokerSession | None:
        """Return the session of the broker that sent a message, or None when its incarnation or its
        broker epoch is not the current one."""
        session = self.sessions.get(source)
        if session is None or session.incarnation != source_epoch:
            return None
        return session if session.broker_epoch == broker_epoch else None

    def handle_heartbeat(
        self, decision: MetadataDecision, session: BrokerSession, message: Heartbeat
    ) -> None:
        self._renew_session(session, decision.now_ms)
        session.applied = message.metadata_offset
        session.nonce = message.nonce
        broker = self.image.brokers[session.broker_id]
        if message.wants_shutdown:
            self._prepare_shutdown(decision, session)
        elif broker.is_fenced and session.applied >= session.unfence_offset:
            decision.add(r.BrokerUnfenced(broker.id, broker.broker_epoch))
            decision.add_trace(BrokerUnfenced(broker.id, broker.broker_epoch))
            fenced_ms = self._fenced_ms.get(broker.id, self._loaded_ms)
            self._outages_ms[broker.id] = decision.now_ms - fenced_ms
            self.partitions.elect_missing_leaders(decision)
        self.partitions.end_overdue_waits(decision)

    def extend_session(self, session: BrokerSession, now_ms: int) -> None:
        """Give a full session to a broker whose event loop waits. After its session has expired,
        only a heartbeat starts another."""
        if not session.is_silent:
            session.deadline_ms = now_ms + self.session_timeout_ms

    def last_outage_ms(self, broker_id: int) -> int:
        """Return how long the broker was down before it was last unfenced. Time before the start of
        this controller does not count."""
        return self._outages_ms.get(broker_id, 0)

    def _renew_session(self, session: BrokerSession, now_ms: int) -> None:
        session.deadline_ms = now_ms + self.session_timeout_ms
        session.is_confirmed = True
        session.is_silent = False

    def last_contact_ms(self, session: BrokerSession) -> int:
        """Return the monotonic time at which the broker's last message arrived."""
        return session.deadline_ms - self.session_timeout_ms

    def remove_broker(self, broker_id: int) -> None:
        """Forget a broker that was unregistered. Its messages are ignored until it registers again,
        and the cluster's startup no longer waits for it."""
        self.sessions.pop(broker_id, None)
        self.expected = tuple(id for id in self.expected if id != broker_id)

    def _prepare_shutdown(self, decision: MetadataDecision, session: BrokerSession) -> None:
        """Move leaderships away from a broker that wants to shut down. This is repeated at each of
        its heartbeats, because other replicas may have joined ISRs and can lead now."""
        broker = self.image.brokers[session.broker_id]
        if not broker.is_shutting_down:
            decision.add(r.BrokerShuttingDown(broker.id, broker.broker_epoch))
        self.partitions.move_leaderships(decision, broker.id)
        if decision.records or session.shutdown_offset < 0:
            session.shutdown_offset = decision.next_offset

    def may_shut_down(self, session: BrokerSession) -> bool:
        """Whether the broker may stop: its leaderships have moved as far as possible, and the new
        leaders know it, so that no partition is without a leader. The broker may also stop when it
        has been fenced meanwhile."""
        if session.shutdown_offset < 0 or self.partitions.is_starting:
            return False
        return all(
            other.applied >= session.shutdown_offset
            for id, other in self.sessions.items()
            if id != session.broker_id and self.image.is_alive(id)
        )

    def sessions_ready_to_stop(self) -> list[BrokerSession]:
        """Return the sessions of the brokers that may stop now and have not been told so. They are
        told at once, instead of at their next heartbeat."""
        waiting = [s for _, s in sorted(self.sessions.items()) if s.shutdown_offset >= 0]
        return [s for s in waiting if not s.was_told_to_stop and self.may_shut_down(s)]

    # --- fencing --------------------------------------------------------------------------

    def fence(self, decision: MetadataDecision, brokers: Collection[int], cause: str) -> None:
        """Fence all of `brokers` that are not fenced yet, and elect new leaders, in one step."""
        fenced = [broker for broker in self.image.alive_brokers() if broker.id in brokers]
        for broker in fenced:
            decision.add(r.BrokerFenced(broker.id, broker.broker_epoch))
            session = self.sessions.get(broker.id)
            silent_ms = -1 if session is None else decision.now_ms - self.last_contact_ms(session)
            decision.add_trace(BrokerFenced(broker.id, cause, silent_ms))
            self._fenced_ms[broker.id] = decision.now_ms
            self.partitions.forget_log_ends(broker.id)
        self.partitions.on_brokers_fenced(decision, [broker.id for broker in fenced], cause)
        for broker in fenced:
            if broker.id in self.sessions:
                self.sessions[broker.id].unfence_offset = decision.next_offset

    def expire_sessions(self, decision: MetadataDecision) -> None:
        """Fence the brokers whose sessions have expired."""
        expired = [
            id
            for id, session in sorted(self.sessions.items())
            if session.deadline_ms <= decision.now_ms and not session.is_silent
        ]
        for id in expired:
            self.sessions[id].is_silent = True
        self.fence(decision, expired, ControllerCause.SESSION_EXPIRED)

    def next_deadline(self) -> int | None:
        deadlines = [s.deadline_ms for s in self.sessions.values() if not s.is_silent]
        return min(deadlines) + -min(deadlines) % self._check_ms if deadlines else None

    def on_process_exit(self, decision: MetadataDecision, broker_id: int, incarnation: int) -> None:
        """Fence a broker whose process has exited, unless a later incarnation has registered
        meanwhile."""
        self._mark_dead(broker_id, incarnation)
        broker = self.image.brokers.get(broker_id)
        if broker is not None and broker.incarnation <= incarnation:
            self.fence(decision, [broker_id], ControllerCause.PROCESS_ENDED)

    def fence_exited_brokers(
        self, decision: MetadataDecision, processes: Collection[ProcessState]
    ) -> None:
        """Fence the brokers whose processes have exited, according to the supervisor's list of all
        processes. A broker keeps its session if it is not in the list, or if the list says that
        only the session timeout may reveal its exit."""
        self._announced = {process.id: process for process in processes}
        ended = []
        for process in sorted(processes, key=lambda process: process.id):
            is_living = process.state in ALIVE_STATES
            last_ended = process.incarnation - (1 if is_living else 0)
            broker = self.image.brokers.get(process.id)
            if broker is None or process.has_silent_end:
                continue
            if broker.incarnation <= last_ended:
                self._mark_dead(process.id, last_ended)
                ended.append(process.id)
            elif broker.incarnation == process.incarnation:
                session = self.sessions.get(process.id)
                if session is not None:
                    session.is_confirmed = True
        self.fence(decision, ended, ControllerCause.PROCESS_ENDED)

    def _mark_dead(self, broker_id: int, incarnation: int) -> None:
        self._dead[broker_id] = max(incarnation, self._dead.get(broker_id, -1))
        session = self.sessions.get(broker_id)
        if session is not None and session.incarnation <= incarnation:
            # The next incarnation gets a new session when it registers.
            del self.sessions[broker_id]
