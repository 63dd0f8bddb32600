"""What the references teach about an output, and how the results of a trial differ from them."""

from __future__ import annotations

import cProfile
import json
from collections.abc import Callable, Iterable

import pytest

from kcluster.errors import Unhealthy
from kcluster.text_formats.record_file import RECORDS_MAX
from kcluster.tools.trials.program_checks import comparison
from kcluster.tools.trials.program_checks.comparison import (
    EXAMPLES_MAX,
    has_unexpected_values,
)
from kcluster.tools.trials.program_checks.evidence import Evidence
from kcluster.tools.trials.program_checks.expected_output import (
    ExpectedOutput,
    infer_expected_output,
    with_row_trends,
)
from kcluster.tools.trials.program_checks.results import (
    EXAMPLE_CHARACTERS,
    FindingKind,
    ResultRecord,
)

COUNT = 40
KEYS = 4


def result(key: str | None, value: object, partition: int = 0, **headers: str) -> ResultRecord:
    """A value that is no text and no tombstone is written as JSON."""
    text = value if value is None or isinstance(value, str) else json.dumps(value)
    return ResultRecord.parse(partition, key, text, headers)


def orders(numbers: Iterable[int] = range(COUNT), **more: object) -> list[ResultRecord]:
    return [result(f"k{n % KEYS}", {"id": n, **more}, n % 2) for n in numbers]


def totals(steps: Iterable[int], **more: object) -> list[ResultRecord]:
    """What an aggregation writes when it has counted so many inputs of each key."""
    return [result(f"k{key}", {"total": n + key, **more}) for n in steps for key in range(KEYS)]


def learned(
    *runs: list[ResultRecord], by_last_value: bool = False, has_order: bool = True
) -> ExpectedOutput:
    return infer_expected_output("out", runs, by_last_value=by_last_value, may_have_order=has_order)


def compare_results(output, results, required=None):
    """Compare without any evidence that a repetition changes results."""
    evidence = Evidence(
        output=output,
        required=output.results if required is None else output.with_results(required).results,
        optional_count=0 if required is None else 2,
    )
    return comparison.compare_results(results, evidence).differences


def found(
    output: ExpectedOutput, results: list[ResultRecord], required: list[ResultRecord] | None = None
) -> dict[FindingKind, int]:
    return {
        difference.kind: difference.count
        for difference in compare_results(output, results, required)
    }


def no_verdict(*runs: list[ResultRecord], by_last_value: bool = False) -> Unhealthy:
    with pytest.raises(Unhealthy) as error:
        learned(*runs, by_last_value=by_last_value)
    return error.value


PLAIN = learned(orders(), orders())


# --- fields that vary -----------------------------------------------------------------------

VARYING: dict[str, Callable[[int, str], ResultRecord]] = {
    "value.at": lambda n, unique_id: result("k", {"id": n, "at": unique_id}),
    "value.meta.trace.id": lambda n, unique_id: result(
        "k", {"meta": {"n": n, "trace": {"id": unique_id}}}
    ),
    "value.items[1].uuid": lambda n, unique_id: result(
        "k", {"items": [{"id": n}, {"uuid": unique_id}]}
    ),
    "header trace": lambda n, unique_id: result("k", {"id": n}, trace=unique_id, source="web"),
    "key": lambda n, unique_id: result(unique_id, {"id": n}),
    "value[1]": lambda n, unique_id: result(None, f"{n}|{unique_id}|paid"),
    "value[2]": lambda n, unique_id: result(None, f"{n}\tpaid\t{unique_id}"),
    "value[0]": lambda n, unique_id: result(None, f"{unique_id},{n};paid"),
}
"""By the name of the field: a result for an input, with a text that no other result has."""


@pytest.mark.parametrize("field", VARYING)
def test_a_field_that_varies_is_left_out_and_hides_no_loss_or_duplicate(field: str) -> None:
    first, second, third = ([VARYING[field](n, f"{run}{n}") for n in range(COUNT)] for run in "abc")
    output = learned(first, second)
    assert (output.varying, output.by_last_value) == ([field], False)
    assert found(output, third) == {}
    assert not has_unexpected_values(output, third)
    assert found(output, third[2:]) == {FindingKind.LOST: 2}
    assert found(output, [first[0], *third]) == {FindingKind.DUPLICATES: 1}


def test_a_field_that_only_one_reference_has_varies() -> None:
    output = learned(orders(), orders(retried=True))
    assert output.varying == ["value.retried"]
    assert found(output, orders(retried=True)) == {}


