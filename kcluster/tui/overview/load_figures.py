"""Keeps the statistics of load runs (`kcluster load`): the run that this TUI started, and the runs
of other terminals."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, Literal

from kcluster.basics import clock
from kcluster.tools.chaos.load.status_files import (
    LoadPhase,
    PublishedFigures,
    PublishedLoad,
    PublishedVerdict,
)

NO_VERDICT: Final = "no verdict: the load was ended before it could check its records"


@dataclass(slots=True)
class LoadState:
    phase: Literal["off", "starting", "failed"] | LoadPhase = "off"
    figures: PublishedFigures | None = None
    rate: float | None = None
    """Records per second. None until the load has reported twice."""
    report: PublishedVerdict | None = None
    ended_ms: int = 0
    """The wall clock time of `report` or `problem`."""
    problem: str = ""
    command: str = ""

    def update(self, latest: PublishedFigures | PublishedVerdict) -> None:
        if isinstance(latest, PublishedVerdict):
            self.phase = "over"
            self.report = latest
            self.ended_ms = clock.wall_ms()
            return
        before = self.figures
        if before is not None and latest.seconds > before.seconds:
            passed_s = latest.seconds - before.seconds
            self.rate = (latest.acknowledged - before.acknowledged) / passed_s
        self.figures = latest
        if self.phase == "starting":
            self.phase = "running"

    def fail(self, problem: str) -> None:
        self.phase = "failed"
        self.problem = problem
        self.ended_ms = clock.wall_ms()

    @property
    def is_running(self) -> bool:
        return self.phase in ("starting", "running", "ending")


@dataclass(slots=True)
class OtherTerminalLoads:
    """The loads that other terminals run on the cluster."""

    own: set[int] = field(default_factory=set)
    """The process ids of the loads that this TUI has started."""
    newest: LoadState | None = None
    """The running load that started last. If none is running, it is the one that ended
    last."""
    count: int = 0
    """The number of loads that run."""
    _run: str = ""

    def update(self, loads: Sequence[PublishedLoad]) -> None:
        others = [load for load in loads if load.pid not in self.own]
        running = [load for load in others if load.phase != "over"]
        self.count = len(running)
        if not others:
            if self.newest is not None and self.newest.is_running:
                self.newest.fail(NO_VERDICT)  # Its file was deleted with the cluster.
            return
        load = running[-1] if running else max(others, key=lambda load: load.at_ms)
        if self.newest is None or load.run != self._run:
            self.newest = LoadState(command=load.command)
            self._run = load.run
        self.newest.phase = load.phase
        self.newest.update(load.figures)
        if load.verdict is not None:
            self.newest.update(load.verdict)
        elif load.phase == "over":
            self.newest.fail(NO_VERDICT)
        self.newest.ended_ms = load.at_ms  # The load may have ended before this TUI began.
