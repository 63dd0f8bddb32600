"""The statements of PostgreSQL are fault points for SQL errors, apart from its requests."""

from __future__ import annotations

import re
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from kcluster.tools.trials.program_checks.fault_points import PointFailure, Target, TargetKind
from kcluster.tools.trials.program_checks.scenarios import Trial
from kcluster.tools.trials.request_shapes import RequestShape
from kcluster.tools.trials.request_shapes.postgres_statements import read_statement
from kcluster.tools.trials.scheduling import tracing, trial_runner
from kcluster.tools.trials.scheduling.sweeps import Sweep
from kcluster.tools.trials.scheduling.tracing import Trace
from tests.support.histories import finishes
from tests.support.trials import Scripted

DATABASE = Target(TargetKind.TCP, "$DB")
PIPELINE = RequestShape("BEGIN+INSERT+COMMIT", 1)
INSERT = "insert into t values (1)"


def statements(*texts: str) -> list[RequestShape]:
    return [read_statement(text.encode()) for text in texts]


def tracer_after(of_one_record, of_many_records=()) -> tracing._Tracer:
    tracer = tracing._Tracer(Mock(), Mock(), [("orders", number) for number in range(20)])
    tracer._requests[5] = [(DATABASE, shape) for shape in of_one_record]
    tracer._batch_requests.update((DATABASE, shape) for shape in of_many_records)
    return tracer


@pytest.fixture
def with_statements(app: Scripted, monkeypatch) -> None:
    shapes = [PIPELINE, *statements("begin", "set a = 1", INSERT, "commit")]
    tracer = tracer_after(shapes, statements("begin", "delete from t"))
    [record] = tracer.records
    app.dependencies = [DATABASE]
    app.paths = [record.path] * 3

    def trace_requests(setup, profile) -> Trace:
        trace = app.trace_requests(setup, profile)
        records = [replace(traced, statements=record.statements) for traced in trace.records]
        return replace(
            trace,
            records=records + tracer.batch(5),
            uncovered_statements=tracer.uncovered_statements,
        )

    monkeypatch.setattr(trial_runner, "trace_requests", trace_requests)


def test_only_statements_that_can_fail_get_sql_errors(app: Scripted, with_statements) -> None:
    code, printed, _ = app.command("--trial", "refuse")
    faults = [text for run in app.sweep_runs for text, _, _ in run if " got a " in text]
    assert sorted(faults) == [
        "COMMIT, the 4th of 4 requests to $DB, got a serialization error each time",
        "COMMIT, the 4th of 4 requests to $DB, got a serialization error once",
        "DELETE, one of the requests of many records to $DB, got a deadlock error each time",
        "DELETE, one of the requests of many records to $DB, got a statement timeout once",
        "INSERT, the 3rd of 4 requests to $DB, got a deadlock error each time",
        "INSERT, the 3rd of 4 requests to $DB, got a statement timeout once",
    ]
    assert (code, "healthy connection" in printed) == (0, False)
    assert "only some records cause DELETE to $DB" in app.command("--trial=refuse", "-o", "wide")[1]


def test_a_timeout_has_a_value_of_its_own_in_json(app: Scripted, with_statements) -> None:
    _, report = app.report("--trial", "refuse")
    tried = {point["request"].partition(",")[0]: point["tried"] for point in report["points"]}
    assert tried["INSERT"] == ["got a statement timeout once", "got a deadlock error each time"]
    assert tried["COMMIT"] == ["got a deadlock error once", "got a deadlock error each time"]


def test_sql_errors_come_early_if_trials_run_one_at_a_time(app: Scripted, with_statements) -> None:
    app.command("--jobs", "1")
    faults = [text for run in app.sweep_runs for text, _, _ in run]
    assert faults[0].endswith("got a statement timeout once")
    assert all(" got a " in text for text in faults[:6])


def test_a_loss_at_an_sql_error_fails_refuse(app: Scripted, with_statements) -> None:
    fault = f"INSERT, the 3rd of 4 requests to $DB, {PointFailure.SQL_TIMEOUT_ONCE}"
    app.at_points[fault] = lambda before, after: {"lifetimes": [finishes(before)]}
    code, printed, _ = app.command("--trial", "refuse")
    assert (code, f"lost when {fault}\n" in printed) == (11, True)


def test_a_sweep_of_sql_errors_replaces_no_run_with_a_single_record() -> None:
    trial = Trial("refuse", DATABASE)
    single = replace(trial, is_single=True)
    assert Sweep(PointFailure.ONCE, DATABASE, [trial]).replaces(single)
    assert not Sweep(PointFailure.SQL_ERROR_ONCE, DATABASE, [trial]).replaces(single)


def test_statements_of_a_batch_fail_at_their_second_occurrence() -> None:
    tracer = tracer_after(statements("begin", INSERT), statements("begin", INSERT) * 10)
    [batch] = tracer.batch(5)
    assert batch.path == []
    assert [(point.name, point.occurrence) for point in batch.statements] == [("INSERT", 2)]
    # No other sweep shows what a deadlock does to the earlier rows of a batch.
    sweep = Sweep(PointFailure.SQL_ERROR_ONCE, DATABASE, [Trial("refuse", DATABASE)])
    assert sweep.trial_at(batch.statements[0]).point_fault.failure == "got a deadlock error once"


@pytest.mark.parametrize(
    ("texts", "ends"),
    [
        ([], [", such as a deadlock"]),
        ([INSERT], []),
        ([INSERT, "commit and chain"], [" to COMMIT"]),
    ],
)
def test_the_gap_names_only_what_has_got_no_sql_error(texts, ends) -> None:
    tracer = tracer_after([PIPELINE, *statements(*texts)])
    trace = Trace(records=tracer.records, uncovered_statements=tracer.uncovered_statements)
    start = "$DB returned no error on a healthy connection"
    gaps = tracing.describe_gaps(trace)
    if texts:
        assert re.findall(r"\((\w+)\)", gaps.pop()) == ["57014", "40P01", "40001"]
    assert gaps == [start + end for end in ends]
