"""Results that hold batches, and lists that are no batches."""

from __future__ import annotations

import itertools
import json
from collections.abc import Callable, Sequence

import pytest

from kcluster.errors import Unhealthy
from kcluster.tools.trials.program_checks.batch_inference import infer_batching, suspect_batching
from kcluster.tools.trials.program_checks.batches import LISTS_MAX, Batching, possible_batchings
from kcluster.tools.trials.program_checks.history import CommitExtent
from kcluster.tools.trials.program_checks.results import ResultRecord, Results
from tests.support.histories import COUNT, At, Program, finishes, summary
from tests.support.seeds import quick_first

ALL = list(range(COUNT))
Wrap = Callable[[list[dict], int], object]
"""Makes a value from the elements of a batch and the number of that batch."""

WRAPS: dict[str, Wrap] = {
    "array": lambda events, _: events,
    "object": lambda events, _: {"events": events},
    "nested": lambda events, _: {"data": {"events": events}, "tags": ["shop", "eu"]},
    "size and id": lambda events, number: {"n": len(events), "batch": number, "events": events},
    "list in a list": lambda events, _: {"streams": [{"app": "shop", "values": events}]},
    "two lists": lambda events, _: {"ids": [event["id"] for event in events], "events": events},
}


def batches(ids: Sequence[int], size: int, wrap: Wrap = WRAPS["object"], **more) -> Results:
    events = [{"id": id_, "items": ["pen", f"ink {id_}"], **more} for id_ in ids]
    groups = [events[start : start + size] for start in range(0, len(events), size)]
    return values(*(wrap(group, number) for number, group in enumerate(groups)))


def values(*contents: object) -> Results:
    return {"out": [ResultRecord.from_value(json.dumps(content)) for content in contents]}


ResultsOf = Callable[[list[int]], Results]


def program_with(first: ResultsOf, second: ResultsOf | None = None, **options) -> Program:
    """Return a program with the results of `first`, and of `second` in its second reference."""
    program = Program(
        lambda records: first([record.line[1] for record in records]), options=options
    )
    program.references[1].results = (second or first)(ALL)
    return program


def batching_program(sizes: Sequence[int], wrap: Wrap = WRAPS["object"], **options) -> Program:
    return program_with(
        *(lambda ids, size=size: batches(ids, size, wrap) for size in sizes), **options
    )


def outcome_beside_equal_batches(wrap: Wrap, results: Results) -> set[str]:
    """Return the outcome of a trial if all references have the same batches of five."""
    program = batching_program((5, 5), wrap)
    history = program.history(finishes(results))
    del program.references[2:]  # A reference with a part of the input has a smaller batch.
    return summary(program.check(history))


@pytest.mark.parametrize("wrap", WRAPS.values(), ids=WRAPS)
@pytest.mark.parametrize(
    "sizes", quick_first([(3, 7), (7, 8), (5, 5)], 1, others="extended"), ids=str
)
@pytest.mark.parametrize(
    ("ids", "size", "expected"),
    [
        (ALL, 4, set()),
        (ALL, 1, set()),
        (ALL[:-1], 5, {"lost"}),
        (ALL[5:], 5, {"lost"}),
        ([*ALL, 3], 4, {"duplicates"}),
        ([*ALL[:-1], 3], 5, {"lost", "duplicates"}),
    ],
)
def test_the_elements_of_a_batch_are_the_results(wrap, sizes, ids, size, expected):
    assert batching_program(sizes, wrap).outcome(finishes(batches(ids, size, wrap))) == expected


@pytest.mark.parametrize("form", ["array", "object"])
def test_batches_of_one_may_grow_after_a_fault_but_not_become_empty(form):
    wrap = WRAPS[form]
    program = batching_program((1, 1), wrap)
    assert program.outcome(finishes(batches(ALL, 3, wrap))) == set()
    emptied = batches(ALL[1:], 1, wrap)["out"] + values(wrap([], 0))["out"]
    assert program.outcome(finishes({"out": emptied})) == {"lost"}


@pytest.mark.parametrize(
    ("before_restart", "after_restart", "expected"),
    [
        (ALL[:10], ALL[10:], set()),
        (ALL[:10], ALL[5:], {"duplicates"}),
        (ALL[5:15], ALL[10:], {"lost", "duplicates"}),
    ],
)
def test_equal_batches_may_get_other_running_numbers(before_restart, after_restart, expected):
    wrap = WRAPS["size and id"]
    results = batches(before_restart, 5, wrap)["out"] + batches(after_restart, 5, wrap)["out"]
    assert outcome_beside_equal_batches(wrap, {"out": results}) == expected


def test_equal_batches_may_get_another_size():
    wrap = WRAPS["size and id"]
    assert outcome_beside_equal_batches(wrap, batches(ALL, 4, wrap)) == set()


