"""The last events of each process in a journal, and the causes that follow from them. No I/O.

A cause is a chain with the nearest cause first: "broker 3 was fenced 3 ms after its process
exited", "SIGKILL by kill-broker". Where the events do not contain the cause, the chain ends with
UNKNOWN.
"""

from __future__ import annotations

from collections.abc import Callable

from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.restart_kind import RestartKind
from kcluster.basics.wording import duration_text
from kcluster.core.traces import (
    BrokerFenced,
    BrokerRegistered,
    BrokerStalled,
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
    Started,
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

SHUTDOWN_SIGNALS = ("SIGTERM", "SIGINT")
"""The signals on which a process shuts down, and then exits with a code of its own."""

TurnKey = tuple[int, int, int]
"""A key that is equal for all events that a process traced in one iteration of its event loop."""


class ProcessHistories:
    """The histories of all processes, up to the last event that was applied."""

    def __init__(self, format_clock: FormatTime) -> None:
        self._format_time = format_clock
        self._last: dict[tuple[int, type], ClusterEvent] = {}
        """By the id of a process and the class of a trace."""
        self._stalls: dict[int, list[ClusterEvent]] = {}
        self.faults = FaultHistory(format_clock)
        self.first_fenced: dict[TurnKey, int] = {}
        """The first broker that the controller has fenced in each of its decisions."""

    def preload_stall(self, event: ClusterEvent) -> None:
        """Remember a stall before the events are applied in order. A broker reports it at its end,
        which comes after the changes that it has caused."""
        self._stalls.setdefault(event.broker, []).append(event)

    def apply(self, event: ClusterEvent) -> None:
        """Record the next event about a process or a fault. Events about topics are not passed
        here."""
        if event.broker == NO_BROKER and event.type != "chaos":
            return  # there are many of groups and transactions
        trace = trace_of(event)
        if isinstance(trace, Started):
            self._forget_unfinished_incarnation(event.broker)
        self._last[event.broker, type(trace)] = event
        if isinstance(trace, SupervisorTrace):
            self.faults.apply(event, trace)
        elif isinstance(trace, BrokerFenced):
            self.first_fenced.setdefault(loop_iteration_key(event), event.broker)

    def _forget_unfinished_incarnation(self, id: int) -> None:
        """Before a process starts, forget its pauses and exits if its last exit has no event, as
        when the supervisor was killed. These events would be taken for the cause of that exit."""
        if self.last_event(id, Died, after=self.last_event(id, Started)) is None:
            for kind in (Died, Signalled, Asked, Paused):
                self._last.pop((id, kind), None)

    def _last_exit(self, id: int) -> ClusterEvent | None:
        """Return the last exit of the process, unless the process has been ready since."""
        return self.last_event(id, Died, after=self.last_event(id, Ready))

    def last_event(
        self, id: int, kind: type[Trace | SupervisorTrace], after: ClusterEvent | None = None
    ) -> ClusterEvent | None:
        """The last event of this kind about the process.

        With `after`, the result has to come later in the journal than `after`."""
        event = self._last.get((id, kind))
        if event and after and event.seq <= after.seq:
            return None
        return event

    # --- causes ---------------------------------------------------------------------------

    def exit_cause(self, id: int) -> str:
        """Why the process ended. UNKNOWN when no event says so, or it has been ready since."""
        died = self._last_exit(id)
        if died is None:
            return UNKNOWN
        end = convert_event(died, Died)
        silently = ", silently" if end.is_silent else ""
        if kill := self._deadly_signal(died):
            option = " --power-loss" if kill.power_loss else ""
            return f"{kill.signal} by kill-broker{option}{silently}"
        stop_request = self.last_event(id, Asked)
        if stop_request is not None and stop_request.incarnation == died.incarnation:
            return f"stopped {_describe_stop_request(stop_request)}"
        return (f"{end.how}, {end.reason}" if end.reason else end.how) + silently or UNKNOWN

    def _deadly_signal(self, died: ClusterEvent) -> Signalled | None:
        """Return the signal of `kill-broker` that has caused the exit `died`, if there is such a
        signal. A process survives some signals."""
        signalled = self.last_event(died.broker, Signalled)
        if signalled is None or signalled.incarnation != died.incarnation:
            return None
        kill = convert_event(signalled, Signalled)
        has_died_of_it = convert_event(died, Died).how.startswith(kill.signal)
        if has_died_of_it or kill.signal in SHUTDOWN_SIGNALS:
            return kill
        return None

    def fencing_causes(self, id: int, event: ClusterEvent) -> list[str]:
        """Return the chain of causes for which broker `id` was fenced. The fencing must be part of
        the same controller decision as the event `event`; otherwise the cause is UNKNOWN."""
        fenced = self.last_event(id, BrokerFenced)
        if fenced is None or loop_iteration_key(fenced) != loop_iteration_key(event):
            return [UNKNOWN]
        trace = convert_event(fenced, BrokerFenced)
        match trace.cause:
            case ControllerCause.PROCESS_ENDED:
                died = self._last_exit(id)
                ready = self.last_event(COORDINATOR, Ready)
                if died is None:
                    return [f"broker {id} was fenced: its process had exited", UNKNOWN]
                elapsed = format_elapsed(died, fenced)
                first = f"broker {id} was fenced {elapsed} after its process exited"
                if ready is not None and ready.monotonic_ns > died.monotonic_ns:
                    first += (
                        f", because the coordinator was down until {self._format_time(ready.at_ms)}"
                    )
                return [first, self.exit_cause(id)]
            case ControllerCause.SESSION_EXPIRED:
                silent_ms = trace.silent_ms
                silence = f"no heartbeat for {silent_ms:,} ms" if silent_ms >= 0 else "no heartbeat"
                causes = self.silence_causes(id, COORDINATOR, fenced, silent_ms) or [UNKNOWN]
                return [f"broker {id} was fenced: {silence}", *causes]
            case ControllerCause.BROKER_RESTARTED:
                return [f"broker {id} had exited and registered again", self.exit_cause(id)]
        return [f"broker {id} was fenced", trace.cause or UNKNOWN]

    def unfencing_causes(self, id: int, event: ClusterEvent) -> list[str]:
        """Explain an election at the event `event` that ended a time without a leader, usually
        because broker `id` was unfenced."""
        unfenced = self.last_event(id, BrokerUnfenced)
        if unfenced is None or loop_iteration_key(unfenced) != loop_iteration_key(event):
            return ["there was no leader until a broker could lead again"]
        first = f"there was no leader until broker {id} was unfenced"
        if registered := self.last_event(id, BrokerRegistered):
            return [first, f"{format_elapsed(registered, unfenced)} after it registered"]
        return [first]

    def shutdown_causes(self, id: int, event: ClusterEvent) -> list[str]:
        """Why the broker was shutting down at the event `event`."""
        first = f"broker {id} was shutting down"
        died = self.last_event(id, Died)
        stop_request = self.last_event(id, Asked, after=died)
        if signalled := self.last_event(id, Signalled, after=stop_request or died):
            signal = convert_event(signalled, Signalled).signal
            if signal in SHUTDOWN_SIGNALS:
                return [
                    first,
                    f"{signal} by kill-broker, {format_elapsed(signalled, event)} earlier",
                ]
        if stop_request is not None:
            elapsed = format_elapsed(stop_request, event)
            return [first, f"requested {_describe_stop_request(stop_request)}, {elapsed} earlier"]
        return [first, UNKNOWN]

    def silence_causes(self, id: int, other: int, until: ClusterEvent, within_ms: int) -> list[str]:
        """Why the `other` process heard nothing from this one in the `within_ms` before `until`.
        Empty when no event says so."""
        died = self._last_exit(id)
        if died is not None and convert_event(died, Died).is_silent:
            elapsed = format_elapsed(died, until)
            return [f"its process had exited {elapsed} earlier", self.exit_cause(id)]
        pause = self.describe_pause(id, until, within_ms) or self._describe_stall(id, until)
        faults = self.faults.describe_delaying_faults(id, other, until, within_ms)
        return ["; ".join(filter(None, (pause, faults)))] if pause or faults else []

    def _describe_stall(self, id: int, during: ClusterEvent) -> str:
        """Describe the stall in which the broker was at the event `during`, if there was one."""
        for event in self._stalls.get(id, ()):
            stall = convert_event(event, BrokerStalled)
            if 0 <= elapsed_ms(during, event) <= stall.duration_ms:
                return f"it {stall.description}"
        return ""

    def describe_pause(self, id: int, until: ClusterEvent, within_ms: int) -> str:
        """Describes the last pause of the process, if it lasted into the `within_ms` before
        `until`. Otherwise empty."""
        paused = self.last_event(id, Paused)
        if paused is None:
            return ""
        begin = self._format_time(paused.at_ms)
        resumed = self.last_event(id, Resumed, after=paused)
        is_for_kill = convert_event(paused, Paused).is_for_kill
        command = "kill-broker --pause-followers" if is_for_kill else "pause-broker"
        if resumed is None:
            has_ended = self.last_event(id, Died, after=paused) is not None
            return "" if has_ended else f"paused by {command} since {begin}"
        if elapsed_ms(resumed, until) > within_ms:
            return ""
        return f"paused by {command} from {begin} to {self._format_time(resumed.at_ms)}"

    def record_loss_causes(self, id: int) -> list[str]:
        """Why the controller assumes that the broker has lost records."""
        registered = self.last_event(id, BrokerRegistered)
        if registered is None:
            return [f"broker {id} may have lost records", UNKNOWN]
        if convert_event(registered, BrokerRegistered).restart != RestartKind.LOSSY:
            return [f"broker {id} registered with a damaged or missing log"]
        first = f"broker {id} registered after a restart that may have lost records"
        died = self._last_exit(id)
        kill = self._deadly_signal(died) if died else None
        return [first, self.exit_cause(id)] if kill and kill.power_loss else [first]

    def late_return_causes(self, id: int, event: ClusterEvent) -> list[str]:
        """Explain that the broker was fenced at the event `event`, when the restarted controller
        stopped waiting for it. It may have exited, hung, or registered only a moment ago."""
        why = self.describe_pause(id, event, 0) or self.exit_cause(id)
        return [*self.controller_restart_causes(event, f"broker {id} was not back in time"), why]

    def controller_restart_causes(self, event: ClusterEvent, consequence: str) -> list[str]:
        """Return a chain of causes that names the restart of the controller as the reason for
        `consequence`. The controller has reported the event `event` after that restart."""
        ready = self.last_event(COORDINATOR, Ready)
        when = ""
        if ready is not None and ready.incarnation == event.incarnation:
            when = f" at {self._format_time(ready.at_ms)}"
        return [f"the coordinator had restarted{when}, and {consequence}"]

    def describe_catch_up(
        self, id: int, left: ClusterEvent | None, event: ClusterEvent
    ) -> list[str]:
        """Describes how the broker returned to an ISR at the event `event`.

        `left` is the event that removed the broker from the ISR; None when the journal has no such
        event."""
        registered = self.last_event(id, BrokerRegistered, after=left)
        if registered is not None and self.last_event(id, BrokerFenced, after=registered) is None:
            after = f", {format_elapsed(registered, event)} after it registered"
            if died := self.last_event(id, Died):
                after += f", {format_elapsed(died, event)} after its process exited"
        elif unfenced := self.last_event(id, BrokerUnfenced, after=left):
            after = f", {format_elapsed(unfenced, event)} after it was unfenced"
        elif left is not None:
            after = f", {format_elapsed(left, event)} after it was removed from the ISR"
        else:
            after = ""
        return [f"broker {id} caught up{after}"]


def _describe_stop_request(stop_request: ClusterEvent) -> str:
    """Say who has asked a process to stop, or why. The event does not name the command."""
    if convert_event(stop_request, Asked).is_repair:
        return "to bring its failed logs back after a fault"
    return "by a command such as stop-broker or restart"


def loop_iteration_key(event: ClusterEvent) -> TurnKey:
    return event.process, event.incarnation, event.monotonic_ns


def elapsed_ms(earlier: ClusterEvent, later: ClusterEvent) -> float:
    exact = (later.monotonic_ns - earlier.monotonic_ns) / 1e6
    wall = later.at_ms - earlier.at_ms
    return exact if abs(exact - wall) < CLOCKS_AGREE_MS else float(wall)


def format_elapsed(earlier: ClusterEvent, later: ClusterEvent) -> str:
    """The time between two events, for users."""
    return duration_text(elapsed_ms(earlier, later), is_precise=True)
