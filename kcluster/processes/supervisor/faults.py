"""The active faults of a cluster, which the supervisor keeps.

    SetFault --> FaultRegistry --SetFaults--> each affected process, also after its restart
                    |--> events: FaultSet, FaultHealed, FaultEnded
                    '--> Heal, when the time of a fault is over

A process learns of its faults before it learns of other processes, so no message bypasses a fault.
Faults are only kept in memory: they end with the supervisor, as all processes do.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from typing import Final, cast

import msgspec

from kcluster.basics.clock import monotonic_ms, wall_ms
from kcluster.basics.process_ids import COORDINATOR
from kcluster.errors import NotFound, UsageError
from kcluster.observe.event_traces import FaultEnded, FaultHealed, FaultSet, FaultTrace
from kcluster.processes.supervisor.server_process import ServerProcess
from kcluster.processes.supervisor.waiting import ProcessWaiters
from kcluster.wire.bus.control import Done
from kcluster.wire.bus.faults import (
    STRUCK_CLIENTS_MAX,
    STRUCK_TOPICS_MAX,
    ActiveFault,
    ClientFault,
    DiskFault,
    Fault,
    FaultKind,
    FaultStruck,
    LinkFault,
    SetFaults,
)
from kcluster.wire.bus.request_fault import RequestFault

ACTIVE_MAX: Final = 100

ENDED_MAX: Final = 1_000
"""How many faults can be described after their end: those that have ended last."""

CONFIRM_MS: Final = 2_000
"""How long a change waits for processes to confirm it. A process that hangs carries out the change
later."""


class TrackedFault(msgspec.Struct):
    fault: Fault
    active_fault: ActiveFault
    """The fault as users see it."""
    timer: asyncio.TimerHandle | None
    finished: int = 0
    """How many requests count towards the `times` of a request fault."""


class FaultRegistry(msgspec.Struct, eq=False, kw_only=True):
    processes: Mapping[int, ServerProcess]
    waiters: ProcessWaiters
    send_to: Callable[[Iterable[int], SetFaults], None]
    record_event: Callable[[FaultTrace, str], None]
    loop: asyncio.AbstractEventLoop
    on_over: Callable[[int], None] = lambda number: None
    """Called when the time of a fault is over, to heal it."""
    last_number: int = 0
    """The number of the newest fault; 0 before the first."""
    ended_ms: int = 0
    """Wall clock time at which a fault has last ended."""
    delayed_until_ms: dict[int, int] = {}
    """For each process, the wall clock time until which an ended disk fault may block it."""
    struck_topics: dict[str, int] = {}
    """For each topic, the number of the last report that has named it; the oldest first."""
    _report_number: int = 0
    _active: dict[int, TrackedFault] = {}
    """The active faults, by their numbers."""
    _ended: dict[int, TrackedFault] = {}
    _revision: int = 0

    @property
    def active_faults(self) -> list[ActiveFault]:
        return [tracked.active_fault for tracked in self._active.values()]

    def faults_of_process(self, id: int) -> list[ActiveFault]:
        """The active faults that name this process, or that it carries out."""
        return [
            tracked.active_fault
            for tracked in self._active.values()
            if tracked.fault.is_applied_by(id) or id in tracked.fault.process_ids
        ]

    def disabling_faults(self, id: int) -> list[ActiveFault]:
        """The active faults that fail the writes of this process, or keep it from registering."""
        return [
            tracked.active_fault
            for tracked in self._active.values()
            if isinstance(tracked.fault, LinkFault | DiskFault) and tracked.fault.disables(id)
        ]

    def drops_clients(self, id: int) -> bool:
        """Whether a fault keeps all responses of this broker from clients."""
        return any(
            fault.is_applied_by(id) and fault.drops_messages and fault.share == 1
            for tracked in self._active.values()
            if isinstance(fault := tracked.fault, ClientFault)
        )

    def activate(self, fault: Fault, for_ms: int | None, command_id: str = "") -> ActiveFault:
        """Activate a fault and send it to the affected processes; `await_confirmation` waits until
        it has an effect. Raises UsageError when too many faults are active."""
        if len(self._active) >= ACTIVE_MAX:
            why = "a cluster can have no more"
            raise UsageError(f"{ACTIVE_MAX} faults are active", why, "kcluster heal")
        number = self.last_number = self.last_number + 1
        begun_ms = wall_ms()
        active_fault = ActiveFault(
            number=number,
            kind=cast("FaultKind", fault.__struct_config__.tag),
            target=fault.target_text,
            effect=fault.effect_text,
            since_ms=begun_ms,
            ends_ms=None if for_ms is None else begun_ms + for_ms,
            struck=0 if isinstance(fault, RequestFault) else None,
            brokers=sorted(set(fault.process_ids) - {COORDINATOR}) if fault.process_ids else None,
        )
        until = "" if for_ms is None else f", for {for_ms / 1000:g} s"
        trace = FaultSet(
            fault=number,
            kind=active_fault.kind,
            target=active_fault.target,
            effect=active_fault.effect,
            is_slow_disk=isinstance(fault, DiskFault) and fault.delay_ms > 0,
            processes=fault.left if isinstance(fault, LinkFault) else fault.process_ids,
            peers=fault.right if isinstance(fault, LinkFault) else [],
            is_one_way=isinstance(fault, LinkFault) and fault.is_one_way,
            fails_writes=isinstance(fault, DiskFault) and fault.fails_writes,
            command_id=command_id,
        )
        self.record_event(trace, active_fault.text + until)
        timer = None
        if for_ms is not None:
            timer = self.loop.call_later(for_ms / 1000, lambda: self.on_over(number))
        self._active[number] = TrackedFault(fault, active_fault, timer)
        self.send_changed_faults()
        return active_fault

    def end(
        self, numbers: Iterable[int], event: type[FaultHealed | FaultEnded], reason: str
    ) -> list[TrackedFault]:
        """End faults, and return the faults among `numbers` that were active.

        `reason` says in the text of each event why the fault ends."""
        ended = [self._active.pop(number) for number in numbers if number in self._active]
        for tracked in ended:
            fault = tracked.active_fault
            self._ended[fault.number] = tracked
            if len(self._ended) > ENDED_MAX:
                del self._ended[next(iter(self._ended))]
            if tracked.timer is not None:
                tracked.timer.cancel()
            trace = event(fault.number, kind=fault.kind, target=fault.target, effect=fault.effect)
            self.record_event(trace, f"{reason}: {fault.text}")
        if ended:
            self.ended_ms = wall_ms()
            self._note_last_delays(ended)
            self.send_changed_faults()
        return ended

    def _note_last_delays(self, ended: list[TrackedFault]) -> None:
        """A process learns of the end of a disk fault after at most one more delay, to which all
        its disk faults add up (`world/disk_faults.py`)."""
        for id in self.processes:
            if ended_ms := _disk_delay_ms(ended, id):
                until_ms = self.ended_ms + ended_ms + _disk_delay_ms(self._active.values(), id)
                self.delayed_until_ms[id] = max(until_ms, self.delayed_until_ms.get(id, 0))

    def end_all(self, event: type[FaultHealed | FaultEnded], reason: str) -> list[TrackedFault]:
        return self.end(list(self._active), event, reason)

    def count_hits(self, report: FaultStruck) -> None:
        """Count the requests that a fault has hit, even if the fault has ended.

        End a fault that has hit as many requests as it should."""
        self._note_struck_topics(report.topics)
        tracked = self._active.get(report.number) or self._ended.get(report.number)
        if tracked is None or not isinstance(tracked.fault, RequestFault):
            return
        active_fault = tracked.active_fault
        ids = list(dict.fromkeys(active_fault.client_ids + report.client_ids))[:STRUCK_CLIENTS_MAX]
        struck = (active_fault.struck or 0) + report.requests
        tracked.active_fault = msgspec.structs.replace(active_fault, struck=struck, client_ids=ids)
        tracked.finished += report.finished
        if 0 < tracked.fault.times <= tracked.finished:
            self.end([report.number], FaultEnded, "ended, because no more requests were to fail")

    def _note_struck_topics(self, topics: Iterable[str]) -> None:
        self._report_number += 1
        for topic in topics:
            self.struck_topics.pop(topic, None)
            self.struck_topics[topic] = self._report_number
            if len(self.struck_topics) > STRUCK_TOPICS_MAX:
                del self.struck_topics[next(iter(self.struck_topics))]

    def describe(self, number: int) -> Done:
        """Return the state of an active or recently ended fault.

        Raises NotFound for a fault that has not begun, or that ended long ago."""
        tracked = self._active.get(number) or self._ended.get(number)
        if tracked is None:
            raise NotFound(f"there is no fault {number}", "", "kcluster fault ls")
        return Done([], faults=[tracked.active_fault], is_active=number in self._active)

    def send_changed_faults(self) -> None:
        """Send all processes their faults, if these have changed since the last time."""
        self._revision += 1
        faults = {number: tracked.fault for number, tracked in self._active.items()}
        for id, process in self.processes.items():
            relevant = {
                number: fault for number, fault in faults.items() if fault.is_applied_by(id)
            }
            sent_faults = process.faults.faults if process.faults is not None else {}
            if process.endpoint and relevant != sent_faults:
                process.faults = SetFaults(self._revision, relevant)
                self.send_to([id], process.faults)

    async def await_confirmation(self) -> None:
        """Wait until all running processes have confirmed that they apply their current faults, for
        at most CONFIRM_MS."""
        await self.waiters.wait_for_all(
            self.processes.values(),
            lambda p: p.state != "running" or p.faults is None or p.faults_set >= p.faults.revision,
            monotonic_ms() + CONFIRM_MS,
        )


def _disk_delay_ms(faults: Iterable[TrackedFault], id: int) -> int:
    """Return by how much these faults together delay a write of a process."""
    return sum(
        tracked.fault.delay_ms
        for tracked in faults
        if isinstance(tracked.fault, DiskFault) and tracked.fault.is_applied_by(id)
    )
