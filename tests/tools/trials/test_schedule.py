"""The long waits of the runs overlap, and the wait for a first commit is not repeated."""

from __future__ import annotations

import threading

import pytest
from msgspec.structs import replace

from kcluster.tools.trials import engine
from kcluster.tools.trials.program_checks.fault_points import (
    FaultPoint,
    PointFailure,
    Target,
    TargetKind,
)
from kcluster.tools.trials.program_checks.history import (
    CommitExtent,
    Committed,
    Ended,
    History,
    InputGiven,
)
from kcluster.tools.trials.program_checks.scenarios import Trial
from kcluster.tools.trials.scheduling import schedule, trial_runner
from kcluster.tools.trials.scheduling.schedule import Task
from kcluster.tools.trials.scheduling.sweeps import Sweep
from kcluster.tools.trials.scheduling.tracing import Trace, TracedRecord
from tests.support.histories import Program
from tests.support.trials import Scripted, setup_of

DATABASE = Target(TargetKind.TCP, "$DB")
SWEEP = Sweep(PointFailure.ONCE, DATABASE, [Trial("refuse", DATABASE)])


@pytest.mark.parametrize(
    ("jobs", "is_traced", "order"),
    [
        (2, False, "hold-one trace garbage outage evict sweep"),
        (2, True, "hold-one garbage sweep outage evict"),
        (1, False, "hold-one evict garbage outage sweep"),
    ],
)
def test_parallel_runs_begin_with_what_may_take_long(jobs, is_traced, order):
    seconds = {"sweep": 90, "outage": 20, "evict": 5, "garbage": 10, "trace": 0, "hold-one": 10}
    names = {}
    for name in sorted(order.split()):
        subject = {"sweep": SWEEP, "trace": None}.get(name, Trial(name, DATABASE))
        names[Task(run=print, subject=subject, estimates_s=[seconds[name]])] = name
    for expected in order.split():
        assert names.pop(schedule.next_task(list(names), jobs, is_traced=is_traced)) == expected


def test_trials_run_while_the_requests_are_traced(app: Scripted, monkeypatch):
    has_run = threading.Event()

    def run_scenario(setup, profile, history, *arguments, **options):
        app.run_scenario(setup, profile, history, *arguments, **options)
        if history.trial.scenario_id == "evict":
            has_run.set()

    def trace_requests(setup, profile):
        assert has_run.wait(30)
        return app.trace_requests(setup, profile)

    monkeypatch.setattr(trial_runner, "run_scenario", run_scenario)
    monkeypatch.setattr(trial_runner, "trace_requests", trace_requests)
    app.dependencies = [DATABASE]
    assert app.command("--jobs", "2", "--trial", "refuse", "--trial", "evict")[0] == 0


@pytest.mark.parametrize("commits", [CommitExtent.NONE, CommitExtent.ALL])
def test_only_one_reference_waits_in_vain_for_a_commit(app: Scripted, monkeypatch, commits):
    paces = []

    def run_reference(setup, pace, number):
        paces.append(pace)
        history = app.run_reference(setup, pace, number)
        if commits is CommitExtent.NONE:
            history.events = [event for event in history.events if not isinstance(event, Committed)]
        return history

    monkeypatch.setattr(engine, "run_reference", run_reference)
    app.command("--jobs", "1", "--trial", "garbage")
    assert [pace.commits for pace in paces] == [CommitExtent.ALL, commits]
    assert paces[1].commit_s == (10 if commits is CommitExtent.NONE else 0)


@pytest.mark.parametrize(("commits", "run_s"), [(CommitExtent.ALL, 90), (CommitExtent.NONE, 25)])
def test_a_point_in_a_batch_takes_a_run_without_the_wait_in_vain(commits, run_s):
    events = [InputGiven(at_s=3, lines=[]), InputGiven(at_s=78, lines=[]), Ended(at_s=90)]
    profile = Program().profile
    pace = replace(profile.pace, commits=commits, commit_s=10)
    profile = replace(profile, pace=pace, first=History(events=events))
    point = FaultPoint(target=DATABASE, name="INSERT", is_in_batch=True)
    trace = Trace(records=[TracedRecord(0, [point], is_batch=True)])
    assert schedule.estimate_points_s(SWEEP, trace, profile, setup_of().plan) == [run_s]
