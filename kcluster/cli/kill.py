"""`kcluster kill-broker`: kill brokers, and report the steps of each failover.

It can repeat the kills, and write checked records meanwhile, like `kcluster load`.
"""

from __future__ import annotations

import contextlib
import random
import signal
import time
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

import msgspec
import typer

from kcluster.cli import output
from kcluster.cli.brokers import (
    Coordinator,
    Ids,
    Timeout,
    check_ids,
    partition_state,
    selected,
)
from kcluster.cli.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    Format,
    OutputFormat,
    milliseconds,
)
from kcluster.cli.parameters import flag, option
from kcluster.cli.verdict import as_json, command_of, conclude
from kcluster.errors import (
    EXIT_CHECK_FAILED,
    EXIT_INTERRUPTED,
    InvalidInput,
    TimedOut,
    Unhealthy,
    UsageError,
)
from kcluster.model import NO_LEADER, counted, output_id
from kcluster.supervisor_client.control import BusClient, ControlClient
from kcluster.supervisor_client.find import connect
from kcluster.supervisor_client.process_commands import process_names

if TYPE_CHECKING:
    from kcluster.chaos.kills import KillPlan
    from kcluster.chaos.load import Load
    from kcluster.chaos.report import Report
    from kcluster.observe.timeline import Step, Timeline

app = typer.Typer()

SIGNALS = ("KILL", "TERM", "INT")
WAITS = ("none", "detected", "elected", "recovered")

RESTART_MS = 1_000
"""Delay before the restart with `--wait recovered`, when `--restart-after` is not given."""

LOADED_S = 10.0
"""Longest wait for the first acknowledged record of a load."""


