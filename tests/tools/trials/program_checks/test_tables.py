"""Each table is an output, with its keys, its generated ids and its initial rows."""

from __future__ import annotations

import itertools
import json
import math
from collections import Counter
from functools import partial

import pytest

from kcluster.errors import Unhealthy
from kcluster.tools.trials.printing.report_text import report_lines
from kcluster.tools.trials.program_checks.history import Histories
from kcluster.tools.trials.program_checks.results import ResultRecord
from kcluster.tools.trials.program_checks.tables import ForeignKey, Table
from kcluster.tools.trials.program_checks.verdict import judge
from tests.support.histories import COUNT, Program, finishes, order, reference_history, summary

PAYMENTS = [order(n, id=100 + n, customer=f"c{n % 4}", amount=10 + 3 * n) for n in range(COUNT)]
LOST = {"lost"}

ORDERS = Table(name="orders", keys=[["id"]])
BALANCES = Table(name="balances", keys=[["customer"]])

_numbers = itertools.count(1000)
"""Gives times and generated ids, which differ from run to run."""


def now():
    return f"2027-01-01T00:00:00.{next(_numbers)}"


def values(records):
    return [json.loads(record.value) for record in records]


def table(name, rows, removed=()):
    results = [ResultRecord.from_row(name, row) for row in rows]
    results += [ResultRecord.from_row(name, row, is_removed=True) for row in removed]
    return {f"table {name}": results}


def orders(records, **columns):
    unique = {value["id"]: value for value in values(records)}
    return table("orders", [value | {"at": now()} | columns for value in unique.values()])


def totals_of(records):
    totals = Counter()
    for value in values(records):
        totals[value["customer"]] += value["amount"]
    return totals


def balances(records):
    rows = [{"customer": name, "total": total} for name, total in totals_of(records).items()]
    return table("balances", rows)


def program_of(process, *tables, **options):
    return Program(process, PAYMENTS, tables=tables, options=options)


def report_of(program, results, **arguments):
    return program.check(program.finished(results, **arguments))


def test_a_lost_update_names_the_table_the_column_and_the_key():
    program = program_of(lambda records: orders(records) | balances(records), ORDERS, BALANCES)
    assert summary(report_of(program, program.all_results)) == set()
    [finding] = report_of(program, orders(PAYMENTS) | balances(PAYMENTS[:-1])).findings
    assert (finding.kind, finding.output) == ("lost", "table balances")
    assert finding.examples == ["balances.total of customer c3: 148 instead of 215"]
    assert "--ignore" not in finding.cure
    twice = orders(PAYMENTS) | balances([*PAYMENTS, PAYMENTS[-1]])
    assert summary(report_of(program, twice)) == {"wrong-totals"}


def test_ignore_takes_a_column_or_a_table():
    def process(records):
        return orders(records) | balances(records)

    wrong = orders(PAYMENTS) | balances(PAYMENTS[:-1])
    for name in ("balances.total", "balances"):
        program = program_of(process, ORDERS, BALANCES, ignore=[name])
        assert summary(report_of(program, wrong)) == set()
        assert summary(report_of(program, orders(PAYMENTS[:-1]) | balances(PAYMENTS))) == LOST
    histories = Histories(options=program.options_for_checker, references=program.references)
    assert [(left.name, left.reason) for left in judge(histories).uncompared] == [
        ("table balances", "ignored")
    ]


# --- generated ids ----------------------------------------------------------------------------


def shop(records, *, owner_of=lambda value: value["customer"], numbers=_numbers):
    """Customers and orders have generated ids. Each order points to its customer, and each line to
    its order, which has no other key."""
    customers = {}
    rows = []
    lines = []
    for value in values(records):
        customers.setdefault(value["customer"], {"id": next(numbers), "name": value["customer"]})
    for value in values(records):
        customer_id = customers[owner_of(value)]["id"]
        rows.append({"id": next(numbers), "customer_id": customer_id, "amount": value["amount"]})
        lines.append({"order_id": rows[-1]["id"], "count": 1})
    return table("customers", customers.values()) | table("orders", rows) | table("lines", lines)


