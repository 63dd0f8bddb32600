"""Sends metadata changes to the brokers, and then the responses that depend on them.

    a response --> waits until its records are committed --> is sent
                   `-- a response to a forwarded request also waits until all unfenced brokers have
                       applied the change, or for FORWARD_WAIT_MS (REP-10). So a client that has
                       created a topic finds it at every broker.

Each broker receives the changes that were not sent to it yet. If a message was lost,
the broker's next heartbeat shows which changes it lacks. They are sent again as long as the
controller has them in memory; otherwise the broker receives the complete metadata.

Responses that contain the metadata (`Registered`, `Image`) have what is committed when they are
sent.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

import msgspec

from kcluster.basics.limits import LIMITS
from kcluster.core.controller.brokers import BrokerSession, BrokerSessions
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.metadata.metadata_log import MetadataLog
from kcluster.core.turn import Buffer, Timer, Turn
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus
from kcluster.wire.bus.clock_moves import ClockMoved

FORWARD_WAIT_MS = 1000
"""How long a response waits until the brokers have applied the change (REP-10)."""

RESEND_AFTER_MS = 100
"""Changes are sent to a broker again only when the last message to the broker is older than this
time. A newer message may still be under way."""


class ApplyWaitTimer(Timer):
    """Fires when a response may have waited `FORWARD_WAIT_MS` for the brokers to apply its
    change."""


class UncommittedResponse(msgspec.Struct):
    """A response that is sent when the metadata log is committed up to `offset` (exclusive)."""

    offset: int
    target: int
    message: bus.Message
    payload: Sequence[Buffer] = ()


class UnappliedResponse(msgspec.Struct):
    """A response whose records are committed, but not yet applied by all brokers."""

    pending: UncommittedResponse
    deadline_ms: int


class ControllerOutbox:
    def __init__(self, log: MetadataLog, image: ClusterImage, brokers: BrokerSessions) -> None:
        self.log = log
        self.image = image
        self.brokers = brokers
        self.pending: deque[UncommittedResponse] = deque()
        """The responses that wait for a commit, in ascending order of `offset`."""
        self._unapplied: deque[UnappliedResponse] = deque()
        self._published_offset = log.end_offset
        """The end of the changes that were sent to the brokers. After a start, brokers are assumed
        to have the loaded metadata; their heartbeats show if they do not."""

    def queue_response(
        self, target: int, message: bus.Message, payload: Sequence[Buffer] = ()
    ) -> None:
        """Queue a message, to be sent when all metadata records appended so far are committed.

        If the disk does not respond and too many messages wait, the new message is dropped. Senders
        repeat their requests when they receive no response.
        """
        if len(self.pending) < LIMITS.purgatory_requests:
            self.pending.append(UncommittedResponse(self.log.end_offset, target, message, payload))

    def send_committed(self, turn: Turn) -> bool:
        """Send newly committed metadata to the brokers, and then the responses that need not wait
        any longer. Returns whether more records are committed than at the last call."""
        committed = self.log.committed_offset
        is_more = committed > self._published_offset
        if is_more:
            self._published_offset = committed
            for _, session in sorted(self.brokers.sessions.items()):
                if 0 <= session.sent < committed and not session.is_silent:
                    self._send_delta(session, session.sent, turn)
        while self.pending and self.pending[0].offset <= committed:
            self._release_response(self.pending.popleft(), turn)
        self._send_applied_responses(turn)
        return is_more

    def send_missing_metadata(
        self, session: BrokerSession, heartbeat: bus.Heartbeat, turn: Turn
    ) -> None:
        """Send a broker the changes that it lacks according to its heartbeat. It does not lack
        those that it is still applying."""
        received = max(session.applied, heartbeat.received_offset)
        if session.sent < 0 or received >= self.log.committed_offset:
            return
        if turn.now_ms - session.sent_ms >= RESEND_AFTER_MS or session.sent < received:
            self._send_delta(session, received, turn)

    def _release_response(self, uncommitted: UncommittedResponse, turn: Turn) -> None:
        message = uncommitted.message
        match message:
            case bus.Registered():
                session = self.brokers.sessions.get(uncommitted.target)
                if session is not None and session.broker_epoch == message.broker_epoch:
                    self._send_image(session, turn)
            case monitoring.Image():
                image = monitoring.Image(message.request, self.log.committed_offset, message.number)
                turn.send(uncommitted.target, image, [r.encode_all(self.log.image.records())])
            case bus.Forwarded() | ClockMoved() if len(self._unapplied) < LIMITS.purgatory_requests:
                self._unapplied.append(
                    UnappliedResponse(uncommitted, turn.now_ms + FORWARD_WAIT_MS)
                )
                turn.set_timer(FORWARD_WAIT_MS, ApplyWaitTimer())
            case _:
                turn.send(uncommitted.target, message, uncommitted.payload)

    def _send_applied_responses(self, turn: Turn) -> None:
        """Send the responses whose changes all unfenced brokers have applied, and those that have
        waited long enough, in order."""
        if not self._unapplied:
            return
        sessions = self.brokers.sessions
        alive = [id for id in sorted(sessions) if self.image.is_alive(id)]
        applied = min((sessions[id].applied for id in alive), default=self.log.end_offset)
        while self._unapplied:
            first = self._unapplied[0]
            response = first.pending
            if response.offset > applied and turn.now_ms < first.deadline_ms:
                break
            self._unapplied.popleft()
            turn.send(response.target, response.message, response.payload)

    def _send_image(self, session: BrokerSession, turn: Turn) -> None:
        committed = self.log.committed_offset
        message = bus.Registered(
            incarnation=session.incarnation,
            broker_epoch=session.broker_epoch,
            metadata_offset=committed,
            has_old_files=session.has_old_files,
        )
        turn.send(session.broker_id, message, [r.encode_all(self.log.image.records())])
        session.sent = committed
        session.sent_ms = turn.now_ms

    def _send_delta(self, session: BrokerSession, first_offset: int, turn: Turn) -> None:
        records = self.log.records_since(first_offset)
        if records is None:
            self._send_image(session, turn)
            return
        committed = self.log.committed_offset
        delta = bus.MetadataDelta(first_offset, committed)
        turn.send(session.broker_id, delta, [r.encode_all(records)])
        session.sent = committed
        session.sent_ms = turn.now_ms