def test_an_element_that_is_missing_from_numbered_batches_of_two_is_lost():
    wrap = WRAPS["size and id"]
    program = batching_program((2, 2), wrap)
    assert summary(program.check(program.finished(batches(ALL[:-1], 2, wrap)))) == {"lost"}


@pytest.mark.parametrize(
    ("ids", "size", "form"),
    [([0, 1, 2, 3] * 5, 10, "object"), ([0, 1, *ALL[:-2]], 5, "size and id")],
    ids=["two batches", "nine in ten elements are distinct"],
)
def test_an_element_that_is_missing_from_equal_batches_is_lost_although_some_are_alike(
    ids, size, form
):
    program = program_with(lambda _: batches(ids, size, WRAPS[form]))
    history = program.finished(batches(ids[:-1], size, WRAPS[form]))
    assert summary(program.check(history)) == {"lost"}


def test_a_new_value_around_an_equal_batch_is_a_loss():
    def with_price(events, number):
        return {"price": 10 + number, "events": events}

    results = batches(ALL, 5, lambda events, _: {"price": None, "events": events})
    program = batching_program((5, 5), with_price)
    assert summary(program.check(program.finished(results))) == {"lost"}


def test_a_finding_counts_and_shows_elements():
    program = batching_program((3, 7))
    [finding] = program.check(program.history(finishes(batches(ALL[2:], 4)))).findings
    assert finding.count == 2
    assert finding.examples[0] == "id=0, items[0]='pen', items[1]='ink 0'"


@pytest.mark.parametrize("empty", [[], None])
@pytest.mark.parametrize("sizes", [(3, 7), (5, 5)], ids=str)
def test_an_empty_batch_is_no_result(empty, sizes):
    def with_empty(ids, size, count):
        return {"out": batches(ids, size)["out"] + values({"events": empty})["out"] * count}

    program = program_with(*(lambda ids, size=size: with_empty(ids, size, 2) for size in sizes))
    assert program.outcome(finishes(with_empty(ALL, 5, 0))) == set()
    assert program.outcome(finishes(with_empty(ALL, 5, 9))) == set()
    assert program.outcome(finishes(with_empty(ALL[5:], 5, 3))) == {"lost"}


def test_the_order_inside_equal_batches_may_vary():
    program = program_with(lambda ids: batches(ids, 4), lambda ids: batches(ids[::-1], 4))
    assert program.outcome(finishes(batches(ALL, 3))) == set()
    assert program.outcome(finishes(batches(ALL[1:], 3))) == {"lost"}


def test_an_envelope_tells_equal_elements_apart():
    def amounts(ids, size):
        by_shop = {shop: [id_ // 2 for id_ in ids if id_ % 2 == shop] for shop in (0, 1)}
        return values(
            *(
                {"shop": shop, "amounts": shop_events[start : start + size]}
                for shop, shop_events in by_shop.items()
                for start in range(0, len(shop_events), size)
            )
        )

    program = program_with(lambda ids: amounts(ids, 3), lambda ids: amounts(ids, 4))
    assert program.outcome(finishes(amounts(ALL, 2))) == set()
    assert program.outcome(finishes(amounts([*ALL[1:], 1], 2))) == {"lost", "duplicates"}


def test_a_dead_letter_excuses_only_its_element():
    program = batching_program((3, 7))
    letters = values({"id": 9})["out"]

    def outcome(*absent):
        results = batches([id_ for id_ in ALL if id_ not in absent], 4)
        return program.outcome([At(1, CommitExtent.ALL, results, dead_letters=letters)])

    assert (outcome(9), outcome(9, 10)) == ({"dead-letters"}, {"lost"})


@pytest.mark.parametrize(
    ("form", "name"),
    [
        ("array", "value.day"),
        ("array", "value[0].day"),
        ("object", "value.events[0].day"),
        ("object", "value.events[2].day"),
    ],
)
@pytest.mark.parametrize("sizes", [(3, 7), (5, 5)], ids=str)
def test_ignore_names_a_field_of_each_element(form, name, sizes):
    wrap = WRAPS[form]
    runs = [lambda ids, size=size: batches(ids, size, wrap, day=1) for size in sizes]
    next_day = finishes(batches(ALL, 4, wrap, day=2))
    assert program_with(*runs).outcome(next_day) != set()
    assert program_with(*runs, ignore=[name]).outcome(next_day) == set()


def test_references_that_have_other_elements_give_no_verdict():
    program = program_with(lambda ids: batches(ids, 3), lambda ids: batches(ids[1:], 7))
    with pytest.raises(Unhealthy, match="differ from run to run"):
        program.outcome(finishes(batches(ALL, 4)))


# --- how a batch is recognised and divided --------------------------------------------------

EVENTS = Batching(frozenset({"value.events"}))


def batching_of(*references: Results, infer=infer_batching) -> Batching:
    return infer([results["out"] for results in references], ignored=set(), input_count=COUNT)


def with_empty_batch(results: Results) -> Results:
    return {"out": results["out"] + values({"events": []})["out"]}


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (batches(ALL, 1), batches(ALL, 2)),
        (batches([0, 1] * 10, 1), batches([0, 1] * 10, 2)),
        (batches(ALL, 7, WRAPS["size and id"]), batches(ALL, 8, WRAPS["size and id"])),
        (batches(ALL, 3, at=1), batches(ALL, 7, at=2)),
        (with_empty_batch(batches(ALL, 5)), with_empty_batch(batches(ALL, 5))),
    ],
    ids=[
        "small batches",
        "equal elements",
        "as many batches with ids",
        "a time in each element",
        "an empty batch",
    ],
)
def test_the_references_show_that_a_list_is_a_batch(first, second):
    assert batching_of(first, second).lists == EVENTS.lists


