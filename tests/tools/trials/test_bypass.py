"""A session on the real database, or a write to it, leaves the test without a verdict."""

from __future__ import annotations

import pytest

from kcluster.errors import Unhealthy
from kcluster.tools.trials.program_checks.history import Problem
from kcluster.tools.trials.proxies import dependencies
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


@pytest.mark.parametrize(
    ("is_counted", "has_loss", "code"), [(True, False, 10), (True, True, 11), (False, False, 0)]
)
def test_counted_writes_to_the_real_database_rule_out_only_a_pass(
    app: Scripted, monkeypatch: pytest.MonkeyPatch, is_counted: bool, has_loss: bool, code: int
) -> None:
    tables = ["shop: public.audit"]
    monkeypatch.setattr(dependencies, "changed_source_tables", lambda _: tables)
    monkeypatch.setattr(dependencies, "written_source_tables", lambda _: tables * is_counted)
    if has_loss:
        app.leaves("hold-one", results(range(2, COUNT)))
    exit_code, report = app.report("--trial", "hold-one")
    assert (exit_code, report["changed_source_tables"]) == (code, tables)
    assert (tables[0] in report["problem"]) is (code == 10)
