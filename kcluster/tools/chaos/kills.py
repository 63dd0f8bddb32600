"""Kills brokers several times, and measures how long the cluster takes to react each time.

choose brokers --> kill --> wait for the stage `until` --> wait for the interval --> choose ...

A load can write and read checked records during the kills, as that of `kcluster load` does.
"""

from __future__ import annotations

import enum
import random
import statistics
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from kcluster.basics.model import TopicPartition, time_text
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.cluster.roles import leader_of
from kcluster.errors import TimedOut, UsageError
from kcluster.observe.failover import Failover
from kcluster.observe.timeline import Timeline
from kcluster.supervisor_client.find import connect
from kcluster.supervisor_client.process_commands import process_names
from kcluster.wire.bus import control as c

if TYPE_CHECKING:
    from kcluster.tools.chaos.load.load import Load
    from kcluster.tools.chaos.reports.report import Report

STEPS = ("detected", "elected", "first_write", "recovered")
"""Stages of a failover that are reported for each kill, and summarized over all kills."""

FIRST_RECORD_S = 10.0
"""Longest wait for the first acknowledged record of a load."""


@dataclass(frozen=True, slots=True)
class KillPlan:
    signal: int = 9
    restart_after_ms: int | None = None
    until: str = "none"
    """Stage to wait for after each kill: "none", or a stage of a timeline."""
    timeout_ms: int = 30_000
    times: int = 1
    interval_ms: int = 5_000
    """Minimum time from one kill to the next."""
    loses_power: bool = False
    """Whether data that was not synced to disk is lost, too."""
    ids: Sequence[int] = ()
    """The processes that each kill ends."""
    seed: int | None = None
    """With a seed, each kill also ends a running broker that is chosen at random."""
    leader_of: TopicPartition | None = None
    """Each kill also ends the broker that leads this partition at that moment."""
    has_check: bool = False
    """Whether a load looks for lost records."""
    is_silent: bool = False
    """Whether the controller learns of the kills only from missing heartbeats."""


class CheckStep(enum.Enum):
    """The steps of the check that follow the last kill."""

    AWAIT_REPLICAS = enum.auto()
    READ_REPLICAS = enum.auto()


class KillResult(msgspec.Struct):
    """The result of `carry_out`. It has the earlier kills also when a later one has failed."""

    timelines: list[Timeline] = []
    """The steps of the failover after each kill."""
    check: Report | None = None
    """The verdict of the load, if the plan has one."""
    error: UsageError | None = None
    """Why the kills ended early: one was refused, or did not reach its stage in time."""
    is_interrupted: bool = False


class Spread(msgspec.Struct, frozen=True):
    """Times from the kill to a stage, over several kills."""

    kills: int
    """Number of kills after which the stage was reached."""
    p50_ms: float
    worst_ms: float


def carry_out(
    cluster: str,
    plan: KillPlan,
    on_step: Callable[[Timeline | CheckStep], None],
    is_over: Callable[[], bool] = lambda: False,
    command: str = "",
) -> KillResult:
    """Carry out the kills of the plan in the cluster of this name.

    `on_step` gets the timeline of each kill, and then the steps of the check. `is_over` says
    whether the caller wants no more kills. `command` is the command line that repeats the run, for
    the verdict of the load."""
    result = KillResult()
    with ProcessConnections.to(cluster) as connections, connect(cluster) as follower:
        failover = Failover(connections.control, follower, connections.servers, is_over)
        load = _start_load(cluster, failover, is_over, command) if plan.has_check else None
        choose = partial(_choose_victims, plan, connections, random.Random(plan.seed))
        try:
            for timeline in run(plan, failover, choose, is_over):
                result.timelines.append(timeline)
                on_step(timeline)
                if not is_finished(timeline, plan.until) and not is_over():
                    raise TimedOut(
                        f"the step {plan.until!r} was not reached within"
                        f" {time_text(plan.timeout_ms)}",
                        f"the last step was {timeline.reached()}",
                        f"kcluster status -c {cluster}",
                    )
        except UsageError as error:
            result.error = error
        result.is_interrupted = is_over()
        if load is not None:
            load.stop()
            on_step(CheckStep.AWAIT_REPLICAS)
            killed = {id for timeline in result.timelines for id in timeline.victims if id >= 0}
            down = sorted(killed) if plan.restart_after_ms is None else []
            if down:
                load.notes.append(f"{process_names(down)} stayed down; try --restart-after 1s")
            load.finish(down)
            on_step(CheckStep.READ_REPLICAS)
            result.check = load.judge()
    return result


def _start_load(
    cluster: str, failover: Failover, is_over: Callable[[], bool], command: str
) -> Load:
    """Start a load, and wait until its first record is acknowledged."""
    from kcluster.tools.chaos.load.load import Load, LoadPlan  # noqa: PLC0415 - it imports the Kafka clients

    load = Load(LoadPlan(duration_s=None), cluster, command)
    load.prepare()
    load.start()
    deadline = time.monotonic() + FIRST_RECORD_S
    while not load.tick().acknowledged and time.monotonic() < deadline and not is_over():
        failover.idle(time.monotonic() + 0.02)
    return load


def _choose_victims(
    plan: KillPlan, connections: ProcessConnections, chance: random.Random
) -> list[int]:
    victims = list(plan.ids)
    if plan.seed is not None:
        running = sorted(id for id in connections.ids_in("running", "paused") if id >= 0)
        if not running:
            raise UsageError(
                f"no broker of cluster {connections.control.name} is running",
                "--random chooses among running brokers",
                "kcluster start-broker --all",
            )
        victims.append(chance.choice(running))
    if plan.leader_of is not None:
        victims.append(leader_of(plan.leader_of, connections.image()))
    return list(dict.fromkeys(victims))


def run(
    plan: KillPlan,
    failover: Failover,
    choose: Callable[[], list[int]],
    is_over: Callable[[], bool] = lambda: False,
) -> Iterator[Timeline]:
    """Yields the timeline of each kill when its stage is reached. A kill that does not reach the
    stage within the timeout is the last one."""
    for number in range(plan.times):
        if is_over():
            return
        begun = time.monotonic()
        command = c.Kill(
            choose(), plan.signal, plan.restart_after_ms, plan.timeout_ms, plan.loses_power,
            is_silent=plan.is_silent,
        )  # fmt: skip
        timeline = failover.kill(command, plan.until, plan.timeout_ms)
        yield timeline
        if not is_finished(timeline, plan.until) or number + 1 == plan.times:
            return
        failover.idle(begun + plan.interval_ms / 1000)


def is_finished(timeline: Timeline, until: str) -> bool:
    return until == "none" or timeline.is_reached(until)


def moment_ms(timeline: Timeline, step: str) -> float | None:
    """Time in ms from the kill until all killed brokers had reached the stage; for "first_write",
    until the first write. None if that did not happen."""
    times = [reached.ms for reached in timeline.steps() if reached.event == step]
    if step == "first_write":
        return min(times, default=None)
    return max(times) if len(times) == len(timeline.victims) else None


def spreads(timelines: Sequence[Timeline]) -> dict[str, Spread]:
    """Return the median and the worst time of each stage that at least one kill has reached."""
    by_step = {}
    for step in STEPS:
        times = [ms for timeline in timelines if (ms := moment_ms(timeline, step)) is not None]
        if times:
            by_step[step] = Spread(len(times), round(statistics.median(times), 1), max(times))
    return by_step
