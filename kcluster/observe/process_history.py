"""The last events of each process in a journal, and the causes that follow from them. No I/O.

A cause is a chain with the nearest cause first: "broker 3 was fenced 3 ms after its process ended",
"SIGKILL by kill-broker". Where the events do not contain the cause, the chain ends with UNKNOWN.
"""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from kcluster.core.traces import Cause
from kcluster.model import COORDINATOR
from kcluster.observe.fault_history import FaultHistory
from kcluster.wire.events import ClusterEvent

UNKNOWN = "cause not in the journal"

Clock = Callable[[int], str]
"""Formats a wall clock time in ms for users."""

CLOCKS_AGREE_MS = 5_000
"""The time between two events is measured with the monotonic clock, unless the wall clock gives a
result that differs by more than this. The monotonic clock is wrong then: it begins again when the
machine boots, and stops while it sleeps."""


class ProcessHistory(msgspec.Struct):
    """The last event of each kind about one process."""

    signalled: ClusterEvent | None = None
    asked: ClusterEvent | None = None
    died: ClusterEvent | None = None
    paused: ClusterEvent | None = None
    resumed: ClusterEvent | None = None
    registered: ClusterEvent | None = None
    unfenced: ClusterEvent | None = None
    fenced: ClusterEvent | None = None
    ready: ClusterEvent | None = None


FIELDS = {
    "Signalled": "signalled", "Asked": "asked", "Died": "died", "Paused": "paused",
    "Resumed": "resumed", "BrokerRegistered": "registered", "BrokerUnfenced": "unfenced",
    "BrokerFenced": "fenced", "Ready": "ready",
}  # fmt: skip


