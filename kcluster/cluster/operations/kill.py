"""Kills processes once or several times, and measures how long each failover takes.

choose brokers --> kill --> wait for the stage `until` --> wait for the interval --> choose ...
"""

from __future__ import annotations

import random
import signal
import statistics
from collections.abc import Callable, Iterator, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from kcluster.basics import clock
from kcluster.basics.process_ids import process_id_for_json
from kcluster.basics.wording import format_duration
from kcluster.cluster.operations.leader_ahead import LeaderAheadResult, kill_leader_ahead_of_isr
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.cluster.process_selector import ALIVE, ProcessSelector
from kcluster.errors import InvalidInput, TimedOut, UsageError, check_choice
from kcluster.observe.diagnosis.texts import explain_problems
from kcluster.observe.failover import FailoverRunner
from kcluster.observe.failover_steps import STAGES, Failover, FailoverStep
from kcluster.supervisor_client.cluster_file import ClusterFile
from kcluster.supervisor_client.deletion import DeletionPermit
from kcluster.wire.bus import control as c

STEPS = ("detected", "elected", "first_write", "recovered")
"""Stages of a failover that are reported for each kill, and summarized over all kills."""

SIGNALS: Final = ("KILL", "TERM", "INT")
WAITS: Final = ("none", *STAGES)

RESTART_MS: Final = 1_000
"""The default delay before the restart, when a kill waits until the cluster has recovered."""

TIMEOUT_MS: Final = 30_000
"""The default timeout. After a silent kill, the broker's session is added to it."""

ELECTION_MS: Final = 3_000
"""An election that has not come this long after a broker's session has ended needs a restart."""

EXAMPLE: Final = "kcluster kill-broker 2"
LEADER_EXAMPLE: Final = "kcluster kill-broker --leader-of orders-0"


class KillPlan(msgspec.Struct, kw_only=True):
    """The options of `kcluster kill-broker`.

    The constructor raises InvalidInput for options that do not fit together."""

    selector: ProcessSelector = ProcessSelector()
    """The processes to kill. They are looked up before each kill, because roles move."""
    seed: int | None = None
    """The seed of the selector's random choices."""
    pauses_followers: bool = False
    """Whether the followers are paused before the leader is killed; see `leader_ahead`."""
    signal: str = "KILL"
    loses_power: bool = False
    """Whether data that was not synced to disk is lost, too."""
    wipe_permit: DeletionPermit | None = None
    """With a permit, the directories of the killed brokers are emptied."""
    is_silent: bool = False
    """Whether the controller learns of the kills only from missing heartbeats."""
    restart_after_ms: int | None = None
    until: str = "none"
    """Stage to wait for after each kill: "none", or a stage of a failover."""
    awaits_silent_failover: bool = False
    """Whether a silent kill is followed to its election although `until` is "none". It is no error
    if that election does not come."""
    timeout_ms: int | None = None
    times: int = 1
    interval_ms: int = 5_000
    """Minimum time from one kill to the next."""

    def __post_init__(self) -> None:
        self.signal = self.signal.upper().removeprefix("SIG")
        self.until = self.until.lower()
        is_clean = self.signal != "KILL"
        partition = self.selector.leader_of
        has_other_brokers = self.selector != ProcessSelector(leader_of=partition)
        has_more = has_other_brokers or self.loses_power or self.times > 1
        if self.pauses_followers and (
            partition is None or has_more or is_clean or self.until != "none"
        ):
            raise InvalidInput(
                "--pause-followers needs --leader-of, and allows no other broker or wait option",
                "it kills one leader, and waits until that broker is back",
                f"{LEADER_EXAMPLE} --pause-followers",
            )
        if self.wipes and (self.loses_power or self.pauses_followers):
            other = "--power-loss" if self.loses_power else "--pause-followers"
            why = f"a wipe deletes all records of the broker, which hides the effect of {other}"
            what = f"--wipe and {other} cannot be used together"
            raise InvalidInput(what, why, f"{EXAMPLE} --wipe --dry-run")
        check_choice("--signal", self.signal, SIGNALS, f"{EXAMPLE} --signal TERM")
        check_choice("--wait", self.until, WAITS, f"{EXAMPLE} --wait elected")
        if is_clean and self.loses_power:
            what = "--power-loss and --signal cannot be used together"
            why = "a power failure leaves no time for a clean shutdown"
            raise InvalidInput(what, why, f"{EXAMPLE} --power-loss")
        if is_clean and self.is_silent:
            what = "--silent and --signal cannot be used together"
            why = "a broker that shuts down cleanly tells the coordinator itself"
            raise InvalidInput(what, why, f"{EXAMPLE} --silent")
        if self.restart_after_ms is None and self.until == "recovered":
            self.restart_after_ms = RESTART_MS

    @property
    def wipes(self) -> bool:
        return self.wipe_permit is not None

    @property
    def loses_files(self) -> bool:
        """Whether the kills destroy data, so that even records with acks=all can be lost."""
        return self.loses_power or self.wipes

    def detection_delay_ms(self, cluster_file: ClusterFile) -> int:
        """Return how long the controller may need to notice a kill: the broker's session timeout
        for a silent kill, and otherwise 0."""
        return cluster_file.broker_session_ms if self.is_silent or cluster_file.like_kafka else 0

    def step_timeout_ms(self, cluster_file: ClusterFile) -> int:
        """Return how long each kill may take to reach the stage `until`."""
        if self.timeout_ms is None:
            return TIMEOUT_MS + self.detection_delay_ms(cluster_file)
        return self.timeout_ms

    def is_followed_by_restart(self, cluster_file: ClusterFile) -> bool:
        """Whether the supervisor starts the killed processes again. The restart policy "always"
        does not apply to a process that a command has shut down cleanly."""
        if self.restart_after_ms is not None:
            return True
        return cluster_file.restart == "always" and self.signal == "KILL"


