"""What the checker makes of one finished run: its references, its findings and its outcome."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kcluster.tools.trials.program_checks.check import check, pace_of
from kcluster.tools.trials.program_checks.fault_points import (
    COORDINATORS,
    FaultPoint,
    PointFailure,
    PointFault,
    Target,
    TargetKind,
)
from kcluster.tools.trials.program_checks.history import CommitExtent, Exited, Rebalanced
from kcluster.tools.trials.program_checks.results import STATE, ResultRecord
from kcluster.tools.trials.program_checks.run_comparison import RunComparison, needed_references
from kcluster.tools.trials.program_checks.scenarios import Trial
from kcluster.tools.trials.program_checks.waiting import Completeness
from kcluster.wire.bus.monitoring import RefusedRequest
from tests.support.histories import ORDERS, Program, copies, copy_of, reference_history, summary

OUT = Target(TargetKind.TOPIC, "out")
PRODUCE_FAILS = PointFault(FaultPoint(target=OUT, name="Produce"), PointFailure.ONCE)
ERROR = ResultRecord.from_value("a write has failed")
LAST_VALUES = {"last_value": ["out"]}


def running_counts(records):
    counts = [ResultRecord.parse(0, "k", str(count + 1), {}) for count in range(len(records))]
    return {"out": counts}


def count_row(records):
    return {STATE: [ResultRecord.from_value(f"orders|{len(records)}")]}


def in_two_outputs(records):
    return copies(records) | {"audit": copies(records)["out"]}


def outcome(program, results, **arguments):
    return summary(program.check(program.finished(results, **arguments)))


def comparison_of(program, history):
    program.check(history)  # This adds the references that the history needs.
    return RunComparison(history, program.profile, program.references)


# --- totals and rows ------------------------------------------------------------------------


def test_an_aggregation_may_skip_intermediate_values():
    program = Program(running_counts, options=LAST_VALUES)
    assert outcome(program, {"out": program.all_results["out"][-1:]}) == set()


def test_a_row_that_should_be_deleted_is_no_repetition_of_an_earlier_fault_point():
    def open_orders(records):
        """The last record deletes the row of the first."""
        rows = copies(records[:4])["out"]
        return {STATE: rows[1:] if ORDERS[-1] in records else rows}

    program = Program(open_orders)
    history = program.finished(program.without(19), is_single=True)
    history.earlier_results = program.without(19)
    assert summary(program.check(history)) == {"lost"}


def test_a_program_may_count_the_malformed_record():
    assert outcome(Program(count_row), count_row([*ORDERS, "{"]), scenario="garbage") == set()


def test_the_malformed_record_does_not_excuse_the_last_value_of_another_record():
    program = Program(lambda records: copies(records[:4]), options=LAST_VALUES)
    results = [*copies(ORDERS[1:4])["out"], ResultRecord.parse(0, "k0", "invalid", {})]
    assert outcome(program, {"out": results}, scenario="garbage") == {"lost"}


# --- a reference that repeats a result by chance --------------------------------------------


def join_that_repeats_in(*record_counts):
    """Return a program that writes one result twice in the references with so many records."""

    def process(records):
        repeated = records[2:3] if len(records) in record_counts else []
        return copies([*records[:3], *repeated, *records[3:]])

    return Program(process)


@pytest.mark.parametrize("repeats_in", [(), (9,), (10,), (9, 10)])
@pytest.mark.parametrize(
    ("written", "expected"),
    [
        (ORDERS[:10], set()),
        ([*ORDERS[:3], *ORDERS[2:10]], {"duplicates"}),
        ([*ORDERS[:2], *ORDERS[3:10]], {"lost"}),
        ([*ORDERS[:3], *ORDERS[2:9]], {"lost", "duplicates"}),
    ],
    ids=["once", "twice", "never", "twice, and the single record never"],
)
def test_a_repetition_in_a_reference_with_less_input_changes_no_finding(
    repeats_in, written, expected
):
    program = join_that_repeats_in(*repeats_in)
    program.lines = program.lines[:10]
    history = program.finished(copies(written), is_single=True)
    program.add_references_for(history)
    # After a loss, the engine runs the same input once more.
    again = reference_history(program.lines, Program().results_of)
    program.references.append(again)
    assert summary(program.check(history)) == expected


def test_a_repetition_in_a_reference_does_not_make_a_fault_seem_to_have_an_effect():
    program = join_that_repeats_in(16)
    under_fault = copies(ORDERS[:16])
    assert outcome(program, program.all_results, under_fault=under_fault) == {"inconclusive"}
    assert not program.profile.differs(copies([*ORDERS, ORDERS[2]]), ["out"])


@pytest.mark.parametrize(
    ("name", "whole", "part"),
    [
        ("out", "a b c d", "a b b e"),
        ("out", "a a a b", "a b b"),
        (STATE, "a b c d", "a b b"),
    ],
    ids=["with a new value", "among equal results", "in a database"],
)
def test_a_repetition_that_less_input_may_cause_is_required(name, whole, part):
    def results(text):
        return {name: [ResultRecord.from_value(value) for value in text.split()]}

    program = Program(lambda records: results(whole if len(records) == len(ORDERS) else part))
    program.lines = program.lines[:10]
    assert outcome(program, results(part)) == set()
    assert outcome(program, results(part.replace("b b", "b"))) == {"lost"}


@pytest.mark.parametrize("copy_count", [1, 10])
@pytest.mark.parametrize("repeating", [0, 1])
def test_a_repetition_in_one_of_the_first_references_hides_no_loss(repeating, copy_count):
    program = Program()
    program.references[repeating].results = copies([*ORDERS[:copy_count], *ORDERS])
    assert outcome(program, program.all_results) == set()
    assert outcome(program, copies([ORDERS[0], *ORDERS])) == {"duplicates"}
    for number in range(len(ORDERS)):
        assert outcome(program, program.without(number)) == {"lost"}


def test_a_copy_among_equal_results_is_no_row_that_the_single_record_should_have_deleted():
    def statuses(*values):
        return {"out": [ResultRecord.from_value(value) for value in values]}

    before = ["high"] * 10 + ["low"] * 9
    with_copy = ["high", *before]
    program = Program(
        lambda records: statuses(*before, "low") if ORDERS[-1] in records else statuses(*with_copy)
    )
    assert outcome(program, statuses(*with_copy, "low"), is_single=True) == {"duplicates"}
    assert outcome(program, statuses(*before), is_single=True) == {"lost"}


# --- dead letters, and several outputs ------------------------------------------------------


def test_unclear_letters_must_be_enough_for_the_losses_of_each_output():
    program = Program(in_two_outputs)
    history = program.finished(program.all_results | copies(ORDERS[2:]))
    history.dead_letters = {"dead": [ERROR]}
    assert summary(program.check(history)) == {"lost"}


def test_a_letter_that_is_an_unwritten_result_excuses_no_further_loss():
    def parcels(records):
        return {"out": [ResultRecord.from_value(f"parcel{record.line[1]}") for record in records]}

    program = Program(parcels)
    history = program.finished(program.without(5, 6))
    history.dead_letters = {"dead": parcels([ORDERS[5]])["out"]}
    assert summary(program.check(history)) == {"lost"}


def test_a_new_value_in_one_output_is_enough_to_ask_for_a_third_reference():
    program = Program(in_two_outputs)
    history = program.finished(program.all_results | {"audit": [ERROR]})
    assert comparison_of(program, history).has_unexpected_values()


# --- faults that could not have shown a loss ------------------------------------------------


@pytest.mark.parametrize(
    ("audit_under_fault", "expected"),
    [
        (copies(ORDERS[:16])["out"], {"inconclusive"}),
        (copies(ORDERS[:15])["out"], set()),
        ([*copies(ORDERS[:16])["out"], ERROR], set()),
    ],
    ids=["all results", "one is missing", "one is new"],
)
def test_a_fault_shows_nothing_if_each_output_had_its_results_meanwhile(
    audit_under_fault, expected
):
    program = Program(in_two_outputs)
    results_under_fault = copies(ORDERS[:16]) | {"audit": audit_under_fault}
    assert outcome(program, program.all_results, under_fault=results_under_fault) == expected


def test_a_fault_has_had_an_effect_if_it_has_made_a_dead_letter():
    program = Program()
    history = program.finished(program.all_results, under_fault=copies(ORDERS[:16]))
    history.dead_letters = {"dead": [copy_of(ORDERS[5])]}
    assert summary(program.check(history)) == set()


@pytest.mark.parametrize(
    ("options", "is_single", "expected"),
    [(LAST_VALUES, False, {"inconclusive"}), (LAST_VALUES, True, set()), ({}, False, set())],
)
def test_a_fault_point_shows_nothing_if_later_records_can_overwrite_its_result(
    options, is_single, expected
):
    program = Program(running_counts, options=options)
    arguments = {"is_single": is_single, "point_fault": PRODUCE_FAILS}
    assert outcome(program, program.all_results, **arguments) == expected


@pytest.mark.parametrize(("api", "is_needless"), [("OffsetCommit", False), ("Produce", True)])
def test_a_refused_commit_makes_even_a_point_that_shows_nothing_count(api, is_needless):
    program = Program(running_counts, options=LAST_VALUES)
    history = program.finished(program.all_results, point_fault=PRODUCE_FAILS)
    request = RefusedRequest(
        client_id="app", api=api, version=1, error="", topic="", description=f"{api} v1"
    )
    history.refused_requests = {request}
    checked = check(history, program.profile, program.references)
    assert (checked.report.outcome, checked.outcome.is_needless) == ("inconclusive", is_needless)


# --- which findings fail --------------------------------------------------------------------


@pytest.mark.parametrize("name", ["out", STATE])
def test_exactly_once_does_not_fail_on_a_wrong_order(name):
    program = Program(
        lambda records: {name: copies(records)["out"]}, options={"expect": "exactly-once"}
    )
    report = program.check(program.finished({name: program.all_results[name][::-1]}))
    [finding] = report.findings
    assert (report.outcome, finding.kind, finding.fails) == ("differs", "reordered", False)


@pytest.mark.parametrize(
    ("exit_", "expected"),
    [
        (Exited(at_s=0.5, code=1), {"rebalance-exit"}),
        (Exited(at_s=0.1, code=1), set()),
        (Exited(at_s=0.5, code=0, is_orderly=True), set()),
    ],
    ids=["at the rebalance", "before it", "the end of a job"],
)
def test_only_a_crash_from_the_rebalance_on_is_a_finding(exit_, expected):
    program = Program()
    history = program.finished(program.all_results, scenario="deploy")
    history.events[:0] = sorted([Rebalanced(at_s=0.5), exit_], key=lambda event: event.at_s)
    assert summary(program.check(history)) == expected


# --- what a run needs and waits for ---------------------------------------------------------


def test_a_run_needs_references_of_the_input_before_its_single_record_or_its_reading():
    def sizes(**arguments):
        history = program.finished(program.all_results, **arguments)
        return {len(lines) for lines in needed_references(history, program.profile)}

    program = Program()
    assert (sizes(), sizes(is_single=True), sizes(under_fault={})) == ({20}, {19, 20}, {16, 20})


@pytest.mark.parametrize(
    ("is_single", "letters", "absent", "completeness"),
    [
        (False, [copy_of(ORDERS[19]), ERROR], [18, 19], Completeness.EXCUSABLE),
        (False, [copy_of(ORDERS[19])], [18, 19], Completeness.MISSING),
        (True, [copy_of(ORDERS[19])], [19], Completeness.COMPLETE),
        (True, [copy_of(ORDERS[19])], [18, 19], Completeness.MISSING),
    ],
)
def test_a_run_waits_for_the_results_that_no_dead_letter_excuses(
    is_single, letters, absent, completeness
):
    program = Program()
    history = program.finished(program.without(*absent), is_single=is_single)
    history.dead_letters = {"dead": letters}
    assert comparison_of(program, history).shortfall().completeness is completeness


@pytest.mark.parametrize(
    ("target", "is_fed", "commits"),
    [
        (COORDINATORS, False, CommitExtent.PART),
        (COORDINATORS, True, CommitExtent.ALL),
        (OUT, False, CommitExtent.ALL),
    ],
)
def test_only_a_consumer_whose_commit_has_failed_may_leave_its_record_uncommitted(
    target, is_fed, commits
):
    fault = PointFault(FaultPoint(target=target, name=""), PointFailure.ONCE)
    profile = Program(options={"is_fed": is_fed}).profile
    assert pace_of(Trial("refuse", OUT, point_fault=fault), profile).commits is commits


def test_two_statements_with_the_same_verb_are_two_fault_points():
    insert = FaultPoint(target=Target(TargetKind.TCP, "$DB"), name="INSERT", digest=1)
    assert insert.identity != replace(insert, digest=2).identity
