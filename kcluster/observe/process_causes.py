"""Explains from the timeline what a process had to do with an event. No I/O.

A cause is a chain with the nearest cause first: "broker 3 was fenced 3 ms after its process
exited", "SIGKILL by kill-broker". Where the events do not contain the cause, the chain ends with
UNKNOWN.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.restart_kind import RestartKind
from kcluster.basics.wording import duration_text
from kcluster.core import traces as t
from kcluster.observe import event_traces as e
from kcluster.observe.event_traces import convert_event
from kcluster.observe.timeline.faults import FaultIndex, FaultInterval
from kcluster.observe.timeline.intervals import CLOCKS_AGREE_MS, Interval, RangeIndex, elapsed_ms
from kcluster.observe.timeline.processes import ProcessInterval
from kcluster.observe.timeline.timeline import Timeline
from kcluster.wire.bus.events import ClusterEvent

UNKNOWN = "cause not in the journal"

FormatTime = Callable[[int], str]
"""Formats a wall clock time in ms for users."""

TurnKey = tuple[int, int, int]
"""A key that is equal for all events that a process traced in one iteration of its event loop."""


def exit_cause(down: ProcessInterval | None) -> str:
    """Say why a process is down."""
    if down is None or down.died is None:
        return UNKNOWN
    end = convert_event(down.died, e.Died)
    silently = ", silently" if end.is_silent else ""
    match down.command and e.trace_of(down.command):
        case e.Signalled(signal, power_loss):
            option = " --power-loss" if power_loss else ""
            wiped = ", and its directory was wiped" if down.is_wiped else ""
            return f"{signal} by kill-broker{option}{silently}{wiped}"
        case e.Asked() as request:
            return f"stopped {_describe_stop_request(request)}"
        case e.ClusterStopping():
            return "the cluster was stopped"
        case e.Restored():
            return "killed to restore a snapshot"
    return (f"{end.how}, {end.reason}" if end.reason else end.how) + silently or UNKNOWN


class _StallIndex:
    """Finds the stall of one broker during an event. A broker reports a stall at its end, which
    comes after the changes that it has caused."""

    def __init__(self, reports: Iterable[ClusterEvent]) -> None:
        self._stalls = [(report, convert_event(report, t.BrokerStalled)) for report in reports]
        self._by_wall_clock = RangeIndex(
            [(report.at_ms - stall.duration_ms, report.at_ms) for report, stall in self._stalls]
        )

    def find(self, during: ClusterEvent) -> t.BrokerStalled | None:
        # `elapsed_ms` never differs from the wall clock by more than CLOCKS_AGREE_MS.
        candidates = self._by_wall_clock.find(
            begun_until=during.at_ms + CLOCKS_AGREE_MS, ended_from=during.at_ms - CLOCKS_AGREE_MS
        )
        for position in sorted(candidates):
            report, stall = self._stalls[position]
            if 0 <= elapsed_ms(during, report) <= stall.duration_ms:
                return stall
        return None


class ProcessCauses:
    """Each method uses only what had happened until the event that it gets."""

    def __init__(self, timeline: Timeline, format_time: FormatTime) -> None:
        """The timeline must have all its events already."""
        self._processes = timeline.processes
        self._faults = FaultIndex(timeline.faults.intervals)
        self._stalls: dict[int, _StallIndex] = {}
        self._format_time = format_time
        self.last_event = timeline.processes.last_event

    def _down(self, id: int, event: ClusterEvent) -> ProcessInterval | None:
        return self._processes.interval_at(id, "down", event)

    def _in_same_turn(
        self, id: int, kind: type[t.Trace], event: ClusterEvent
    ) -> ClusterEvent | None:
        """Return the event of this kind from the controller's decision that has led to `event`."""
        found = self.last_event(id, kind, event)
        return found if found and loop_iteration_key(found) == loop_iteration_key(event) else None

    def first_fenced(self, event: ClusterEvent) -> int | None:
        """Return the first broker that was fenced in the decision that has led to the event."""
        ids = self._processes.ids
        fencings = filter(None, (self._in_same_turn(id, t.BrokerFenced, event) for id in ids))
        first = min(fencings, key=lambda fenced: fenced.seq, default=None)
        return None if first is None else first.broker

    def fencing_causes(self, id: int, event: ClusterEvent) -> list[str]:
        """Return why the broker was fenced in the decision that has led to the event."""
        fenced = self._in_same_turn(id, t.BrokerFenced, event)
        if fenced is None:
            return [UNKNOWN]
        trace = convert_event(fenced, t.BrokerFenced)
        down = self._down(id, event)
        match trace.cause:
            case t.ControllerCause.PROCESS_ENDED:
                if down is None or down.died is None:
                    return [f"broker {id} was fenced: its process had exited", UNKNOWN]
                elapsed = format_elapsed(down.died, fenced)
                first = f"broker {id} was fenced {elapsed} after its process exited"
                ready = self.last_event(COORDINATOR, e.Ready, event)
                if ready is not None and ready.monotonic_ns > down.died.monotonic_ns:
                    until = self._format_time(ready.at_ms)
                    first += f", because the coordinator was down until {until}"
                return [first, exit_cause(down)]
            case t.ControllerCause.SESSION_EXPIRED:
                silent_ms = trace.silent_ms
                silence = f"no heartbeat for {silent_ms:,} ms" if silent_ms >= 0 else "no heartbeat"
                causes = self.silence_causes(id, COORDINATOR, fenced, silent_ms) or [UNKNOWN]
                return [f"broker {id} was fenced: {silence}", *causes]
            case t.ControllerCause.BROKER_RESTARTED:
                return [f"broker {id} had exited and registered again", exit_cause(down)]
        return [f"broker {id} was fenced", trace.cause or UNKNOWN]

    def unfencing_causes(self, id: int, event: ClusterEvent) -> list[str]:
        """Explain an election that ended a time without a leader, usually by an unfencing."""
        unfenced = self._in_same_turn(id, t.BrokerUnfenced, event)
        if unfenced is None:
            return ["there was no leader until a broker could lead again"]
        first = f"there was no leader until broker {id} was unfenced"
        if registered := self.last_event(id, t.BrokerRegistered, event):
            return [first, f"{format_elapsed(registered, unfenced)} after it registered"]
        return [first]

    def shutdown_causes(self, id: int, event: ClusterEvent) -> list[str]:
        """Return why the broker was shutting down at the event."""
        first = f"broker {id} was shutting down"
        command = self._processes.ending_command(id, event)
        if command is None:
            return [first, UNKNOWN]
        earlier = f"{format_elapsed(command, event)} earlier"
        match e.trace_of(command):
            case e.Asked() as request:
                return [first, f"requested {_describe_stop_request(request)}, {earlier}"]
            case e.Signalled(signal):
                return [first, f"{signal} by kill-broker, {earlier}"]
            case e.ClusterStopping():
                return [first, f"the cluster was stopped, {earlier}"]
        return [first, UNKNOWN]

    def silence_causes(self, id: int, other: int, until: ClusterEvent, within_ms: int) -> list[str]:
        """Why the `other` process heard nothing from this one in the `within_ms` before `until`.
        Empty when no event says so."""
        down = self._down(id, until)
        if down and down.died and convert_event(down.died, e.Died).is_silent:
            elapsed = format_elapsed(down.died, until)
            return [f"its process had exited {elapsed} earlier", exit_cause(down)]
        texts = [self._describe_pause(id, until, within_ms) or self._describe_stall(id, until)]
        for interval in self._faults.covering(until, within_ms):
            if interval.fault.can_delay(id, other):
                texts.append(self._describe_fault(interval, until))
        return ["; ".join(filter(None, texts))] if any(texts) else []

    def log_failure_causes(self, id: int, offline: ClusterEvent, event: ClusterEvent) -> list[str]:
        """Return the last fault that could make a log fail at `offline`, if there was one."""
        for interval in reversed(self._faults.covering(offline)):
            if interval.fault.can_fail_log(id):
                return [self._describe_fault(interval, event)]
        return []

    def record_loss_causes(self, id: int, event: ClusterEvent) -> list[str]:
        """Why the controller assumes that the broker has lost records."""
        registered = self.last_event(id, t.BrokerRegistered, event)
        if registered is None:
            return [f"broker {id} may have lost records", UNKNOWN]
        down = self._down(id, event)
        if down is not None and down.is_wiped:
            return [f"broker {id} registered without its logs", exit_cause(down)]
        if convert_event(registered, t.BrokerRegistered).restart != RestartKind.LOSSY:
            return [f"broker {id} registered with a damaged or missing log"]
        first = f"broker {id} registered after a restart that may have lost records"
        match down and down.command and e.trace_of(down.command):
            case e.Signalled(power_loss=True):
                return [first, exit_cause(down)]
        return [first]

    def late_return_causes(self, id: int, event: ClusterEvent) -> list[str]:
        """Explain that the broker was fenced when the restarted controller stopped waiting for it.
        It may have exited, hung, or registered only a moment ago."""
        why = self._describe_pause(id, event, 0) or exit_cause(self._down(id, event))
        return [*self.controller_restart_causes(event, f"broker {id} was not back in time"), why]

    def controller_restart_causes(self, event: ClusterEvent, consequence: str) -> list[str]:
        """Name the restart of the controller, which has reported the event, as the reason for
        `consequence`."""
        ready = self.last_event(COORDINATOR, e.Ready, event)
        when = ""
        if ready is not None and ready.incarnation == event.incarnation:
            when = f" at {self._format_time(ready.at_ms)}"
        return [f"the coordinator had restarted{when}, and {consequence}"]

    def catch_up_causes(self, id: int, left: ClusterEvent | None, event: ClusterEvent) -> list[str]:
        """Describe how the broker returned to an ISR. `left` is the event that had removed it, if
        the journal has one."""
        registered = self.last_event(id, t.BrokerRegistered, event, after=left)
        if registered and not self.last_event(id, t.BrokerFenced, event, after=registered):
            after = f", {format_elapsed(registered, event)} after it registered"
            if died := self.last_event(id, e.Died, event):
                after += f", {format_elapsed(died, event)} after its process exited"
        elif unfenced := self.last_event(id, t.BrokerUnfenced, event, after=left):
            after = f", {format_elapsed(unfenced, event)} after it was unfenced"
        elif left is not None:
            after = f", {format_elapsed(left, event)} after it was removed from the ISR"
        else:
            after = ""
        return [f"broker {id} caught up{after}"]

    def _describe_stall(self, id: int, during: ClusterEvent) -> str:
        if id not in self._stalls:
            self._stalls[id] = _StallIndex(self._processes.events(id, t.BrokerStalled))
        stall = self._stalls[id].find(during)
        return "" if stall is None else f"it {stall.description}"

    def _describe_pause(self, id: int, until: ClusterEvent, within_ms: int) -> str:
        pause = self._processes.interval_at(id, "paused", until, within_ms)
        if pause is None:
            return ""
        is_for_kill = convert_event(pause.begun, e.Paused).is_for_kill
        command = "kill-broker --pause-followers" if is_for_kill else "pause-broker"
        return f"paused by {command} {self._describe_time(pause, until)}"

    def _describe_fault(self, interval: FaultInterval, until: ClusterEvent) -> str:
        fault = interval.fault
        return f"{fault.text} (fault {fault.fault}) {self._describe_time(interval, until)}"

    def _describe_time(self, interval: Interval, until: ClusterEvent) -> str:
        begin = self._format_time(interval.begun.at_ms)
        ended = interval.end_before(until)
        return f"from {begin} to {self._format_time(ended.at_ms)}" if ended else f"since {begin}"


def _describe_stop_request(request: e.Asked) -> str:
    """Say who has asked a process to stop, or why. The event does not name the command."""
    if request.is_repair:
        return "to bring its failed logs back after a fault"
    return "by a command such as stop-broker or restart"


def loop_iteration_key(event: ClusterEvent) -> TurnKey:
    return event.process, event.incarnation, event.monotonic_ns


def format_elapsed(earlier: ClusterEvent, later: ClusterEvent) -> str:
    """The time between two events, for users."""
    return duration_text(elapsed_ms(earlier, later), is_precise=True)
