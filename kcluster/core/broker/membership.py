"""Follows the broker's registration and the lives of the other processes, and lets the broker serve
clients once it is unfenced and has all metadata."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

import msgspec

from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.core import traces
from kcluster.core.turn import EventHandlers, MessageHandlers, MessageReceived, ProcessStalled, Turn
from kcluster.wire.bus import servers as bus

if TYPE_CHECKING:
    from kcluster.core.broker.admission import RequestAdmission
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.broker.controller_channel import ControllerChannel
    from kcluster.core.broker.metadata_updates import MetadataUpdates
    from kcluster.core.broker.shutdown import Shutdown
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.replication.follower import IncomingStreams
    from kcluster.core.replication.push_sessions import OutgoingStreams


class Membership(msgspec.Struct, eq=False, kw_only=True):
    _state: BrokerState
    _context: BrokerContext
    _channel: ControllerChannel
    _metadata: MetadataUpdates
    _outgoing: OutgoingStreams
    _incoming: IncomingStreams
    _admission: RequestAdmission
    _shutdown: Shutdown
    on_registered: Callable[[], None] = lambda: None

    @property
    def events(self) -> EventHandlers:
        return {ProcessStalled: self._on_process_stall}

    @property
    def messages(self) -> MessageHandlers:
        return {
            bus.Registered: self._on_registered,
            bus.RegisterRefused: self._on_register_refused,
            bus.MetadataDelta: self._on_metadata_delta,
            bus.HeartbeatReply: self._on_heartbeat_reply,
            bus.Announce: self._on_processes_announced,
            bus.Died: self._on_process_died,
            bus.AreYouThere: lambda m, r, turn: turn.send(r.source, bus.HereIAm(m.number)),
            bus.HereIAm: self._on_probe_response,
            bus.Freeze: self._freeze_isrs,
        }

    def _on_processes_announced(
        self, message: bus.Announce, received: MessageReceived, turn: Turn
    ) -> None:
        for process in message.processes:
            is_new = self._context.peers.record_start(process.id, process.incarnation)
            if is_new and process.id == COORDINATOR:
                if self._state.broker_epoch >= 0:
                    self._channel.send_heartbeat(turn)
                else:
                    self._channel.register(turn)

    def _on_process_died(self, message: bus.Died, received: MessageReceived, turn: Turn) -> None:
        """Handle the supervisor's report that another process has exited. The process may already
        have been restarted (REP-6)."""
        id = message.id
        incarnation = message.incarnation
        if id == self._state.broker_id or not self._context.peers.record_exit(id, incarnation):
            return
        if id == COORDINATOR:
            return
        self._context.bus_requests.on_broker_died(id, turn)
        peer = self._outgoing.peers.get(id)
        if peer is not None and peer.incarnation <= incarnation:
            self._outgoing.drop_peer(id)
        if not self._context.peers.has_restarted(id, incarnation):
            self._incoming.on_leader_died(id, turn)

    def _on_probe_response(
        self, message: bus.HereIAm, received: MessageReceived, turn: Turn
    ) -> None:
        self._context.other_brokers.on_probe_response(received.source, message.number)
        self._context.delayed_responses.send_ready(turn)

    def _on_registered(
        self, message: bus.Registered, received: MessageReceived, turn: Turn
    ) -> None:
        if self._metadata.on_registered(message, received, turn):
            self.on_registered()
            self._start_serving_if_ready(turn)

    def _on_metadata_delta(
        self, message: bus.MetadataDelta, received: MessageReceived, turn: Turn
    ) -> None:
        if self._metadata.on_delta(message, received, turn):
            self._start_serving_if_ready(turn)

    def _on_register_refused(
        self, message: bus.RegisterRefused, received: MessageReceived, turn: Turn
    ) -> None:
        if message.incarnation == self._state.incarnation and self._state.broker_epoch < 0:
            self._channel.on_register_refused(message.reason, turn)

    def _on_heartbeat_reply(
        self, message: bus.HeartbeatReply, received: MessageReceived, turn: Turn
    ) -> None:
        self._channel.on_heartbeat_reply(message, turn)
        self._context.forwards.resend_pending(turn, received.source_epoch)
        self._start_serving_if_ready(turn)
        self._shutdown.close_logs_if_approved(turn)

    def _on_process_stall(self, event: ProcessStalled, turn: Turn) -> None:
        text = f"the process stood still for {event.gap_ms} ms"
        turn.trace(traces.Warned(text, traces.WarningKind.PROCESS_STOOD_STILL))
        self._channel.on_process_stall(turn)
        self._context.groups.sessions.on_stall(turn, event.gap_ms)

    def _start_serving_if_ready(self, turn: Turn) -> None:
        """Start serving clients once this broker is unfenced and has all metadata. After its
        process has stalled, resume serving when the controller has confirmed that the broker is
        still registered."""
        state = self._state
        registration = state.image.brokers.get(state.broker_id)
        is_registered = registration is not None and registration.broker_epoch == state.broker_epoch
        if not state.is_ready and is_registered and state.image.is_alive(state.broker_id):
            state.is_ready = True
            turn.send(SUPERVISOR, bus.Ready(state.broker_id, state.incarnation))
        if state.may_serve:
            self._admission.serve_early_requests(turn)

    def _freeze_isrs(self, message: bus.Freeze, received: MessageReceived, turn: Turn) -> None:
        self._state.is_frozen = True
