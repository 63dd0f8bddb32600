"""Each excuse covers only the input records that it names."""

from __future__ import annotations

import pytest

from kcluster.tools.trials.program_checks.history import CommitExtent
from kcluster.tools.trials.program_checks.ledger import build_ledger
from kcluster.tools.trials.program_checks.options import InputText
from kcluster.tools.trials.program_checks.results import ResultRecord
from tests.support.histories import COUNT, ORDERS, At, Program, copies, copy_of, finishes, order

SAME_VALUES = [order(number, f"order-{number}", status="paid") for number in range(COUNT)]
IDENTICAL = [order(number, status="paid") for number in range(COUNT)]
ERROR = ResultRecord.from_value("a write has failed")


def diverts(results, letters):
    return [At(1, commits=CommitExtent.ALL, results=results, dead_letters=letters)]


def in_pairs(records):
    results = [
        ResultRecord.parse(0, record.key, f'{{"n": {record.line[1]}, "step": {step}}}', {})
        for record in records
        for step in (1, 2)
    ]
    return {"out": results}


def test_each_record_is_required_optional_or_forbidden():
    program = Program()
    lifetime = diverts(copies(ORDERS[:3]), [copy_of(ORDERS[6]), copy_of(ORDERS[19])])
    history = program.history(lifetime, scenario="aborted", rejected=[("in", 5)])
    ledger = build_ledger(history, program.profile)
    assert [number for _, number in ledger.required] == [0, 1, 2, 3, 4, *range(7, 16)]
    assert ledger.optional == {("in", 5), ("in", 6)}
    assert ledger.forbidden == {("in", number) for number in range(16, 20)}


@pytest.mark.parametrize("inputs", [ORDERS, SAME_VALUES, IDENTICAL], ids=["ids", "keys", "equal"])
def test_one_dead_letter_excuses_one_record(inputs):
    program = Program(inputs=inputs)
    results = program.without(5, 6, 7)
    letters = [copy_of(record) for record in inputs[5:8]]
    assert program.outcome(diverts(results, letters)) == {"dead-letters"}
    [lost] = program.check(program.history(diverts(results, letters[:1]))).findings
    assert (lost.kind, lost.count) == ("lost", 2)


def test_the_same_dead_letter_twice_excuses_no_second_record():
    program = Program(inputs=SAME_VALUES)
    letters = [copy_of(SAME_VALUES[5])] * 2
    assert program.outcome(diverts(program.without(5, 6), letters)) == {"lost"}


def test_a_dead_letter_does_not_excuse_another_record():
    program = Program()
    assert program.outcome(diverts(program.without(5), [copy_of(ORDERS[6])])) == {"lost"}


def test_a_dead_letter_excuses_all_results_of_its_record():
    program = Program(in_pairs)
    assert program.outcome(diverts(program.without(5), [copy_of(ORDERS[5])])) == {"dead-letters"}


def test_a_dead_letter_may_be_a_result_that_could_not_be_written():
    def parcels(records):
        """Return results that have no word of their input, so that they name no record."""
        return {"out": [ResultRecord.from_value(f"parcel{record.line[1]}") for record in records]}

    program = Program(parcels)
    *results, unwritten = program.all_results["out"]
    assert program.outcome(diverts({"out": results}, [unwritten])) == {"dead-letters"}
    assert program.outcome(diverts({"out": results[1:]}, [unwritten])) == {"lost"}


@pytest.mark.parametrize(
    "letter", [ERROR, ResultRecord.from_value(SAME_VALUES[0].value)], ids=["an error", "no key"]
)
def test_unclear_letters_make_a_trial_inconclusive_unless_they_are_too_few(letter):
    program = Program(inputs=SAME_VALUES)
    assert program.outcome(diverts(program.without(5, 6), [letter] * 2)) == {"inconclusive"}
    assert program.outcome(diverts(program.without(5, 6, 7), [letter] * 2)) == {"lost"}
    assert program.outcome(diverts(program.all_results, [letter] * 2)) == set()


def test_an_unclear_letter_may_stand_for_all_results_of_one_record():
    program = Program(in_pairs)
    assert program.outcome(diverts(program.without(5), [ERROR])) == {"inconclusive"}


@pytest.mark.parametrize("options", [{}, {"outputs": ["out"]}], ids=["compared", "left out"])
def test_a_dead_letter_topic_may_also_get_invalid_records_without_faults(options):
    invalid = ORDERS[3::7]

    def process(records):
        valid = copies(record for record in records if record not in invalid)
        letters = [copy_of(record) for record in records if record in invalid]
        return valid if options else valid | {"dead": letters}

    program = Program(process, options=options)
    usual = [copy_of(record) for record in invalid]
    program.references[0].dead_letters = {"dead": usual}
    letters = [*usual, copy_of(ORDERS[5])]
    assert program.outcome(diverts(program.without(), usual)) == set()
    assert program.outcome(diverts(program.without(5), letters)) == {"dead-letters"}
    assert program.outcome(diverts(program.without(5, 6), letters)) == {"lost"}
    if not options:
        assert program.outcome(diverts(program.without(), usual[1:])) == {"lost"}


def test_rejected_input_may_have_results_or_not_and_excuses_no_other():
    program = Program(options={"is_fed": True})
    rejected = [("in", 5), ("in", 6)]
    for numbers, kinds in (((), set()), ((5, 6), set()), ((5, 7), {"lost"})):
        assert program.outcome(finishes(program.without(*numbers)), rejected=rejected) == kinds


def test_a_result_of_an_aborted_record_is_a_finding_and_its_absence_is_none():
    program = Program()
    assert program.outcome(finishes(copies(ORDERS[:16])), scenario="aborted") == set()
    kinds = program.outcome(finishes(copies(ORDERS[:17])), scenario="aborted")
    assert kinds == {"aborted-processed"}
    assert program.outcome(finishes(copies(ORDERS[:15])), scenario="aborted") == {"lost"}


@pytest.mark.parametrize(("process", "end", "count"), [(copies, 17, 1), (in_pairs, 20, 4)])
def test_the_count_of_aborted_records_never_exceeds_those_that_were_aborted(process, end, count):
    program = Program(process)
    history = program.history(finishes(process(ORDERS[:end])), scenario="aborted")
    [finding] = program.check(history).findings
    assert (finding.kind, finding.count) == ("aborted-processed", count)


def test_the_malformed_record_may_have_one_result_and_must_take_no_other():
    program = Program()
    input_text = InputText(("in", -1), "k1", "not JSON")
    assert program.outcome(finishes(copies([*ORDERS, input_text])), scenario="garbage") == set()
    assert program.outcome(
        finishes(copies([*ORDERS, input_text, input_text])), scenario="garbage"
    ) == {"duplicates"}
    lacking = copies([ORDERS[0], input_text, *ORDERS[2:]])
    assert program.outcome(finishes(lacking), scenario="garbage") == {"lost"}


def test_the_dead_letter_of_the_malformed_record_excuses_no_loss():
    program = Program()
    assert program.outcome(diverts(program.without(5), [ERROR]), scenario="garbage") == {"lost"}