@pytest.mark.parametrize(
    ("form", "paths"),
    [("array", {"value"}), ("two lists", {"value.ids", "value.events"})],
)
def test_a_batch_may_be_the_whole_value_or_one_of_several_lists(form, paths):
    batching = batching_of(batches(ALL, 3, WRAPS[form]), batches(ALL, 7, WRAPS[form]))
    assert batching == Batching(frozenset(paths))


def test_results_without_a_list_stay_as_they_are_beside_batches():
    others = values(*({"alarm": id_} for id_ in ALL), {"events": "disabled"})["out"]
    others.append(ResultRecord.parse(0, "k", None, {}))
    batching = batching_of(*({"out": batches(ALL, size)["out"] + others} for size in (3, 7)))
    assert batching == EVENTS
    assert batching.split(others) == others


def test_an_element_with_an_empty_field_is_a_result():
    assert len(EVENTS.split(batches(ALL, 5, coupon=None, tags=[])["out"])) == COUNT


def test_the_fields_that_describe_a_batch_are_left_out_at_each_depth():
    def wrap(events, number):
        stream = {"n": len(events), "values": events}
        first_only = {"is_first": True} if number == 0 else {}
        return {"app": "shop", "worker": number % 2, "streams": [stream], **first_only}

    empty = values(wrap([], 1))["out"]
    batching = batching_of(*({"out": batches(ALL, size, wrap)["out"] + empty} for size in (3, 7)))
    assert batching.left_out == {"value.worker", "value.is_first", "value.streams[0].n"}


def test_an_envelope_is_compared_although_one_reference_has_one_batch_for_each():
    def by_shop(size):
        return values(
            *(
                {"shop": shop, "amounts": ALL[start : start + size]}
                for shop in "ab"
                for start in range(0, COUNT, size)
            )
        )

    assert batching_of(by_shop(COUNT), by_shop(5)) == Batching(frozenset({"value.amounts"}))


def test_a_key_that_names_the_batch_is_no_key_of_its_elements():
    batch = ResultRecord.parse(0, "batch-1", json.dumps({"events": [1, 2]}), {})
    batching = Batching(EVENTS.lists, left_out=frozenset({"key"}))
    assert [element.key for element in batching.split([batch])] == [None, None]


def test_a_duplicate_can_hide_a_loss_in_equal_batches_only_if_their_elements_are_equal():
    def bits(_):
        return values(*({"events": list(f"{number:05b}")} for number in range(4)))

    assert batching_program((5, 5), WRAPS["size and id"]).profile.covering == set()
    assert program_with(bits).profile.covering == {"out"}


# --- lists that are no batches --------------------------------------------------------------


def orders(ids: Sequence[int]) -> list[dict]:
    return [{"order": id_, "items": [f"pen {id_}", f"ink {id_}"]} for id_ in ids]


@pytest.mark.parametrize("make", [orders, lambda ids: [[id_, f"pen {id_}"] for id_ in ids]])
def test_a_list_with_the_same_elements_in_each_run_stays_one_result(make):
    program = program_with(lambda ids: values(*make(ids)))
    [output] = program.profile.outputs
    [finding] = program.check(program.history(finishes(values(*make(ALL[1:]))))).findings
    assert (len(output.results), finding.kind, finding.count) == (COUNT, "lost", 1)


def test_an_order_is_lost_although_its_items_are_in_the_next_one():
    first, second, *rest = orders(ALL)
    second["items"] += first["items"]
    program = program_with(lambda ids: values(*orders(ids)))
    assert "lost" in program.outcome(finishes(values(second, *rest)))


def test_an_order_with_fewer_items_is_a_loss():
    first, *rest = orders(ALL)
    program = program_with(lambda ids: values(*orders(ids)))
    assert program.outcome(finishes(values(first | {"items": []}, *rest))) == {"lost"}


