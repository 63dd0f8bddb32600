"""`kcluster chaos run`: break a cluster by a scenario, while a load or a program uses it."""

from __future__ import annotations

import contextlib
import functools
import math
import os
import random
import subprocess
import threading
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

import typer

from kcluster.cli import output
from kcluster.cli.load import interrupts
from kcluster.cli.options import Acks, AcksOption, Format, OutputFormat, milliseconds
from kcluster.cli.parameters import argument, option
from kcluster.cli.run import check_program, exit_code, started_program
from kcluster.cli.verdict import VerdictFormat, VerdictOutput, command_of, conclude, show
from kcluster.errors import EXIT_CHECK_FAILED

if TYPE_CHECKING:
    from kcluster.chaos.load import Load, LoadPlan
    from kcluster.chaos.report import Report
    from kcluster.chaos.scenario import Scenario
    from kcluster.cluster import Cluster

TOPIC: Final = "kcluster-chaos"
"""The topic of the checked load."""

SEEDS: Final = 1 << 32

TOPICS_NAMED: Final = 10

DAMAGES_NAMED: Final = 10

END_S: Final = 10.0
"""How long a program has to end, before it is killed."""

WATCH_S: Final = 0.005
"""How often a thread checks whether the run is over."""


def run(
    context: typer.Context,
    scenario: str = argument("SCENARIO", "Name of a scenario, or a file."),
    program: list[str] | None = argument(
        "[-- COMMAND...]", "A program to run against the cluster.", default=None
    ),
    cluster: str | None = option(
        "-c, --cluster NAME",
        "Break this cluster, instead of a new one that ends with the command.",
        envvar="KCLUSTER_CLUSTER",
    ),
    brokers: int = option("-n, --brokers N", "Brokers of a new one.", 3, min=1, max=64),
    duration: str | None = option(
        "--duration TIME",
        "How long it lasts. By default, until the program ends, or as the scenario says.",
    ),
    seed: int | None = option("--seed SEED", "Make the same choices as a run with this seed."),
    min_faults: int = option(
        "--min-faults N", "End with exit code 10 if fewer faults strike during the run.", 0, min=0
    ),
    acks: AcksOption = Acks.ALL,
    output_format: VerdictOutput = VerdictFormat.TABLE,
) -> int:
    """Break a cluster by a scenario, and report what was lost.

    Meanwhile, a load writes and reads checked records in a topic of its own, as kcluster load does.
    So does your program, if you name one: it finds the cluster in KAFKA_BOOTSTRAP_SERVERS. The run
    ends when the program does. The verdict says first how many faults struck until then.

    The exit code is 11 if a promise was broken or an acknowledged record is missing, also where
    --acks 1 allows that. Otherwise it is that of the program, or 10 if that is 0 and not everything
    could be checked, or fewer than --min-faults struck. The verdict always names the exit code of
    the program. The program shares the standard output, so use kcluster chaos report to get a
    file with the verdict.

    \b
    kcluster chaos run kill-leader
    kcluster chaos run split --duration 1m --seed 7
    kcluster chaos run flaky-answers --min-faults 4 -- ./my-service --once
    """
    from kcluster.chaos.load import Load
    from kcluster.chaos.scenario import find
    from kcluster.chaos.scenario_steps import Steps
    from kcluster.cluster import Cluster
    from kcluster.cluster.of_run import ClusterOfRun, Run
    from kcluster.supervisor_client.find import recorded_cluster

    chosen = find(scenario)
    if program:
        check_program(program, "kcluster chaos run kill-leader -- COMMAND")
    duration_s = None
    if duration or not program:
        duration_s = milliseconds(duration or chosen.duration) / 1000
    seed = random.randrange(SEEDS) if seed is None else seed
    with contextlib.ExitStack() as stack:
        if cluster is None:
            # What kcluster promises holds from two in-sync replicas on (docs/guarantees.md).
            config = {"min.insync.replicas": min(brokers, 2), **chosen.config}
            used: Cluster = stack.enter_context(
                Cluster(brokers, config, name=f"chaos-{os.getpid()}")
            )
        else:
            directory, _ = recorded_cluster(cluster)
            used = ClusterOfRun(Run(str(directory), []))
        command = command_of(context, seed=seed)
        load = Load(_plan(chosen, acks, min_faults), used.name, command)
        load.prepare()
        end = End()
        note = functools.partial(_note, load, end)
        steps = Steps(chosen, used.name, TOPIC, seed, note, lambda: load.meter.acknowledged > 0)
        stack.callback(steps.close)
        # The program starts as late as it can, which is before the threads of the load.
        running = stack.enter_context(started_program(program, used)) if program else None
        interrupted = stack.enter_context(interrupts())
        load.start()
        output.note(f"scenario {scenario}, seed {seed}" + (chosen.about and f": {chosen.about}"))
        if output_format is VerdictFormat.JSON:
            output.be_quiet()
        ends_s = math.inf if duration_s is None else time.monotonic() + duration_s

        def is_over() -> bool:
            return (
                interrupted.is_set()
                or time.monotonic() >= ends_s
                or (running is not None and running.poll() is not None)
            )

        end.watch(is_over)
        steps.run(lambda: end.at_ms is not None)
        code = None if running is None else _end(running)
        steps.repair()
        load.finish()
        report = load.judge(end.at_ms, has_program=bool(program))
        if program:
            report = with_program(report, code, *_check_program_topics(used))
        report = conclude(report, used.name, None, command)
    show(report, output_format)
    return EXIT_CHECK_FAILED if report.exit_code == EXIT_CHECK_FAILED else code or report.exit_code


