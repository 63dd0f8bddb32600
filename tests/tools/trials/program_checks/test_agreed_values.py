"""Nothing is left out of the comparison without a reason, in any kind of output."""

from __future__ import annotations

import itertools
import json
import random
from collections import Counter

import pytest

from kcluster.errors import Unhealthy
from kcluster.tools.trials.program_checks.history import ResultsRead
from kcluster.tools.trials.program_checks.results import STATE, ResultRecord
from kcluster.tools.trials.program_checks.tables import Table
from tests.support.histories import COUNT, Program, duration_s, finishes, order, summary

PAYMENTS = [order(n, id=100 + n, customer=f"c{n % 4}", amount=10 + 3 * n) for n in range(COUNT)]
LAST = json.loads(PAYMENTS[-1].value)
LOST = {"lost"}

_ticks = itertools.count(1000)


def now():
    return f"2027-01-01 00:00:00.{next(_ticks)}"


def as_state(rows):
    lines = ("|".join("" if cell is None else str(cell) for cell in row.values()) for row in rows)
    return {STATE: list(map(ResultRecord.from_value, lines))}


def as_table(rows):
    return {"table orders": [ResultRecord.from_row("orders", row) for row in rows]}


def as_topic(rows):
    return {"out": [ResultRecord.parse(0, None, json.dumps(row), {}) for row in rows]}


each_output = pytest.mark.parametrize("output", [as_state, as_table, as_topic])
each_database = pytest.mark.parametrize("output", [as_state, as_table])


def program_of(output, rows_of, **options):
    def process(records):
        return output(rows_of([json.loads(record.value) for record in records]))

    tables = [Table(name="orders", keys=[["id"]])] if output is as_table else []
    return Program(process, PAYMENTS, tables=tables, options=options)


def all_values():
    return [json.loads(record.value) for record in PAYMENTS]


def report_of(program, results, failed_request_count=0, **arguments):
    history = program.finished(results, **arguments)
    history.failed_request_count = failed_request_count
    return program.check(history)


def unique(values):
    return list({value["id"]: value for value in values}.values())


# --- fields that vary -------------------------------------------------------------------------


@each_output
@pytest.mark.parametrize("is_paid", [lambda value: True, lambda value: value["id"] % 2])
def test_a_field_that_varies_has_to_be_set_where_the_references_have_it(output, is_paid):
    def rows_of(values):
        return [value | {"paid_at": now() if is_paid(value) else None} for value in unique(values)]

    program = program_of(output, rows_of)
    rows = rows_of(all_values())
    assert summary(report_of(program, output(rows))) == set()
    rows[-1]["paid_at"] = None
    [finding] = report_of(program, output(rows)).findings
    assert finding.kind == "lost"
    assert "--ignore" not in finding.cure


@each_output
def test_a_field_that_is_set_by_chance_is_not_compared(output):
    chance = random.Random(1)

    def rows_of(values):
        return [value | {"at": chance.choice([None, now()])} for value in values]

    program = program_of(output, rows_of)
    assert summary(report_of(program, program.all_results)) == set()


@pytest.mark.parametrize("output", [as_state, as_topic])
@pytest.mark.parametrize("time", [now, lambda: 1_800_000_000 + next(_ticks)])
def test_a_field_is_compared_in_the_kind_of_result_in_which_it_does_not_vary(output, time):
    def rows_of(values, lost=0):
        rows = [{"a": value["id"], "b": value["amount"], "c": time()} for value in values]
        totals = Counter()
        for value in values[: len(values) - lost]:
            totals[value["customer"]] += value["amount"]
        return rows + [{"a": name, "b": "EUR", "c": total} for name, total in totals.items()]

    program = program_of(output, rows_of)
    for is_single in (False, True):
        assert summary(report_of(program, program.all_results, is_single=is_single)) == set()
        wrong = output(rows_of(all_values(), lost=1))
        assert "lost" in summary(report_of(program, wrong, is_single=is_single))


