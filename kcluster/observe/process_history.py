"""The last events of each process in a journal, and the causes that follow from them. No I/O.

A cause is a chain with the nearest cause first: "broker 3 was fenced 3 ms after its process
exited", "SIGKILL by kill-broker". Where the events do not contain the cause, the chain ends with
UNKNOWN.
"""

from __future__ import annotations

from collections.abc import Callable

from kcluster.basics.model import COORDINATOR, duration_text
from kcluster.core.traces import (
    BrokerFenced,
    BrokerRegistered,
    BrokerUnfenced,
    ControllerCause,
    Trace,
)
from kcluster.observe.event_traces import (
    Asked,
    Died,
    Paused,
    Ready,
    Resumed,
    Signalled,
    SupervisorTrace,
    convert_event,
    trace_of,
)
from kcluster.observe.fault_history import FaultHistory
from kcluster.wire.bus.events import NO_BROKER, ClusterEvent

UNKNOWN = "cause not in the journal"

FormatTime = Callable[[int], str]
"""Formats a wall clock time in ms for users."""

CLOCKS_AGREE_MS = 5_000
"""The time between two events is measured with the monotonic clock, unless the wall clock gives a
result that differs by more than this. The monotonic clock is wrong then: it begins again when the
machine boots, and stops while it sleeps."""

TurnKey = tuple[int, int, int]
"""A key that is equal for all events that a process traced in one iteration of its event loop."""


