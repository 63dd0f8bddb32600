"""Each request of a record fails in turn, and the report names the point."""

from __future__ import annotations

import re

import pytest

from kcluster.tools.trials.program_checks import causes
from kcluster.tools.trials.program_checks.fault_points import (
    COORDINATORS,
    FaultPoint,
    PointFailure,
    Target,
    TargetKind,
)
from kcluster.tools.trials.program_checks.history import CommitExtent, Refusal
from kcluster.tools.trials.program_checks.options import InputText
from kcluster.tools.trials.proxies.request_selector import RequestSelector
from kcluster.tools.trials.request_shapes import RequestShape
from kcluster.tools.trials.scenario_steps.context import FaultNotTriggered, Patience
from kcluster.tools.trials.scheduling import tracing
from kcluster.tools.trials.scheduling.record_kinds import first_of_other_kinds
from tests.support.histories import At, finishes, order
from tests.support.trials import COUNT, Scripted, results

DATABASE = Target(TargetKind.TCP, "$DB")
PRODUCE = FaultPoint(target=Target(TargetKind.TOPIC, "out"), name="Produce")
OFFSET_COMMIT = FaultPoint(target=COORDINATORS, name="OffsetCommit")
END_TXN = FaultPoint(target=COORDINATORS, name="EndTxn")
BEGIN = "BEGIN, the 1st of 3 requests to $DB,"
INSERT = "INSERT, the 2nd of 3 requests to $DB,"
COMMIT = "COMMIT, the 3rd of 3 requests to $DB,"
SQL_ERRORS = (
    PointFailure.SQL_TIMEOUT_ONCE,
    PointFailure.SQL_ERROR_ONCE,
    PointFailure.SQL_ERROR_ALWAYS,
)
RETRIED = Refusal(seconds=40, attempt_count=21, is_outlasted=True)


def path(*verbs, target=DATABASE):
    return list(
        tracing._points_of(target, [RequestShape(verb, len(verb) * ord(verb[0])) for verb in verbs])
    )


@pytest.fixture(autouse=True)
def with_database(app: Scripted):
    app.dependencies = [DATABASE]
    app.paths = [[*path("BEGIN", "INSERT", "COMMIT"), PRODUCE, OFFSET_COMMIT]] * 3


def loses(before, after):
    return {"lifetimes": [finishes(before)]}


def repeats(before, after):
    return {"lifetimes": [finishes({"out": [*after["out"], after["out"][-1]]})]}


def runs_of(app, failure, target="$DB"):
    """Return for each run of one sweep the verbs that have failed, and their records' lines."""
    return [
        [(text.partition(",")[0], line) for text, line, _ in faults]
        for faults in app.sweep_runs
        if faults[0][0].endswith(failure) and target in faults[0][0]
    ]


def test_each_request_fails_in_each_way_and_the_last_line_counts_them(app: Scripted):
    app.at_points[f"{BEGIN} failed each time"] = lambda *_: {"refusal": RETRIED}
    code, printed, notes = app.command()
    assert code == 0
    assert printed.endswith(
        "; withstood 25 faults at 5 points, and failures of up to 21 attempts and 40 s\n"
    )
    assert re.match(r"\[(\d+) of \1 done\]", notes.splitlines()[-1])
    assert re.search(r"^\[1 of \d+ done, about \d+ min left\] ", notes, re.MULTILINE)
    assert "outlasted --refuse-for 40s" in printed
    for failure in set(PointFailure) - {PointFailure.UNAVAILABLE, *SQL_ERRORS}:
        assert runs_of(app, failure) == [[("BEGIN", 5), ("INSERT", 6), ("COMMIT", 7)]]


def test_only_plain_http_gets_the_status_503(app: Scripted):
    service = Target(TargetKind.HTTP, "$API")
    app.dependencies = [DATABASE, service]
    app.paths = [path("INSERT") + path("POST", target=service)]
    points = app.report("--trial", "refuse")[1]["points"]
    assert {point["request"]: len(point["tried"]) for point in points} == {
        "INSERT, the only request to $DB": 2,
        "POST, the only request to $API": 3,
    }


