"""Builds the events that a cluster would write, for tests of commands and the screen."""

from __future__ import annotations

import time

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR, SUPERVISOR
from kcluster.core import traces as t
from kcluster.observe.event_traces import RecordsLost
from kcluster.processes.supervisor.event_recorder import EventRecorder
from kcluster.wire.bus.events import NO_BROKER, ClusterEvent

Fields = dict[str, str | int | bool | list[int]]

NOON_MS = 12 * 3_600_000
"""Noon of 1 January 1970, in ms."""


def clock(at_ms: int) -> str:
    text = time.strftime("%H:%M:%S", time.gmtime(at_ms // 1000))
    return f"{text}.{at_ms % 1000:03d}"


class FakeJournal:
    """The events of a made-up cluster. Times are in ms since `NOON_MS`. Each `started` begins a new
    incarnation of the process."""

    def __init__(self, first_seq: int = 1) -> None:
        self.events: list[ClusterEvent] = []
        self.recorder = EventRecorder(first_seq, self.events.extend)
        self.incarnations: dict[int, int] = {}

    def by(self, at: float, process: int, *traces: t.Trace) -> None:
        """Add the events for these traces, which a process writes in one turn."""
        self.recorder.add_traces(
            process, self.incarnations.get(process, 1), *_times(at), traces=traces
        )

    def coordinator(self, at: float, *traces: t.Trace) -> None:
        self.by(at, COORDINATOR, *traces)

    def lost_power(self, at: float, id: int) -> None:
        fields: Fields = {"signal": "SIGKILL", "power_loss": True}
        self._did(at=at, type="chaos", event="Signalled", text="SIGKILL sent", id=id, fields=fields)
        self.died(at + 3, id)

    def lost_records(self, at: float, tp: tuple[str, int], offsets: range, reason: str) -> None:
        """The supervisor finds a loss in the ledger."""
        wall_ms, ns = _times(at)
        self.recorder.add_supervisor_event(
            RecordsLost(0, offsets[0], offsets[-1], is_upper_bound=False, reason=reason),
            "",
            broker=NO_BROKER,
            incarnation=1,
            at_ms=wall_ms,
            monotonic_ns=ns,
            tp=TopicPartition(*tp),
        )

    def signalled(self, at: float, id: int, signal: str = "SIGKILL") -> None:
        self._did(
            at=at,
            type="chaos",
            event="Signalled",
            text=f"{signal} sent",
            id=id,
            fields={"signal": signal},
        )

    def asked(self, at: float, id: int, **fields: bool) -> None:
        self._did(
            at=at, type="chaos", event="Asked", text="stop requested", id=id, fields={**fields}
        )

    def paused(self, at: float, id: int, **fields: bool) -> None:
        self._did(
            at=at,
            type="chaos",
            event="Paused",
            text="SIGSTOP sent",
            id=id,
            fields={"for_ms": 0, **fields},
        )

    def resumed(self, at: float, id: int) -> None:
        self._did(at, "chaos", "Resumed", "SIGCONT sent", id)

    def faulty(
        self,
        at: float,
        number: int,
        target: str,
        event: str = "FaultSet",
        kind: str = "link",
        effect: str = "drops all messages",
    ) -> None:
        fields: Fields = {"fault": number, "kind": kind, "target": target, "effect": effect}
        self._did(at=at, type="chaos", event=event, text=target, id=NO_BROKER, fields=fields)

    def died(self, at: float, id: int, how: str = "SIGKILL by command", reason: str = "") -> None:
        self._did(
            at=at,
            type="process",
            event="Died",
            text=f"ended: {how}",
            id=id,
            fields={"how": how, "reason": reason},
        )

    def started(self, at: float, id: int) -> None:
        self.incarnations[id] = self.incarnations.get(id, 1) + 1
        self._did(at, "process", "Started", "started", id)

    def ready(self, at: float, id: int) -> None:
        self._did(at, "process", "Ready", "ready", id)

    def cluster_starts(self, at: float) -> None:
        self._did(at, "process", "ClusterStarting", "starts the cluster", NO_BROKER)

    def cluster_stops(self, at: float) -> None:
        self._did(at, "process", "ClusterStopping", "stops the cluster", NO_BROKER)

    def missing(self, count: int) -> None:
        """Leave out `count` sequence numbers, as if those events were lost."""
        self.recorder.next_seq += count

    def killed(self, at: float, id: int) -> None:
        self.signalled(at, id)
        self.died(at + 3, id)

    def killed_silently(self, at: float, id: int) -> None:
        self.signalled(at, id)
        fields: Fields = {"how": "SIGKILL by command", "reason": "", "is_silent": True}
        self._did(at=at + 3, type="process", event="Died", text="ended", id=id, fields=fields)

    def _did(
        self, at: float, type: str, event: str, text: str, id: int, fields: Fields | None = None
    ) -> None:
        """Add an event of the supervisor in its stored form, which earlier releases share."""
        wall_ms, ns = _times(at)
        self.events.append(
            ClusterEvent(
                seq=self.recorder.next_seq,
                at_ms=wall_ms,
                monotonic_ns=ns,
                process=SUPERVISOR,
                incarnation=self.incarnations.get(id, 1),
                type=type,
                event=event,
                text=text,
                broker=id,
                fields=fields or {},
            )
        )
        self.recorder.next_seq += 1


def _times(at: float) -> tuple[int, int]:
    return NOON_MS + int(at), int((1_000_000 + at) * 1e6)