class End:
    """The end of a run. A thread notes its time, because a command of a step may be under way then,
    whose fault comes too late to count."""

    def __init__(self) -> None:
        self.at_ms: int | None = None
        """By the wall clock; None while the run goes on."""

    def watch(self, is_over: Callable[[], bool]) -> None:
        """`at_ms` becomes the last time at which the run was seen to go on, so that a thread that
        is late never lets a fault count."""
        from kcluster.processes.waiting import wall_ms

        def wait() -> None:
            seen_ms, now_ms = 0, wall_ms()
            while not is_over():
                time.sleep(WATCH_S)
                seen_ms, now_ms = now_ms, wall_ms()
            self.at_ms = seen_ms

        threading.Thread(target=wait, name="end of the run", daemon=True).start()


def _plan(scenario: Scenario, acks: Acks, min_faults: int) -> LoadPlan:
    from kcluster.chaos.load import LoadPlan

    load = scenario.load
    return LoadPlan(
        TOPIC,
        acks=acks.number,
        rate=load.rate,
        duration_s=None,
        producers=load.producers,
        readers=load.readers,
        group=load.group,
        has_transactions=load.transactions and acks is Acks.ALL,  # they need it
        has_share_group=load.share,
        min_faults=min_faults,
    )


def with_program(report: Report, code: int | None, topics: list[str], damage: list[str]) -> Report:
    """The report with the exit code of the program, which is None if it had to be ended, and with
    the damage in its topics."""
    from msgspec.structs import replace

    from kcluster.chaos.report import AnomalyReport
    from kcluster.chaos.wording import end_of_program

    notes = [*report.notes]
    if damage:
        anomaly = AnomalyReport(len(damage), True, damage[:DAMAGES_NAMED])
        anomalies = {**report.anomalies, "damaged-topic": anomaly}
        report = replace(report, verdict="violated", anomalies=anomalies)
    elif topics:
        names = ", ".join(topics[:TOPICS_NAMED]) + (", ..." if len(topics) > TOPICS_NAMED else "")
        notes.append(
            f"topics of the program ({names}): all replicas are equal and undamaged; only the"
            " program knows which records were acknowledged"
        )
    return replace(report, notes=[*notes, end_of_program(code)], program_exit_code=code)


def _check_program_topics(cluster: Cluster) -> tuple[list[str], list[str]]:
    """The topics of the program, and where their replicas are damaged or differ."""
    from kcluster.cli.verify import check
    from kcluster.core.metadata.topic_names import INTERNAL_TOPICS

    topics = sorted(
        {each.topic for each in cluster.status().partitions} - {TOPIC, *INTERNAL_TOPICS}
    )
    return topics, [
        f"{each.topic}-{each.partition} on broker {each.broker}: {each.what}"
        for each in (check(cluster.name).damage if topics else ())
        if each.topic in topics
    ]


def _note(load: Load, end: End, at_ms: int, command: str, problem: str) -> None:
    """Print a step with the time of day, as in causes, and the time on the page's time line."""
    from kcluster.chaos.load import time_of_day

    if not problem and end.at_ms is not None and at_ms > end.at_ms:
        problem = "after the end of the run, so it does not count"
    when = f"{time_of_day(at_ms)} {(at_ms - load.meter.begun_ms) / 1000:7,.3f} s"
    output.note(f"{when}  {command}" + (f"   ({problem})" if problem else ""))


def _end(program: subprocess.Popen[bytes]) -> int | None:
    """End the program if it still runs. Its exit code; None if it had to be ended."""
    status = program.poll()
    if status is not None:
        return exit_code(status)
    program.terminate()
    try:
        program.wait(END_S)
    except subprocess.TimeoutExpired:
        program.kill()
        program.wait()
    return None


def ls(output_format: OutputFormat = Format.TABLE) -> None:
    """List the scenarios of kcluster.

    \b
    kcluster chaos ls
    """
    from kcluster.chaos.scenario import shipped

    found = shipped()
    if output_format is Format.JSON:
        output.json({"schema": 1, "scenarios": found})
    else:
        output.table(["NAME", "WHAT HAPPENS"], [[name, each.about] for name, each in found.items()])


def show_scenario(
    scenario: str = argument("SCENARIO", "Name of a scenario, or a file."),
) -> None:
    """Print the file of a scenario, to write another one like it.

    \b
    kcluster chaos show split > my-split.toml
    """
    from kcluster.chaos.scenario import path_of, text_of

    output.document(text_of(path_of(scenario)).rstrip("\n"))
