"""Runs a scenario: breaks a cluster while a checked load and a program of the user use it.

`kcluster chaos run` calls `run_scenario`, and `Cluster.chaos` has a worker process call it.
"""

from __future__ import annotations

import contextlib
import math
import os
import sys
import threading
import time
from collections.abc import Callable
from typing import Final

import msgspec

from kcluster.basics import clock
from kcluster.basics.clock import wall_ms
from kcluster.basics.quantities import parse_duration_ms
from kcluster.cluster import Cluster
from kcluster.cluster.chaos import RunGoesOn, ScenarioOptions
from kcluster.cluster.operations.impact import ImpactWatch
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.cluster.program_env import program_environment
from kcluster.cluster.spec import ClusterSpec
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.errors import Unhealthy, UsageError
from kcluster.observe.files.verify import verify_cluster
from kcluster.observe.files.verify_target import load_verify_target
from kcluster.observe.topic_impact import is_users_topic
from kcluster.processes.user_programs import ProgramRunner
from kcluster.processes.worker import Interrupts
from kcluster.supervisor_client.emulated_release import parse_kafka_release, require_same_release
from kcluster.supervisor_client.find import recorded_cluster
from kcluster.tools.chaos.load.client_thread import without_wait_warnings
from kcluster.tools.chaos.load.load import CheckedLoad, LoadPlan
from kcluster.tools.chaos.load.topic_choice import left_over_topics
from kcluster.tools.chaos.load_checks.client_hazards import (
    ProducerConnectionWatcher,
    find_hazards,
)
from kcluster.tools.chaos.reports import last_verdict
from kcluster.tools.chaos.reports.run_report import RunReport
from kcluster.tools.chaos.scenarios.scenario import Scenario
from kcluster.tools.chaos.scenarios.steps import StepRunner, load_valid_scenario

TOPIC: Final = "kcluster-chaos"
"""The topic of the checked load."""

DAMAGES_NAMED: Final = 10
"""How many damaged places of one topic the report names."""

NO_TOPIC: Final = "the program has no topic in this cluster, so it may have used another one"

FIRST_RECORDS_S: Final = 5
"""How long a run that has ended waits for its load to write to every partition."""
WATCH_S: Final = 0.005
"""How often a thread checks whether the run is over."""


class ScenarioStarted(msgspec.Struct, frozen=True):
    """A progress event: the load is running, and the first step may follow."""

    about: str


class StepRan(msgspec.Struct, frozen=True):
    at_ms: int
    """When the command took effect, by the wall clock."""
    elapsed_ms: int
    """When the command took effect, in ms since the beginning of the load."""
    command: str
    problem: str
    """Why the command failed or does not count; "" otherwise."""


class LogVerifyProgress(msgspec.Struct, frozen=True):
    """The files of the cluster are being checked, because the program has created topics."""

    partition: str
    checked_bytes: int
    total_bytes: int


Progress = ScenarioStarted | RunGoesOn | StepRan | LogVerifyProgress | str
"""A progress report of `run_scenario`. A string is a note for the user."""