def shop_tables(generated):
    to_customer = ForeignKey(["customer_id"], "customers", ["id"])
    return [
        Table(name="customers", keys=[["id"], ["name"]], generated=generated),
        Table(name="orders", keys=[["id"]], foreign_keys=[to_customer], generated=generated),
        Table(name="lines", foreign_keys=[ForeignKey(["order_id"], "orders", ["id"])]),
    ]


@pytest.mark.parametrize("is_declared", [True, False])
def test_a_foreign_key_is_compared_by_the_row_to_which_it_points(is_declared):
    """If the database declares the ids, they may also be equal in the references."""

    def process(records):
        return shop(records, numbers=itertools.count(1) if is_declared else _numbers)

    program = program_of(process, *shop_tables(["id"] if is_declared else []))
    assert summary(report_of(program, shop(PAYMENTS[::-1]))) == set()
    swapped = {100: "c1", 101: "c0"}
    wrong = shop(PAYMENTS, owner_of=lambda value: swapped.get(value["id"], value["customer"]))
    assert summary(report_of(program, wrong)) == LOST

    results = shop(PAYMENTS)
    results["table lines"][-1] = results["table lines"][0]
    assert "lost" in summary(report_of(program, results))
    assert summary(report_of(program, shop([*PAYMENTS, PAYMENTS[3]]))) == {"duplicates"}


def test_a_key_that_the_program_takes_from_its_input_is_compared():
    def process(records):
        return table("orders", [{"id": value["id"], "paid": True} for value in values(records)])

    program = program_of(process, ORDERS)
    assert "lost" in summary(report_of(program, process([*PAYMENTS[:-1], order(0, id=999)])))


def test_a_table_that_points_to_itself_can_be_compared():
    def process(records):
        rows = []
        for value in values(records):
            previous = rows[-1]["id"] if rows else None
            rows.append({"id": next(_numbers), "previous": previous, "amount": value["amount"]})
        return table("chain", rows)

    key = ForeignKey(["previous"], "chain", ["id"])
    program = program_of(process, Table(name="chain", keys=[["id"]], foreign_keys=[key]))
    assert summary(report_of(program, process(PAYMENTS))) == set()
    assert "lost" in summary(report_of(program, process(PAYMENTS[:-1])))


# --- rows that the table had before -----------------------------------------------------------

OLD = "2020-01-01T00:00:00"


def accounts(records, *, touched=()):
    """Each of many accounts begins with 1000."""
    totals = totals_of(records)
    changed = [*totals, *touched]
    rows = [{"customer": name, "total": 1000 + totals[name], "at": now()} for name in changed]
    removed = [{"customer": name, "total": 1000, "at": OLD} for name in changed]
    return table("balances", rows, removed)


def test_an_initial_row_that_a_run_leaves_as_it_was_is_a_lost_update():
    program = program_of(accounts, BALANCES)
    assert len(program.profile.outputs[0].results) == 4
    assert summary(report_of(program, accounts(PAYMENTS))) == set()
    others = [record for record in PAYMENTS if "c3" not in record.value]
    [finding] = report_of(program, accounts(others)).findings
    assert finding.examples[0].startswith("balances.total of customer c3: 1000 instead of 1215")


def test_a_change_of_a_row_that_the_references_leave_alone_does_not_pass():
    program = program_of(accounts, BALANCES)
    assert summary(report_of(program, accounts(PAYMENTS, touched=["c9"]))) == LOST


def test_a_time_that_an_initial_row_keeps_is_a_lost_update():
    def process(records):
        ids = dict.fromkeys(value["id"] for value in values(records))
        rows = [{"id": number, "seen_at": now()} for number in ids]
        return table("orders", rows, [{"id": number, "seen_at": OLD} for number in ids])

    program = program_of(process, ORDERS)
    assert summary(report_of(program, process(PAYMENTS))) == set()
    assert summary(report_of(program, process(PAYMENTS[:-1]))) == LOST


def test_an_initial_row_that_a_run_does_not_delete_is_lost():
    def process(records):
        return table("orders", [], [{"id": value["id"], "open": True} for value in values(records)])

    program = program_of(process, ORDERS)
    assert summary(report_of(program, process(PAYMENTS), is_single=True)) == set()
    assert summary(report_of(program, process(PAYMENTS[:-1]), is_single=True)) == LOST
    assert summary(report_of(program, process(PAYMENTS[1:]))) & {"lost", "inconclusive"}


