"""A reference without results is rejected only if another one has results for its input."""

from __future__ import annotations

import json

import pytest

from kcluster.errors import Unhealthy
from kcluster.tools.trials.program_checks.empty_references import is_empty, raise_if_contradicted
from kcluster.tools.trials.program_checks.results import STATE, ResultRecord
from tests.support.histories import Program, copies, reference_history

PART = 12
"""The empty reference had so many records. The other references show the results of 4 and 10."""


def state(*rows):
    return {STATE: [ResultRecord.from_value(row) for row in rows]}


def counters(records):
    return state(f"orders|{len(records)}")


def late_records(records):
    return copies(record for record in records if json.loads(record.value)["id"] >= PART)


def presence(records):
    """Each third record logs the user out, and the others log the user in."""
    return state("ada|online") if len(records) % 3 else state()


def judge_empty_part(program):
    empty = reference_history(program.lines[:PART], lambda lines: {"out": [], STATE: []})
    assert is_empty(empty)
    raise_if_contradicted(empty, program.references, program.profile.outputs)


def test_records_for_a_part_of_its_input_contradict_an_empty_reference():
    with pytest.raises(Unhealthy, match="none in others"):
        judge_empty_part(Program(copies))


def test_rows_for_the_same_input_contradict_an_empty_reference():
    program = Program(counters)
    program.references.append(reference_history(program.lines[:PART], program.results_of))
    with pytest.raises(Unhealthy, match="none in others"):
        judge_empty_part(program)


@pytest.mark.parametrize("process", [late_records, presence])
def test_a_program_that_filters_or_deletes_may_leave_no_results(process):
    program = Program(process)
    assert not any(program.results_of(program.lines[:PART]).values())
    judge_empty_part(program)


def test_the_rows_that_the_state_had_before_the_input_are_no_results():
    reference = reference_history([("in", 0)], lambda lines: state("stock|5"))
    assert not is_empty(reference)
    reference.initial_state = state("stock|5")[STATE]
    assert is_empty(reference)
    reference.results = state()
    assert not is_empty(reference)
