"""Reads from the journal of a cluster which faults were active during a load."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

import msgspec

from kcluster.basics.model import COORDINATOR
from kcluster.core.traces import ClockAdvanced
from kcluster.observe import event_traces as e
from kcluster.observe.causes import sort_by_time
from kcluster.observe.process_history import Clock, ProcessHistories
from kcluster.wire.bus.events import ClusterEvent

FAULTS_MAX: Final = 2_000
"""Maximum number of faults in a report. If there were more, those that followed each other closely
become one."""

BEGINS: Final = ("Died", "Paused", "FaultSet", "ClockAdvanced")
ENDS: Final = ("Ready", "Removed", "Resumed", "FaultHealed", "FaultEnded")
"""The events with which the faults of a report begin and end."""


class FaultPeriod(msgspec.Struct, frozen=True):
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
    kind: str = ""
    """down, paused, clock, or the kind of a `kcluster fault`, such as link. Earlier releases did
    not store this and `target`."""
    target: str = ""
    """The id of a broker, "coordinator", or the target of a `kcluster fault`, such as 1-2."""
    is_slow_disk: bool = False
    """Whether the fault delays the writes of a disk."""


def faults_during(
    events: Iterable[ClusterEvent], begun_ms: int, until_ms: int, clock: Clock
) -> list[FaultPeriod]:
    """Return the periods in which processes did not run, and the faults that commands have set.
    `begun_ms` is the beginning of the load by the wall clock, and `until_ms` its end in ms after
    that."""
    histories = ProcessHistories(clock)
    open_: dict[object, FaultPeriod] = {}
    periods: list[FaultPeriod] = []

    def begin_fault(
        key: tuple[str, int],
        subject: str,
        text: str,
        kind: str,
        target: str = "",
        is_slow_disk: bool = False,
    ) -> None:
        begin_ms = event.at_ms - begun_ms
        open_.setdefault(
            key, FaultPeriod(subject, text, begin_ms, None, 1, kind, target, is_slow_disk)
        )

    def end_fault(*key: object) -> None:
        fault = open_.pop(key, None)
        if fault is not None and event.at_ms >= begun_ms:
            periods.append(msgspec.structs.replace(fault, end_ms=event.at_ms - begun_ms))

    for event in sort_by_time([entry for entry in events if not entry.topic]):
        if event.at_ms > begun_ms + until_ms:
            break
        histories.apply(event)
        id = event.broker
        process = "coordinator" if id == COORDINATOR else str(id)
        name = process if id == COORDINATOR else f"broker {id}"
        match e.trace_of(event):
            case e.Died():
                end_fault("paused", id)
                begin_fault(
                    ("down", id), name, f"down: {histories.exit_cause(id)}", "down", process
                )
            case e.Ready() | e.Removed():
                end_fault("down", id)
            case e.Paused():
                begin_fault(("paused", id), name, "paused", "paused", process)
            case e.Resumed():
                end_fault("paused", id)
            case e.FaultSet(number, kind, target, effect, is_slow_disk):
                begin_fault(
                    ("fault", number), f"{kind} {target}", effect, kind, target, is_slow_disk
                )
            case e.FaultHealed(number) | e.FaultEnded(number):
                end_fault("fault", number)
            case ClockAdvanced():
                begin_fault(("clock", event.seq), "clock", event.text, "clock")
                end_fault("clock", event.seq)
    periods += open_.values()
    periods.sort(key=lambda fault: fault.begin_ms)
    apart_ms = until_ms // FAULTS_MAX + 1
    while len(periods) > FAULTS_MAX and apart_ms <= until_ms:
        periods = _merge_nearby_faults(periods, apart_ms)
        apart_ms *= 2
    return periods[:FAULTS_MAX]


def effect_time_ms(events: Iterable[ClusterEvent], started_ms: int) -> int:
    """Return when a command that started at `started_ms` took effect, by the wall clock: the first
    begin of a fault since then, or else the first end. `started_ms` if there was neither."""
    since = [event for event in events if event.at_ms >= started_ms]
    for names in (BEGINS, ENDS):
        if times := [event.at_ms for event in since if event.event in names]:
            return min(times)
    return started_ms


def _merge_nearby_faults(periods: Sequence[FaultPeriod], apart_ms: int) -> list[FaultPeriod]:
    """Join faults of the same subject between which less than `apart_ms` has passed."""
    last: dict[str, FaultPeriod] = {}
    joined = []
    for fault in periods:
        before = last.get(fault.subject)
        if before is None or (
            before.end_ms is not None and fault.begin_ms - before.end_ms >= apart_ms
        ):
            if before is not None:
                joined.append(before)
            last[fault.subject] = fault
            continue
        ends = (before.end_ms, fault.end_ms)
        last[fault.subject] = msgspec.structs.replace(
            before,
            end_ms=None if None in ends else max(end for end in ends if end is not None),
            times=before.times + fault.times,
        )
    return sorted([*joined, *last.values()], key=lambda fault: fault.begin_ms)
