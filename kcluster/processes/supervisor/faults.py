"""The active faults of a cluster, which the supervisor keeps.

    SetFault --> Faults --SetFaults--> each process that has to carry out a part, and its successors
                    |--> events: FaultSet, FaultHealed, FaultEnded
                    '--> Heal, when the time of a fault is over

A process learns of its faults before it learns of other processes, so it sends nothing past them.
Faults are only kept in memory: they end with the supervisor, which all processes do, too.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from typing import Final

import msgspec

from kcluster.errors import UsageError
from kcluster.processes.supervisor.event_texts import Fields
from kcluster.processes.supervisor.server_process import ServerProcess
from kcluster.processes.supervisor.waiting import Waiting, now_ms, wall_ms
from kcluster.wire.bus.faults import ActiveFault, DiskFault, Fault, SetFaults
from kcluster.wire.bus.request_fault import RequestFault

ACTIVE_MAX: Final = 100

CONFIRM_MS: Final = 2_000
"""How long a change waits for processes to confirm it. One that hangs carries it out later."""


class Active(msgspec.Struct, frozen=True):
    fault: Fault
    shown: ActiveFault
    timer: asyncio.TimerHandle | None


class Faults(msgspec.Struct, eq=False):
    processes: Mapping[int, ServerProcess]
    waiting: Waiting
    send_to: Callable[[Iterable[int], SetFaults], None]
    record: Callable[[str, str, Fields], None]
    """Gets the kind, the text and the fields of each event."""
    loop: asyncio.AbstractEventLoop
    on_over: Callable[[int], None] = lambda number: None
    """Called when the time of a fault is over, to heal it."""
    last_number: int = 0
    """The number of the newest fault; 0 before the first."""
    _active: dict[int, Active] = {}
    """The active faults, by their numbers."""
    _struck: dict[int, int] = {}
    """How many requests have met each of the faults that end after some requests."""
    _revision: int = 0

    @property
    def shown(self) -> list[ActiveFault]:
        return [active.shown for active in self._active.values()]

    def of(self, id: int) -> list[ActiveFault]:
        """The active faults that name this process, or that it carries out."""
        return [
            active.shown
            for active in self._active.values()
            if active.fault.is_for(id) or id in active.fault.ids
        ]

    def begin(self, fault: Fault, for_ms: int | None) -> ActiveFault:
        """Begin a fault. `confirmed` waits until it has an effect. Raises UsageError when
        there are too many."""
        if len(self._active) >= ACTIVE_MAX:
            raise UsageError(
                f"{ACTIVE_MAX} faults are active", "a cluster can have no more", "kcluster heal"
            )
        number = self.last_number = self.last_number + 1
        begun_ms = wall_ms()
        shown = ActiveFault(
            number, str(fault.__struct_config__.tag), fault.target, fault.effect, begun_ms,
            None if for_ms is None else begun_ms + for_ms,
        )  # fmt: skip
        until = "" if for_ms is None else f", for {for_ms / 1000:g} s"
        is_slow_disk = isinstance(fault, DiskFault) and fault.delay_ms > 0
        self.record("FaultSet", shown.text + until, _fields(shown) | {"is_slow_disk": is_slow_disk})
        timer = None
        if for_ms is not None:
            timer = self.loop.call_later(for_ms / 1000, lambda: self.on_over(number))
        self._active[number] = Active(fault, shown, timer)
        self.send()
        return shown

    def end(self, numbers: Iterable[int], event: str, how: str) -> list[Active]:
        """End faults, and return those of `numbers` that were active. `event` is FaultHealed or
        FaultEnded, and `how` says why it ends."""
        ended = [self._active.pop(number) for number in numbers if number in self._active]
        for active in ended:
            self._struck.pop(active.shown.number, None)
            if active.timer is not None:
                active.timer.cancel()
            self.record(event, f"{how}: {active.shown.text}", _fields(active.shown))
        if ended:
            self.send()
        return ended

    def end_all(self, event: str, how: str) -> list[Active]:
        return self.end(list(self._active), event, how)

    def struck(self, number: int) -> None:
        """A request has met this fault. End it if it was the last one."""
        active = self._active.get(number)
        if active is not None and isinstance(active.fault, RequestFault):
            self._struck[number] = self._struck.get(number, 0) + 1
            if self._struck[number] >= active.fault.times:
                self.end([number], "FaultEnded", "ended, because no more requests were to fail")

    def send(self) -> None:
        """Send all processes their faults, if these have changed since the last time."""
        self._revision += 1
        for id, process in self.processes.items():
            own = {
                number: active.fault
                for number, active in self._active.items()
                if active.fault.is_for(id)
            }
            known = process.faults.faults if process.faults is not None else {}
            if process.endpoint and own != known:
                process.faults = SetFaults(self._revision, own)
                self.send_to([id], process.faults)

    async def confirmed(self) -> None:
        """Wait until all running processes carry out their present faults, or CONFIRM_MS."""
        await self.waiting.wait_for_all(
            self.processes.values(),
            lambda p: p.state != "running" or p.faults is None or p.faults_set >= p.faults.revision,
            now_ms() + CONFIRM_MS,
        )


def _fields(shown: ActiveFault) -> Fields:
    return {
        "fault": shown.number, "kind": shown.kind, "target": shown.target, "effect": shown.effect,
    }  # fmt: skip