@pytest.mark.parametrize(
    "trace_of",
    [lambda n, run: f"{run}{n}-{run}x{n}-{run}y{n}", lambda n, run: f"order{n} item{n} {run}"],
    ids=["random words", "the same ids and a time"],
)
def test_a_varying_field_of_several_words_is_no_batch(trace_of: Callable[[int, str], str]) -> None:
    first, second = (
        [result(None, {"paid": n % 2, "trace": trace_of(n, run)}) for n in range(8)] for run in "ab"
    )
    assert learned(first, second).varying == ["value.trace"]


def test_results_with_ids_of_their_own_may_name_other_records_in_a_varying_field() -> None:
    first, second = (
        [result(None, {"id": n, "near": f"a{n} b{(n + shift) % 8}"}) for n in range(8)]
        for shift in (1, 2)
    )
    assert learned(first, second).varying == ["value.near"]


def test_a_header_that_does_not_vary_is_compared() -> None:
    def run(source: str) -> list[ResultRecord]:
        return [result(f"k{n}", {"id": n}, source=source) for n in range(COUNT)]

    assert found(learned(run("web"), run("web")), run("app")) == {FindingKind.LOST: COUNT}


def test_spaces_and_the_order_of_the_fields_in_json_do_not_count() -> None:
    assert result("k", '{"a":1,"b":2}').fields == result("k", '{ "b": 2, "a": 1 }').fields


def test_json_in_a_header_or_in_a_string_has_no_order_either() -> None:
    texts = ['{"a": 1, "b": 2}', '{"b":2,"a":1}', '{"b":1,"a":2}']
    for first, second, third in (
        [result("k", "v", trace=text).fields for text in texts],
        [result("k", {"payload": text}).fields for text in texts],
    ):
        assert first == second != third


def test_values_of_other_types_differ() -> None:
    values = [{"a": value} for value in (1, "1", True, None, "None", [], {}, [1])]
    assert len({frozenset(result("k", value).fields.items()) for value in values}) == len(values)


def test_an_empty_object_differs_from_a_missing_field() -> None:
    assert result("k", {"id": 1, "address": {}}).fields != result("k", {"id": 1}).fields


@pytest.mark.parametrize(
    "value",
    [
        None,
        "",
        "{",
        "[" * 5000 + "]" * 5000,
        '{"a":' * 5000 + "1" + "}" * 5000,
        "9" * 5000,
        "NaN",
        "\ufffd\0",
    ],
    ids=["tombstone", "empty", "cut", "deep list", "deep object", "huge", "nan", "binary"],
)
def test_an_odd_value_is_a_result_like_any_other(value: str | None) -> None:
    run = [*orders(), result("odd", value)]
    output = learned(run, [*orders(), result("odd", value)])
    assert found(output, run) == {}
    assert found(output, orders()) == {FindingKind.LOST: 1}


def test_a_third_reference_shows_that_a_slow_clock_varies() -> None:
    output = learned(orders(minute=1), orders(minute=1))
    assert has_unexpected_values(output, orders(minute=2))
    output = learned(orders(minute=1), orders(minute=1), orders(minute=3))
    assert found(output, orders(minute=2)) == {}


def test_an_offset_that_is_copied_to_the_results_is_no_loss() -> None:
    """The second reference begins at other offsets, and some trials insert records."""

    def run(first: int) -> list[ResultRecord]:
        return [result(f"k{n % KEYS}", {"id": n, "offset": first + n}) for n in range(COUNT)]

    output = learned(run(0), run(7))
    assert (output.varying, output.by_last_value) == (["value.offset"], False)
    assert found(output, run(25)) == {}


# --- lost, duplicates and wrong values ------------------------------------------------------


def test_results_of_different_keys_may_come_in_any_order() -> None:
    assert PLAIN.has_order
    assert found(PLAIN, sorted(orders(), key=lambda record: record.key or "")) == {}


def test_without_results_all_are_lost_and_a_few_are_shown() -> None:
    [lost] = compare_results(PLAIN, [])
    assert (lost.kind, lost.output, lost.count) == (FindingKind.LOST, "out", COUNT)
    assert lost.examples == [f'k{n}: {{"id": {n}}}' for n in range(EXAMPLES_MAX)]


def test_a_duplicate_does_not_make_up_for_a_loss() -> None:
    assert found(PLAIN, orders([1, *range(1, COUNT)])) == {
        FindingKind.LOST: 1,
        FindingKind.DUPLICATES: 1,
    }