@app.command(name="kill-broker")
def kill_broker(
    context: typer.Context,
    ids: Ids = None,
    cluster: ClusterName = DEFAULT_CLUSTER,
    random_one: bool = flag("--random", "Kill a running broker, chosen at random."),
    leader_of: str | None = option(
        "--leader-of TOPIC-PARTITION", "Kill the broker that leads this partition."
    ),
    pause_followers: bool = flag(
        "--pause-followers",
        "With --leader-of: pause the followers for a second before the kill, so that they"
        " lack the newest records. With acks=1, these are lost.",
    ),
    coordinator: Coordinator = False,
    signal_name: str = option(
        "--signal KILL|TERM|INT",
        "Signal to send: KILL ends a broker at once, TERM and INT shut it down cleanly.",
        "KILL",
    ),
    power_loss: bool = flag(
        "--power-loss",
        "Also lose what was not synced to disk, as when the power of its machine fails.",
    ),
    restart_after: str | None = option(
        "--restart-after TIME",
        "Start the process again this long after it has ended. Default: never, 1s with"
        " --wait recovered, 3s with --pause-followers.",
    ),
    wait: str = option(
        "--wait none|detected|elected|recovered",
        "Wait for this step of the failover, and print the time of each step.",
        "none",
    ),
    timeout: Timeout = "30s",
    times: int = option("--times N", "Number of kills.", 1, min=1),
    interval: str = option("--interval TIME", "Shortest time from one kill to the next.", "5s"),
    check: bool = flag(
        "--check",
        "Write and read records during the kills, and report lost ones, as kcluster load does.",
    ),
    seed: int | None = option("--seed SEED", "Make --random choose the same brokers as before."),
    output_format: OutputFormat = Format.TABLE,
) -> int:
    """Kill brokers or the coordinator.

    A killed process stays down until you start it, or until the time of --restart-after has
    passed. The exit code is 124 when the step that --wait names is not reached in time. It is 11
    when --check finds lost, duplicated or reordered records, whatever else has failed.

    \b
    kcluster kill-broker 2
    kcluster kill-broker --leader-of orders-0 --wait recovered
    kcluster kill-broker --random --times 10 --wait recovered --check
    kcluster kill-broker 2 --power-loss --restart-after 1s
    kcluster kill-broker --leader-of orders-0 --pause-followers
    """
    from kcluster.chaos.kills import KillPlan

    if output_format is Format.JSON:
        output.be_quiet()
    number = signal_name.upper().removeprefix("SIG")
    if pause_followers:
        others = ids or random_one or coordinator or power_loss or check or times > 1
        if leader_of is None or others or number != "KILL" or wait.lower() != "none":
            raise InvalidInput("--pause-followers needs --leader-of, and no other broker or wait",
                             "it kills one leader, and waits until that is back",
                             "kcluster kill-broker --leader-of orders-0 --pause-followers")  # fmt: skip
        return _kill_ahead(cluster, leader_of, restart_after, milliseconds(timeout), output_format)
    if number not in SIGNALS:
        raise InvalidInput(f"unknown value for --signal: {signal_name}",
                         "valid values are KILL, TERM and INT",
                         "kcluster kill-broker 2 --signal TERM")  # fmt: skip
    if power_loss and number != "KILL":
        raise InvalidInput("--power-loss and --signal cannot be used together",
                         "a power failure leaves no time for a clean shutdown",
                         "kcluster kill-broker 2 --power-loss")  # fmt: skip
    wait = wait.lower()
    if wait not in WAITS:
        raise InvalidInput(f"unknown value for --wait: {wait}",
                         f"valid values are {', '.join(WAITS)}",
                         "kcluster kill-broker 2 --wait elected")  # fmt: skip
    restart_after_ms = RESTART_MS if wait == "recovered" else None
    plan = KillPlan(
        signal.Signals[f"SIG{number}"],
        restart_after_ms if restart_after is None else milliseconds(restart_after),
        wait,
        milliseconds(timeout),
        times,
        milliseconds(interval),
        power_loss,
    )
    check_ids(ids, "kill-broker", is_enough=coordinator or random_one or leader_of is not None)
    if random_one and seed is None:
        seed = random.randrange(1 << 32)
    chance = random.Random(seed)

    with connect(cluster) as control, connect(cluster) as follower, BusClient() as servers:
        fixed = selected(control, ids, coordinator=coordinator)

        def choose() -> list[int]:
            chosen = list(fixed)
            if random_one:
                chosen.append(_random_one(control, cluster, chance))
            if leader_of is not None:
                chosen.append(_leader_of(control, servers, leader_of))
            return list(dict.fromkeys(chosen))

        killing = _Run(
            plan=plan,
            signal_name=number,
            seed=seed if random_one else None,
            is_json=output_format is Format.JSON,
            has_check=check,
            first_id=control.describe().first_id,
            command=command_of(context, **({"seed": seed} if random_one else {})),
        )
        return killing.run(cluster, control, follower, servers, choose)


def _kill_ahead(
    cluster: str,
    partition: str,
    restart_after: str | None,
    timeout_ms: int,
    output_format: Format,
) -> int:
    """Kill a leader that is ahead of its followers, and say what that has caused."""
    from kcluster.chaos.leader_ahead import RESTART_MS, KilledAhead, kill_leader_ahead

    shown: list[str] = []

    def show(happened: KilledAhead) -> None:
        new = happened.texts[len(shown) :]
        shown.extend(new)
        if output_format is not Format.JSON:
            for text in new:
                output.data(text)

    with connect(cluster) as control, BusClient() as servers:
        _leader_of(control, servers, partition)
    restart_ms = RESTART_MS if restart_after is None else milliseconds(restart_after)
    happened = kill_leader_ahead(cluster, partition, restart_ms, timeout_ms, show)
    if output_format is Format.JSON:
        output.json({"schema": 1, **msgspec.structs.asdict(happened)})
    if happened.lost < 0:
        raise TimedOut(
            f"broker {happened.killed} was not back in sync within {output.duration(timeout_ms)}",
            "", f"kcluster status -c {cluster}",
        )  # fmt: skip
    return 0