def test_tickets_that_a_counter_numbers_make_no_batch_of_an_order():
    def tickets(ids):
        numbers = itertools.count()
        return values(
            *({"order": id_, "tickets": [next(numbers) for _ in range(id_ % 3 + 1)]} for id_ in ids)
        )

    references = [tickets(ALL)["out"], tickets(ALL[::-1])["out"]]
    assert not infer_batching(references, ignored=set(), input_count=COUNT).lists


def test_equal_groups_only_look_like_batches():
    few_orders = values(*orders(range(5)))
    assert not batching_of(few_orders, few_orders).lists
    assert batching_of(few_orders, few_orders, infer=suspect_batching).lists == {"value.items"}


def test_an_order_without_items_is_a_result_and_shows_that_the_list_is_no_batch():
    few_orders = values(*orders(range(5)), {"order": 5, "items": []})
    assert not batching_of(few_orders, few_orders).lists
    assert not batching_of(few_orders, few_orders, infer=suspect_batching).lists


@pytest.mark.parametrize(
    "event_of",
    [lambda id_, run: f"uuid {run} {id_}", lambda id_, run: {"from": id_, "to": id_ ^ run}],
    ids=["nothing is stable", "other combinations"],
)
def test_lists_with_other_elements_in_each_reference_are_no_batches(event_of):
    def results_of(run, size):
        events = [event_of(id_, run) for id_ in ALL]
        return values(*({"events": events[start : start + size]} for start in ALL[::size]))

    assert not batching_of(results_of(0, 4), results_of(1, 5)).lists


def test_lists_of_which_nothing_is_stable_do_not_look_like_batches():
    first, second = (values(*({"events": [f"uuid {run} {n}"]} for n in range(4))) for run in "ab")
    assert not batching_of(first, second, infer=suspect_batching).lists


@pytest.mark.parametrize(
    ("second_windows", "last_value"),
    [
        ([(2, [1]), (3, [2, 1, 2]), (5, [4, 5])], ["out"]),
        ([(1, [1, 2]), (4, [1, 2]), (5, [4, 5])], []),
    ],
    ids=["demanded", "inferred"],
)
def test_a_list_in_the_last_value_of_a_key_is_not_divided(second_windows, last_value):
    def writing(windows):
        texts = [json.dumps({"total": total, "latest": latest}) for total, latest in windows]
        return lambda _: {"out": [ResultRecord.parse(0, "k", text, {}) for text in texts]}

    first_windows = [(2, [1, 2]), (3, [1, 2]), (5, [4, 5])]
    program = program_with(writing(first_windows), writing(second_windows), last_value=last_value)
    [output] = program.profile.outputs
    assert (output.by_last_value, output.batching, output.if_batched) == (True, Batching(), None)


def test_the_largest_lists_are_tried_if_there_are_too_many():
    small = values(*({f"user {id_}": [id_]} for id_ in range(10 * LISTS_MAX)))
    list_paths = [
        batching.lists for batching in possible_batchings(small["out"] + batches(ALL, 5)["out"])
    ]
    assert len(list_paths) == LISTS_MAX
    assert {"value.events"} in list_paths


def test_the_columns_of_a_text_are_no_list():
    program = program_with(
        lambda ids: {"out": [ResultRecord.from_value(f"{id_},pen {id_}") for id_ in ids]}
    )
    assert program.profile.outputs[0].if_batched is None


def test_ids_with_commas_in_other_groups_get_no_verdict():
    """Both references have as many requests, so only their number could be compared."""

    def requests(borders):
        groups = [ALL[start:end] for start, end in itertools.pairwise(borders)]
        ids = [",".join(f"id{number}" for number in group) for group in groups]
        return {"out": [ResultRecord(0, None, text, {"query.ids": text}) for text in ids]}

    program = program_with(
        lambda _: requests([0, 3, 8, 13, COUNT]), lambda _: requests([0, 5, 11, 16, COUNT])
    )
    with pytest.raises(Unhealthy, match="differ from run to run"):
        program.outcome(finishes(requests([0, 4, COUNT])))


@pytest.mark.parametrize(
    "other_pairs", [["a,c", "b,d", "e,g", "f,h"], ["a,b", "c,d", "e,g", "f,h"]]
)
def test_pairs_of_ids_get_no_verdict_if_at_least_half_of_them_are_other_pairs(other_pairs):
    def requests(pairs):
        return {"out": [ResultRecord(0, None, text, {"query.ids": text}) for text in pairs]}

    pairs = ["a,b", "c,d", "e,f", "g,h"]
    program = program_with(lambda _: requests(pairs), lambda _: requests(other_pairs))
    with pytest.raises(Unhealthy, match="differ from run to run"):
        program.check(program.finished(requests(["a,b", "c,d", "e,f", "g"])))
