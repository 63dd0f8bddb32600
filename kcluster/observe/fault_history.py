"""The faults in a journal, as causes of what followed. No I/O."""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from kcluster.errors import UsageError
from kcluster.model import COORDINATOR
from kcluster.wire.events import FAULT_EVENTS, ClusterEvent
from kcluster.wire.faults import DiskFault, LinkFault, parse_disks, parse_link


class Span(msgspec.Struct):
    """The time in which a fault was active. Of its effects, only the events have a text."""

    fault: LinkFault | DiskFault
    begun: ClusterEvent
    ended: ClusterEvent | None = None


class FaultHistory:
    def __init__(self, clock: Callable[[int], str]) -> None:
        """`clock` formats a wall clock time in ms."""
        self._clock = clock
        self._active: dict[str, Span] = {}
        """By the number of the fault."""
        self._spans: list[Span] = []
        """All of them, the newest last."""
        self._coordinator_runs = False

    def apply(self, event: ClusterEvent) -> None:
        if event.event in FAULT_EVENTS:
            number = str(event.fields["fault"])
            if event.event != "FaultSet":
                if span := self._active.pop(number, None):
                    span.ended = event
            elif fault := fault_of(event):
                span = self._active[number] = Span(fault, event)
                self._spans.append(span)
        elif event.broker == COORDINATOR and event.event in ("Started", "Died"):
            if event.event == "Started" and self._coordinator_runs:
                # Nobody has seen its end: the supervisor was killed, and all faults ended with it.
                for span in self._active.values():
                    span.ended = event
                self._active.clear()
            self._coordinator_runs = event.event == "Started"

    def between(self, one: int, other: int, until: ClusterEvent, within_ms: int) -> str:
        """Describes all faults that may have kept `one` from answering `other` in the `within_ms`
        before `until`. Empty when there was none."""
        found = []
        for span in self._spans:
            fault, ended = span.fault, span.ended
            if ended is not None and until.at_ms - ended.at_ms > within_ms:
                continue
            if holds_up(fault, str(span.begun.fields["effect"]), one, other):
                found.append(self._describe(span))
        return "; ".join(found)

    def of_disk(self, id: int, at: ClusterEvent) -> str:
        """Describes the last fault that the disk of a process had at the event `at`. Empty when
        there was none."""
        for span in reversed(self._spans):
            is_over = span.ended is not None and span.ended.seq < at.seq
            if isinstance(span.fault, DiskFault) and span.fault.is_for(id) and not is_over:
                return self._describe(span)
        return ""

    def _describe(self, span: Span) -> str:
        fields, begin = span.begun.fields, self._clock(span.begun.at_ms)
        text = f"{fields['kind']} {fields['target']} {fields['effect']} (fault {fields['fault']})"
        if span.ended is None:
            return f"{text} since {begin}"
        return f"{text} from {begin} to {self._clock(span.ended.at_ms)}"


def holds_up(fault: LinkFault | DiskFault, effect: str, one: int, other: int) -> bool:
    """Whether the fault is of the link between two processes, or slows the disk of the first one.
    A process writes with its only thread, so that delays its messages. `effect` is the fault's text
    in its event."""
    if isinstance(fault, DiskFault):
        return fault.is_for(one) and "delays" in effect
    return fault.affects(one, other) or fault.affects(other, one)


def fault_of(event: ClusterEvent) -> LinkFault | DiskFault | None:
    """The fault that began with this event, if it can be a cause of other events."""
    return parse_fault(str(event.fields["kind"]), str(event.fields["target"]))


def parse_fault(kind: str, target: str) -> LinkFault | DiskFault | None:
    """The processes that a fault of a link or a disk affects. None for other kinds."""
    try:
        match kind:
            case "link":
                return parse_link(target)
            case "disk":
                return parse_disks(target)
    except UsageError:
        pass
    return None
