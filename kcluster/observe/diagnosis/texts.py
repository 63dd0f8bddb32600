"""Puts a diagnosis into the lines that commands print, and into the parts of errors."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import assert_never

import msgspec

from kcluster.basics.command_hints import command_with_name, runnable
from kcluster.basics.wording import join_with_and, printable
from kcluster.observe.diagnosis.availability import (
    describe_availability,
    partition_names,
)
from kcluster.observe.diagnosis.problems import (
    Problem,
    diagnose,
    steps_for_processes,
    way_back,
)
from kcluster.observe.diagnosis.steps import Action, Step
from kcluster.observe.loss_texts import describe_unknown_losses, summarize_losses
from kcluster.observe.snapshot import ClusterSnapshot, PartitionStatus
from kcluster.supervisor_client.process_commands import process_names
from kcluster.wire.bus.losses import Loss

LOSS_WARNING = "this loses the records that the new leaders lack"
ABORT_WARNING = (
    "an abort hides the records from read_committed, even if their producer has committed them"
)


def describe_problem(problem: Problem) -> str:
    """Return what is wrong, and what it waits for."""
    return printable(problem.text + _describe_wait(problem))


def _describe_wait(problem: Problem) -> str:
    return f", waiting for {problem.waits_for}" if problem.waits_for else ""


def describe_step(step: Step) -> str:
    """Return what a step does, such as "start broker 2"."""
    match step.action:
        case Action.RESUME | Action.START | Action.RESTART:
            return f"{step.action.name.lower()} {process_names(step.ids)}"
        case Action.HEAL:
            restart = f", and restart {process_names(step.restarted_ids)}"
            return f"end fault {join_with_and(step.ids)}{restart if step.restarted_ids else ''}"
        case Action.START_REGISTRY:
            return "start the schema registry"
        case Action.UNTHROTTLE:
            return "remove the throttle"
        case Action.ABORT:
            return "abort all hanging transactions"
    assert_never(step.action)


def format_steps(steps: Sequence[Step], options: str = "") -> str:
    """Return one line for a shell that takes these steps.

    `options` names the cluster, as in " -c dev". Commands leave that to `runnable`."""
    return " && ".join(step.command_line(options) for step in steps)


def describe_user_tasks(problems: Sequence[Problem]) -> str:
    """Return what only the user can do, such as "check the disk of broker 2"; empty for nothing."""
    return ", ".join(dict.fromkeys(problem.user_task for problem in problems if problem.needs_user))


def describe_way_back(problems: Sequence[Problem]) -> Iterator[str]:
    """Yield a line for each step that the user has to take, or say that there is none."""
    steps = way_back(problems)
    for step in steps:
        yield f"{'next' if step is steps[0] else 'then'}: {runnable(format_steps([step]))}"
    if any(step.action is Action.ABORT for step in steps):
        yield ABORT_WARNING
    if tasks := describe_user_tasks(problems):
        yield f"no command fixes all of this: {tasks}, and then run {runnable('kcluster repair')}"
    elif problems and not steps:
        yield "the cluster is recovering, and needs no command"
    if names := [str(tp) for problem in problems for tp in problem.last_resort]:
        if any(name.startswith("-") for name in names):
            names.insert(0, "--")
        command = runnable(f"kcluster elect-leaders --unclean {' '.join(names)}")
        yield f"only if the cause cannot be removed: {command}  # {LOSS_WARNING}"


def describe_partitions(
    snapshot: ClusterSnapshot, partitions: list[PartitionStatus]
) -> Iterator[str]:
    """Yield the problems of the processes and of these partitions, what they mean for clients, and
    the way back. Without a problem, yield nothing."""
    narrowed = msgspec.structs.replace(snapshot, partitions=partitions)
    problems = diagnose(narrowed)
    if problems:
        lines = [*map(describe_problem, problems), *describe_availability(narrowed)]
        yield from (f"now: {line}" for line in lines)
        yield from describe_way_back(problems)


def format_way_back_of(id: int, snapshot: ClusterSnapshot) -> str:
    """Return the commands after which this process works again; empty if no step helps."""
    return format_steps(steps_for_processes(snapshot, [id]), f" -c {snapshot.name}")


def explain_problems(snapshot: ClusterSnapshot) -> tuple[str, str]:
    """Return the reason and the hint for an error, such as a timeout, in this cluster."""
    problems = diagnose(snapshot)
    texts = [printable(problem.text + _describe_wait(problem)) for problem in problems]
    why = "; ".join(texts) or "the cluster reports no problem"
    options = f" -c {snapshot.name}" if snapshot.external is None else ""
    return why, format_steps(way_back(problems), options) or f"kcluster status{options}"


def describe_silent_brokers(snapshot: ClusterSnapshot) -> Iterator[tuple[int, str, str]]:
    """Yield the id of each silent broker, its problem with the partitions that it leads, and what
    the user can do."""
    silent = {broker.id for broker in snapshot.brokers if broker.is_silent}
    for problem in diagnose(snapshot):
        if (id := problem.process_id) is None or id not in silent:
            continue
        text = describe_problem(problem)
        if led := [partition for partition in snapshot.partitions if partition.leader == id]:
            text += f"; it leads {partition_names(led)}"
        steps = format_steps(problem.steps, f" -c {snapshot.name}")
        yield id, text, describe_user_tasks([problem]) or steps


def describe_loss_warnings(losses: Iterable[Loss], cluster: str) -> Iterator[tuple[str, str]]:
    """Yield a warning for each kind of loss, with the command line that explains it."""
    for text, first in summarize_losses(losses):
        hint = command_with_name("why", str(first), f" -c {cluster}")
        yield f"{text} (shown until the cluster stops)", hint


def describe_warnings(snapshot: ClusterSnapshot) -> Iterator[tuple[str, str]]:
    """Yield what the user should know although it is no problem, each with a command line."""
    yield from describe_loss_warnings(snapshot.losses, snapshot.name)
    if snapshot.unknown_losses:
        yield describe_unknown_losses(snapshot.unknown_losses), restart_hint(snapshot.name)
    if snapshot.changed_packages:
        names = ", ".join(snapshot.changed_packages)
        text = f"the files of {names} have changed since the cluster started"
        yield f"{text}; restart it to use them", restart_hint(snapshot.name)


def restart_hint(name: str) -> str:
    """Return the commands that restart all processes of this cluster, including its supervisor."""
    return f"kcluster down -c {name} && kcluster up -c {name}"
