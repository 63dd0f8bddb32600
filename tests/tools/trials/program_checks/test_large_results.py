"""Results of any shape have a bounded number of fields, and are still compared whole."""

from __future__ import annotations

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kcluster.tools.trials.program_checks import repetition
from kcluster.tools.trials.program_checks.batches import Batching, possible_batchings
from kcluster.tools.trials.program_checks.expected_output import ExpectedOutput
from kcluster.tools.trials.program_checks.results import (
    NAME_CHARACTERS_MAX,
    ResultRecord,
    first_difference,
)
from kcluster.tools.trials.runs import result_pool
from kcluster.tools.trials.runs.result_pool import ResultPool
from tests.support.histories import COUNT, Program, finishes, order


def nested(last):
    value = last
    for level in range(300):
        value = {"level": level, "inner": value}
    return value


SHAPES = {
    "embedding": lambda last: [0.5] * 5000 + [last],
    "matrix": lambda last: [[1]] * 5000 + [[last]],
}


def result(**value):
    return ResultRecord.from_value(json.dumps(value))


@pytest.mark.parametrize("shape", SHAPES.values(), ids=SHAPES)
def test_a_large_value_has_few_fields_and_its_last_part_is_compared(shape):
    inputs = [order(number, id=number, data=shape(1)) for number in range(COUNT)]
    program = Program(inputs=inputs)
    [*others, last] = program.all_results["out"]
    assert len(last.fields) < 200
    assert program.outcome(finishes({"out": [*others, last]})) == set()
    changed = result(id=COUNT - 1, data=shape(2))
    assert "lost" in program.outcome(finishes({"out": [*others, changed]}))


def test_a_deep_value_has_short_names_and_a_field_for_each_leaf():
    fields = result(left=nested(1), right=nested(1), **{"k" * 999: 1, "k" * 998: 2}).fields
    assert (len(fields), max(map(len, fields)) <= NAME_CHARACTERS_MAX) == (2 * 301 + 2, True)


def test_an_example_shows_the_first_number_that_differs():
    right = result(vector=[1] * 400)
    damaged = result(vector=[1] * 300 + [0] * 100)
    assert first_difference(damaged, right, "value.vector[128:]") == "value.vector[300]=0"
    assert first_difference(right, damaged, "value.vector[128:]") == "value.vector[300]=1"


def test_a_text_with_very_many_commas_keeps_its_end():
    fields = ResultRecord.from_value("a," * 5000 + "z").fields
    assert (len(fields), list(fields.values())[-1][-3:]) == (257, ",z'")


@pytest.mark.parametrize("element", [lambda id_: id_, lambda id_: [id_, 1]])
def test_a_long_batch_of_numbers_has_an_element_for_each(element):
    def elements(*groups):
        batches = [result(ids=list(map(element, group))) for group in groups]
        return [part.fields for part in Batching(frozenset({"value.ids"})).split(batches)]

    assert elements(range(300)) == elements(range(100), range(100, 200), range(200, 300))


def test_the_numbers_of_many_embeddings_are_not_tried_as_a_batch():
    embedding = result(vector=[1] * 1536)
    assert list(possible_batchings([embedding])) == [Batching(frozenset({"value.vector"}))]
    assert list(possible_batchings([embedding] * 400)) == []


ROWS = st.lists(st.dictionaries(st.sampled_from("abcd"), st.sampled_from("12")), max_size=5)


@given(originals=ROWS, changed=ROWS)
def test_the_changed_fields_are_enough_and_each_is_needed(originals, changed):
    def fits_without(names):
        def rest(row):
            return {name: text for name, text in row.items() if name not in names}

        return all(rest(row) in map(rest, originals) for row in changed)

    output = ExpectedOutput(
        name="out", results=[], stable=frozenset("abcd"), varying=[], by_last_value=False
    )
    runs = ([ResultRecord(0, None, "", row) for row in rows] for rows in (originals, changed))
    fields = repetition._changed_fields(output, *runs)
    if originals:
        assert fits_without(fields)
        assert not any(fits_without(fields - {name}) for name in fields)


@pytest.mark.parametrize("is_large", [True, False])
def test_only_equal_results_of_a_large_output_are_shared(is_large, monkeypatch):
    program = Program()
    for time, reference in enumerate(program.references):
        reference.results = {"out": [result(id=number, time=time) for number in range(COUNT)]}
    if is_large:
        monkeypatch.setattr(result_pool, "LARGE_BYTES", 1)
    pool = ResultPool()
    pool.fill(program.profile)
    first = program.references[0].results["out"][3]
    assert (pool.share("out", result(id=3, time=9)) is first) is is_large
    for other in (result(id=99, time=0), result(time=0), result(id=3, time=0, more=1)):
        assert pool.share("out", other) is other