class ProcessHistories:
    """The histories of all processes, up to the last event that was applied."""

    def __init__(self, clock: FormatTime) -> None:
        self._clock = clock
        self._last: dict[tuple[int, type], ClusterEvent] = {}
        """By the id of a process and the class of a trace."""
        self.faults = FaultHistory(clock)
        self.first_fenced: dict[TurnKey, int] = {}
        """The first broker that the controller has fenced in each of its decisions."""

    def apply(self, event: ClusterEvent) -> None:
        """Record the next event about a process or a fault. Events about topics are not passed
        here."""
        if event.broker == NO_BROKER and event.type != "chaos":
            return  # there are many of groups and transactions
        trace = trace_of(event)
        self._last[event.broker, type(trace)] = event
        if isinstance(trace, SupervisorTrace):
            self.faults.apply(event, trace)
        elif isinstance(trace, BrokerFenced):
            self.first_fenced.setdefault(loop_iteration_key(event), event.broker)

    def last_event(
        self, id: int, kind: type[Trace | SupervisorTrace], after: ClusterEvent | None = None
    ) -> ClusterEvent | None:
        """The last event of this kind about the process. With `after`, it has to come later in the
        journal than that event."""
        event = self._last.get((id, kind))
        return None if event and after and event.seq <= after.seq else event

    # --- causes ---------------------------------------------------------------------------

    def exit_cause(self, id: int) -> str:
        """Why the process last ended. UNKNOWN when no event says so."""
        died, signalled, asked = (self.last_event(id, kind) for kind in (Died, Signalled, Asked))
        if died is None:
            return UNKNOWN
        end = convert_event(died, Died)
        silently = ", silently" if end.is_silent else ""
        if signalled is not None and signalled.incarnation == died.incarnation:
            kill = convert_event(signalled, Signalled)
            option = " --power-loss" if kill.power_loss else ""
            return f"{kill.signal} by kill-broker{option}{silently}"
        if asked is not None and asked.incarnation == died.incarnation:
            return "stopped by stop-broker or restart"
        return (f"{end.how}, {end.reason}" if end.reason else end.how) + silently or UNKNOWN

    def fencing_causes(self, id: int, at: ClusterEvent) -> list[str]:
        """Return the chain of causes for which broker `id` was fenced. The fencing must be part of
        the same controller decision as the event `at`; otherwise the cause is UNKNOWN."""
        fenced = self.last_event(id, BrokerFenced)
        if fenced is None or loop_iteration_key(fenced) != loop_iteration_key(at):
            return [UNKNOWN]
        trace = convert_event(fenced, BrokerFenced)
        match trace.cause:
            case ControllerCause.PROCESS_ENDED:
                died, ready = self.last_event(id, Died), self.last_event(COORDINATOR, Ready)
                if died is None:
                    return [f"broker {id} was fenced: its process had exited", UNKNOWN]
                elapsed = format_elapsed(died, fenced)
                first = f"broker {id} was fenced {elapsed} after its process exited"
                if ready is not None and ready.monotonic_ns > died.monotonic_ns:
                    first += f", because the coordinator was down until {self._clock(ready.at_ms)}"
                return [first, self.exit_cause(id)]
            case ControllerCause.SESSION_EXPIRED:
                silent_ms = trace.silent_ms
                silence = f"no heartbeat for {silent_ms:,} ms" if silent_ms >= 0 else "no heartbeat"
                causes = self.silence_causes(id, COORDINATOR, fenced, silent_ms) or [UNKNOWN]
                return [f"broker {id} was fenced: {silence}", *causes]
            case ControllerCause.BROKER_RESTARTED:
                return [f"broker {id} had exited and registered again", self.exit_cause(id)]
        return [f"broker {id} was fenced", trace.cause or UNKNOWN]

    def unfencing_causes(self, id: int, at: ClusterEvent) -> list[str]:
        """Explain an election at the event `at` that ended a time without a leader, usually because
        broker `id` was unfenced."""
        unfenced = self.last_event(id, BrokerUnfenced)
        if unfenced is None or loop_iteration_key(unfenced) != loop_iteration_key(at):
            return ["there was no leader until a broker could lead again"]
        first = f"there was no leader until broker {id} was unfenced"
        if registered := self.last_event(id, BrokerRegistered):
            return [first, f"{format_elapsed(registered, unfenced)} after it registered"]
        return [first]

    def shutdown_causes(self, id: int, at: ClusterEvent) -> list[str]:
        """Why the broker was shutting down at the event `at`."""
        first, died = f"broker {id} was shutting down", self.last_event(id, Died)
        asked = self.last_event(id, Asked, after=died)
        if signalled := self.last_event(id, Signalled, after=asked or died):
            signal = convert_event(signalled, Signalled).signal
            return [first, f"{signal} by kill-broker, {format_elapsed(signalled, at)} earlier"]
        if asked is not None:
            elapsed = format_elapsed(asked, at)
            return [first, f"requested by stop-broker or restart, {elapsed} earlier"]
        return [first, UNKNOWN]

    def silence_causes(self, id: int, other: int, until: ClusterEvent, within_ms: int) -> list[str]:
        """Why the `other` process heard nothing from this one in the `within_ms` before `until`.
        Empty when no event says so."""
        died = self.last_event(id, Died, after=self.last_event(id, Ready))
        if died is not None and convert_event(died, Died).is_silent:
            elapsed = format_elapsed(died, until)
            return [f"its process had exited {elapsed} earlier", self.exit_cause(id)]
        pause = self.describe_pause(id, until, within_ms)
        faults = self.faults.describe_delaying_faults(id, other, until, within_ms)
        return ["; ".join(filter(None, (pause, faults)))] if pause or faults else []

    def describe_pause(self, id: int, until: ClusterEvent, within_ms: int) -> str:
        """Describes the last pause of the process, if it lasted into the `within_ms` before
        `until`. Otherwise empty."""
        paused = self.last_event(id, Paused)
        if paused is None:
            return ""
        begin, resumed = self._clock(paused.at_ms), self.last_event(id, Resumed, after=paused)
        if resumed is None:
            has_ended = self.last_event(id, Died, after=paused) is not None
            return "" if has_ended else f"paused by pause-broker since {begin}"
        if elapsed_ms(resumed, until) > within_ms:
            return ""
        return f"paused by pause-broker from {begin} to {self._clock(resumed.at_ms)}"

    def record_loss_causes(self, id: int) -> list[str]:
        """Why the controller assumes that the broker has lost records."""
        registered = self.last_event(id, BrokerRegistered)
        if registered and convert_event(registered, BrokerRegistered).restart == "lossy":
            signalled = self.last_event(id, Signalled)
            first = f"broker {id} registered after a restart that may have lost records"
            has_cause = signalled is not None and convert_event(signalled, Signalled).power_loss
            return [first, self.exit_cause(id)] if has_cause else [first]
        return [f"broker {id} registered without records that it had acknowledged"]

    def late_registration_causes(self, id: int) -> list[str]:
        """Explain that the broker had not registered when the restarted controller stopped waiting
        for it."""
        return [
            *self.controller_restart_causes(f"broker {id} did not register in time"),
            self.exit_cause(id),
        ]

    def controller_restart_causes(self, consequence: str) -> list[str]:
        """Return a chain of causes that names the last restart of the controller as the reason for
        `consequence`, or only `consequence` if the journal has no restart."""
        ready = self.last_event(COORDINATOR, Ready)
        if ready is None:
            return [consequence]
        return [f"the coordinator had restarted at {self._clock(ready.at_ms)}, and {consequence}"]

    def describe_catch_up(self, id: int, left: ClusterEvent | None, at: ClusterEvent) -> list[str]:
        """Describes how the broker returned to an ISR at the event `at`. `left` is the event that
        removed it from there; None when the journal has none."""
        registered = self.last_event(id, BrokerRegistered, after=left)
        if registered is not None and self.last_event(id, BrokerFenced, after=registered) is None:
            after = f", {format_elapsed(registered, at)} after it registered"
            if died := self.last_event(id, Died):
                after += f", {format_elapsed(died, at)} after its process exited"
        elif unfenced := self.last_event(id, BrokerUnfenced, after=left):
            after = f", {format_elapsed(unfenced, at)} after it was unfenced"
        elif left is not None:
            after = f", {format_elapsed(left, at)} after it was removed from the ISR"
        else:
            after = ""
        return [f"broker {id} caught up{after}"]


def loop_iteration_key(event: ClusterEvent) -> TurnKey:
    return event.process, event.incarnation, event.monotonic_ns


def elapsed_ms(earlier: ClusterEvent, later: ClusterEvent) -> float:
    exact = (later.monotonic_ns - earlier.monotonic_ns) / 1e6
    wall = later.at_ms - earlier.at_ms
    return exact if abs(exact - wall) < CLOCKS_AGREE_MS else float(wall)


def format_elapsed(earlier: ClusterEvent, later: ClusterEvent) -> str:
    """The time between two events, for users."""
    return format_duration_ms(elapsed_ms(earlier, later))


def format_duration_ms(ms: float) -> str:
    """Format a duration with tenths of a ms below 10 ms, and with whole ms up to a minute, so that
    times can be compared."""
    if ms < 10:
        return f"{ms:.1f} ms"
    return f"{ms:,.0f} ms" if ms < 60_000 else duration_text(ms)
