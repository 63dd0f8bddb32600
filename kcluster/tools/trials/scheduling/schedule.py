"""Estimates how long the runs of the trials take, and chooses their order.

The estimates are for a program that passes. Only the order and the progress lines depend on them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from kcluster.tools.trials.plan import TrialPlan
from kcluster.tools.trials.program_checks.history import CommitExtent, InputGiven, Reading
from kcluster.tools.trials.program_checks.profile import Profile
from kcluster.tools.trials.program_checks.scenarios import Trial
from kcluster.tools.trials.scenario_steps.context import REFUSE_FOR_S, SHORT_FAILURE_S
from kcluster.tools.trials.scenario_steps.operations import OUTAGE_S
from kcluster.tools.trials.scheduling.sweeps import Sweep
from kcluster.tools.trials.scheduling.tracing import Trace

MOST_REVEALING: Final = ("hold-one", "refuse")
"""These scenarios find the two common bugs: a commit that is too early, and an ignored error."""
MAY_STALL: Final = ("garbage", "tombstone")
"""A program can pass although it is stuck in these scenarios. They then take two timeouts."""

FAULT_S: Final = 3
"""About how long a fault lasts that the program does not have to outlast."""
USUAL_POINT_COUNT: Final = 5
"""How many fault points a dependency is assumed to have until they are known."""


class Task(msgspec.Struct, eq=False, kw_only=True):
    """The work of one thread: a trial, a sweep, or the trace that all sweeps need."""

    run: Callable[[], object]
    subject: Trial | Sweep | None
    """None for the trace."""
    estimates_s: list[float]
    """One for each fault that it injects; empty for a trial that does not apply."""


def next_task(tasks: Sequence[Task], jobs: int, *, is_traced: bool) -> Task:
    """Choose the task for a free thread. The most revealing trials come first.

    If the others run one at a time, the SQL errors follow, and then the quickest, so that a loss
    shows early. Otherwise the trace and the trials that may stall follow, and then the longest, so
    that all end together. Until the trace is there, a sweep would only block its thread.

    A sweep that has no estimate before the trace counts as the shortest other sweep.
    """
    sweeps_s = [sum(task.estimates_s) for task in tasks if isinstance(task.subject, Sweep)]
    shortest_sweep_s = min(filter(None, sweeps_s), default=0)

    def priority(task: Task) -> tuple[int, bool, float]:
        trial = task.subject
        if isinstance(trial, Trial) and trial.scenario_id in MOST_REVEALING and not trial.is_single:
            return MOST_REVEALING.index(trial.scenario_id), not trial.target.is_dependency, 0
        early = len(MOST_REVEALING)
        if trial is None:
            return early, False, 0
        seconds = sum(task.estimates_s)
        if isinstance(trial, Sweep):
            if jobs == 1 and trial.failure.is_sql_error:
                return early, trial.failure.is_lasting, seconds
            seconds = max(seconds, shortest_sweep_s)
        if jobs == 1:
            return early + 1, False, seconds
        if isinstance(trial, Trial) and trial.scenario_id in MAY_STALL:
            return early, True, 0
        is_blocked = isinstance(trial, Sweep) and not is_traced
        return early + 1, is_blocked, -seconds

    return min(tasks, key=priority)


def _estimate_run_s(profile: Profile) -> float:
    """Return how long a run takes without a fault."""
    run_s = profile.first.events[-1].at_s
    if profile.pace.commits is not CommitExtent.NONE:
        return run_s
    # Only the first references wait between their portions for a commit that never comes.
    first, second = profile.first.events_of(InputGiven)
    return run_s - (second.at_s - first.at_s) + profile.pace.commit_s


def estimate_trial_s(trial: Trial, profile: Profile, plan: TrialPlan) -> float:
    refusal_s = plan.refuse_for or REFUSE_FOR_S
    fault_s = {"refuse": refusal_s, "outage": OUTAGE_S}.get(trial.scenario.name, FAULT_S)
    return _estimate_run_s(profile) + fault_s


def estimate_points_s(
    sweep: Sweep, trace: Trace | None, profile: Profile, plan: TrialPlan
) -> list[float]:
    """Return the estimate for each fault point of a sweep."""
    usual_count = USUAL_POINT_COUNT if sweep.dependency else len(profile.target_topics) + 1
    if sweep.failure.is_sql_error and not plan.postgres:  # The dependency may not be PostgreSQL.
        usual_count = 0
    point_s = profile.pace.commit_s + plan.settle + 1
    if sweep.failure.kills:
        start_s = sum(event.at_s for event in profile.first.events_of(Reading))
        point_s += profile.pace.commit_s + FAULT_S + start_s
    points_s = [point_s] * usual_count
    if trace:
        # A point in a batch uses up the input, so it needs a run of its own.
        run_s = _estimate_run_s(profile)
        points_s = [run_s if point.is_in_batch else point_s for point in sweep.points(trace)]
    if not sweep.failure.is_lasting:
        return points_s
    refusal_s = plan.refuse_for or REFUSE_FOR_S
    return [
        seconds + (SHORT_FAILURE_S if index else refusal_s)
        for index, seconds in enumerate(points_s)
    ]