@pytest.mark.parametrize(("of_refund", "is_compared"), [(1, False), (77, True)])
def test_a_rare_kind_that_may_agree_by_chance_is_not_compared(of_refund, is_compared):
    chance = random.Random(1)

    def rows_of(values, of_refund=of_refund):
        rows = [value | {"type": "order", "ms": chance.randrange(5)} for value in values[:-1]]
        return [*rows, values[-1] | {"type": "refund", "ms": of_refund}]

    report = report_of(program_of(as_topic, rows_of), as_topic(rows_of(all_values(), 0)))
    assert bool(report.findings) is is_compared


def upserts(values):
    counts = Counter(value["id"] for value in values)
    return [v | {"updated_at": now() if counts[v["id"]] > 1 else None} for v in unique(values)]


@each_database
def test_a_field_may_become_set_if_a_repetition_sets_it(output):
    results = output(upserts([*all_values(), LAST]))
    assert summary(report_of(program_of(output, upserts), results)) == set()
    inserts = program_of(output, lambda values: upserts(unique(values)))
    assert summary(report_of(inserts, results)) == LOST


@each_database
def test_a_repetition_may_set_a_field_that_later_input_sets_in_all_rows(output):
    def rows_of(values):
        counts = Counter(value["customer"] for value in values)
        return [{"id": name, "updated_at": now() if counts[name] > 1 else None} for name in counts]

    program = program_of(output, rows_of)
    history = program.finished(output(rows_of(all_values()[:4] * 2)), is_single=True)
    history.events[1].lines[:] = program.lines[:3]
    history.events[2].lines[:] = program.lines[3:4]
    assert summary(program.check(history)) == set()


@each_database
def test_a_number_that_a_repetition_sets_is_a_wrong_total(output):
    def rows_of(values):
        counts = Counter(value["id"] for value in values)
        return [
            v | {"surplus": v["amount"] if counts[v["id"]] > 1 else None} for v in unique(values)
        ]

    results = output(rows_of([*all_values(), all_values()[0]]))
    assert summary(report_of(program_of(output, rows_of), results)) == {"wrong-totals"}


@each_database
def test_no_run_waits_for_a_row_that_a_repetition_has_changed(output):
    program = program_of(output, upserts)
    results = output(upserts([*all_values(), LAST]))
    report_of(program, results)  # The engine asks for this reference before the trials.
    assert duration_s(program.history(finishes(results))) < 10


# --- a field that prevents a verdict ----------------------------------------------------------


def test_the_hint_names_a_field_whose_values_belong_to_other_results_in_each_run():
    chance = random.Random(1)

    def rows_of(values):
        shuffled = chance.sample(values, len(values))
        return [{"serial": number} | value for number, value in enumerate(shuffled)]

    with pytest.raises(Unhealthy) as raised:
        _ = program_of(as_state, rows_of).profile
    assert raised.value.hint.startswith("--ignore 'value[0]'")
    program = program_of(as_state, rows_of, ignore=["value[0]"])
    assert summary(report_of(program, program.all_results)) == set()


def test_the_report_names_a_field_that_differs_only_after_a_failure():
    def rows_of(values, first=0):
        return [{"serial": f"n{n}"} | value for n, value in enumerate(unique(values), first)]

    program = program_of(as_topic, rows_of)
    [finding] = report_of(program, as_topic(rows_of(all_values(), first=500))).findings
    assert finding.cure.endswith("add --ignore value.serial")
    further = as_topic([*rows_of(all_values()), {"serial": "n500"} | LAST])
    assert report_of(program, further).reason.endswith("add --ignore value.serial")


# --- a count of attempts ----------------------------------------------------------------------


def with_attempts(values, **last):
    rows = [value | {"attempts": 1, "open": 0} for value in unique(values)]
    return [*rows[:-1], rows[-1] | last]


