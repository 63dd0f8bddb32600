"""Each piece of evidence excuses what it shows, and nothing beside it."""

from __future__ import annotations

import pytest

from kcluster.tools.trials.program_checks.account import Reason, make_account
from kcluster.tools.trials.program_checks.evidence import Evidence
from kcluster.tools.trials.program_checks.expected_output import ExpectedOutput
from kcluster.tools.trials.program_checks.repetition import Repetition
from kcluster.tools.trials.program_checks.results import STATE, ResultRecord, fingerprint_of

COUNT = "value[1]"
STATUS = "value[2]"
GROWS = Repetition(fields=frozenset({COUNT}), directions={COUNT: {1}}, replaces_results=True)
MOVES = Repetition(fields=frozenset({COUNT}), directions={COUNT: {1, -1}}, replaces_results=True)
ROWS = {COUNT: 1, STATUS: 0}
WORDS = {"a", "b", "c", "new", "paid", "sent"}


def rows(text):
    """The rows are separated by spaces. The first column of each is also its key."""
    return [ResultRecord.parse(0, row[0], row, {}) for row in text.split()]


def reasons(results, *, required, allowed=None, trends=ROWS, earlier="", **more):
    """Return the reasons for the results, or None if the account has a remainder."""
    output = ExpectedOutput(
        name=STATE,
        results=rows(allowed or required),
        stable=frozenset({"key", "value[0]", COUNT, STATUS}),
        varying=[],
        by_last_value=more.pop("by_last_value", False),
        trends=trends,
        earlier=frozenset(fingerprint_of(row.fields.items()) for row in rows(earlier)),
    )
    more = {name: rows(value) if isinstance(value, str) else value for name, value in more.items()}
    evidence = Evidence(output=output, required=rows(required), known_words=lambda: WORDS, **more)
    account = make_account(rows(results), evidence)
    return None if account.has_remainder else [entry.reason for entry in account.entries]


def test_a_missing_result_and_an_unexplained_one_are_each_a_remainder():
    assert reasons("a|1|new", required="a|1|new") == []
    assert reasons("", required="a|1|new") is None
    assert reasons("a|1|new b|1|new", required="a|1|new") is None


@pytest.mark.parametrize(
    ("results", "count", "is_explained"),
    [
        ("a|5|sent b|1|new", 1, True),
        ("a|3|paid b|1|new", 2, True),
        ("a|3|paid b|1|new c|1|new", 2, True),
        ("a|3|paid b|1|new", 1, False),
        ("a|6|sent b|1|new", 2, False),
        ("a|1|paid b|1|new", 2, False),
        ("a|3|failed b|1|new", 2, False),
        ("a|3 b|1|new", 2, False),
        ("a|3|new b|1|new", 2, False),
        ("a|5|sent b|1|paid", 2, False),
        ("a|5|sent b|1|new b|1|paid", 2, False),
    ],
)
def test_optional_records_explain_only_rows_between_none_and_all_of_them(
    results, count, is_explained
):
    explained = reasons(
        results,
        required="a|2|paid b|1|new",
        allowed="a|5|sent b|1|new c|2|new",
        earlier="a|3|new",
        optional_count=count,
    )
    assert (explained is not None and set(explained) == {Reason.OPTIONAL}) is is_explained


def test_the_result_of_an_optional_record_counts_once_and_replaces_no_other():
    evidence = {"required": "a|1|new", "allowed": "a|1|new a|2|new", "optional_count": 2}
    twice = reasons("a|1|new a|2|new a|2|new", trends={}, **evidence)
    assert twice == [Reason.OPTIONAL, Reason.REPEATED]
    assert reasons("a|2|new", trends={}, repetition=Repetition(fields={COUNT}), **evidence) is None
    assert (
        reasons("a|1|new a|0|new", trends={}, repetition=Repetition(fields={COUNT}), **evidence)
        is None
    )


