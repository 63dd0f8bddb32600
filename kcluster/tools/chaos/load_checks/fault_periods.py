"""Reads from the journal of a cluster which faults were active during a load."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, Literal, TypeAlias

import msgspec
from msgspec.structs import replace

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.traces import ClockAdvanced
from kcluster.observe import event_traces as e
from kcluster.observe.fault_history import FaultSpan
from kcluster.observe.partition_history import sort_by_time
from kcluster.observe.process_history import FormatTime, ProcessHistories
from kcluster.wire.bus.events import ClusterEvent

FAULTS_MAX: Final = 2_000
"""Maximum number of faults in a report. If there were more, faults that followed each other closely
become one."""

BEGINS: Final = ("Died", "Paused", "FaultSet", "ClockAdvanced")
ENDS: Final = ("Ready", "Removed", "Resumed", "FaultHealed", "FaultEnded")
"""The events with which the faults of a report begin and end."""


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


def faults_during(
    events: Iterable[ClusterEvent], begun_ms: int, until_ms: int, format_time: FormatTime
) -> list[FaultPeriod]:
    """Return the periods in which processes did not run, and the faults that commands have set.

    `begun_ms` is the beginning of the load by the wall clock, and `until_ms` its end in ms after
    that.
    """
    histories = ProcessHistories(format_time)
    ongoing: dict[tuple[str, int], FaultPeriod] = {}
    """The processes that are down or paused, by the kind ("down" or "paused") and the process."""
    periods: list[FaultPeriod] = []

    def begin_period(kind: PeriodKind, text: str, event: ClusterEvent) -> None:
        target = "coordinator" if event.broker == COORDINATOR else str(event.broker)
        subject = target if event.broker == COORDINATOR else f"broker {target}"
        period = FaultPeriod(
            subject=subject,
            text=text,
            begin_ms=event.at_ms - begun_ms,
            end_ms=None,
            kind=kind,
            target=target,
        )
        ongoing.setdefault((kind, event.broker), period)

    def end_period(kind: PeriodKind, event: ClusterEvent) -> None:
        if period := ongoing.pop((kind, event.broker), None):
            periods.append(replace(period, end_ms=event.at_ms - begun_ms))

    for event in sort_by_time([entry for entry in events if not entry.topic]):
        if event.at_ms > begun_ms + until_ms:
            break
        histories.apply(event)
        match e.trace_of(event):
            case e.Died():
                end_period("paused", event)
                begin_period("down", f"down: {histories.exit_cause(event.broker)}", event)
            case e.Ready() | e.Removed():
                end_period("down", event)
            case e.Paused():
                begin_period("paused", "paused", event)
            case e.Resumed():
                end_period("paused", event)
            case ClockAdvanced():
                at_ms = event.at_ms - begun_ms
                periods.append(
                    FaultPeriod(
                        subject="clock", text=event.text, begin_ms=at_ms, end_ms=at_ms, kind="clock"
                    )
                )
    periods += ongoing.values()
    periods += [_period_of_span(span, begun_ms) for span in histories.faults.spans]
    periods = [period for period in periods if period.end_ms is None or period.end_ms >= 0]
    periods.sort(key=lambda fault: fault.begin_ms)
    apart_ms = until_ms // FAULTS_MAX + 1
    while len(periods) > FAULTS_MAX and apart_ms <= until_ms:
        periods = _merge_nearby_faults(periods, apart_ms)
        apart_ms *= 2
    return periods[:FAULTS_MAX]


def _period_of_span(span: FaultSpan, load_begun_ms: int) -> FaultPeriod:
    fault = span.trace
    begin_ms = span.begun_ms - load_begun_ms
    end_ms = None if span.ended is None else span.ended.at_ms - load_begun_ms
    subject = f"{fault.kind} {fault.target}"
    return FaultPeriod(
        subject=subject,
        text=fault.effect,
        begin_ms=begin_ms,
        end_ms=end_ms,
        times=1,
        kind=fault.kind,
        target=fault.target,
        is_slow_disk=fault.is_slow_disk,
    )


def command_effect_time_ms(events: Iterable[ClusterEvent], started_ms: int) -> int:
    """Return when a command that started at `started_ms` took effect, by the wall clock.

    The result is the first time since `started_ms` at which a fault began, or else the first time
    at which a fault ended. It is `started_ms` if no fault began or ended.
    """
    since = [event for event in events if event.at_ms >= started_ms]
    for names in (BEGINS, ENDS):
        if times := [event.at_ms for event in since if event.event in names]:
            return min(times)
    return started_ms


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
