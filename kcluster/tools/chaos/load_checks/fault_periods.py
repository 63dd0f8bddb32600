"""Reads from the timeline of a cluster which faults were active during a load."""

from __future__ import annotations

import itertools
import sys
from collections.abc import Iterable, Sequence
from typing import Final, Literal, TypeAlias

import msgspec
from msgspec.structs import replace

from kcluster.basics.process_ids import COORDINATOR
from kcluster.observe import event_traces as e
from kcluster.observe.process_causes import exit_cause
from kcluster.observe.timeline.faults import FaultInterval
from kcluster.observe.timeline.processes import ProcessInterval
from kcluster.observe.timeline.timeline import Timeline
from kcluster.wire.bus.events import ClusterEvent

FAULTS_MAX: Final = 2_000
"""Maximum number of faults in a report. If there were more, faults that followed each other closely
become one."""

ENDS: Final = (e.Ready, e.Removed, e.Resumed, e.FaultHealed, e.FaultEnded)
"""The events with which commands end the faults of a report."""

PeriodKind: TypeAlias = Literal["", "down", "paused", "clock", "link", "clients", "request", "disk"]


class FaultPeriod(msgspec.Struct, frozen=True, kw_only=True):
    """A period during a load in which a process, a link or a disk had a fault."""

    subject: str
    """What had the fault, such as "broker 2" or "link 1-2"."""
    text: str
    """What was wrong, such as "paused" or "down: SIGKILL by kill-broker"."""
    begin_ms: int
    """When the fault began, in ms since the start of the load. Negative if it began earlier."""
    end_ms: int | None
    """When the fault ended, or None if it outlasted the load."""
    times: int = 1
    """How many faults of the same subject were merged into this period."""
    kind: PeriodKind = ""
    """Earlier releases stored neither `kind` nor `target`."""
    target: str = ""
    """The id of a broker, "coordinator", or the target of a `kcluster fault`, such as 1-2."""
    is_slow_disk: bool = False
    """Whether the fault delays the writes of a disk."""


def intervals_between(
    timeline: Timeline, first_ms: int, last_ms: int
) -> list[ProcessInterval | FaultInterval]:
    """Return the exits, pauses and faults that have a part between these wall clock times, the
    oldest first."""
    of_processes = itertools.chain.from_iterable(timeline.processes.intervals.values())
    intervals: list[ProcessInterval | FaultInterval] = [*timeline.faults.intervals]
    intervals += (interval for interval in of_processes if interval.state != "unconfirmed")
    active = (interval for interval in intervals if interval.overlaps(first_ms, last_ms))
    return sorted(active, key=lambda interval: interval.begun.at_ms)


def describe_interval(interval: ProcessInterval | FaultInterval) -> tuple[str, str]:
    """Return the `subject` and the `text` of its period."""
    if isinstance(interval, FaultInterval):
        return f"{interval.fault.kind} {interval.fault.target}", interval.fault.effect
    is_down = interval.state == "down"
    return interval.begun.subject, f"down: {exit_cause(interval)}" if is_down else "paused"


def _period_of(
    interval: ProcessInterval | FaultInterval, begun_ms: int, until_ms: int
) -> FaultPeriod:
    subject, text = describe_interval(interval)
    end_ms = None
    if interval.ended is not None and interval.ended.at_ms - begun_ms <= until_ms:
        end_ms = interval.ended.at_ms - begun_ms
    begin_ms = interval.begun.at_ms - begun_ms
    period = FaultPeriod(subject=subject, text=text, begin_ms=begin_ms, end_ms=end_ms)
    if isinstance(interval, FaultInterval):
        fault = interval.fault
        return replace(
            period, kind=fault.kind, target=fault.target, is_slow_disk=fault.is_slow_disk
        )
    target = "coordinator" if interval.id == COORDINATOR else str(interval.id)
    return replace(period, kind=interval.state, target=target)


def faults_during(timeline: Timeline, begun_ms: int, until_ms: int) -> list[FaultPeriod]:
    """Return the periods in which processes did not run, and the faults that commands have set.
    `begun_ms` is the beginning of the load by the wall clock, and `until_ms` its end after that."""
    intervals = intervals_between(timeline, begun_ms, begun_ms + until_ms)
    periods = [_period_of(interval, begun_ms, until_ms) for interval in intervals]
    for move in timeline.faults.clock_moves:
        if 0 <= (at_ms := move.at_ms - begun_ms) <= until_ms:
            periods.append(
                FaultPeriod(
                    subject="clock", text=move.text, begin_ms=at_ms, end_ms=at_ms, kind="clock"
                )
            )
    periods.sort(key=lambda fault: fault.begin_ms)
    apart_ms = until_ms // FAULTS_MAX + 1
    while len(periods) > FAULTS_MAX and apart_ms <= until_ms:
        periods = _merge_nearby_faults(periods, apart_ms)
        apart_ms *= 2
    return periods[:FAULTS_MAX]


def command_effect_time_ms(events: Iterable[ClusterEvent], started_ms: int) -> int:
    """Return when a command that started at `started_ms` took effect, by the wall clock.

    The result is the first time since `started_ms` at which a fault began, or else the first time
    at which a fault ended. It is `started_ms` if no fault began or ended.
    """
    since = [event for event in events if event.at_ms >= started_ms]
    timeline = Timeline(has_partitions=False)
    timeline.apply(since)
    if faults := faults_during(timeline, started_ms, sys.maxsize):
        return started_ms + faults[0].begin_ms
    return min((event.at_ms for event in since if e.is_kind(event, *ENDS)), default=started_ms)


def _merge_nearby_faults(periods: Sequence[FaultPeriod], apart_ms: int) -> list[FaultPeriod]:
    """Join the faults of the same subject that are less than `apart_ms` apart."""
    last: dict[str, FaultPeriod] = {}
    joined = []
    for fault in periods:
        before = last.get(fault.subject)
        if before is not None:
            if before.end_ms is not None and fault.begin_ms - before.end_ms >= apart_ms:
                joined.append(before)
            else:
                ends = (before.end_ms, fault.end_ms)
                end_ms = None if None in ends else max(end for end in ends if end is not None)
                fault = replace(before, end_ms=end_ms, times=before.times + fault.times)
        last[fault.subject] = fault
    return sorted([*joined, *last.values()], key=lambda fault: fault.begin_ms)
