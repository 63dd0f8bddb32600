"""The broker's side of its connection to the controller: registration, heartbeats, ISR changes.

    unregistered --Register (repeated)--> Registered: has the metadata, is fenced
         ^                                     |  heartbeats
         |                                     v
         +--- unknown epoch ------------ fenced, unfenced, shutting down

The broker continues to work when the controller is not running: its heartbeats then get no
response, and epochs and the ISR keep the data safe. There is one exception. When the process of the
broker was stalled for longer than its session, it first asks the controller whether it is still
registered (INV-19). `BrokerState.awaits_confirmation` is true until a heartbeat that was sent after
the stall gets a response. `confirmation_wait.py` holds back other events for that moment.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core import traces
from kcluster.core.turn import Event, EventHandlers, MessageReceived, Timer, Turn
from kcluster.errors import error_name
from kcluster.wire.bus.servers import (
    AlterPartition,
    Heartbeat,
    HeartbeatReply,
    IsrChange,
    LogDirFailed,
    LogEnd,
    PartitionAltered,
    RecordsMissing,
    Register,
)

if TYPE_CHECKING:
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.replication.leader import IsrProposal, LeaderState
    from kcluster.core.replication.replica import Replica

REGISTER_RETRY_MS: Final = 200

CONFIRMATION_WAIT_MS: Final = 1000
"""How long a broker that was stalled handles no other event while it waits for the controller.
If it stalls again without a confirmation, it waits twice as long, up to a session, because the link
to the controller may be slow too."""

CHANGES_PER_REQUEST: Final = 1000
"""How many partitions one AlterPartition message may have."""

REQUESTS_KEPT: Final = 100
"""How many AlterPartition messages may wait for a response. Responses to older ones are ignored."""


class HeartbeatDue(Timer, msgspec.Struct):
    """The timer for sending the next heartbeat."""


class RegisterDue(Timer, msgspec.Struct):
    """The timer for repeating a registration that has not succeeded."""


class ConfirmationOverdue(Timer, msgspec.Struct):
    """The timer that ends the wait for the response to a heartbeat after a stall."""

    nonce: int


class ControllerChannel(msgspec.Struct, eq=False, dict=True):
    _state: BrokerState
    _identity: Register
    """The message that registers the broker, without its log ends, which `_log_ends` returns."""
    _heartbeat_ms: int
    _log_ends: Callable[[], list[LogEnd]]
    wants_shutdown: bool = False
    may_shut_down: bool = False
    _nonce: int = 0
    """The number of the last heartbeat."""
    _asked_nonce: int = 0
    """The first heartbeat whose response ends `BrokerState.awaits_confirmation`."""
    _confirmation_wait_ms: int = CONFIRMATION_WAIT_MS
    _proposals: dict[int, list[tuple[Replica, LeaderState, IsrProposal]]] = {}
    _is_registering: bool = False
    _refusal: str = ""
    """Why the controller last refused the registration."""
    _failed: set[tuple[bytes, int]] = set()
    """Offline partitions for which this broker is still the leader or a member of the ISR."""

    @property
    def heartbeat_ms(self) -> int:
        """The time between two heartbeats."""
        return self._heartbeat_ms

    def __post_init__(self) -> None:
        self._request = self._state.first_number

    # --- registration ---------------------------------------------------------------------

    def begin(self, turn: Turn, previous_broker_epoch: int) -> None:
        self._identity = msgspec.structs.replace(
            self._identity, previous_broker_epoch=previous_broker_epoch
        )
        self.register(turn)
        turn.set_aligned_timer(self._heartbeat_ms, HeartbeatDue())

    def register(self, turn: Turn) -> None:
        """Register this broker with the controller.

        The broker repeats the registration until it gets a response."""
        self._state.broker_epoch = -1
        turn.send(COORDINATOR, msgspec.structs.replace(self._identity, logs=self._log_ends()))
        if not self._is_registering:
            self._is_registering = True
            turn.set_timer(REGISTER_RETRY_MS, RegisterDue())

    @property
    def events(self) -> EventHandlers:
        return {
            RegisterDue: lambda _, turn: self.on_register_due(turn),
            HeartbeatDue: lambda _, turn: self.on_heartbeat_due(turn),
        }

    def on_register_due(self, turn: Turn) -> None:
        self._is_registering = False
        if self._state.broker_epoch < 0:
            self.register(turn)

    def on_register_refused(self, reason: str, turn: Turn) -> None:
        """Warn of a refused registration, once for each reason: the broker keeps trying."""
        if reason != self._refusal:
            self._refusal = reason
            turn.trace(traces.Warned(f"the coordinator refused the registration: {reason}"))

    # --- heartbeats -----------------------------------------------------------------------

    def on_heartbeat_due(self, turn: Turn) -> None:
        turn.set_aligned_timer(self._heartbeat_ms, HeartbeatDue())
        self.send_heartbeat(turn)

    def send_heartbeat(self, turn: Turn) -> None:
        if self._state.broker_epoch < 0:
            return
        self._nonce += 1
        heartbeat = Heartbeat(
            broker_epoch=self._state.broker_epoch,
            metadata_offset=self._state.applied_offset,
            nonce=self._nonce,
            wants_shutdown=self.wants_shutdown,
            received_offset=self._state.image.next_offset,
        )
        turn.send(COORDINATOR, heartbeat)

    def on_process_stall(self, turn: Turn) -> None:
        """Stop serving clients until the controller has responded to a new heartbeat, because this
        process was stalled for longer than its session timeout (INV-19)."""
        wait_ms = CONFIRMATION_WAIT_MS
        if self._state.awaits_confirmation:
            session_ms = self._state.settings.int("broker.session.timeout.ms")
            wait_ms = max(wait_ms, min(2 * self._confirmation_wait_ms, session_ms))
        else:
            turn.trace(traces.BrokerUnconfirmed(self._state.broker_id))
        self._confirmation_wait_ms = wait_ms
        self._state.awaits_confirmation = True
        self._asked_nonce = self._nonce + 1
        self.send_heartbeat(turn)
        turn.set_timer(wait_ms, ConfirmationOverdue(self._asked_nonce))

    def ends_confirmation_wait(self, event: Event) -> bool:
        """Whether the event is the response to a heartbeat after the last stall, or says that this
        response is overdue. The response may also say that the broker is fenced."""
        cause = event.message if isinstance(event, MessageReceived) else event
        if isinstance(cause, HeartbeatReply | ConfirmationOverdue):
            return cause.nonce >= self._asked_nonce
        return False

    def on_heartbeat_reply(self, reply: HeartbeatReply, turn: Turn) -> None:
        if reply.broker_epoch != self._state.broker_epoch:
            # The message responds to a heartbeat of an earlier registration.
            return
        if reply.unknown_epoch:
            self.register(turn)
            return
        if self.wants_shutdown and reply.may_shut_down:
            self.may_shut_down = True
        is_confirmation = reply.nonce >= self._asked_nonce and not reply.is_fenced
        if is_confirmation and self._state.awaits_confirmation:
            self._state.awaits_confirmation = False
            turn.trace(traces.BrokerConfirmed(self._state.broker_id))

    # --- ISR changes ----------------------------------------------------------------------

    def send_isr_changes(self, turn: Turn, replicas: list[Replica]) -> None:
        """Send the ISR changes that these leaders propose, if they are new or if their response is
        overdue."""
        if self._state.broker_epoch < 0:
            return
        changes: list[IsrChange] = []
        proposals: list[tuple[Replica, LeaderState, IsrProposal]] = []
        for replica in replicas:
            leader = replica.leader
            if leader is None or leader.proposal is None:
                continue
            change = leader.poll_isr_change(turn.now_ms)
            if change is not None:
                changes.append(change)
                proposals.append((replica, leader, leader.proposal))
        for first in range(0, len(changes), CHANGES_PER_REQUEST):
            last = first + CHANGES_PER_REQUEST
            self._request += 1
            self._proposals[self._request] = proposals[first:last]
            message = AlterPartition(self._state.broker_epoch, self._request, changes[first:last])
            turn.send(COORDINATOR, message)
        while len(self._proposals) > REQUESTS_KEPT:
            # The proposals were sent again since. A decision also arrives with the metadata.
            del self._proposals[next(iter(self._proposals))]

    def on_isr_change_reply(self, message: PartitionAltered, turn: Turn) -> list[Replica]:
        """Apply the controller's response to proposed ISR changes. Return the replicas whose
        committed ISR has changed."""
        proposals = self._proposals.pop(message.request, [])
        if message.error:
            # The proposals are sent again when their response is overdue. The broker may be
            # registered anew by then.
            return []
        outcomes = {(outcome.topic_id, outcome.partition): outcome for outcome in message.outcomes}
        changed: list[Replica] = []
        for replica, leader, proposal in proposals:
            outcome = outcomes.get((leader.topic_id, leader.partition))
            if outcome is None or replica.leader is not leader:
                continue
            before = leader.isr
            if leader.on_isr_outcome(proposal, outcome, turn.now_ms):
                replica.trace_isr(turn, before)
                changed.append(replica)
            elif outcome.error:
                turn.trace(traces.IsrRefused(*replica.tp, error_name(outcome.error)))
        return changed

    def report_missing_records(
        self,
        turn: Turn,
        replica: Replica,
        broker_id: int,
        log_end_offset: int,
        first_epoch: int = -1,
    ) -> None:
        """Tell the controller that the broker `broker_id` has the records of this replica's
        partition only up to `log_end_offset`, which is below this replica's high watermark. If that
        broker is the leader, `first_epoch` is the first leader epoch that began without them."""
        if self._state.broker_epoch < 0 or replica.state is None:
            return
        report = RecordsMissing(
            broker_epoch=self._state.broker_epoch,
            topic_id=replica.topic_id,
            partition=replica.tp.partition,
            partition_epoch=replica.state.partition_epoch,
            broker_id=broker_id,
            log_end_offset=log_end_offset,
            committed_end=replica.log.high_watermark,
            first_epoch=first_epoch,
        )
        turn.send(COORDINATOR, report)

    # --- offline partitions ---------------------------------------------------------------

    def on_log_failed(self, topic_id: bytes, partition: int) -> None:
        self._failed.add((topic_id, partition))

    def report_offline_logs(
        self, turn: Turn, is_leader_or_in_isr: Callable[[bytes, int], bool]
    ) -> None:
        """Report offline partitions to the controller. Call this repeatedly: a partition is
        reported until this broker neither leads it nor is in its ISR (`is_leader_or_in_isr` is
        False)."""
        self._failed = {key for key in self._failed if is_leader_or_in_isr(*key)}
        if self._failed and self._state.broker_epoch >= 0:
            turn.send(COORDINATOR, LogDirFailed(self._state.broker_epoch, sorted(self._failed)))