def test_aborted_records_explain_the_rows_that_they_change():
    evidence = {"required": "a|2|new", "with_aborted": "a|3|paid", "aborted_count": 1}
    assert reasons("a|3|paid", **evidence) == [Reason.ABORTED]


def test_the_malformed_record_raises_only_a_count_by_one():
    evidence = {"required": "a|2|new", "malformed_results_max": 1}
    assert reasons("a|3|new", repetition=GROWS, **evidence) == [Reason.MALFORMED]
    assert reasons("a|3|new", repetition=MOVES, **evidence) is None
    assert reasons("a|3|paid", repetition=GROWS, **evidence) is None
    assert reasons("a|2|new b|77|new", **evidence) is None


@pytest.mark.parametrize(
    ("further", "repetition", "expected"),
    [
        ("a|7|new", GROWS, [Reason.REPEATED]),
        ("a|7|new", Repetition(fields={COUNT}), None),
        ("a|lots|new", GROWS, None),
        ("a|7|paid", GROWS, None),
    ],
)
def test_a_further_result_may_have_only_numbers_that_a_repetition_moves(
    further, repetition, expected
):
    assert reasons(f"a|2|new {further}", required="a|2|new", repetition=repetition) == expected


@pytest.mark.parametrize(
    ("before", "result", "repetition", "is_explained"),
    [
        ("a|6|new", "a|14|new", MOVES, True),
        ("a|6|new", "a|9|new", MOVES, False),
        ("a|6|new", "a|14|new", Repetition(), False),
        ("a|10|paid", "a|9|new", GROWS, False),
        ("a|10|paid", "a|11|new", GROWS, True),
        ("a|-8|new", "a|18|new", MOVES, False),
    ],
)
def test_the_repetition_of_a_single_record_moves_a_total_as_that_record_did(
    before, result, repetition, is_explained
):
    evidence = {"before": before, "repetition": repetition, "record_numbers": {14}}
    assert (reasons(result, required="a|10|new", **evidence) is not None) is is_explained


def test_a_row_as_it_was_before_the_single_record_is_no_repetition():
    resets = Repetition(fields={STATUS}, values={(STATUS, "'new'")}, replaces_results=True)
    assert reasons("a|1|new", required="a|1|paid", repetition=resets) == [Reason.REPEATED]
    assert reasons("a|1|new", required="a|1|paid", repetition=resets, before="a|1|new") is None


@pytest.mark.parametrize(
    ("results", "earlier_versions", "is_explained"),
    [
        ("a|1|new", "a|2|paid", True),
        ("a|1|failed", "a|2|paid", False),
        ("a|1", "a|2|paid", False),
        ("a|2|paid b|1|new", "a|2|paid", True),
        ("a|2|paid b|1|failed", "a|2|paid", False),
        ("a|2|paid b|1|new", "a|2|paid b|1|new", False),
    ],
)
def test_a_late_write_brings_back_only_what_the_input_could_give(
    results, earlier_versions, is_explained
):
    explained = reasons(results, required="a|2|paid", earlier_versions=earlier_versions)
    assert explained == ([Reason.OLD_VALUE] if is_explained else None)


def test_a_late_write_adds_no_key_to_last_values():
    evidence = {"required": "a|2|paid", "earlier_versions": "a|1|new", "by_last_value": True}
    assert reasons("a|2|paid b|1|new", **evidence) is None


def test_the_row_of_optional_records_is_a_duplicate_when_it_comes_twice():
    evidence = {"required": "a|1|new", "allowed": "a|1|new b|2|new", "optional_count": 2}
    assert reasons("a|1|new b|2|new b|2|new", **evidence) == [Reason.OPTIONAL, Reason.REPEATED]


def test_a_row_that_has_all_words_of_the_input_is_no_result_of_the_malformed_record():
    row = f"{'-'.join(sorted(WORDS))}|1|new"
    assert reasons(row, required="", malformed_results_max=1) is None