@pytest.mark.parametrize(
    ("fault", "title", "cause"),
    [
        (f"{COMMIT} failed once", "refuse ($DB)", causes.IGNORED_FAILURE),
        (f"{INSERT} failed each time", "refuse ($DB)", causes.IGNORED_FAILURE),
        (f"{BEGIN} lost its response", "lost-answer ($DB)", causes.IGNORED_FAILURE),
        (f"{COMMIT} {PointFailure.KILL_BEFORE}", "hold-one ($DB)", causes.COMMIT_BEFORE_RESPONSE),
        (f"{INSERT} {PointFailure.KILL_AFTER}", "no-commit", causes.EARLY_COMMIT),
        ("Produce to out failed once", "refuse", causes.IGNORED_ERROR),
        (f"EndTxn {PointFailure.KILL_BEFORE}", "hold-one", causes.UNFINISHED_TRANSACTION),
    ],
)
def test_a_loss_at_one_point_fails_its_trial_and_is_named(app: Scripted, fault, title, cause):
    app.paths = [[*app.paths[0], END_TXN]] * 3
    app.at_points[fault] = loses
    code, printed, _ = app.command("--trial", title.split()[0])
    assert (code, printed.splitlines()[-1]) == (11, f"at-least-once failed in {title}: lost")
    assert f"lost when {fault}\n" in printed
    assert cause.text in printed


def test_a_finding_of_the_whole_trial_also_names_its_point(app: Scripted):
    app.leaves("refuse ($DB)", results(range(5, COUNT)))
    app.at_points[f"{COMMIT} failed once"] = loses
    app.at_points[f"{BEGIN} failed once"] = repeats
    trial = app.report("--trial", "refuse")[1]["trials"][1]
    assert [
        (finding["kind"], finding["count"], finding["point"]) for finding in trial["findings"]
    ] == [
        ("lost", 5, f"{COMMIT} failed once"),
        ("duplicates", 1, f"{BEGIN} failed once"),
    ]


def test_a_point_is_not_blamed_for_the_repetition_of_an_earlier_one(app: Scripted):
    def keeps_repetition(before, after):
        return {"lifetimes": [finishes({"out": [*before["out"][:5], *after["out"][4:]]})]}

    app.at_points[f"{BEGIN} lost its response"] = repeats
    app.at_points[f"{INSERT} lost its response"] = keeps_repetition
    notes = app.command("--trial", "lost-answer")[2]
    assert f"{BEGIN} lost its response: duplicates: 1" in notes
    assert f"{INSERT} lost its response: same" in notes


def test_a_request_of_many_records_fails_once_in_a_run_of_its_own(app: Scripted):
    app.batch_path = [FaultPoint(target=DATABASE, name="UPDATE", is_in_batch=True)]
    fault = "UPDATE, one of the requests of many records to $DB, failed once"
    app.at_points[fault] = lambda before, after: {
        "lifetimes": [finishes({"out": after["out"][1:]})]
    }
    code, printed, notes = app.command("--trial", "refuse")
    assert (code, f"lost when {fault}" in printed, notes.count("UPDATE")) == (11, True, 1)
    assert runs_of(app, PointFailure.ONCE)[1:] == [[("UPDATE", 5)]]


def test_a_sweep_ends_at_its_first_failure(app: Scripted):
    app.at_points[f"{BEGIN} lost its response"] = repeats
    code, report = app.report("--trial", "lost-answer", "--expect", "exactly-once")
    assert (code, runs_of(app, PointFailure.RESPONSE_LOST)) == (11, [[("BEGIN", 5)]])
    assert sum(bool(point["not_tried"]) for point in report["points"]) == 2


def test_a_new_run_begins_when_the_records_run_out(app: Scripted):
    app.paths = app.paths[:2]
    app.command("--trial", "lost-answer")
    runs = runs_of(app, PointFailure.RESPONSE_LOST)
    assert runs == [[("BEGIN", 5), ("INSERT", 6)], [("COMMIT", 5)]]


def test_a_request_of_another_path_gets_a_record_that_causes_it(app: Scripted):
    app.paths = [path("INSERT"), path("INSERT"), path("DELETE")]
    app.command("--trial", "lost-answer")
    assert runs_of(app, PointFailure.RESPONSE_LOST) == [[("INSERT", 5), ("DELETE", 7)]]


