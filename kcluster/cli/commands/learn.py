"""`kcluster learn`: interactive lessons about Kafka, shown on the Learn page of the TUI."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Final

import typer

from kcluster.basics import command_hints, interpreter
from kcluster.basics.command_hints import runnable
from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.wording import pluralize
from kcluster.cli.framework import output
from kcluster.cli.framework.options import DEFAULT_CLUSTER, ClusterName
from kcluster.cli.framework.parameters import flag, option
from kcluster.cli.framework.signal_handlers import interrupt_on_termination
from kcluster.errors import UsageError
from kcluster.supervisor_client.find import connect

app = typer.Typer()

OWN_CLUSTER: Final = "learn"
"""The cluster that is started when the lessons cannot use an existing cluster."""

BROKERS_MIN: Final = 3
"""The minimum number of brokers: the lessons kill two, and a third has to keep running."""


@app.command()
def learn(
    cluster: ClusterName = DEFAULT_CLUSTER,
    lessons: Path | None = option("--lessons DIR", "Use the lessons in this directory."),
    is_list: bool = flag("--list", "List the lessons, and which ones you have finished."),
    text: bool = flag("--text", "Carry out the lessons as plain text, without the TUI."),
    ascii: bool = flag("--ascii", "Draw with ASCII characters only."),
) -> None:
    """Learn in short lessons how Kafka works, on a real cluster.

    Each lesson asks you to do something, notices that it happened, and explains it with the figures
    of your cluster. The lessons use topics of their own, whose names begin with learn-, and
    delete no topic that they have not created. If the cluster has fewer than three brokers or does
    not run, a cluster for the course is started.

    \b
    kcluster learn
    kcluster learn --list
    kcluster learn --text
    """
    from kcluster.cli.commands.top import run_tui, why_no_tui
    from kcluster.tools.learn import lesson_files, progress

    course = lesson_files.read_lessons(lessons or lesson_files.builtin_lessons_dir())
    if is_list:
        finished_lessons = progress.load_progress(progress.progress_path()).done
        rows = []
        for number, entry in enumerate(course, 1):
            rows.append(
                [number, entry.lesson.title, "yes" if entry.name in finished_lessons else None]
            )
        output.table(["LESSON", "TITLE", "DONE"], rows, numbers=["LESSON"])
        return
    if text:
        from kcluster.cli.reports.lesson import run_lessons

        name = _ensure_lesson_cluster(cluster)
        with interrupt_on_termination(has_children=True):
            run_lessons(name, course)
        output.note(f"cluster {name} is still running; to stop it: {runnable('kcluster down')}")
        return
    problem = why_no_tui()
    if problem:
        raise UsageError("the TUI needs a terminal", problem, "kcluster learn --text")
    name = _ensure_lesson_cluster(cluster)
    from kcluster.tui.pages.learn import Learn

    Learn.directory = lessons
    run_tui(name, is_ascii=ascii, first_page="Learn")


def _ensure_lesson_cluster(cluster: str) -> str:
    """Return `cluster` if it has enough brokers.

    Otherwise return the name of the course's own cluster, and start the course's cluster if it is
    not running.
    """
    brokers = _count_brokers(cluster)
    if brokers >= BROKERS_MIN:
        return cluster
    if _count_brokers(OWN_CLUSTER) < BROKERS_MIN:
        if brokers:
            output.note(f"cluster {cluster} has only {pluralize(brokers, 'broker')}")
        output.note(f"starting a cluster of {BROKERS_MIN} brokers for the course: {OWN_CLUSTER}")
        start = f"up -c {OWN_CLUSTER} --brokers {BROKERS_MIN} --any-port --detach --quiet".split()
        completed = subprocess.run(
            interpreter.python_command("kcluster.cli.main", *start),
            env=interpreter.child_environment(),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            check=False,
        )
        if completed.returncode:
            raise typer.Exit(completed.returncode)
    command_hints.remember_command_line(["-c", OWN_CLUSTER])
    return OWN_CLUSTER


def _count_brokers(cluster: str) -> int:
    """Return the number of brokers in the cluster, or 0 if it is not running."""
    try:
        with connect(cluster) as control:
            return sum(state.id != COORDINATOR for state in control.process_states())
    except UsageError:
        return 0