def test_a_table_that_only_the_start_of_the_program_fills_is_left_out():
    def process(records, duration_ms=5):
        return orders(records) | table("migrations", [{"version": 1, "ms": duration_ms}])

    program = program_of(process, ORDERS, Table(name="migrations"))
    for reference in program.references:
        reference.tables_at_start = {"table migrations": Table(name="migrations")}
    assert summary(report_of(program, process(PAYMENTS, duration_ms=6))) == set()
    program.references[1].tables_at_start = {"table migrations": Table(name="migrations", stamp=1)}
    assert "lost" in summary(report_of(program, process(PAYMENTS, duration_ms=6)))


@pytest.mark.parametrize("removed", [[], [{"customer": "c3", "blocked": 0}]])
def test_a_table_that_ends_as_it_began_has_to_do_so_in_a_trial(removed):
    program = program_of(lambda records: orders(records) | table("balances", []), ORDERS, BALANCES)
    assert summary(report_of(program, program.all_results, is_single=True)) == set()
    results = orders(PAYMENTS) | table("balances", [{"customer": "c3", "blocked": 43}], removed)
    for scenario in ("hold-one", "zombie"):
        [finding] = report_of(program, results, scenario=scenario).findings
        assert (finding.kind, finding.output) == ("lost", "table balances")


def test_an_old_time_in_a_row_that_has_changed_otherwise_is_a_lost_update():
    def process(records, last_time=None):
        ids = dict.fromkeys(value["id"] for value in values(records))
        rows = [{"id": number, "plan": "paid", "until": now()} for number in ids]
        rows[-1]["until"] = last_time or now()
        return table("orders", rows, [{"id": n, "plan": "free", "until": OLD} for n in ids])

    program = program_of(process, ORDERS)
    assert summary(report_of(program, process(PAYMENTS))) == set()
    assert summary(report_of(program, process(PAYMENTS, last_time=OLD))) == LOST


def test_a_table_whose_rows_differ_without_faults_is_named_in_the_hint():
    counts = itertools.count(1)

    def process(records):
        return orders(records) | table("beats", [{"at": now()} for _ in range(next(counts))])

    with pytest.raises(Unhealthy) as raised:
        _ = program_of(process, ORDERS, Table(name="beats")).profile
    assert "--ignore beats " in raised.value.hint


# --- whether the fault has caused the loss ----------------------------------------------------

PER_MINUTE = Table(name="counts", keys=[["minute", "customer"]])


def counts(records, minute, *, ends_after=math.inf, customer=None):
    """The next minute begins after `ends_after` records."""
    keys = Counter(
        (f"12:{minute + (index >= ends_after):02}", customer or value["customer"])
        for index, value in enumerate(values(records))
    )
    rows = [{"minute": at, "customer": name, "n": n} for (at, name), n in keys.items()]
    return table("counts", rows)


def judged_with_later_run(program, results, process_later, *, first_portion=7):
    history = program.finished(results)
    history.is_confirmed = True
    program.add_references_for(history)
    program.process = process_later
    later = reference_history(program.lines, program.results_of, first_portion=first_portion)
    references = [*program.references, later]
    options = program.options_for_checker
    return judge(Histories(options=options, references=references, trials=[history]))


@pytest.mark.parametrize("ends_after", [math.inf, 13])
@pytest.mark.parametrize(("key", "customer"), [(["minute", "customer"], None), (["minute"], "all")])
def test_rows_that_a_later_run_without_faults_lacks_too_give_no_verdict(key, customer, ends_after):
    process = partial(counts, customer=customer)
    program = program_of(partial(process, minute=0), Table(name="counts", keys=[key]))
    later = partial(process, minute=3, ends_after=ends_after)
    report = judged_with_later_run(program, process(PAYMENTS, 1, ends_after=6), later)
    assert (report.verdict, report.trials[0].findings) == ("incomplete", [])
    assert "--ignore counts " in list(report_lines(report))[-1]


def test_a_minute_may_also_end_between_the_first_two_references():
    program = program_of(partial(counts, minute=1), PER_MINUTE)
    program.references[0] = program_of(partial(counts, minute=0), PER_MINUTE).references[0]
    results = counts(PAYMENTS, 1, ends_after=6)
    report = judged_with_later_run(program, results, partial(counts, minute=3))
    assert report.verdict == "incomplete"