class ProcessHistories:
    """The histories of all processes, up to the last event that was applied."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._histories: dict[int, ProcessHistory] = {}
        self._faults = FaultHistory(clock)

    def __getitem__(self, id: int) -> ProcessHistory:
        return self._histories.setdefault(id, ProcessHistory())

    def apply(self, event: ClusterEvent) -> None:
        self._faults.apply(event)
        if name := FIELDS.get(event.event):
            setattr(self[event.broker], name, event)

    # --- causes ---------------------------------------------------------------------------

    def end(self, id: int) -> str:
        """Why the process last ended. UNKNOWN when no event says so."""
        history = self[id]
        died = history.died
        if died is None:
            return UNKNOWN
        signalled = history.signalled
        if signalled is not None and signalled.incarnation == died.incarnation:
            option = " --power-loss" if signalled.fields.get("power_loss") else ""
            return f"{signalled.fields.get('signal', 'a signal')} by kill-broker{option}"
        if history.asked is not None and history.asked.incarnation == died.incarnation:
            return "stopped by stop-broker or restart"
        how, reason = (str(died.fields.get(name, "")) for name in ("how", "reason"))
        return (f"{how}, {reason}" if reason else how) or UNKNOWN

    def fencing(self, id: int, at: ClusterEvent) -> list[str]:
        """Why the broker was fenced in the controller's decision that `at` belongs to."""
        fenced = self[id].fenced
        if fenced is None or not is_one_decision(fenced, at):
            return [UNKNOWN]
        match fenced.fields.get("cause"):
            case Cause.PROCESS_ENDED:
                died = self[id].died
                if died is None:
                    return [f"broker {id} was fenced: its process had ended", UNKNOWN]
                first = f"broker {id} was fenced {ms(died, fenced)} after its process ended"
                ready = self[COORDINATOR].ready
                if ready is not None and ready.monotonic_ns > died.monotonic_ns:
                    first += f", because the coordinator was down until {self._clock(ready.at_ms)}"
                return [first, self.end(id)]
            case Cause.SESSION_EXPIRED:
                silent_ms = int(str(fenced.fields.get("silent_ms", -1)))
                silence = f"no heartbeat for {silent_ms:,} ms" if silent_ms >= 0 else "no heartbeat"
                first = f"broker {id} was fenced: {silence}"
                return [first, *(self.silence(id, COORDINATOR, fenced, silent_ms) or [UNKNOWN])]
            case Cause.BROKER_RESTARTED:
                return [f"broker {id} had ended and registered again", self.end(id)]
        return [f"broker {id} was fenced", str(fenced.fields.get("cause") or UNKNOWN)]

    def shutdown(self, id: int, at: ClusterEvent) -> list[str]:
        """Why the broker was shutting down at the event `at`."""
        history = self[id]
        last = max(
            (event for event in (history.asked, history.signalled) if event is not None),
            key=lambda event: event.seq,
            default=None,
        )
        first = f"broker {id} was shutting down"
        if last is None or (history.died is not None and history.died.seq > last.seq):
            return [first, UNKNOWN]
        if last is history.signalled:
            by = f"{last.fields.get('signal', 'a signal')} by kill-broker"
        else:
            by = "requested by stop-broker or restart"
        return [first, f"{by}, {ms(last, at)} earlier"]

    def disk_fault(self, id: int, at: ClusterEvent) -> list[str]:
        """The fault that the disk of the process had at the event `at`, if there was one."""
        cause = self._faults.of_disk(id, at)
        return [cause] if cause else []

    def silence(self, id: int, other: int, until: ClusterEvent, within_ms: int) -> list[str]:
        """Why the `other` process heard nothing from this one in the `within_ms` before `until`.
        Empty when no event says so."""
        found = self.pause(id, until, within_ms), self._faults.between(id, other, until, within_ms)
        cause = "; ".join(filter(None, found))
        return [cause] if cause else []

    def pause(self, id: int, until: ClusterEvent, within_ms: int) -> str:
        """Describes the last pause of the process, if it lasted into the `within_ms` before
        `until`. Otherwise empty."""
        paused, resumed = self[id].paused, self[id].resumed
        if paused is None:
            return ""
        begin = self._clock(paused.at_ms)
        if resumed is None or resumed.seq < paused.seq:
            died = self[id].died
            has_ended = died is not None and died.seq > paused.seq
            return "" if has_ended else f"paused by pause-broker since {begin}"
        if between_ms(resumed, until) > within_ms:
            return ""
        return f"paused by pause-broker from {begin} to {self._clock(resumed.at_ms)}"

    def loss(self, id: int) -> list[str]:
        """Why the controller assumes that the broker has lost records."""
        registered = self[id].registered
        if registered is not None and registered.fields.get("restart") == "lossy":
            first = f"broker {id} registered after a restart that may have lost records"
            signalled = self[id].signalled
            has_cause = signalled is not None and signalled.fields.get("power_loss")
            return [first, self.end(id)] if has_cause else [first]
        return [f"broker {id} registered without records that it had acknowledged"]

    def absence(self, id: int) -> list[str]:
        """The broker had not registered when the coordinator ended its wait after a restart."""
        return [*self.start(f"broker {id} did not register in time"), self.end(id)]

    def start(self, consequence: str) -> list[str]:
        """The last start of the coordinator, as the cause of `consequence`."""
        ready = self[COORDINATOR].ready
        if ready is None:
            return [consequence]
        return [f"the coordinator had restarted at {self._clock(ready.at_ms)}, and {consequence}"]

    def catching_up(self, id: int, left: ClusterEvent | None, at: ClusterEvent) -> list[str]:
        """Describes how the broker returned to an ISR at the event `at`. `left` is the event that
        removed it from there; None when the journal has none."""
        history = self[id]
        away = left.seq if left is not None else -1
        registered, unfenced, fenced = history.registered, history.unfenced, history.fenced
        if (
            registered is not None
            and registered.seq > away
            and (fenced is None or registered.seq > fenced.seq)
        ):
            after = f", {ms(registered, at)} after it registered"
            if history.died is not None:
                after += f", {ms(history.died, at)} after its process ended"
        elif unfenced is not None and unfenced.seq > away:
            after = f", {ms(unfenced, at)} after it was unfenced"
        elif left is not None:
            after = f", {ms(left, at)} after it was removed from the ISR"
        else:
            after = ""
        return [f"broker {id} caught up{after}"]


def is_one_decision(one: ClusterEvent, other: ClusterEvent) -> bool:
    """Whether both events come from the same turn of the same process."""
    return (one.process, one.incarnation, one.monotonic_ns) == (
        other.process, other.incarnation, other.monotonic_ns,
    )  # fmt: skip


def between_ms(earlier: ClusterEvent, later: ClusterEvent) -> float:
    exact = (later.monotonic_ns - earlier.monotonic_ns) / 1e6
    wall = later.at_ms - earlier.at_ms
    return exact if abs(exact - wall) < CLOCKS_AGREE_MS else float(wall)


def ms(earlier: ClusterEvent, later: ClusterEvent) -> str:
    """The time between two events, for users."""
    return duration(between_ms(earlier, later))


def duration(ms: float) -> str:
    """Tenths of a ms below 10 ms, and whole ms up to a minute, so that times can be compared."""
    if ms < 10:
        return f"{ms:.1f} ms"
    if ms < 60_000:
        return f"{ms:,.0f} ms"
    return f"{ms / 60_000:.0f} min" if ms < 3_600_000 else f"{ms / 3_600_000:.1f} h"