def run_scenario(
    options: ScenarioOptions, on_progress: Callable[[Progress], None], interrupts: Interrupts
) -> RunReport:
    """Run the scenario, repair the cluster, and return the report, which is also stored for
    `kcluster chaos report`. Raises UsageError when the run cannot begin."""
    last_verdict.discard_report(options.cluster)
    scenario = load_valid_scenario(options.scenario)
    duration_ms = _duration_ms(options, scenario)
    ends_with_steps = duration_ms == math.inf and not options.program
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(_open_cluster(options, scenario, on_progress))
        load = CheckedLoad(_make_load_plan(options, scenario), cluster.name, options.command)
        load.prepare()
        topic_id = _load_topic_id(cluster)
        connections = stack.enter_context(ProcessConnections.for_cluster(cluster.name))
        impact_watch = ImpactWatch(connections, left_over_topics(cluster.name))
        stack.callback(impact_watch.close)
        end = _RunEndWatcher()

        def on_step(at_ms: int, command: str, problem: str) -> None:
            if not problem and end.at_ms is not None and at_ms > end.at_ms:
                problem = "after the end of the run, so it does not count"
            on_progress(StepRan(at_ms, at_ms - load.metrics.begun_ms, command, problem))

        def has_first_ack() -> bool:
            return load.metrics.acknowledged > 0

        steps = StepRunner(
            scenario=scenario,
            cluster=cluster.name,
            topic=TOPIC,
            seed=options.seed,
            on_step=on_step,
            is_writing=has_first_ack,
            ended_ms=lambda: end.at_ms,
        )
        stack.callback(steps.close)
        program = watch = None
        if options.program:  # The program starts as late as possible.
            watch = ProducerConnectionWatcher(cluster)
            programs = stack.enter_context(contextlib.closing(ProgramRunner()))
            program = programs.start(
                options.program,
                program_environment(cluster, scenario=options.scenario),
                in_foreground=True,
                stdout=None if options.shares_stdout else sys.stderr,
            )
            stack.callback(programs.terminate, program)
            stack.enter_context(watch)
        interrupted = stack.enter_context(interrupts())
        stack.enter_context(without_wait_warnings())
        load.start()
        on_progress(ScenarioStarted(scenario.about))
        ends_s = time.monotonic() + duration_ms / 1000

        def should_end_run() -> bool:
            has_exited = program is not None and program.poll() is not None
            has_finished = ends_with_steps and end.seen_ms > steps.finished_ms
            return has_exited or has_finished or interrupted.is_set() or time.monotonic() >= ends_s

        def report_time_and_check_end() -> bool:
            on_progress(RunGoesOn(load.metrics.begun_ms, end.seen_ms))
            return end.at_ms is not None

        end.watch(should_end_run)
        steps.run(report_time_and_check_end)
        has_lasted = time.monotonic() >= ends_s
        code = None if program is None else programs.terminate(program)
        steps.repair_cluster()
        _require_same_topic(cluster, topic_id)
        # A program may exit at once, and a partition without records makes the verdict incomplete.
        enough = load.generator.partitions * load.plan.producers
        clock.wait_until(
            lambda: load.metrics.sent >= enough and has_first_ack(), FIRST_RECORDS_S, WATCH_S
        )
        load.stop_and_drain()
        of_load = load.check_and_report(end.at_ms, is_final=False)
        impact = impact_watch.examine([TOPIC], options.max_outage_ms)
        failed_steps, remarks = _describe_steps(steps, len(scenario.steps), has_lasted=has_lasted)
        damaged_topics = {}
        if program is not None:
            topics = {partition.topic for partition in cluster.status().partitions}
            if topics := topics - {TOPIC, *INTERNAL_TOPICS}:
                damaged_topics = _find_damage(cluster, topics, on_progress)
            elif not any(map(is_users_topic, impact.acknowledged or ())):
                remarks.append(NO_TOPIC)
        report = RunReport(
            command=options.command,
            shareable_command=options.shareable_command,
            of_load=of_load,
            other_topics=impact,
            faults_struck=of_load.faults_struck,
            min_faults=options.min_faults,
            failed_steps=failed_steps,
            has_program=program is not None,
            program_exit_code=code,
            program_warnings=[] if program is None else find_hazards(cluster, watch),
            damaged_topics=damaged_topics,
            remarks=remarks,
        )
        load.publish_verdict(report)
        if problem := last_verdict.save_report(report, cluster.name):
            on_progress(problem)
    return report


def _duration_ms(options: ScenarioOptions, scenario: Scenario) -> float:
    """The duration is infinite if the run ends with its program, or with its steps."""
    if options.duration_ms is not None:
        return options.duration_ms
    if options.program or scenario.duration is None:
        return math.inf
    return parse_duration_ms(scenario.duration)


