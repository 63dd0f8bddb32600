"""The clean shutdown of a broker.

    serving --Stop(controlled)--> leaving: the controller moves leaderships away (KIP-67)
       |                             |  it has done so, or LEAVE_MS have passed
       `------------Stop-----------> closing: the broker has no roles; logs are synced and closed
                                     |  all syncs have returned
                                     v
                                  marked: checkpoints, then the clean-shutdown marker, are written
                                     |  they are on disk
                                     v
                                  complete: the process may exit

The marker means that the next start may trust all logs as they are. So it is written after
everything else is on disk, and not at all when a log has failed (INV-18). Its broker epoch lets the
controller notice files that are from an earlier run (KIP-966).
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.core import traces
from kcluster.core.log.checkpoints import CLEAN_SHUTDOWN, format_shutdown_marker
from kcluster.core.turn import (
    EventHandlers,
    MessageHandlers,
    Replace,
    Sync,
    SyncCompleted,
    Timer,
    Turn,
)
from kcluster.wire.bus.servers import Stop

if TYPE_CHECKING:
    from kcluster.core.broker.checkpoints import Checkpoints
    from kcluster.core.broker.controller_channel import ControllerChannel
    from kcluster.core.broker.roles import ReplicaRoles
    from kcluster.core.broker.state import BrokerState

LEAVE_MS: Final = 5000
"""How long the broker waits until its leaderships have moved to other brokers."""

CLOSE_MS: Final = 10_000
"""How long the broker waits for its syncs. Then it exits without the marker."""


class ShutdownStage(enum.IntEnum):
    SERVING = 0
    LEAVING = 1
    CLOSING = 2
    MARKED = 3
    COMPLETE = 4


class ShutdownOverdue(Timer, msgspec.Struct):
    stage: ShutdownStage


class Shutdown(msgspec.Struct, eq=False):
    _state: BrokerState
    _checkpoints: Checkpoints
    _roles: ReplicaRoles
    _channel: ControllerChannel
    stage: ShutdownStage = ShutdownStage.SERVING
    _syncs: set[tuple[str, int]] = set()
    _is_clean: bool = True

    @property
    def events(self) -> EventHandlers:
        return {ShutdownOverdue: self.on_overdue}

    @property
    def messages(self) -> MessageHandlers:
        return {Stop: lambda stop, _, turn: self.begin(turn, controlled=stop.controlled)}

    @property
    def is_complete(self) -> bool:
        return self.stage is ShutdownStage.COMPLETE

    def begin(self, turn: Turn, *, controlled: bool) -> None:
        if self._state.is_closing:
            return
        if controlled and self._state.broker_epoch >= 0 and not self._state.is_frozen:
            if self.stage is ShutdownStage.SERVING:
                self.stage = ShutdownStage.LEAVING
                self._channel.wants_shutdown = True
                turn.set_timer(LEAVE_MS, ShutdownOverdue(ShutdownStage.LEAVING))
            self._channel.send_heartbeat(turn)
            return
        self._close_logs(turn)

    def close_logs_if_approved(self, turn: Turn) -> None:
        if self.stage is ShutdownStage.LEAVING and self._channel.may_shut_down:
            self._close_logs(turn)

    def on_overdue(self, event: ShutdownOverdue, turn: Turn) -> None:
        if event.stage is not self.stage:
            return
        if self.stage is ShutdownStage.LEAVING:
            text = "leaderships were not moved to other brokers in time; stopping anyway"
            turn.trace(traces.Warned(text))
            self._close_logs(turn)
        elif self.stage is ShutdownStage.CLOSING:
            text = "syncing the logs took too long, so this is not a clean shutdown"
            turn.trace(traces.Warned(text))
            self._is_clean = False
            self._syncs.clear()

    def _close_logs(self, turn: Turn) -> None:
        self._roles.apply_all_queued_changes(turn)
        self.stage = ShutdownStage.CLOSING
        self._state.is_closing = True
        turn.set_timer(CLOSE_MS, ShutdownOverdue(ShutdownStage.CLOSING))
        for replica in self._state.replicas.values():
            self._roles.end_role(replica, turn)
            if replica.offline:
                self._is_clean = False
            else:
                replica.log.close(turn)
            # Also wait for syncs that began in earlier turns. The log does not repeat them.
            self._syncs |= {(path, token) for token, path in replica.log.syncs.under_way.items()}
        self._track_syncs(turn)

    def _track_syncs(self, turn: Turn) -> None:
        self._syncs |= {(sync.path, sync.token) for sync in turn.disk if isinstance(sync, Sync)}

    def on_synced(self, event: SyncCompleted) -> None:
        self._syncs.discard((event.path, event.token))
        if event.errno:
            self._is_clean = False

    def advance_stage(self, turn: Turn) -> None:
        """Advance the shutdown to its next stage when the syncs or writes of the current one are
        done. `BrokerCore.after_writes` calls this each time the pending disk operations have
        completed."""
        if self.stage is ShutdownStage.CLOSING:
            self._track_syncs(turn)
            if not self._syncs:
                self.stage = ShutdownStage.MARKED
                self._checkpoints.write_high_watermarks(turn, self._state.replicas.values())
                self._checkpoints.write_recovery_points(turn, self._state.replicas.values())
                if self._is_clean and not any(r.offline for r in self._state.replicas.values()):
                    marker = format_shutdown_marker(self._state.broker_epoch)
                    turn.disk.append(Replace(CLEAN_SHUTDOWN, marker, durable=True))
        elif self.stage is ShutdownStage.MARKED:
            self.stage = ShutdownStage.COMPLETE