class _Run(msgspec.Struct, kw_only=True):
    """One run of the command: carries out the kills and prints what they caused."""

    plan: KillPlan
    signal_name: str
    seed: int | None
    is_json: bool
    has_check: bool
    first_id: int
    command: str
    """The command line that repeats the run."""
    kills: list[Timeline] = []
    is_interrupted: bool = False

    @property
    def _is_long(self) -> bool:
        """Whether to print one line for each kill and a summary, instead of a single timeline."""
        return self.has_check or self.plan.times > 1

    def run(
        self,
        cluster: str,
        control: ControlClient,
        follower: ControlClient,
        servers: BusClient,
        choose: Callable[[], list[int]],
    ) -> int:
        from kcluster.chaos import kills
        from kcluster.observe.failover import Failover

        if self._is_long and self.seed is not None:
            output.note(f"to choose the same brokers again: --seed {self.seed}")
        problem: UsageError | None = None
        report = None
        with _until_interrupted(self._is_long or self.plan.until != "none") as is_over:
            failover = Failover(control, follower, servers, is_over)
            load = _begin_load(cluster, failover, is_over, self.command) if self.has_check else None
            try:
                for timeline in kills.run(self.plan, failover, choose, is_over):
                    self.kills.append(timeline)
                    if self._is_long:
                        self._print_kill(timeline)
            except UsageError as refused:
                problem = refused
            self.is_interrupted = is_over()
            if load is not None:
                report = conclude(_end_load(load), cluster, None, self.command)
        if self.kills or report is not None:
            self._print(report)
        if report is not None and report.exit_code == EXIT_CHECK_FAILED:
            if problem is not None:
                output.error(problem)
            return EXIT_CHECK_FAILED
        if problem is not None:
            raise problem
        if self.is_interrupted or not self.kills:
            return EXIT_INTERRUPTED
        last = self.kills[-1]
        if not kills.is_finished(last, self.plan.until):
            raise TimedOut(
                f"the step {self.plan.until!r} was not reached within"
                f" {output.duration(self.plan.timeout_ms)}",
                f"the last step was {last.reached()}",
                f"kcluster status -c {cluster}",
            )
        return report.exit_code if report is not None else 0

    def _print_kill(self, timeline: Timeline) -> None:
        line = _line(len(self.kills), self.plan, timeline)
        output.data(line) if not self.is_json else output.note(line)

    def _print(self, report: Report | None) -> None:
        from kcluster.chaos.kills import spreads

        if self.is_json:
            output.json(self._as_json(report))
            return
        if not self._is_long:
            for timeline in self.kills:
                for step in timeline.steps():
                    output.data(line_of(step))
            return
        seed = "" if self.seed is None else f", --seed {self.seed}"
        of = f" of {self.plan.times}" if len(self.kills) < self.plan.times else ""
        output.data(f"{len(self.kills)}{of} kills{seed}")
        for name, spread in spreads(self.kills).items():
            output.data(
                f"  {name.replace('_', ' '):<12}"
                f" p50 {spread.p50_ms:>8,.1f} ms   worst {spread.worst_ms:>8,.1f} ms"
            )
        if report is not None:
            from kcluster.cli.verdict import print_report

            print_report(report)

    def _as_json(self, report: Report | None) -> dict[str, Any]:
        from kcluster.chaos.kills import STEPS, moment_ms, spreads

        result: dict[str, Any] = {"schema": 1, "signal": self.signal_name, "seed": self.seed}
        if not self._is_long:
            [timeline] = self.kills
            return {**result, "reached": timeline.stage, "timeline": self._steps(timeline)}
        return {
            **result,
            "kills": [
                {
                    "ids": [output_id(id, self.first_id) for id in timeline.victims],
                    **{f"{step}_ms": moment_ms(timeline, step) for step in STEPS},
                    "timeline": self._steps(timeline),
                }
                for timeline in self.kills
            ],
            "summary": spreads(self.kills),
            "is_interrupted": self.is_interrupted,
            "check": None if report is None else as_json(report),
        }

    def _steps(self, timeline: Timeline) -> list[Step]:
        return [
            msgspec.structs.replace(step, id=output_id(step.id, self.first_id))
            for step in timeline.steps()
        ]


