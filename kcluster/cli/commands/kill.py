"""`kcluster kill-broker`: kill brokers, and report the steps of each failover.

It can repeat the kills, and write checked records meanwhile, like `kcluster load`.
"""

from __future__ import annotations

import contextlib
import dataclasses
import itertools
import random
import signal
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

import typer
from msgspec.structs import asdict, replace

from kcluster.basics.model import counted, output_id, time_text
from kcluster.cli.commands.brokers import Coordinator, Ids, check_ids, selected
from kcluster.cli.framework import output
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    Format,
    OutputFormat,
    check_choice,
    milliseconds,
    parse_partition,
)
from kcluster.cli.framework.parameters import flag, option
from kcluster.cli.reports.verdict import as_json, command_of, exit_code, print_report, store_report
from kcluster.errors import EXIT_CHECK_FAILED, EXIT_INTERRUPTED, InvalidInput, TimedOut
from kcluster.supervisor_client.find import connect, recorded_cluster
from kcluster.supervisor_client.process_commands import process_names

if TYPE_CHECKING:
    from kcluster.observe.timeline import Step, Timeline
    from kcluster.tools.chaos.kills import KillPlan, KillResult

app = typer.Typer()

SIGNALS = ("KILL", "TERM", "INT")
WAITS = ("none", "detected", "elected", "recovered")
LEADER_EXAMPLE = "kcluster kill-broker --leader-of orders-0"

RESTART_MS = 1_000
"""Delay before the restart with `--wait recovered`, when `--restart-after` is not given."""

TIMEOUT_MS = 30_000
"""The default of `--timeout`. After a silent kill, the broker's session is added to it."""