def test_a_duplicate_without_an_id_does_not_stand_in_for_a_lost_result() -> None:
    paid = result(None, "paid")
    run = [paid, paid, result(None, "sent")]
    assert found(learned(run, run), [paid] * 3) == {FindingKind.LOST: 1, FindingKind.DUPLICATES: 1}


def test_a_wrong_value_is_found_although_other_input_is_optional() -> None:
    results = orders([400, *range(1, COUNT)])
    assert found(PLAIN, results, orders(range(10))) == {FindingKind.LOST: 1}


def test_equal_results_are_counted() -> None:
    run = [result(None, "paid")] * COUNT
    output = learned(run, run)
    assert PLAIN.has_distinct_results and not output.has_distinct_results
    assert found(output, run[1:]) == {FindingKind.LOST: 1}
    assert found(output, run + run) == {FindingKind.DUPLICATES: COUNT}


def test_a_lost_result_is_shown_beside_another_value_of_its_key() -> None:
    [wrong] = compare_results(PLAIN, orders([400, *range(1, COUNT)]))
    assert wrong.kind is FindingKind.LOST
    assert wrong.examples == ["k0: value.id=400 instead of value.id=0"]


def test_a_new_value_of_another_key_does_not_make_up_for_a_loss() -> None:
    assert found(PLAIN, orders([401, *range(1, COUNT)])) == {
        FindingKind.LOST: 1,
        FindingKind.DUPLICATES: 1,
    }


def test_a_repetition_with_another_attempt_does_not_stand_in_for_a_lost_result() -> None:
    output = learned(orders(attempt=1), orders(attempt=1))
    results = orders(range(1, COUNT), attempt=1) + orders([4], attempt=2)
    assert found(output, results)[FindingKind.LOST] == 1


def test_a_long_example_is_cut() -> None:
    run = orders(text="x" * 10_000)
    [lost] = compare_results(learned(run, run), run[1:])
    assert len(lost.examples[0]) == EXAMPLE_CHARACTERS + len("...")


def test_only_the_results_of_acknowledged_inputs_are_required() -> None:
    required = orders(range(10, COUNT))
    assert found(PLAIN, required, required) == found(PLAIN, orders(), required) == {}
    assert found(PLAIN, orders(range(11, COUNT)), required) == {FindingKind.LOST: 1}
    assert found(PLAIN, [], []) == {}


# --- order ----------------------------------------------------------------------------------


def test_a_result_that_overtakes_one_of_its_key_is_reordered() -> None:
    [reordered] = compare_results(PLAIN, orders([4, 0, 1, 2, 3, *range(5, COUNT)]))
    assert (reordered.kind, reordered.count) == (FindingKind.REORDERED, 1)
    assert reordered.examples == ["k0: value.id=4 came before value.id=0"]


def test_later_results_first_and_then_all_again_are_in_order() -> None:
    """A right program does this after a refused batch."""
    results = orders([*range(10), *range(20, 30), *range(10, COUNT)])
    assert found(PLAIN, results) == {FindingKind.DUPLICATES: 10}


def test_an_old_result_that_comes_last_is_stale() -> None:
    _, stale = compare_results(PLAIN, orders([*range(COUNT), 4]))
    assert (stale.kind, stale.examples) == (
        FindingKind.STALE,
        ["k0: value.id=4 came after value.id=36"],
    )


def test_a_key_that_has_lost_results_is_not_also_reordered_or_stale() -> None:
    assert found(PLAIN, orders(n for n in range(COUNT) if n not in (4, 36))) == {
        FindingKind.LOST: 2
    }


@pytest.mark.parametrize(
    "run",
    [
        [result(None, {"id": n}) for n in range(COUNT)],
        [result("k", {"id": n}, n % 2) for n in range(COUNT)],
        [*orders(), result(None, {"id": COUNT})],
    ],
    ids=["no keys", "a key in two partitions", "one result without a key"],
)
def test_results_without_one_partition_for_each_key_have_no_order(run: list[ResultRecord]) -> None:
    assert found(learned(run, run), run[::-1]) == {}


def test_a_key_that_is_in_two_partitions_in_any_run_has_no_order() -> None:
    in_one_partition = [result("k", 1), result("k", 2)]
    in_two_partitions = [result("k", 1), result("k", 2, partition=1)]
    assert not learned(in_one_partition, in_two_partitions).has_order
    assert found(learned(in_one_partition, in_one_partition), in_two_partitions[::-1]) == {}


def test_an_order_that_differs_without_a_fault_is_not_compared() -> None:
    output = learned(orders(), orders()[::-1])
    assert not output.has_order and not output.by_last_value
    assert found(output, orders()[::-1]) == {}