class KillResult(msgspec.Struct, kw_only=True):
    """The result of `execute_plan`.

    It includes the earlier kills even when a later kill has failed."""

    failovers: list[Failover] = []
    """The steps of the failover after each kill."""
    ahead: LeaderAheadResult | None = None
    """The result of a kill with `pauses_followers`, whose failover is not followed."""
    error: UsageError | None = None
    """Why the kills ended early: one was refused, or did not reach its stage in time."""
    is_interrupted: bool = False


class FailoverStageStats(msgspec.Struct, frozen=True):
    """The median and the worst time from a kill to one failover stage, over several kills."""

    kills: int
    """Number of kills after which the stage was reached."""
    p50_ms: float
    worst_ms: float


def execute_plan(
    connections: ProcessConnections,
    cluster_file: ClusterFile,
    plan: KillPlan,
    on_step: Callable[[Failover | LeaderAheadResult], None] = lambda _: None,
    should_stop: Callable[[], bool] = lambda: False,
    before_kill: Callable[[], None] = lambda: None,
    on_kill: Callable[[list[int]], None] = lambda _: None,
) -> KillResult:
    """Carry out the kills of the plan.

    `on_step` gets the failover of each kill, or each step with `pauses_followers`. `should_stop`
    says whether the caller wants no more kills. `before_kill` is called before each kill that
    is followed, and `on_kill` gets its processes as soon as they have got the signal."""
    result = KillResult()
    timeout_ms = plan.step_timeout_ms(cluster_file)
    unnoticed_ms = plan.detection_delay_ms(cluster_file)
    try:
        if plan.pauses_followers and plan.selector.leader_of is not None:
            result.ahead = kill_leader_ahead_of_isr(
                cluster=cluster_file.name,
                partition=plan.selector.leader_of,
                restart_after_ms=plan.restart_after_ms,
                timeout_ms=timeout_ms,
                on_step=on_step,
                is_silent=plan.is_silent,
            )
            if result.ahead.lost == -1:
                what = f"broker {result.ahead.killed} was not back in sync"
                why, hint = explain_problems(connections.snapshot())
                raise TimedOut(f"{what} within {format_duration(timeout_ms)}", why, hint)
            return result
        with connections.connect() as event_client:
            runner = FailoverRunner(
                connections.control, event_client, connections.bus_client, should_stop, on_kill
            )
            rng = random.Random(plan.seed)

            def choose() -> list[int]:
                before_kill()
                return plan.selector.resolve(connections, ALIVE, rng)

            kills = _repeat_kills(plan, timeout_ms, runner, choose, should_stop, unnoticed_ms)
            for failover in kills:
                result.failovers.append(failover)
                on_step(failover)
                if not has_reached_stage(failover, plan.until) and not should_stop():
                    limit = format_duration(timeout_ms)
                    what = f"the step {plan.until!r} was not reached within {limit}"
                    problems, hint = explain_problems(connections.snapshot())
                    why = f"the last step was {failover.describe_stage()}; {problems}"
                    raise TimedOut(what, why, hint)
    except UsageError as error:
        result.error = error
    result.is_interrupted = should_stop()
    return result


