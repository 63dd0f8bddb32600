"""A session of the program on the real database leaves the test without a verdict."""

from __future__ import annotations

import pytest

from kcluster.errors import Unhealthy
from kcluster.tools.trials.program_checks.history import Problem
from kcluster.tools.trials.runs.run import RunsCancelled
from kcluster.tools.trials.scheduling import trial_runner
from tests.support.trials import COUNT, Scripted, results


@pytest.mark.parametrize("error", [RunsCancelled(), Unhealthy("another error"), None])
def test_neither_an_earlier_loss_nor_another_error_hides_the_session(
    app: Scripted, monkeypatch: pytest.MonkeyPatch, error: Exception | None
) -> None:
    def run_scenario(setup, profile, history, phases, **options) -> None:
        if history.trial.title == "aborted":
            setup.histories.cut_off.append(setup.histories.trials[0])
            setup.bypasses.append(Problem("it has gone around the proxy"))
        app.run_scenario(setup, profile, history, phases, **options)

    monkeypatch.setattr(trial_runner, "run_scenario", run_scenario)
    app.leaves("hold-one", results(range(2, COUNT)))
    if error:
        app.raises("aborted", error)
    code, report = app.report("--trial", "hold-one", "--trial", "aborted", "--jobs", "1")
    assert (code, report["problem"], report["trials"]) == (10, "it has gone around the proxy", [])