def test_the_results_of_a_share_group_have_no_order() -> None:
    assert found(learned(orders(), orders(), has_order=False), orders()[::-1]) == {}


# --- aggregations ---------------------------------------------------------------------------


@pytest.mark.parametrize("second", [(50, 100), (30, 70, 100)], ids=["fewer", "as many"])
def test_an_aggregation_is_compared_by_the_last_value_of_each_key(second: tuple[int, ...]) -> None:
    """Its total must not be taken for a field that varies, also not if both references happen to
    have the same number of results."""
    output = learned(totals([20, 60, 100], at=1), totals(second, at=2))
    assert (output.by_last_value, output.varying) == (True, ["value.at"])
    assert found(output, totals([5, 90, 5, 100], at=3)) == {}
    assert not has_unexpected_values(output, totals([5, 100], at=3))
    assert found(output, totals([20, 120], at=3)) == {FindingKind.LOST: KEYS}
    assert found(output, totals([100], at=3)[1:]) == {FindingKind.LOST: 1}


def test_a_wrong_total_is_shown_beside_the_right_one() -> None:
    [wrong] = compare_results(learned(totals([20, 100]), totals([100])), totals([100, 80]))
    assert wrong.examples[0] == "k0: value.total=80 instead of value.total=100"


def test_the_user_can_demand_last_values_of_references_that_are_equal() -> None:
    run = totals([20, 100])
    assert not learned(run, run).by_last_value
    assert found(learned(run, run, by_last_value=True), totals([50, 100])) == {}


def test_last_values_need_keys() -> None:
    run = [result(None, {"total": n}) for n in range(COUNT)]
    assert "no last value" in no_verdict(run, run, by_last_value=True).what


def test_a_total_may_count_inputs_that_were_not_acknowledged() -> None:
    output = learned(totals([20, 100]), totals([100]))
    assert found(output, totals([90]), totals([80])) == {}
    assert found(output, totals([90])[1:], totals([80])) == {FindingKind.LOST: 1}


def test_a_counter_of_the_process_does_not_hide_a_loss() -> None:
    """The program numbers its results, and gets the partitions in another order in each run."""

    def run(numbers: Iterable[int]) -> list[ResultRecord]:
        return [
            result(f"k{n % KEYS}", {"id": n, "number": place}, n % 2)
            for place, n in enumerate(numbers)
        ]

    output = learned(run(range(COUNT)), run(n ^ 1 for n in range(COUNT)))
    assert output.varying == ["value.number"]
    assert found(output, run([*range(10), *range(20, COUNT)])) == {FindingKind.LOST: 10}


def test_a_total_beside_a_stable_field_is_not_taken_for_a_field_that_varies() -> None:
    def run(*steps: int) -> list[ResultRecord]:
        return [result(user, {"user": user, "total": total}) for total in steps for user in "ab"]

    output = learned(run(20, 60, 100), run(30, 70, 100))
    assert found(output, run(20, 60, 90)) == {FindingKind.LOST: 2}


def test_an_aggregation_may_have_the_same_intermediate_values_for_other_keys() -> None:
    last = [result("a", 10), result("b", 20)]
    first = [result("a", 1), result("b", 2), *last]
    second = [result("a", 2), result("b", 1), *last]
    assert learned(first, second).by_last_value


def test_results_with_ids_are_all_compared_although_their_last_values_agree() -> None:
    def run(*backlogs: int) -> list[ResultRecord]:
        return [result("k", {"id": n, "backlog": backlog}) for n, backlog in enumerate(backlogs)]

    output = learned(run(3, 2, 1, 0), run(1, 0, 1, 0))
    assert found(output, run(3, 2, 1, 0)[1:]) == {FindingKind.LOST: 1}


def test_demanded_last_values_that_differ_without_a_fault_give_no_verdict() -> None:
    no_verdict(totals([20, 100]), totals([100, 20]), by_last_value=True)


def test_a_last_value_is_waited_for_only_if_it_can_still_become_right() -> None:
    def missing_count(*steps: int) -> int:
        [difference] = compare_results(output, totals(steps, unit="EUR"))
        return difference.missing_count

    run = [*totals([20], unit="none"), *totals([100], unit="EUR")]
    output = with_row_trends(learned(run, run, by_last_value=True), [run])
    assert (missing_count(90), missing_count(110)) == (KEYS, 0)


# --- rows that are behind -------------------------------------------------------------------


