"""When `kcluster test-app` confirms a loss, and what that does to the other runs."""

from __future__ import annotations

import threading
from collections.abc import Callable

import pytest

from kcluster.errors import Unhealthy
from kcluster.tools.trials.program_checks.history import CommitExtent, History
from kcluster.tools.trials.runs.run import RunsCancelled
from kcluster.tools.trials.scheduling import trial_runner
from tests.support.histories import At, finishes
from tests.support.trials import COUNT, Scripted, results

ALL = range(COUNT)
PARALLEL = ("--trial", "hold-one", "--jobs", "2")


def confirm_during_wait(
    app: Scripted,
    monkeypatch: pytest.MonkeyPatch,
    change_first: Callable[[History], object] = lambda reference: None,
) -> list[History]:
    """Hold each trial that lacks results until a further reference has run. The returned list gets
    all further references."""
    references: list[History] = []
    has_run = threading.Event()

    def run_reference(*arguments, **more):
        references.append(app.run_reference(*arguments, **more))
        has_run.set()
        if len(references) == 1:
            change_first(references[0])
        return references[-1]

    def run_scenario(*arguments, on_missing, **more):
        def wait_for_reference(history: History) -> None:
            if not has_run.is_set():
                on_missing(history)
                assert has_run.wait(10)

        app.run_scenario(*arguments, on_missing=wait_for_reference, **more)

    monkeypatch.setattr(trial_runner, "run_reference", run_reference)
    monkeypatch.setattr(trial_runner, "run_scenario", run_scenario)
    return references


def drop_first_result(reference: History) -> None:
    del reference.results["out"][0]


def fail(reference: History) -> None:
    raise Unhealthy("no group reads in-0")


@pytest.mark.parametrize(
    ("change", "code", "count"),
    [(lambda reference: None, 11, 1), (drop_first_result, 10, 1), (fail, 11, 2)],
    ids=["has the result", "lacks it too", "fails"],
)
def test_a_reference_during_the_wait_decides_unless_it_fails(
    app: Scripted, monkeypatch, change, code: int, count: int
) -> None:
    references = confirm_during_wait(app, monkeypatch, change)
    app.leaves("hold-one", results(ALL[1:]))
    assert (app.command(*PARALLEL)[0], len(references)) == (code, count)


@pytest.mark.parametrize(("third_minute", "code"), [(1, 11), (3, 0)])
def test_a_reference_during_the_wait_checks_new_values(
    app: Scripted, monkeypatch, third_minute: int, code: int
) -> None:
    references = confirm_during_wait(app, monkeypatch)
    app.references = [results(minute=1), results(minute=1), results(minute=third_minute)]
    app.leaves("hold-one", results(minute=2))
    assert (app.command(*PARALLEL)[0], len(references)) == (code, 1)


@pytest.mark.parametrize("is_after_restart", [False, True])
@pytest.mark.parametrize("change", [lambda reference: None, drop_first_result, fail])
def test_a_late_result_is_not_lost_whatever_the_reference_during_the_wait_shows(
    app: Scripted, monkeypatch, change, is_after_restart: bool
) -> None:
    references = confirm_during_wait(app, monkeypatch, change)
    lacking = At(1, commits=CommitExtent.ALL, results={"out": results(ALL[:-1])})
    late = At(25, results={"out": results()})
    app.lifetimes("hold-one", *([[lacking], [late]] if is_after_restart else [[lacking, late]]))
    code, report = app.report(*PARALLEL)
    assert (code, len(references), report["unfinished_trials"]) == (0, 1, [])


def test_the_reference_is_repeated_if_the_results_have_changed_since(app, monkeypatch) -> None:
    references = confirm_during_wait(app, monkeypatch)
    app.lifetimes("hold-one", *(finishes({"out": results(ALL[:end])}) for end in (-2, -1)))
    assert (app.command(*PARALLEL)[0], len(references)) == (11, 2)


def test_no_reference_runs_beside_a_trial_if_runs_go_one_at_a_time(app, monkeypatch) -> None:
    def run_reference(*arguments, **more):
        order.append("reference")
        return app.run_reference(*arguments, **more)

    def run_scenario(*arguments, **more):
        app.run_scenario(*arguments, **more)
        order.append("trial")

    order: list[str] = []
    monkeypatch.setattr(trial_runner, "run_reference", run_reference)
    monkeypatch.setattr(trial_runner, "run_scenario", run_scenario)
    app.leaves("hold-one", results(ALL[1:]))
    assert app.command("--trial", "hold-one", "--jobs", "1")[0] == 11
    assert order == ["trial", "reference"]


def test_no_reference_follows_the_loss_that_ends_the_runs(app: Scripted) -> None:
    """The further result of `hold-one` would otherwise need a third reference."""
    app.leaves("hold-one", results([*ALL, COUNT]))
    app.leaves("refuse", results(ALL[1:]))
    code, report = app.report("--jobs", "1")
    assert (code, app.started.count("reference")) == (11, 2)
    assert "hold-one" in report["unfinished_trials"]


def test_a_trial_is_unfinished_if_a_loss_has_ended_the_search_for_its_points(
    app, monkeypatch
) -> None:
    def trace_requests(setup, profile):
        assert setup.stops.wait(10)
        raise RunsCancelled

    monkeypatch.setattr(trial_runner, "trace_requests", trace_requests)
    app.leaves("deploy", results(ALL[1:]))
    code, report = app.report("--jobs", "16")
    assert code == 11
    assert {"hold-one", "no-commit"} <= set(report["unfinished_trials"])
