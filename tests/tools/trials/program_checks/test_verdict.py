"""How the runs of a trial add up to its outcome, and the trials to the verdict."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kcluster.tools.trials.program_checks.decision import Obstacle
from kcluster.tools.trials.program_checks.fault_points import (
    FaultPoint,
    PointFailure,
    PointFault,
    Target,
    TargetKind,
)
from kcluster.tools.trials.program_checks.history import (
    STOPPED,
    Abandoned,
    Exited,
    FaultEnded,
    Histories,
    History,
    Rebalanced,
    Refusal,
    Started,
)
from kcluster.tools.trials.program_checks.results import STATE, FindingKind
from kcluster.tools.trials.program_checks.scenarios import NAMES, Trial
from kcluster.tools.trials.program_checks.verdict import judge
from kcluster.tools.trials.program_checks.waiting import EXITS_MAX
from kcluster.tools.trials.report import Report
from kcluster.wire.bus.monitoring import RefusedRequest
from tests.support.histories import LIBRDKAFKA, ORDERS, Program, copies, summary

OUT = Target(TargetKind.TOPIC, "out")
AUDIT = Target(TargetKind.TOPIC, "audit")
DATABASE = Target(TargetKind.TCP, "$DB")
PRODUCE_FAILS = PointFault(FaultPoint(target=OUT, name="Produce"), PointFailure.ONCE)
COMPLETE = copies(ORDERS)
REPEATED = copies([ORDERS[0], *ORDERS])


def histories_of(program: Program, *runs: History) -> Histories:
    options = program.profile.options
    for history in runs:
        program.add_references_for(history)
    return Histories(options=options, references=program.references, trials=list(runs))


def report_of(program: Program, *runs: History) -> Report:
    return judge(histories_of(program, *runs))


def abandoned(trial: Trial, outcome="not-provoked") -> History:
    return History(trial=trial, abandoned=Abandoned(Obstacle(outcome), "no request came"))


def ending_in_crash_loop(history: History) -> History:
    end_s = history.events[-1].at_s
    crash = [Started(at_s=end_s, cause="restart"), Exited(at_s=end_s, code=1)]
    history.events[-1:-1] = crash * EXITS_MAX
    return history


def with_audit(records):
    return copies(records) | {"audit": copies(records[::2])["out"]}


# --- which runs the verdict needs -----------------------------------------------------------


@pytest.mark.parametrize(
    ("trial", "outcome", "verdict"),
    [
        (Trial("refuse", OUT), "not-provoked", "incomplete"),
        (Trial("refuse", OUT, is_single=True), "not-provoked", "incomplete"),
        (Trial("refuse", OUT, point_fault=PRODUCE_FAILS), "not-provoked", "ok"),
        (Trial("refuse", DATABASE), "not-provoked", "incomplete"),
        (Trial("refuse", DATABASE, is_single=True), "not-provoked", "ok"),
        (Trial("refuse", AUDIT, names_target=True), "not-provoked", "ok"),
        (Trial("refuse", AUDIT, names_target=True), "inconclusive", "incomplete"),
        (Trial("evict", OUT), "not-provoked", "ok"),
    ],
)
def test_only_some_runs_may_show_nothing_without_taking_the_verdict_away(trial, outcome, verdict):
    program = Program(with_audit)
    passed = program.finished(program.all_results)
    assert report_of(program, passed, abandoned(trial, outcome)).verdict == verdict


@pytest.mark.parametrize("clients", [set(), {LIBRDKAFKA, replace(LIBRDKAFKA, acks=1)}])
def test_the_verdict_needs_leader_unless_each_producer_is_seen_to_have_acks_all(clients):
    program = Program()
    program.references[0].clients = clients
    runs = program.finished(COMPLETE), abandoned(Trial("leader", OUT))
    assert report_of(program, *runs).verdict == "incomplete"


@pytest.mark.parametrize(("scenario", "verdict"), [("garbage", "ok"), ("refuse", "incomplete")])
def test_a_crash_loop_leaves_a_verdict_only_if_a_malformed_record_causes_it(scenario, verdict):
    program = Program()
    crashed = ending_in_crash_loop(program.finished(COMPLETE, scenario=scenario))
    assert report_of(program, crashed).verdict == verdict


# --- the worst run of a trial ---------------------------------------------------------------


def test_a_failing_finding_is_not_hidden_by_another_run_of_its_trial():
    program = Program(options={"failing_kinds": frozenset({FindingKind.DUPLICATES})})
    repeated_and_stale = program.finished(copies([*ORDERS, ORDERS[0]]))
    reordered = program.finished(copies(ORDERS[::-1]))
    assert report_of(program, reordered, repeated_and_stale).verdict == "broken"


def test_the_run_with_a_loss_is_the_one_that_is_reported():
    program = Program(options={"failing_kinds": frozenset(FindingKind)})
    lost_and_repeated = program.finished(copies([ORDERS[1], *ORDERS[1:]]))
    [trial] = report_of(program, program.finished(REPEATED), lost_and_repeated).trials
    assert summary(trial) == {"lost", "duplicates"}


def test_a_warning_does_not_make_up_for_a_run_that_was_not_triggered():
    program = Program()
    warned = program.finished(REPEATED)
    assert report_of(program, warned, abandoned(warned.trial)).verdict == "incomplete"


def test_a_point_that_shows_no_loss_counts_only_for_its_findings():
    program = Program(options={"last_value": ["out"]})
    point = program.finished(COMPLETE, point_fault=PRODUCE_FAILS)
    point.events.insert(0, Rebalanced(at_s=0, exit_printed=["revoked"]))
    passed = program.finished(COMPLETE)
    report = report_of(program, passed, point)
    assert (report.verdict, summary(report.trials[0])) == ("ok", {"rebalance-exit"})
    assert report_of(program, point, abandoned(passed.trial)).verdict == "incomplete"


def test_a_warning_at_a_point_does_not_make_up_for_a_commit_that_was_refused_there():
    program = Program()
    point = program.finished(REPEATED, point_fault=PRODUCE_FAILS)
    passed = program.finished(COMPLETE)
    assert report_of(program, passed, point).verdict == "ok"

    refused_commit = RefusedRequest(
        client_id="app", api="OffsetCommit", version=1, error="", topic="", description="commit v1"
    )
    point.refused_requests = {refused_commit}
    assert report_of(program, passed, point).verdict == "incomplete"


def test_a_trial_has_not_passed_if_a_loss_elsewhere_has_cut_off_its_fault_points():
    program = Program()
    passed = program.finished(COMPLETE, scenario="refuse")
    cut_off = History(trial=replace(passed.trial, point_fault=PRODUCE_FAILS), abandoned=STOPPED)
    lost = program.finished(program.without(7))
    trial, _ = report_of(program, passed, cut_off, lost).trials
    assert (trial.outcome, trial.reason) == ("not-provoked", STOPPED.text)

    warned = program.finished(REPEATED, scenario="refuse")
    trial, _ = report_of(program, warned, cut_off, lost).trials
    assert summary(trial) == {"duplicates"}
    assert report_of(program, passed, cut_off).verdict == "incomplete"


# --- what the report says is covered --------------------------------------------------------


def test_a_target_is_covered_only_by_compared_trials_that_have_made_it_fail():
    def passed(scenario, target):
        history = program.finished(program.all_results)
        history.trial = Trial(scenario, target, names_target=True)
        return history

    program = Program(lambda records: with_audit(records) | {STATE: copies(records)["out"]})
    program.references[0].dependencies = [DATABASE]
    report = report_of(
        program,
        passed("hold-one", OUT),
        passed("hold-one", Target(TargetKind.COMMITS, STATE)),
        passed("lost-answer", DATABASE),
        passed("lost-answer", AUDIT),
        ending_in_crash_loop(passed("refuse", AUDIT)),
        abandoned(Trial("leader", AUDIT)),
    )
    failed_in = {part.name: part.failed_in for part in (*report.outputs, *report.dependencies)}
    assert failed_in == {"out": ["hold-one"], "audit": [], STATE: [], "$DB": ["lost-answer"]}
    assert set(NAMES) - set(report.omitted_trials) == {
        "hold-one",
        "lost-answer",
        "refuse",
        "leader",
    }


def test_a_fault_after_which_nothing_was_compared_does_not_count_as_withstood():
    program = Program()
    crashed = ending_in_crash_loop(program.finished(COMPLETE, point_fault=PRODUCE_FAILS))
    [point] = report_of(program, crashed).points
    assert point.tried == []


def test_the_report_has_the_longest_failure_and_the_longest_that_was_outlasted():
    def refused(refusal):
        history = program.finished(COMPLETE, point_fault=PRODUCE_FAILS)
        history.events.insert(0, FaultEnded(at_s=0, refusal=refusal))
        return history

    program = Program()
    given_up = refused(Refusal(seconds=50, attempt_count=3, is_outlasted=False))
    outlasted = refused(Refusal(seconds=40, attempt_count=20, is_outlasted=True))
    report = report_of(program, given_up, outlasted)
    [point] = report.points
    assert (report.trials[0].outlasted_s, point.seconds, point.attempts) == (40, 50, 20)


def test_the_report_says_why_each_written_topic_is_not_compared():
    program = Program(options={"outputs": ["out"], "lookups": ["customers"]})
    changelog = "changelog__app--in--default"
    program.references[0].written |= {"audit": 1, "customers": 1, changelog: 1}
    passed = program.finished(COMPLETE)
    passed.written = {"dead": 1}
    report = report_of(program, passed)
    assert {topic.name: topic.reason for topic in report.uncompared} == {
        "audit": "left-out",
        changelog: "library",
        "customers": "lookup",
        "dead": "no-reference",
    }
    assert report.uncompared_topics == ["audit"]
