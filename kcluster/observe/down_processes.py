"""Follows which processes serve nobody, from the events of a cluster. No I/O."""

from __future__ import annotations

from kcluster.core import traces as t
from kcluster.observe import event_traces as e
from kcluster.wire.bus.events import ClusterEvent


class DownProcesses:
    """A process is down from its kill, pause or exit, until it is resumed or serves again. Clients
    lose it at that moment, although the coordinator may learn of it much later."""

    def __init__(self) -> None:
        self.since_ns: dict[int, int] = {}
        """When each process that is down has stopped serving, by the monotonic clock."""

    def apply_event(self, event: ClusterEvent, trace: t.Trace | e.SupervisorTrace | None) -> bool:
        """Return whether the event takes a process down, or brings it back."""
        was_down = event.broker in self.since_ns
        match trace:
            case e.Signalled("SIGKILL") | e.Paused() | e.Died():
                self.since_ns.setdefault(event.broker, event.monotonic_ns)
            case e.Resumed() | e.Ready() | t.BrokerUnfenced():
                self.since_ns.pop(event.broker, None)
        return was_down != (event.broker in self.since_ns)
