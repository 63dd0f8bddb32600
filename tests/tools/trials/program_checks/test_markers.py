"""A transaction marker that a library delivers is a record that the program may not get past."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kcluster.tools.trials.program_checks.check import check
from kcluster.tools.trials.program_checks.decision import Circumstances, allows_pass
from kcluster.tools.trials.program_checks.results import STATE, FindingKind, ResultRecord
from tests.support.histories import LIBRDKAFKA, ORDERS, At, Program, copies, forever, order, summary

BEFORE = ORDERS[:4]
ABORTED = ORDERS[-4:]
EXACTLY_ONCE = {"failing_kinds": frozenset({FindingKind.LOST, FindingKind.ABORTED})}


def count(records):
    return {STATE: [ResultRecord.from_value(f"orders|{len(records)}")]}


def crashing_run(library, processed, process=copies, options=None):
    program = Program(process, options=options or {})
    for reference in program.references:
        reference.clients = {replace(LIBRDKAFKA, library=library)}
    lifetimes = forever([At(1, results=process(processed), exits=1)])
    history = program.history(*lifetimes, scenario="aborted")
    program.add_references_for(history)
    return check(history, program.profile, program.references)


def lets_test_pass(run):
    circumstances = Circumstances(has_run_to_end=True)
    return allows_pass(run.outcome, circumstances) and not run.outcome.has_failed


@pytest.mark.parametrize("library", ["kafka-go", ""])
def test_a_crash_at_a_marker_is_a_warning_with_its_cause(library):
    run = crashing_run(library, BEFORE + ABORTED)
    assert summary(run.report) == {"crash-loop", "aborted-processed", "not compared"}
    assert "transaction marker" in run.report.findings[-1].cause
    assert lets_test_pass(run)


def test_a_library_that_hides_markers_does_not_excuse_a_crash():
    run = crashing_run("librdkafka", BEFORE)
    assert "marker" not in run.report.findings[-1].cause
    assert not lets_test_pass(run)


def test_a_crash_at_a_marker_does_not_excuse_missing_results_of_committed_records():
    assert not lets_test_pass(crashing_run("kafka-go", BEFORE[1:]))


@pytest.mark.parametrize("process", [copies, count])
def test_a_crash_at_a_marker_does_not_hide_aborted_records_that_fail_the_test(process):
    assert lets_test_pass(crashing_run("kafka-go", BEFORE + ABORTED, process))
    assert not lets_test_pass(crashing_run("kafka-go", BEFORE + ABORTED, process, EXACTLY_ONCE))


def test_a_marker_does_not_excuse_a_result_that_no_input_explains():
    assert not lets_test_pass(crashing_run("kafka-go", [*BEFORE, order(99)]))