KAFKA_SESSION_MS = 9_000
"""The default of `broker.session.timeout.ms` in Apache Kafka."""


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
    silent: bool = flag(
        "--silent",
        "Let the other processes learn of the kill only from missing heartbeats, as in Apache"
        " Kafka. With up --like-kafka, every kill is silent.",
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
    timeout: str | None = option(
        "--timeout TIME",
        "Longest time to wait. Default: 30s, plus the broker's session after a silent kill.",
    ),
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

    After a silent kill, the broker cannot register again until its session has ended. A restart of
    the coordinator begins that session anew; a restart of the cluster or a restored snapshot ends
    it. --silent is refused with --signal TERM or INT, and for the coordinator alone.

    With --power-loss, the ids of all brokers and --coordinator, the whole machine loses its power.

    \b
    kcluster kill-broker 2
    kcluster kill-broker --leader-of orders-0 --wait recovered
    kcluster kill-broker --leader-of orders-0 --silent --wait elected
    kcluster kill-broker --random --times 10 --wait recovered --check
    kcluster kill-broker 2 --power-loss --restart-after 1s
    kcluster kill-broker --leader-of orders-0 --pause-followers
    """
    from kcluster.tools.chaos.kills import KillPlan

    output.be_quiet_if(output_format is Format.JSON)
    number = signal_name.upper().removeprefix("SIG")
    wait = wait.lower()
    timeout_ms = None if timeout is None else milliseconds(timeout)
    if pause_followers:
        others = ids or random_one or coordinator or power_loss or check or times > 1
        if leader_of is None or others or number != "KILL" or wait != "none":
            raise InvalidInput(
                "--pause-followers needs --leader-of, and no other broker or wait",
                "it kills one leader, and waits until that is back",
                f"{LEADER_EXAMPLE} --pause-followers",
            )
        return _kill_ahead(cluster, leader_of, restart_after, timeout_ms, silent, output_format)
    check_choice("--signal", number, SIGNALS, "kcluster kill-broker 2 --signal TERM")
    if power_loss and number != "KILL":
        what = "--power-loss and --signal cannot be used together"
        why = "a power failure leaves no time for a clean shutdown"
        raise InvalidInput(what, why, "kcluster kill-broker 2 --power-loss")
    if silent and number != "KILL":
        what = "--silent and --signal cannot be used together"
        why = "a broker that shuts down cleanly tells the controller itself"
        raise InvalidInput(what, why, "kcluster kill-broker 2 --silent")
    check_choice("--wait", wait, WAITS, "kcluster kill-broker 2 --wait elected")
    if random_one and seed is None:
        seed = random.randrange(1 << 32)
    restart_after_ms = RESTART_MS if wait == "recovered" else None
    plan = KillPlan(
        signal.Signals[f"SIG{number}"],
        restart_after_ms if restart_after is None else milliseconds(restart_after),
        wait,
        TIMEOUT_MS,
        times,
        milliseconds(interval),
        power_loss,
        seed=seed if random_one else None,
        leader_of=None if leader_of is None else parse_partition(leader_of, LEADER_EXAMPLE),
        has_check=check,
        is_silent=silent,
    )
    check_ids(ids, "kill-broker", is_enough=coordinator or random_one or leader_of is not None)
    with connect(cluster) as control:
        plan = dataclasses.replace(plan, ids=selected(control, ids, coordinator=coordinator))
        first_id = control.describe().first_id
    session_ms = _silent_session_ms(cluster, silent)
    timeout_ms = TIMEOUT_MS + session_ms if timeout_ms is None else timeout_ms
    plan = dataclasses.replace(plan, timeout_ms=timeout_ms)
    if check and session_ms and wait == "none":  # The load would end before the failover.
        plan = dataclasses.replace(plan, until="elected")
    command = command_of(context, **({"seed": seed} if random_one else {}))
    result = _carry_out(cluster, plan, command, output_format)
    if result.timelines or result.check is not None:
        if output_format is Format.JSON:
            output.json(_as_json(plan, result, first_id))
        else:
            _print_result(plan, result)
    if result.error is None and number == "KILL" and (ids or random_one or leader_of):
        _compare_with_kafka(plan, session_ms)
    return _exit_code(result)


def _silent_session_ms(cluster: str, silent: bool) -> int:
    """For how long the controller may not know of the kill; 0 when the kill is not silent."""
    _, file = recorded_cluster(cluster)
    return file.session_ms if silent or file.like_kafka else 0


def _compare_with_kafka(plan: KillPlan, session_ms: int) -> None:
    """Say so when the failover is faster than that of Apache Kafka."""
    if not session_ms and plan.until != "none":
        output.note("Apache Kafka needs about 10 s to notice a kill; see --silent, --like-kafka")
    elif plan.is_silent and session_ms < KAFKA_SESSION_MS:
        output.note(
            f"the session is {time_text(session_ms)} (broker.session.timeout.ms of this cluster);"
            f" in Apache Kafka it is {time_text(KAFKA_SESSION_MS)}, as with up --like-kafka"
        )


def _kill_ahead(
    cluster: str,
    partition: str,
    restart_after: str | None,
    timeout_ms: int | None,
    silent: bool,
    output_format: Format,
) -> int:
    """Kill a leader that is ahead of its followers, and say what that has caused."""
    from kcluster.tools.chaos.leader_ahead import RESTART_MS, KilledAhead, kill_leader_ahead

    shown: list[str] = []

    def show(happened: KilledAhead) -> None:
        new = happened.texts[len(shown) :]
        shown.extend(new)
        if output_format is not Format.JSON:
            for text in new:
                output.data(text)

    tp = parse_partition(partition, LEADER_EXAMPLE)
    restart_ms = RESTART_MS if restart_after is None else milliseconds(restart_after)
    if timeout_ms is None:
        timeout_ms = TIMEOUT_MS + _silent_session_ms(cluster, silent)
    happened = kill_leader_ahead(cluster, tp, restart_ms, timeout_ms, show, is_silent=silent)
    if output_format is Format.JSON:
        output.json({"schema": 1, **asdict(happened)})
    if happened.lost < 0:
        what = f"broker {happened.killed} was not back in sync within {output.duration(timeout_ms)}"
        raise TimedOut(what, "", f"kcluster status -c {cluster}")
    return 0


def _has_summary(plan: KillPlan) -> bool:
    """Whether to print one line for each kill and a summary, instead of a single timeline."""
    return plan.has_check or plan.times > 1


def _carry_out(cluster: str, plan: KillPlan, command: str, output_format: Format) -> KillResult:
    """Carry out the kills, and print their progress. `command` repeats the run."""
    from kcluster.tools.chaos.kills import CheckStep, carry_out

    numbers = itertools.count(1)

    def print_step(step: Timeline | CheckStep) -> None:
        if step is CheckStep.AWAIT_REPLICAS:
            output.note(
                "writing has ended; waiting for acknowledgements and until all replicas are in sync"
            )
        elif step is CheckStep.READ_REPLICAS:
            output.note("reading every replica to look for lost records")
        elif _has_summary(plan) and output_format is not Format.JSON:
            output.data(_line(next(numbers), plan, step))

    if _has_summary(plan) and plan.seed is not None:
        output.note(f"to choose the same brokers again: --seed {plan.seed}")
    with _until_interrupted(_has_summary(plan) or plan.until != "none") as is_over:
        result = carry_out(cluster, plan, print_step, is_over, command)
        if result.check is not None:
            result.check = store_report(result.check, cluster, None, command)
    return result


def _exit_code(result: KillResult) -> int:
    """Return the exit code of the run, or raise its error. Lost records count before all else."""
    check_code = 0 if result.check is None else exit_code(result.check)
    if check_code == EXIT_CHECK_FAILED:
        if result.error is not None:
            output.error(result.error)
        return check_code
    if result.error is not None:
        raise result.error
    return EXIT_INTERRUPTED if result.is_interrupted else check_code


def _print_result(plan: KillPlan, result: KillResult) -> None:
    from kcluster.tools.chaos.kills import spreads

    if not _has_summary(plan):
        for step in result.timelines[0].steps():
            output.data(line_of(step))
        return
    seed = "" if plan.seed is None else f", --seed {plan.seed}"
    of = f" of {plan.times}" if len(result.timelines) < plan.times else ""
    output.data(f"{len(result.timelines)}{of} kill{'s' * (plan.times > 1)}{seed}")
    for name, spread in spreads(result.timelines).items():
        output.data(
            f"  {name.replace('_', ' '):<12}"
            f" p50 {spread.p50_ms:>8,.1f} ms   worst {spread.worst_ms:>8,.1f} ms"
        )
    if result.check is not None:
        print_report(result.check)


def _as_json(plan: KillPlan, result: KillResult, first_id: int) -> dict[str, Any]:
    from kcluster.tools.chaos.kills import STEPS, moment_ms, spreads

    def steps(timeline: Timeline) -> list[Step]:
        return [replace(step, id=output_id(step.id, first_id)) for step in timeline.steps()]

    signal_name = signal.Signals(plan.signal).name.removeprefix("SIG")
    head = {"schema": 1, "signal": signal_name, "seed": plan.seed}
    if not _has_summary(plan):
        [timeline] = result.timelines
        return {**head, "reached": timeline.stage, "timeline": steps(timeline)}
    return {
        **head,
        "kills": [
            {
                "ids": [output_id(id, first_id) for id in timeline.victims],
                **{f"{step}_ms": moment_ms(timeline, step) for step in STEPS},
                "timeline": steps(timeline),
            }
            for timeline in result.timelines
        ],
        "summary": spreads(result.timelines),
        "is_interrupted": result.is_interrupted,
        "check": None if result.check is None else as_json(result.check),
    }


@contextlib.contextmanager
def _until_interrupted(has_report: bool) -> Iterator[Callable[[], bool]]:
    """A function that says whether Ctrl-C was pressed.

    With `has_report`, Ctrl-C does not end the command at once, so that it can print its report.
    """
    if not has_report:
        yield lambda: False
        return
    from kcluster.cli.commands.load import interrupts

    with interrupts() as interrupted:
        yield interrupted.is_set


# --- texts of the steps ---------------------------------------------------------------------


def _line(number: int, plan: KillPlan, timeline: Timeline) -> str:
    from kcluster.tools.chaos.kills import STEPS, is_finished, moment_ms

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
        case "died" if step.is_silent:
            return "died silently"
        case "detected" if step.no_heartbeat_ms is not None:
            waited = output.duration(step.no_heartbeat_ms)
            return f"detected: fenced after {waited} without a heartbeat"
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