@pytest.mark.parametrize(("numbers", "run_count"), [(range(COUNT), 1), ([0] * COUNT, 2)])
def test_a_repetition_that_could_hide_the_next_loss_ends_the_run(app: Scripted, numbers, run_count):
    app.references = [results(numbers)] * 3
    app.at_points[f"{BEGIN} lost its response"] = repeats
    assert app.command("--trial", "lost-answer")[0] == 0
    assert len(runs_of(app, PointFailure.RESPONSE_LOST)) == run_count


def test_the_dead_letter_of_the_record_is_no_loss_and_ends_the_run(app: Scripted):
    def diverts(before, after):
        lifetime = At(1, commits=CommitExtent.ALL, results=before, dead_letters=after["out"][-1:])
        return {"lifetimes": [[lifetime]]}

    app.at_points[f"{BEGIN} failed once"] = diverts
    code, report = app.report("--trial", "refuse")
    [finding] = report["trials"][1]["findings"]
    assert (code, finding["kind"]) == (0, "dead-letters")
    assert not any("is stopped" in step["text"] for step in finding["steps"])
    assert runs_of(app, PointFailure.ONCE) == [[("BEGIN", 5)], [("INSERT", 5), ("COMMIT", 6)]]


def test_a_commit_that_fails_need_not_be_repeated(app: Scripted):
    def commits_nothing(before, after):
        return {"lifetimes": [[At(1, results=after)]] * 2}

    app.at_points["OffsetCommit failed once"] = commits_nothing
    assert app.command("--trial", "refuse", "--strict")[0] == 0
    app.at_points["Produce to out failed once"] = commits_nothing
    assert app.command("--trial", "refuse")[0] == 10


@pytest.mark.parametrize(
    ("script", "reason", "withstood"),
    [
        (FaultNotTriggered("it has not come"), "it has not come", "9 faults at 5"),
        (lambda before, after: {"results_under_fault": after}, "all results came", "8 faults at 4"),
    ],
)
def test_a_point_that_shows_nothing_is_not_covered_and_takes_no_verdict(
    app, script, reason, withstood
):
    app.at_points[f"{INSERT} failed each time"] = script
    code, printed, _ = app.command("--trial", "refuse")
    assert (code, f"withstood {withstood} points" in printed) == (0, True)
    assert f'some faults at "{INSERT[:-1]}" showed nothing ({reason}' in printed


def test_a_point_that_is_not_triggered_has_a_second_try(app: Scripted):
    app.at_points[f"{BEGIN} lost its response"] = FaultNotTriggered("it has not come")
    app.command("--trial", "lost-answer")
    assert runs_of(app, PointFailure.RESPONSE_LOST)[0][:2] == [("BEGIN", 5), ("BEGIN", 6)]


def test_later_input_that_may_have_covered_a_loss_does_not_count_as_withstood(app: Scripted):
    app.references = [results([0] * COUNT)] * 3
    script = {"has_later_input": True, "lifetimes": [finishes({"out": app.references[0]})]}
    app.at_points[f"{BEGIN} failed once"] = lambda *_: script
    code, printed, notes = app.command("--trial", "refuse")
    assert (code, "later records have followed" in printed) == (0, True)
    assert f"{BEGIN} failed once: inconclusive: the fault was injected" in notes


def test_points_do_not_make_up_for_a_trial_that_was_not_triggered(app: Scripted):
    app.raises("refuse ($DB)", FaultNotTriggered("no request"))
    assert app.command("--trial", "refuse")[0] == 10


@pytest.mark.parametrize("is_opaque", [True, False])
def test_a_run_with_one_record_stays_only_where_no_point_takes_its_place(app: Scripted, is_opaque):
    if is_opaque:
        app.opaque = ["$DB"]
        app.paths = [[PRODUCE, OFFSET_COMMIT]] * 3
    code, printed, notes = app.command("--trial", "refuse")
    assert (code, "refuse with one record" in notes) == (0, False)
    assert ("refuse ($DB) with one record" in notes) is is_opaque
    assert ("the requests to $DB cannot be told apart" in printed) is is_opaque
    assert ("sslmode=disable" in printed) is is_opaque