@contextlib.contextmanager
def _until_interrupted(has_report: bool) -> Iterator[Callable[[], bool]]:
    """A function that says whether Ctrl-C was pressed.

    With `has_report`, Ctrl-C does not end the command at once, so that it can print its report.
    """
    if not has_report:
        yield lambda: False
        return
    from kcluster.cli.load import interrupts

    with interrupts() as interrupted:
        yield interrupted.is_set


def _begin_load(cluster: str, failover: Any, is_over: Callable[[], bool], command: str) -> Load:
    from kcluster.chaos.load import Load, LoadPlan

    load = Load(LoadPlan(duration_s=None), cluster, command)
    load.prepare()
    load.start()
    deadline = time.monotonic() + LOADED_S
    while not load.tick().acknowledged and time.monotonic() < deadline and not is_over():
        failover.idle(time.monotonic() + 0.02)
    return load


def _end_load(load: Load) -> Report:
    load.stop()
    output.note(
        "writing has ended; waiting for acknowledgements and until all replicas are in sync"
    )
    load.finish()
    output.note("reading every replica to look for lost records")
    return load.judge()


# --- texts of the steps ---------------------------------------------------------------------


def _line(number: int, plan: KillPlan, timeline: Timeline) -> str:
    from kcluster.chaos.kills import STEPS, is_finished, moment_ms

    width = len(str(plan.times))
    parts = [f"kill {number:>{width}} of {plan.times}  {process_names(list(timeline.victims))}"]
    for step in STEPS:
        ms = moment_ms(timeline, step)
        if ms is not None:
            parts.append(f"{step.replace('_', ' ')} {ms:,.1f} ms")
    if not is_finished(timeline, plan.until):
        parts.append(f"last step: {timeline.reached()}")
    return "  ".join(parts)


def line_of(step: Step) -> str:
    """The line for one step: time since the signal, process, and what happened to it."""
    late = "   (its event was missed; this is the time of the next check)" if step.is_late else ""
    return f"{step.ms:>9,.1f} ms  {process_names([step.id]):<16} {_description(step)}{late}"


def _description(step: Step) -> str:
    count = counted(step.partitions or 0, "partition")
    after = ""
    if step.first_ms is not None and step.first_ms != step.ms:
        after = f", the first after {step.first_ms:,.1f} ms, the last {step.partition}"
    match step.event:
        case "detected":
            return "detected: fenced"
        case "elected" if not step.partitions:
            return "elected: it led no partition"
        case "elected":
            return f"elected: leaders for the {count} that it led{after}"
        case "first_write":
            return f"first write after the election: {step.partition}"
        case "registered":
            return "registered again"
        case "in_sync":
            return f"back in the ISR of {count}{after}"
    return step.event


# --- which brokers --------------------------------------------------------------------------


def _random_one(control: ControlClient, cluster: str, chance: random.Random) -> int:
    running = [
        info.state.id
        for info in control.describe().processes
        if info.state.id >= 0 and info.state.state in ("running", "paused")
    ]
    if not running:
        raise UsageError(
            f"no broker of cluster {cluster} is running",
            "--random chooses among running brokers",
            "kcluster start-broker --all",
        )
    return chance.choice(sorted(running))


def _leader_of(control: ControlClient, servers: BusClient, text: str) -> int:
    """The broker that leads the partition `text`.

    Raises UsageError when the partition does not exist (exit code 4) or has no leader (10).
    """
    tp, state = partition_state(control, servers, text, "kcluster kill-broker --leader-of orders-0")
    if state.leader == NO_LEADER:
        raise Unhealthy(f"{tp} has no leader",
                         "no broker with a replica that may lead is running",
                         "kcluster status")  # fmt: skip
    return state.leader