def update_error(connections: ProcessConnections, plan: KillPlan, result: KillResult) -> None:
    """Let the error of `result` describe the cluster as it is now. Call this if time has passed
    since `execute_plan`, because killed processes may have returned."""
    error = result.error
    if error is None or not result.failovers:
        return
    try:
        snapshot = connections.snapshot()
    except UsageError as unreadable:
        problems = unreadable.what
        hint = unreadable.hint
        is_healthy = False
    else:
        problems, hint = explain_problems(snapshot)
        is_healthy = snapshot.is_healthy
    last = result.failovers[-1]
    if has_reached_stage(last, plan.until):
        what = f"kill {len(result.failovers) + 1} of {plan.times} has failed"
        then = f'the reason at that time was "{error.what}"'
        remedy = "the same command with --wait recovered" if plan.until != "recovered" else hint
    else:
        what = error.what
        then = f"the last step within that time was {last.stage!r}"
        remedy = "the same command with a longer --timeout"
    why = f"{then}; now, {problems}"
    result.error = UsageError(what, why, remedy if is_healthy else hint, error.exit_code)


def _repeat_kills(
    plan: KillPlan,
    timeout_ms: int,
    runner: FailoverRunner,
    choose_victims: Callable[[], list[int]],
    should_stop: Callable[[], bool] = lambda: False,
    unnoticed_ms: int = 0,
) -> Iterator[Failover]:
    """Kill as often as the plan says, and yield the failover of each kill when its stage is
    reached. A kill that does not reach the stage within the timeout is the last kill.

    `unnoticed_ms` is the result of `KillPlan.detection_delay_ms`."""
    stage = plan.until
    stage_ms = timeout_ms
    if stage == "none" and unnoticed_ms and plan.awaits_silent_failover:
        stage = "elected"
        stage_ms = min(timeout_ms, unnoticed_ms + ELECTION_MS)
    for number in range(plan.times):
        if should_stop():
            return
        started_s = clock.monotonic()
        command = c.Kill(
            choose_victims(),
            signal.Signals[f"SIG{plan.signal}"].value,
            plan.restart_after_ms,
            timeout_ms,
            plan.loses_power,
            is_silent=plan.is_silent,
        )
        failover = runner.kill_and_follow(command, stage, stage_ms, plan.wipe_permit)
        yield failover
        if not has_reached_stage(failover, plan.until) or number + 1 == plan.times:
            return
        runner.discard_events_until(started_s + plan.interval_ms / 1000)


def has_reached_stage(failover: Failover, stage: str) -> bool:
    return stage == "none" or failover.is_reached(stage)


def failover_steps(failover: Failover, first_id: int) -> list[FailoverStep]:
    """Return the steps of a failover, with the process ids that are shown to users.

    `first_id` is the id of the cluster's first broker."""
    return [replace(step, id=process_id_for_json(step.id, first_id)) for step in failover.steps()]


def time_to_stage_ms(failover: Failover, step: str) -> float | None:
    """Return the time in ms from the kill until all killed brokers had reached the stage; for
    "first_write", until the first write. None if that did not happen."""
    times = [reached.ms for reached in failover.steps() if reached.event == step]
    if step == "first_write":
        return min(times, default=None)
    return max(times) if len(times) == len(failover.victims) else None


def summarize_stages(failovers: Sequence[Failover]) -> dict[str, FailoverStageStats]:
    """Return the median and the worst time of each stage that at least one kill has reached. A
    kill of fenced brokers causes no failover, so only its recovery counts."""
    by_step = {}
    for step in STEPS:
        measured = [
            time_to_stage_ms(failover, step)
            for failover in failovers
            if step == "recovered" or not failover.were_all_fenced
        ]
        if times := [ms for ms in measured if ms is not None]:
            by_step[step] = FailoverStageStats(
                kills=len(times), p50_ms=round(statistics.median(times), 1), worst_ms=max(times)
            )
    return by_step