@pytest.mark.parametrize(
    ("key", "minutes"),
    [
        (["minute", "customer"], lambda: 0),  # The later run has the row.
        (["minute", "customer"], lambda: next(_numbers)),  # The key has an exact time or an id.
        (["customer"], None),  # The minute is no part of the key.
    ],
)
def test_a_lost_update_stays_a_loss(key, minutes):
    def process(records, minute=0):
        return counts(records, minutes() if minutes else minute)

    program = program_of(process, Table(name="counts", keys=[key]))
    report = judged_with_later_run(program, process(PAYMENTS[:-1], 1), partial(process, minute=3))
    assert (report.verdict, summary(report.trials[0])) == ("broken", LOST)


def test_a_table_that_depends_on_the_clock_hides_no_loss_in_another():
    def process(records, minute=0, **more):
        return orders(records) | counts(records, minute, **more)

    results = process(PAYMENTS[:-1], 1, ends_after=6)
    program = program_of(process, ORDERS, PER_MINUTE)
    [finding] = (
        judged_with_later_run(program, results, partial(process, minute=3)).trials[0].findings
    )
    assert (finding.kind, finding.output) == ("lost", "table orders")


@pytest.mark.parametrize(
    ("lacking", "minute", "verdict"),
    [(0, 0, "broken"), (1, 0, "broken"), (0, 1, "broken"), (2, 0, "incomplete")],
)
def test_the_later_run_has_to_lack_each_missing_row(lacking, minute, verdict):
    def later(records):
        return orders(records[lacking:], minute=minute)

    program = program_of(partial(orders, minute=0), ORDERS)
    results = orders(PAYMENTS[2:], minute=0)
    assert judged_with_later_run(program, results, later, first_portion=0).verdict == verdict


def test_another_word_in_a_row_stays_a_loss_and_is_named_for_ignore():
    process = partial(orders, topic="orders")
    results = process(PAYMENTS)
    results["table orders"][-1:] = orders(PAYMENTS[-1:], topic="retry")["table orders"]
    report = judged_with_later_run(program_of(process, ORDERS), results, process)
    assert report.verdict == "broken"
    assert list(report_lines(report))[-1].endswith("--ignore orders.topic")
    program = program_of(process, ORDERS, ignore=["orders.topic"])
    assert judged_with_later_run(program, results, process).verdict == "ok"


# --- dead letters -----------------------------------------------------------------------------


def parked(name, records):
    return table(name, [{"id": n, "payload": record.value} for n, record in enumerate(records)])


def test_a_row_in_a_table_that_is_empty_without_faults_is_a_dead_letter():
    program = program_of(orders, ORDERS)
    results = orders(PAYMENTS[:-1]) | parked("failed", PAYMENTS[-1:])
    assert program.outcome(finishes(results), is_single=True) == {"dead-letters"}
    other = orders(PAYMENTS[:-1]) | parked("failed", PAYMENTS[:1])
    assert program.outcome(finishes(other), is_single=True) == LOST


def test_a_row_that_is_left_in_an_outbox_is_no_dead_letter():
    program = program_of(
        lambda records: orders(records) | parked("outbox", []), ORDERS, Table(name="outbox")
    )
    results = orders(PAYMENTS[:-1]) | parked("outbox", PAYMENTS[-1:])
    assert program.outcome(finishes(results), is_single=True) == LOST


def test_a_table_may_also_get_dead_letters_without_faults():
    def process(records, failed=()):
        letters = [record for record in records if record in (PAYMENTS[2], *failed)]
        stored = [record for record in records if record not in letters]
        return orders(stored) | parked("failed", dict.fromkeys(letters))

    program = program_of(process, ORDERS, Table(name="failed", keys=[["id"]], generated=["id"]))
    results = process(PAYMENTS, failed=PAYMENTS[-1:])
    assert program.outcome(finishes(results), is_single=True) == {"dead-letters"}


def test_the_last_record_of_each_key_is_no_dead_letter():
    def process(records):
        return orders(records) | table(
            "latest", {v["customer"]: v for v in values(records)}.values()
        )

    program = program_of(process, ORDERS, Table(name="latest", keys=[["customer"]]))
    assert not program.profile.usual_letters