def test_the_report_names_the_failures_that_no_point_has(app: Scripted):
    app.paths = [path("INSERT", "INSERT", "INSERT", "INSERT")] * 3
    printed = app.command("--trial", "lost-answer")[1]
    assert "$DB returned no error on a healthy connection, such as a deadlock" in printed
    assert "of equal requests of a record to $DB, only the first 3 failed" in printed


def test_a_copy_whose_data_has_not_come_has_not_taken_effect(app: Scripted):
    app.paths = [path("COPY", "CopyDone")] * 3
    points = app.report("--trial", "lost-answer")[1]["points"]
    assert [len(point["tried"]) for point in points] == [0, 1]


def test_a_program_that_commits_rarely_has_fewer_points_and_the_others_are_listed(app, monkeypatch):
    monkeypatch.setattr(tracing, "SWEEP_COMMITS_S", 2)
    code, printed, _ = app.command("--trial", "lost-answer")
    assert (code, f'"{COMMIT[:-1]}" showed nothing (the program commits too rarely' in printed) == (
        0,
        True,
    )


# --- how long a failure lasts ---------------------------------------------------------------


def test_the_first_point_at_which_the_program_keeps_retrying_fails_for_long(app: Scripted):
    app.at_points[f"{INSERT} failed each time"] = lambda *_: {"refusal": RETRIED}
    app.command("--trial", "refuse")
    faults = [fault for run in app.sweep_runs for fault in run if fault[0].endswith("each time")]
    long = {text.split()[0] for text, _, patience in faults if patience == Patience.long(None)}
    assert long == {"BEGIN,", "INSERT,", "Produce"}


@pytest.mark.parametrize(
    ("patience", "attempt_s", "ends_s"),
    [
        (Patience.short(), 0.25, 5),
        (Patience.short(), 1, 10),
        (Patience.long(None), 1, 40),
        (Patience.long(None), 6, 120),
        (Patience.long(None), 30, 180),
        (Patience.long(None), 1000, 41),
        (Patience.long(5), 6, 5),
        (Patience.long(300), 1, 300),
    ],
)
def test_a_lasting_failure_ends_after_enough_attempts_or_time(patience, attempt_s, ends_s):
    def is_used_up(second):
        return patience.is_used_up(second, int(second / attempt_s), second % attempt_s)

    assert next(filter(is_used_up, range(1000))) == ends_s


# --- which requests are points --------------------------------------------------------------


def test_equal_requests_are_points_of_their_own_up_to_a_limit():
    points = path("BEGIN", *["INSERT"] * 10, "COMMIT")
    assert [(point.occurrence, point.position) for point in points] == [
        (1, 1),
        (1, 2),
        (2, 3),
        (3, 4),
        (1, 12),
    ]
    assert points[-1].description == "COMMIT, the 12th of 12 requests to $DB,"


@pytest.mark.parametrize(
    ("is_repeated", "selected"),
    [(False, [False, False, True, False, False]), (True, [False, False, True, False, True])],
)
def test_the_second_of_two_inserts_fails_again_when_both_are_repeated(is_repeated, selected):
    insert = RequestShape("INSERT", 7)
    point = FaultPoint(target=DATABASE, name="INSERT", digest=7, occurrence=2)
    selector = RequestSelector(point, is_repeated=is_repeated)
    requests = [(RequestShape("PING", 8), b"")] + [(insert, b"first"), (insert, b"second")] * 2
    assert [selector.selects(*request) for request in requests] == selected


def test_later_records_that_may_take_another_path_are_traced_too():
    inputs = [order(number, id=number, kind="sale", items=[0] * number) for number in range(30)]
    inputs[12] = order(12, id=12, kind="refund")
    inputs[13] = order(13, id=13, kind="refund")
    inputs[20] = order(20, id=20, kind="sale", coupon="x")
    inputs[25] = InputText(("other", 1), None, inputs[25].value)
    assert first_of_other_kinds(inputs, range(6, 9)) == [12, 20, 25]


def test_a_point_whose_request_also_comes_without_a_record_is_a_gap():
    [gap] = tracing.describe_gaps(tracing.Trace(ambiguous=["SET to $DB"]))
    assert gap.startswith("the faults at SET to $DB may have missed")
