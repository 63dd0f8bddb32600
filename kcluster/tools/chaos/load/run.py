"""Runs a checked load from its first record to its report.

`kcluster load` calls `run_load`, and the TUI has a worker process call it.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Final

import msgspec

from kcluster.basics.wording import broker_names, printable
from kcluster.errors import KclusterError
from kcluster.observe.build_status import request_snapshot
from kcluster.observe.diagnosis.problems import (
    ENDED,
    Kind,
    diagnose,
    way_back,
    without_topic_problems,
)
from kcluster.processes.worker import Interrupts
from kcluster.supervisor_client.cleanup import clean_up_logs
from kcluster.supervisor_client.control import BusClient
from kcluster.supervisor_client.find import connect
from kcluster.tools.chaos.load.load import CheckedLoad
from kcluster.tools.chaos.load.plan import LoadTask, TopicChosen
from kcluster.tools.chaos.load.topic_choice import choose_topic
from kcluster.tools.chaos.reports import last_verdict
from kcluster.tools.chaos.reports.report import LoadFigures, LoadReport
from kcluster.tools.chaos.reports.run_report import RunReport

TICK_S: Final = 0.25
"""The time between two progress reports."""

CLEAN_UP_S: Final = 2.0
"""With a retention by size, the time between two deletions of old segments. By themselves,
brokers look for old segments every 5 minutes."""


class WritingEnded(msgspec.Struct, frozen=True):
    figures: LoadFigures


Progress = LoadFigures | WritingEnded | TopicChosen | str
"""A progress report of `run_load`. A string is a note for the user."""


def run_load(
    task: LoadTask, on_progress: Callable[[Progress], object], interrupts: Interrupts
) -> LoadReport:
    """Write until the duration is over or an interrupt arrives. Return the report, which is also
    stored for `kcluster chaos report`. Raises UsageError when the load cannot begin."""
    local_cluster = task.cluster if task.bootstrap is None else None
    last_verdict.discard_report(local_cluster)
    chosen = choose_topic(task)
    on_progress(chosen)
    if chosen.topic != task.plan.topic:
        plan = replace(task.plan, topic=chosen.topic)
        task = replace(task, plan=plan, command=f"{task.command} --topic {chosen.topic}")
    load = CheckedLoad(
        task.plan, task.cluster, task.command, bootstrap=task.bootstrap, target=task.target
    )
    load.prepare()
    is_cleaning = task.plan.retention_bytes is not None and task.bootstrap is None
    cleaned_s = 0.0
    with interrupts() as interrupted:
        load.start()
        while not interrupted.wait(TICK_S) and not load.is_writing_over:
            on_progress(load.take_figures())
            if is_cleaning and load.writing_duration_s >= cleaned_s + CLEAN_UP_S:
                cleaned_s = load.writing_duration_s
                _delete_old_segments(task)
        down = [] if task.waits_for_repair else _give_up_on_repair(load, task.cluster)
        load.stop_writing()
        on_progress(WritingEnded(load.take_figures()))
        on_progress("writing has ended; waiting for acknowledgements and for all replicas in sync")
        load.stop_and_drain(down)
        on_progress("reading every replica")
        report = load.check_and_report()
        if problem := last_verdict.save_report(RunReport.from_load(report), local_cluster):
            on_progress(problem)
    return report


def _give_up_on_repair(load: CheckedLoad, cluster: str) -> list[int]:
    """If the cluster cannot recover without a command, shorten the waits of the load, and note the
    reason for its report. Return the ids of the brokers that stay down."""
    try:
        with connect(cluster) as control, BusClient() as servers:
            snapshot = without_topic_problems(request_snapshot(control, servers))
    except KclusterError:
        return []
    problems = diagnose(snapshot)
    if snapshot.is_healthy or not way_back(problems):
        return []
    load.give_up_on_recovery()
    down = [broker.id for broker in snapshot.brokers if broker.state in (*ENDED, "paused")]
    if down:
        load.notes.append(f"{broker_names(down)} stayed down")
    else:
        causes = (problem for problem in problems if problem.kind in (Kind.PROCESS, Kind.FAULT))
        load.notes.append(printable(next(causes, problems[0]).text))
    return down


def _delete_old_segments(task: LoadTask) -> None:
    """Have the brokers apply the retention of the load's topic now. A process that is down or
    paused does not hold up the load; a later call reaches it."""
    with suppress(KclusterError), connect(task.cluster) as control, BusClient() as servers:
        clean_up_logs(control, servers, [task.plan.topic], timeout_ms=int(TICK_S * 1000))
