"""Holds back the events of a broker after a stall, until the controller has responded (INV-19).

    ProcessStalled, alone in its turn --> heartbeat --> response --> all events that have waited

A disk that has stalled a broker once will probably stall it again at the next write, and that would
make the controller's confirmation worthless before it is read. So the broker handles no event, and
writes nothing, while the confirmation is under way. The next turn then begins with the controller's
messages, so that the broker has the newest metadata and may serve all requests of that turn.

If the controller's response is overdue (`CONFIRMATION_WAIT_MS`), the broker handles the events all
the same. It then replicates, but serves no client. What can arrive until then is limited by the
credit of each leader, and by `queued.max.request.bytes`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.turn import Event, MessageReceived, ProcessStalled, Request

if TYPE_CHECKING:
    from kcluster.core.broker.controller_channel import ControllerChannel


class ConfirmationWait:
    """The event loop passes its events through `select_events` before each turn."""

    def __init__(self, channel: ControllerChannel) -> None:
        self._channel = channel
        self._held: list[Event] | None = None
        """The events that wait, in the order of their arrival; None while the broker does not wait
        for the controller."""

    def select_events(self, arrived: list[Event]) -> list[Event]:
        """Return the events to handle now, which may be none. A `ProcessStalled` must be the first
        of the `arrived` events."""
        held = self._held
        if arrived and type(arrived[0]) is ProcessStalled:
            self._held = [_outlasting_turn(event) for event in (held or []) + arrived[1:]]
            return arrived[:1]
        if held is None:
            return arrived
        held += arrived
        if not any(map(self._channel.ends_confirmation_wait, arrived)):
            return []
        self._held = None
        return sorted(held, key=lambda event: not _is_from_controller(event))


def _outlasting_turn(event: Event) -> Event:
    """Return the event, or a copy if it has a frame, which is valid only until a turn ends."""
    if isinstance(event, Request):
        return Request(event.connection, memoryview(bytearray(event.frame)), event.origin)
    return event


def _is_from_controller(event: Event) -> bool:
    return type(event) is MessageReceived and event.source == COORDINATOR