def rows(*values: object) -> list[ResultRecord]:
    """The rows of a database, with a number as their id."""
    return [result(None, f"{number}|{value}") for number, value in enumerate(values)]


def of_rows(*history: list[ResultRecord]) -> ExpectedOutput:
    return with_row_trends(learned(history[-1], history[-1]), history[:-1])


def test_a_row_is_behind_although_it_has_the_total_of_another_row() -> None:
    assert found(of_rows(rows(1, 2), rows(10, 20)), rows(10, 10)) == {FindingKind.LOST: 1}


def test_a_stock_that_only_shrinks_is_behind_although_another_has_not_changed() -> None:
    assert found(of_rows(rows(9, 5), rows(3, 5)), rows(4, 5)) == {FindingKind.LOST: 1}


def test_a_missing_row_is_lost_although_it_cannot_be_told_from_the_others() -> None:
    def amounts(*values: int) -> list[ResultRecord]:
        return [result(None, f"EUR|{value}") for value in values]

    output = of_rows(amounts(1, 2), amounts(10, 20))
    assert found(output, amounts(10)) == {FindingKind.LOST: 1}


def test_references_that_differ_only_in_repetitions_are_compared_by_last_values() -> None:
    run = [result(f"k{n}", {"id": n}) for n in range(COUNT)]
    output = learned(run, [*run, run[3]])
    assert output.by_last_value
    assert found(output, run[1:]) == {FindingKind.LOST: 1}


def test_a_row_may_have_more_input_than_is_required_but_not_less() -> None:
    output = of_rows(rows(1, 2), rows(10, 20))
    assert found(output, rows(10, 19), rows(8, 18)) == {}
    assert found(output, rows(7, 20), rows(8, 18)) == {FindingKind.LOST: 1}


# --- results that differ without a fault ----------------------------------------------------


def test_references_of_different_sizes_give_no_verdict() -> None:
    run = [result(None, {"id": n}) for n in range(COUNT)]
    error = no_verdict(run, run[5:])
    assert error.what == "the results in out differ from run to run without any fault"
    assert "it had 35 and 40 results" in error.why


def test_a_program_that_drops_records_without_a_fault_is_no_aggregation() -> None:
    no_verdict(orders(), orders(n for n in range(COUNT) if n not in (9, 14, 22)))


def test_a_reference_without_results_gives_no_verdict() -> None:
    assert "it had 0 and 40 results" in no_verdict(orders(), []).why
    assert "it had 0 and 40 results" in no_verdict([], orders()).why


@pytest.mark.parametrize("key", [None, "k"])
def test_values_of_which_nothing_is_left_give_no_verdict(key: str | None) -> None:
    runs = [[result(key, {"v": 1, "uuid": f"{run}{n}"}) for n in range(COUNT)] for run in "ab"]
    assert no_verdict(*runs).why == "these fields differ: value.uuid"


def test_values_in_other_combinations_give_no_verdict() -> None:
    runs = [[result(None, {"a": n, "b": n ^ run}) for n in range(COUNT)] for run in (0, 1)]
    assert no_verdict(*runs).why == "the same values are combined in other ways"


def test_ids_that_get_other_keys_in_each_run_are_not_left_out() -> None:
    first, second = (
        [result(f"k{(n + shift) % 2}", {"id": n, "paid": n < 4}) for n in range(8)]
        for shift in (0, 1)
    )
    no_verdict(first, second)


def test_totals_that_end_differently_give_no_verdict() -> None:
    assert "value.total" in no_verdict(totals([20, 100]), totals([20, 90])).why


# --- work -----------------------------------------------------------------------------------


@pytest.mark.extended
@pytest.mark.parametrize(
    "count", [RECORDS_MAX // 5, pytest.param(RECORDS_MAX, marks=pytest.mark.long)]
)
@pytest.mark.parametrize("keys", [1, RECORDS_MAX], ids=["one key", "a key for each"])
def test_the_work_grows_with_the_results_and_not_with_their_square(keys: int, count: int) -> None:
    def calls(size: int) -> int:
        run = [result(f"k{n % keys}", f"{n},paid") for n in range(size)]
        wrong = [result(f"k{n % keys}", f"{n},open") for n in range(size)]
        with cProfile.Profile() as profile:
            output = learned(run, run)
            assert found(output, wrong) == {FindingKind.LOST: size}
            assert found(output, run[::-1] + run) == {FindingKind.DUPLICATES: size}
        return sum(entry.callcount for entry in profile.getstats())

    # Twenty times the results would need 400 times as many calls.
    assert calls(count) < 25 * calls(count // 20)
