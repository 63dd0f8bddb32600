"""A PUT or a DELETE that is repeated has no further effect, unless a newer one came between."""

from __future__ import annotations

import contextlib
import json
from email.message import Message

import pytest

from kcluster.tools.trials.program_checks.comparison import compare_results
from kcluster.tools.trials.program_checks.evidence import Evidence
from kcluster.tools.trials.program_checks.expected_output import infer_expected_output
from kcluster.tools.trials.program_checks.results import Results
from kcluster.tools.trials.proxies.http_sink import HttpSink
from tests.support.histories import COUNT, Program, finishes, summary

OTHERS = [f"PUT /other/{number} {number}" for number in range(COUNT)]
A, B, C = (f"PUT /thing {value}" for value in "abc")
DELETE = "DELETE /thing"
POST = "POST /mails a"


@pytest.fixture(scope="module")
def results_of():
    with contextlib.closing(HttpSink()) as sink:

        def results_of(requests: list[str]) -> Results:
            sink.results = []
            for request in [*OTHERS, *requests]:
                method, target, *words = request.split()
                body = json.dumps({"text": words[0]}) if words else ""
                sink.store_request(method, target, Message(), body.encode())
            return {"$API": sink.results}

        yield results_of


def program_with(first: Results, second: Results | None = None, **options) -> Program:
    program = Program(lambda _: first, options=options)
    program.references[1].results = second or first
    for reference in program.references:  # The sink is no topic.
        reference.partition_counts = {"in": 1}
    return program


@pytest.mark.parametrize(
    ("reference", "trial", "expected"),
    [
        ([A], [A, A], set()),
        ([A, DELETE], [A, DELETE, DELETE], set()),
        ([A, B], [A, B, A, B], set()),
        ([A, B, A], [A, B, A], set()),
        ([A, B, A], [A, A, B, B, A, A], set()),
        ([A, A, B], [A, A, B], set()),
        ([A, A, B], [A, B, A, A, B], set()),
        ([A, B], [A, B, A], {"stale"}),
        ([A, B], [B, A], {"stale"}),
        ([A, DELETE], [A, DELETE, A], {"stale"}),
        ([DELETE, A], [DELETE, A, DELETE], {"stale"}),
        ([A, B, A], [A, B, A, B], {"stale"}),
        ([A, B], [A, A], {"lost"}),
        ([A, B, C], [A, C, C], {"lost"}),
        ([A, DELETE], [A, A], {"lost"}),
        ([A, B, A], [A, B], {"lost"}),
        ([A, B, A], [A, A, B], {"lost"}),
        ([A], [A, "PUT /more z"], {"duplicates", "inconclusive"}),
        ([POST], [POST, POST], {"duplicates"}),
        (["PATCH /thing a"], ["PATCH /thing a"] * 2, {"duplicates"}),
    ],
)
def test_only_the_effect_of_a_put_or_a_delete_counts(results_of, reference, trial, expected):
    assert program_with(results_of(reference)).outcome(finishes(results_of(trial))) == expected


@pytest.mark.parametrize(
    ("trial", "expected"),
    [
        ([C, A, B], set()),
        ([A, B, B, C], set()),
        ([A, B, C, A], {"duplicates"}),
        ([A, B, B], {"lost"}),
    ],
)
def test_without_a_fixed_order_only_the_latest_put_may_be_repeated(results_of, trial, expected):
    program = program_with(results_of([A, B, C]), results_of([B, A, C]))
    assert program.outcome(finishes(results_of(trial))) == expected


def test_a_put_to_another_random_path_is_a_duplicate(results_of):
    program = program_with(results_of(["PUT /a/b/x1 a"]), results_of(["PUT /a/b/x2 a"]))
    assert program.outcome(finishes(results_of(["PUT /a/b/x3 a"] * 2))) == set()
    twice = results_of(["PUT /a/b/x3 a", "PUT /a/b/x4 a"])
    assert program.outcome(finishes(twice)) == {"duplicates"}


@pytest.mark.parametrize("expect", ["at-least-once", "exactly-once"])
def test_a_stale_resource_fails_exactly_once(results_of, expect):
    program = program_with(results_of([A, B]), expect=expect)
    [finding] = program.check(program.history(finishes(results_of([A, B, A])))).findings
    assert finding.fails == (expect == "exactly-once")
    assert finding.examples == ['PUT /thing {"text": "a"} came after PUT /thing {"text": "b"}']


def test_a_repetition_at_an_earlier_fault_point_takes_no_request_away(results_of):
    program = program_with(results_of([A, B, A]))
    history = program.history(finishes(results_of([A, A, A, B, A])))
    history.earlier_results = results_of([A, A, A, B])
    assert program.check(history).findings == []


def test_a_repetition_at_an_earlier_fault_point_hides_no_stale_resource(results_of):
    program = program_with(results_of([A, B]))
    history = program.history(finishes(results_of([A, A, B, A])))
    history.earlier_results = results_of([A, A])
    assert summary(program.check(history)) == {"stale"}


def test_a_put_with_a_new_value_is_no_harmless_repetition(results_of):
    outcome = program_with(results_of([A])).outcome(finishes(results_of([A, C])))
    assert outcome == {"duplicates", "inconclusive"}


def test_equal_puts_may_follow_each_other_if_any_reference_has_another_order(results_of):
    runs = [results_of(requests)["$API"] for requests in ([A, B, A], [A, B, A], [A, A, B])]
    output = infer_expected_output("$API", runs, by_last_value=False, may_have_order=True)
    assert compare_results(runs[2], Evidence(output=output, required=runs[0])).differences == []