@each_output
@pytest.mark.parametrize(
    ("last", "failed_request_count", "is_right"),
    [
        ({"attempts": 3}, 2, True),
        ({"attempts": 50}, None, True),
        ({"attempts": 4}, 2, False),
        ({"attempts": 2}, 0, False),
        ({"attempts": 0}, 2, False),
        ({"attempts": 1.5}, 2, False),
        ({"attempts": 2, "open": 1}, 2, False),
        ({"amount": LAST["amount"] + 1}, 2, False),
    ],
)
def test_a_count_of_attempts_may_rise_by_the_failed_requests(
    output, last, failed_request_count, is_right
):
    program = program_of(output, with_attempts)
    report = report_of(program, output(with_attempts(all_values(), **last)), failed_request_count)
    [finding] = report.findings
    assert finding.fails is not is_right
    if is_right:
        field = {as_state: "'value[3]'", as_table: "orders.attempts", as_topic: "value.attempts"}
        assert finding.cure.endswith(f"add --ignore {field[output]}")


@each_database
def test_no_attempt_explains_a_value_if_a_failed_request_never_came_again(output):
    program = program_of(output, with_attempts)
    history = program.finished(output(with_attempts(all_values(), open=1)), is_single=True)
    history.failed_request_count = 1
    history.has_abandoned_request = True
    assert summary(program.check(history)) == LOST


@each_database
def test_no_attempt_explains_a_value_after_a_kill(output):
    program = program_of(output, with_attempts)
    history = program.history(finishes(output(with_attempts(all_values(), open=1))))
    history.failed_request_count = 1
    assert "lost" in summary(program.check(history))


@pytest.mark.parametrize(("earlier", "is_right"), [(None, True), (0, True), (2, False)])
def test_only_a_higher_number_in_the_middle_of_a_reference_rules_out_attempts(earlier, is_right):
    program = program_of(as_table, with_attempts)
    [reading] = program.references[0].events_of(ResultsRead)
    reading.results.update(as_table(with_attempts(all_values()[:4], attempts=earlier)))
    [finding] = report_of(program, as_table(with_attempts(all_values(), attempts=2)), 1).findings
    assert finding.fails is not is_right


def test_a_count_that_a_repetition_raises_is_a_wrong_total():
    def rows_of(values):
        return [{"id": id_, "n": n} for id_, n in Counter(value["id"] for value in values).items()]

    results = as_table(rows_of([*all_values(), LAST]))
    [finding] = report_of(program_of(as_table, rows_of), results, 5).findings
    assert finding.kind == "wrong-totals"
    assert "--ignore" not in finding.cure


# --- dead letters among the results -----------------------------------------------------------


@pytest.mark.parametrize(
    ("output", "letter"),
    [
        (as_state, {"payload": PAYMENTS[-1].value}),
        (as_state, {"id": 1, "payload": PAYMENTS[-1].value, "error": "a | b"}),
        (as_topic, {"error": "failed", "order": LAST}),
        (as_table, {"id": None, "total": None, "failed": PAYMENTS[-1].value}),
    ],
)
def test_a_dead_letter_may_stand_among_the_results(output, letter):
    def rows_of(values):
        return [{"id": value["id"], "total": value["amount"] * 2} for value in unique(values)]

    program = program_of(output, rows_of)
    history = program.history(
        finishes(output([*rows_of(all_values()[:-1]), letter])), is_single=True
    )
    assert summary(program.check(history)) == {"dead-letters"}
    assert duration_s(history) < 10
    results = output([*rows_of(all_values()[1:]), letter])
    assert "lost" in summary(report_of(program, results))


@each_output
def test_a_half_finished_result_with_the_whole_record_is_no_dead_letter(output):
    def rows_of(values):
        return [{"id": v["id"], "payload": json.dumps(v), "status": "done"} for v in unique(values)]

    rows = rows_of(all_values())
    rows[-1]["status"] = None
    assert summary(report_of(program_of(output, rows_of), output(rows))) == LOST


@each_output
def test_a_result_that_still_equals_its_record_is_no_dead_letter(output):
    def rows_of(values):
        return [value | {"amount": value["amount"] * 2} for value in unique(values)]

    rows = [*rows_of(all_values()[:-1]), LAST]
    assert summary(report_of(program_of(output, rows_of), output(rows))) == LOST