def _open_cluster(
    options: ScenarioOptions, scenario: Scenario, warn: Callable[[str], None]
) -> Cluster:
    if options.cluster is not None:
        _, recorded = recorded_cluster(options.cluster)
        require_same_release(recorded, parse_kafka_release(options.like_kafka))
        return Cluster.attach(options.cluster)
    spec = ClusterSpec(
        name=f"chaos-{os.getpid()}",
        reader="run",
        warn=warn,
        brokers=options.brokers,
        config=scenario.config,
        like_kafka=options.like_kafka,
        has_users_of_file=False,
    )
    return Cluster._from_spec(spec.with_min_isr_and_defaults())


def _load_topic_id(cluster: Cluster) -> bytes | None:
    topic = cluster.image().topics.get(TOPIC)
    return topic.id if topic is not None else None


def _require_same_topic(cluster: Cluster, topic_id: bytes | None) -> None:
    """Raise Unhealthy if the load's topic was deleted, as by tests that delete all topics."""
    try:
        is_deleted = _load_topic_id(cluster) != topic_id
    except UsageError:
        return  # The verdict says what could not be checked.
    if is_deleted:
        raise Unhealthy(
            f"topic {TOPIC} was deleted during the run, so there is no verdict",
            "the faults of the scenario aim at that topic, and the load writes to it",
            f"let the program keep {TOPIC}; in Python, call Cluster.chaos after the clean-up",
        )


def _make_load_plan(options: ScenarioOptions, scenario: Scenario) -> LoadPlan:
    load = scenario.load
    return LoadPlan(
        topic=TOPIC,
        acks=options.acks,
        rate=load.rate or None,
        duration_s=None,
        producers=load.producers,
        readers=load.readers,
        group=load.group,
        has_transactions=load.transactions and options.acks == -1,  # Transactions need acks=all.
        has_share_group=load.share,
    )


class _RunEndWatcher:
    """Records in a background thread when a run ends. A step's command may still be running then,
    and its fault comes too late to count."""

    def __init__(self) -> None:
        self.at_ms: int | None = None
        """When the run ended, by the wall clock, or None while it goes on."""
        self.seen_ms = 0
        """The last time at which the run was seen to go on. `at_ms` is never earlier."""

    def watch(self, is_over: Callable[[], bool]) -> None:
        """Start a thread that polls `is_over`, and then sets `at_ms` to the last time at which the
        run was still going on. So a fault after the end never counts, even if the thread is
        delayed."""

        def wait_and_record_end_time() -> None:
            now_ms = wall_ms()
            while not is_over():
                time.sleep(WATCH_S)
                self.seen_ms = now_ms
                now_ms = wall_ms()
            self.at_ms = self.seen_ms

        threading.Thread(
            target=wait_and_record_end_time, name="end of the run", daemon=True
        ).start()


def _describe_steps(
    steps: StepRunner, count: int, *, has_lasted: bool
) -> tuple[list[str], list[str]]:
    """Return the steps that have failed, and a remark about those that never ran. `has_lasted` says
    that the run took its whole duration, and was not ended by its program or by an interrupt."""
    failed = [*steps.failures(), *sorted(steps.failed_checks)]
    never_run = steps.steps_never_run()
    if has_lasted and len(never_run) == count and not failed:
        return ["no step was due before the end of the run"], []
    if never_run:
        numbers = ", ".join(map(str, never_run))
        return failed, [f"steps that were not due before the end of the run: {numbers}"]
    return failed, []


def _find_damage(
    cluster: Cluster, topics: set[str], on_progress: Callable[[Progress], None]
) -> dict[str, list[str]]:
    """Return where the replicas of these topics are damaged or differ, by topic."""
    target = load_verify_target(cluster.name)
    checked = verify_cluster(target, lambda *figures: on_progress(LogVerifyProgress(*figures)))
    places: dict[str, list[str]] = {}
    for damage in checked.damage:
        if damage.topic in topics and len(places.get(damage.topic, ())) < DAMAGES_NAMED:
            place = f"{damage.topic}-{damage.partition} on broker {damage.broker}: {damage.what}"
            places.setdefault(damage.topic, []).append(place)
    return places
