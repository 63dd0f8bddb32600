"""How long a run waits, when it restarts the program, and how it ends."""

from __future__ import annotations

import pytest

from kcluster.tools.trials.program_checks.history import (
    CommitExtent,
    Committed,
    Ended,
    Exited,
    FaultEnded,
    InputGiven,
    Killed,
    NewResults,
    Probed,
    Reading,
    Rebalanced,
    Started,
    Stopped,
    TransactionsEnded,
    TransactionsLeftOpen,
    Worked,
    Written,
)
from kcluster.tools.trials.program_checks.results import STATE, ResultRecord
from kcluster.tools.trials.program_checks.waiting import (
    LATE_S,
    Completeness,
    Pace,
    Progress,
    Status,
    assess,
)
from tests.support.histories import (
    COMMIT_S,
    COUNT,
    ORDERS,
    RUN_S_MAX,
    SETTLE_S,
    TIMEOUT_S,
    At,
    Program,
    copies,
    duration_s,
    finishes,
    forever,
    order,
    summary,
)

NONE, PART, ALL = CommitExtent
PENDING_S = TIMEOUT_S + COMMIT_S
COMPLETE = copies(ORDERS)
REPEATED = copies([*ORDERS, ORDERS[5]])
LACKING = copies(ORDERS[:5] + ORDERS[6:])
FED = {"is_fed": True}


def balances(records):
    """One row for each key, whose number moves in both directions."""
    totals = {}
    for record in records:
        number = record.line[1]
        amount = (7 + number) * (1 if number // 4 % 2 else -1)
        totals[record.key] = totals.get(record.key, 0) + amount
    return {STATE: [ResultRecord.from_value(f"{key}|{total}") for key, total in totals.items()]}


def counts(records):
    keys = [record.key for record in records]
    return {STATE: [ResultRecord.from_value(f"{key}|{keys.count(key)}") for key in set(keys)]}


def about(seconds: float):
    return pytest.approx(seconds, abs=3)


# --- complete results get --settle ----------------------------------------------------------


@pytest.mark.parametrize("settle_s", [2, 12, 200])
def test_complete_results_get_the_time_of_settle(settle_s):
    program = Program(options={"settle_s": settle_s})
    history = program.history(finishes(COMPLETE))
    assert duration_s(history) == 1 + settle_s
    assert summary(program.check(history)) == set()


@pytest.mark.parametrize(("settle_s", "kinds"), [(12, {"duplicates"}), (2, set())])
def test_an_outbox_that_repeats_a_write_within_settle_has_duplicates(settle_s, kinds):
    lifetime = [*finishes(COMPLETE), At(6, results=copies([*ORDERS, ORDERS[-1]]))]
    assert (
        Program(options={"settle_s": settle_s}).outcome(lifetime, scenario="lost-answer") == kinds
    )


def test_a_change_of_the_state_begins_settle_anew():
    program = Program(counts, options={"settle_s": 12})
    lifetime = [
        *finishes(program.all_results),
        At(10, results=counts([*ORDERS, ORDERS[0]])),
        At(20, results=counts([*ORDERS, *ORDERS[:2]])),
    ]
    [finding] = program.check(program.history(lifetime)).findings
    assert (finding.kind, finding.count) == ("wrong-totals", 2)


def test_a_program_that_never_stops_writing_is_stuck():
    lifetime = [At(0, commits=ALL), *(At(second, results=REPEATED) for second in range(200))]
    assert "stuck" in Program().outcome(*forever(lifetime))


# --- pending input gets --timeout plus the commit interval ----------------------------------


@pytest.mark.parametrize("has_later_input", [True, False])
@pytest.mark.parametrize("first_commit", [None, PART])
def test_a_program_that_pauses_in_first_commit_is_not_compared_while_it_works(
    first_commit, has_later_input
):
    program = Program(balances)
    lifetime = [At(1, commits=first_commit, results=balances(ORDERS[:10]))]
    lifetime += finishes(program.all_results, seconds=PENDING_S - 1)
    history = program.history(lifetime, scenario="first-commit", has_later_input=has_later_input)
    assert (summary(program.check(history)), history.events_of(Stopped)) == (set(), [])


@pytest.mark.parametrize("is_single", [True, False])
def test_a_program_may_wait_for_a_lock_as_long_as_the_timeout(is_single):
    assert Program().outcome(finishes(COMPLETE, PENDING_S - 1), is_single=is_single) == set()


def test_a_program_that_commits_too_late_is_restarted_and_called_stuck():
    program = Program()
    history = program.history(finishes(COMPLETE, PENDING_S + 1), finishes(COMPLETE))
    [stop] = history.events_of(Stopped)
    assert (stop.is_stalled, duration_s(history)) == (True, about(PENDING_S + 1 + SETTLE_S))
    assert summary(program.check(history)) == {"stuck"}


def test_a_program_that_stays_stuck_is_not_compared():
    program = Program()
    history = program.history()
    assert duration_s(history) == about(2 * PENDING_S)
    assert summary(program.check(history)) == {"stuck", "not compared"}


def test_a_program_that_was_stuck_and_then_drops_a_record_has_both_findings():
    assert Program().outcome([], finishes(LACKING)) == {"stuck", "lost"}


def test_each_commit_gives_the_program_the_timeout_again():
    lifetime = [At(70, commits=NONE), At(140, commits=PART), *finishes(COMPLETE, 210)]
    assert Program().outcome(lifetime) == set()


def test_each_new_result_gives_the_program_the_timeout_again():
    lifetime = [At(70 * (step + 1), results=copies(ORDERS[: 10 + step])) for step in range(3)]
    assert Program().outcome(lifetime + finishes(COMPLETE, 280)) == set()


def test_repeated_results_do_not_keep_a_stuck_program_alive():
    lifetime = [At(10 * step, results=copies(ORDERS[:5] * step)) for step in range(1, 50)]
    assert duration_s(Program().history(*forever(lifetime))) < 3 * PENDING_S


def test_complete_results_without_a_commit_are_no_success():
    lifetime = [At(1, results=COMPLETE)]
    assert Program().outcome(lifetime, finishes(COMPLETE)) == {"stuck"}


# --- programs that do not commit all their input --------------------------------------------


@pytest.mark.parametrize("is_single", [True, False])
def test_a_program_that_never_commits_its_last_record_costs_no_timeout(is_single):
    program = Program(commits=PART)
    lifetime = [At(1, commits=NONE if is_single else PART, results=COMPLETE)]
    history = program.history(lifetime, is_single=is_single)
    assert duration_s(history) == about(1 + COMMIT_S + SETTLE_S)
    assert summary(program.check(history)) == set()


def test_a_last_record_that_only_this_run_leaves_uncommitted_is_no_finding():
    program = Program()
    history = program.history([At(1, commits=PART, results=COMPLETE)])
    assert (summary(program.check(history)), duration_s(history)) == (set(), about(PENDING_S))


@pytest.mark.parametrize(
    ("has_later_input", "kinds"), [(True, {"lost"}), (False, {"stuck", "not compared"})]
)
def test_only_a_commit_of_later_input_shows_that_a_record_was_passed_over(has_later_input, kinds):
    lifetime = [At(1, commits=PART, results=LACKING)]
    assert Program(commits=PART).outcome(lifetime, has_later_input=has_later_input) == kinds


@pytest.mark.parametrize("commits", [NONE, PART])
def test_results_of_uncommitted_input_get_the_timeout(commits):
    lifetime = [At(1, commits=commits or None, results=LACKING), At(TIMEOUT_S, results=COMPLETE)]
    assert Program(commits=commits).outcome(lifetime) == set()


def test_a_program_that_commits_nothing_has_lost_what_two_timeouts_do_not_bring():
    program = Program(commits=NONE)
    history = program.history([At(1, results=LACKING)])
    assert duration_s(history) == about(2 * program.profile.pace.pending_s)
    assert summary(program.check(history)) == {"lost"}


@pytest.mark.parametrize(
    ("has_later_input", "kinds"), [(False, {"lost"}), (True, {"stuck", "not compared"})]
)
def test_a_program_that_begins_at_the_end_has_nothing_to_commit(has_later_input, kinds):
    assert Program().outcome(scenario="first-commit", has_later_input=has_later_input) == kinds


def test_a_fed_program_may_take_the_timeout_to_restart():
    lifetimes = finishes(LACKING), [At(TIMEOUT_S, results=COMPLETE)]
    assert Program(options=FED).outcome(*lifetimes) == {"stuck"}


def test_rejected_input_does_not_cost_a_fed_program_the_timeout():
    program = Program(options=FED)
    history = program.history(finishes(LACKING), rejected=[("in", 5)])
    assert (summary(program.check(history)), duration_s(history)) == (set(), about(2 * LATE_S))


def test_a_fed_program_that_takes_no_more_input_is_not_compared():
    assert Program(options=FED).outcome(scenario="first-commit", has_later_input=False) == {
        "stuck",
        "not compared",
    }


# --- missing results get 30 s or --settle, and one restart ----------------------------------


@pytest.mark.parametrize(("settle_s", "late_s"), [(2, LATE_S), (45, 45)])
def test_missing_results_get_30_s_or_settle_and_one_restart(settle_s, late_s):
    program = Program(options={"settle_s": settle_s})
    assert program.outcome([*finishes(LACKING), At(late_s, results=COMPLETE)]) == set()
    assert program.outcome(finishes(LACKING), [At(late_s - 1, results=COMPLETE)]) == {"stuck"}
    history = program.history(finishes(LACKING))
    assert (summary(program.check(history)), duration_s(history)) == ({"lost"}, about(2 * late_s))
    assert [stop.is_stalled for stop in history.events_of(Stopped)] == [False]


def test_a_total_that_is_ahead_is_not_waited_for():
    program = Program(counts)
    history = program.history(finishes(counts([*ORDERS, ORDERS[0]])), scenario="no-commit")
    assert summary(program.check(history)) == {"wrong-totals"}
    assert duration_s(history) < LATE_S


def test_a_balance_that_is_not_right_yet_is_waited_for():
    program = Program(balances)
    lifetime = [*finishes(balances(ORDERS[:-1])), At(LATE_S, results=program.all_results)]
    assert program.outcome(lifetime, scenario="no-commit") == set()


def test_a_history_that_ends_too_early_proves_nothing():
    program = Program()
    for results in (COMPLETE, LACKING):
        history = program.history(finishes(results))
        commit = history.events_of(Committed)[-1]
        history.events[history.events.index(commit) + 1 :] = [Ended(at_s=commit.at_s + 1)]
        assert summary(program.check(history)) == {"inconclusive"}


def test_results_behind_an_open_transaction_get_the_timeout_and_no_finding():
    lifetime = [*finishes(LACKING), At(TIMEOUT_S, ends_transactions=True), At(80, results=COMPLETE)]
    assert Program().outcome(lifetime, further_events=[(TransactionsLeftOpen, {})]) == set()


def test_a_running_program_is_not_stuck_while_its_abandoned_transaction_hides_results():
    abandons = [At(0, opens_transaction=True), *finishes(LACKING)]
    times_out = At(70, ends_transactions=True, results=COMPLETE)
    assert Program().outcome([*abandons, times_out]) == set()


def test_a_program_that_always_has_an_open_transaction_still_gets_its_verdict():
    transactions = [
        At(seconds, ends_transactions=True, opens_transaction=True)
        for seconds in range(2, RUN_S_MAX, 10)
    ]
    assert Program().outcome([*finishes(LACKING), *transactions]) == {"lost"}


# --- exits ----------------------------------------------------------------------------------


def test_a_program_is_restarted_until_it_has_exited_three_times():
    program = Program()
    crash = [At(1, exits=1, prints="no license")]
    report = program.check(program.history(crash, crash, finishes(COMPLETE)))
    assert (summary(report), report.exits) == (set(), 2)
    report = program.check(program.history(crash, crash, crash, finishes(COMPLETE)))
    assert (summary(report), report.exits) == ({"crash-loop", "not compared"}, 3)
    assert report.findings[0].examples == ["no license"]


def test_an_exit_is_a_finding_only_after_a_second_instance_has_joined():
    program = Program()
    lifetimes = [At(1, exits=1, prints="revoked")], finishes(COMPLETE)
    assert program.outcome(*lifetimes, scenario="deploy") == set()
    for history in (
        program.history(*lifetimes, further_events=[(Rebalanced, {})]),
        program.history(
            finishes(COMPLETE), further_events=[(Rebalanced, {"exit_printed": ["revoked"]})]
        ),
    ):
        [finding] = program.check(history).findings
        assert (finding.kind, finding.examples) == ("rebalance-exit", ["revoked"])
    assert program.outcome(finishes(COMPLETE), further_events=[(Rebalanced, {})]) == set()


# --- without results to compare, as in a reference ------------------------------------------


def status_of(*events, now_s, results=Completeness.UNKNOWN, **pace):
    begin = [Started(at_s=0, cause="first"), InputGiven(at_s=0, lines=[order(COUNT).line])]
    progress = Progress.from_events([*begin, *events])
    return assess(progress, Pace(timeout_s=75, settle_s=2, commit_s=5, **pace), results, now_s)


@pytest.mark.parametrize(
    ("commits", "extent", "ends_s", "status"),
    [
        (ALL, ALL, 2, Status.DONE),
        (ALL, PART, 80, Status.DONE),
        (ALL, NONE, 80, Status.STALLED),
        (PART, PART, 7, Status.DONE),
        (PART, NONE, 7, Status.DONE),
        (NONE, NONE, 7, Status.DONE),
    ],
)
def test_a_reference_waits_for_the_commits_that_the_program_makes(commits, extent, ends_s, status):
    commit = Committed(at_s=0, extent=extent)
    assert status_of(commit, now_s=ends_s - 0.1, commits=commits).is_waiting
    assert status_of(commit, now_s=ends_s, commits=commits) is status


def test_a_program_that_leaves_its_last_record_has_to_commit_something_of_a_larger_portion():
    input_given = InputGiven(at_s=0, lines=[record.line for record in ORDERS])
    assert status_of(input_given, now_s=79, commits=PART) is Status.PENDING
    assert (
        status_of(input_given, Committed(at_s=1, extent=NONE), now_s=8, commits=PART) is Status.DONE
    )


def test_commits_of_the_own_records_of_a_program_do_not_give_it_more_time():
    flip = Committed(at_s=70, extent=NONE, is_new=False)
    assert status_of(flip, now_s=80) is Status.STALLED


def test_a_job_is_done_when_it_has_exited():
    commit = Committed(at_s=1, extent=ALL)
    assert status_of(commit, now_s=50, is_job=True) is Status.PENDING
    assert status_of(commit, now_s=81, is_job=True) is Status.STALLED
    end = [commit, Written(at_s=1), Exited(at_s=1, code=0, is_orderly=True)]
    assert status_of(*end, now_s=1, is_job=True) is Status.DONE


@pytest.mark.parametrize(
    ("results", "status"),
    [(Completeness.COMPLETE, Status.DONE), (Completeness.EXCUSABLE, Status.DOWN)],
)
def test_a_program_that_writes_its_last_results_at_sigterm_is_not_restarted(results, status):
    events = [Committed(at_s=1, extent=ALL), Stopped(at_s=31, is_stalled=False)]
    assert status_of(*events, now_s=31, results=results) is status


def test_a_program_without_commits_that_does_not_read_again_has_lost_nothing():
    events = [Stopped(at_s=80, is_stalled=False), Started(at_s=80, cause="restart")]
    assert status_of(*events, now_s=160, results=Completeness.MISSING, commits=NONE) is Status.STUCK


# --- the rule at single moments -------------------------------------------------------------

MISSING = Completeness.MISSING
CRASH = Exited(at_s=1, code=1)
RESTART = Started(at_s=1, cause="restart")
STOP = Stopped(at_s=1, is_stalled=False)
FAULT_END = FaultEnded(at_s=1)
LATER_INPUT = InputGiven(at_s=1, lines=[ORDERS[0].line])
FULL_COMMIT = Committed(at_s=1, extent=ALL)


@pytest.mark.parametrize(
    "event",
    [
        Started(at_s=50, cause="restart"),
        Reading(at_s=50),
        InputGiven(at_s=50, lines=[ORDERS[0].line]),
        NewResults(at_s=50),
        TransactionsEnded(at_s=50),
        FaultEnded(at_s=50),
    ],
    ids=lambda event: type(event).__name__,
)
def test_the_timeout_begins_anew_with_each_step(event):
    commit = Committed(at_s=0, extent=NONE)
    assert status_of(commit, event, now_s=129) is Status.PENDING
    assert status_of(commit, event, now_s=130) is Status.STALLED


def test_the_third_exit_is_a_crash_loop():
    assert status_of(CRASH, RESTART, now_s=2) is Status.PENDING
    assert status_of(CRASH, RESTART, CRASH, now_s=2) is Status.DOWN
    assert status_of(CRASH, RESTART, CRASH, RESTART, CRASH, now_s=2) is Status.CRASH_LOOP


@pytest.mark.parametrize("end", [Killed(at_s=1), STOP], ids=["killed", "stopped"])
def test_an_exit_does_not_count_if_kcluster_has_ended_the_program(end):
    assert status_of(CRASH, RESTART, CRASH, end, RESTART, CRASH, now_s=2) is Status.DOWN


def test_a_fed_program_gets_the_timeout_for_missing_results():
    assert status_of(FULL_COMMIT, now_s=80, results=MISSING, is_fed=True) is Status.PENDING


def test_an_open_transaction_is_waited_for_only_while_results_are_missing():
    events = [FULL_COMMIT, TransactionsLeftOpen(at_s=1)]
    assert status_of(*events, now_s=40, results=MISSING) is Status.PENDING
    assert status_of(*events, now_s=40, results=Completeness.COMPLETE) is Status.DONE
    assert status_of(*events, TransactionsEnded(at_s=1), now_s=40, results=MISSING) is (
        Status.OVERDUE
    )


def test_a_partial_commit_with_missing_results_is_a_stall():
    assert status_of(Committed(at_s=1, extent=PART), now_s=100, results=MISSING) is Status.STALLED


def test_a_reference_without_commits_does_not_wait_for_one():
    input_given = InputGiven(at_s=0, lines=[record.line for record in ORDERS])
    assert status_of(input_given, now_s=7, commits=NONE) is Status.DONE


@pytest.mark.parametrize(
    ("events", "status"),
    [
        ([FAULT_END], Status.DONE),
        ([FAULT_END, LATER_INPUT], Status.STALLED),
        ([FULL_COMMIT, LATER_INPUT, FAULT_END], Status.STALLED),
    ],
    ids=["no commit yet", "input after the fault", "an earlier commit"],
)
def test_only_a_program_that_may_have_begun_behind_its_input_need_not_commit(events, status):
    assert status_of(*events, now_s=100, results=Completeness.COMPLETE) is status


@pytest.mark.parametrize(
    ("commits", "events", "status"),
    [
        (NONE, [Reading(at_s=1)], Status.DONE),
        (NONE, [Exited(at_s=1, code=0, is_orderly=True)], Status.DONE),
        (NONE, [], Status.STUCK),
        (PART, [FAULT_END, LATER_INPUT, Committed(at_s=1, extent=PART)], Status.DONE),
        (PART, [FAULT_END, LATER_INPUT], Status.STUCK),
    ],
)
def test_results_are_lost_only_if_the_restarted_program_has_passed_their_input(
    commits, events, status
):
    restarted = [Reading(at_s=0), STOP, RESTART, *events]
    assert status_of(*restarted, now_s=100, results=MISSING, commits=commits) is status


@pytest.mark.parametrize("sign", [Written, Worked])
@pytest.mark.parametrize(
    ("worked_s", "now_s", "status"),
    [
        (50, 124, Status.PENDING),
        (50, 126, Status.STALLED),
        (370, 374, Status.PENDING),
        (370, 380, Status.STALLED),
    ],
)
def test_work_gives_pending_input_more_time_but_not_for_ever(sign, worked_s, now_s, status):
    pace = Pace(timeout_s=75, settle_s=2, work_s=300)
    progress = Progress.from_events([InputGiven(at_s=0, lines=[]), sign(at_s=worked_s)])
    assert assess(progress, pace, Completeness.UNKNOWN, now_s) is status


AFTER_PROBE_S = 1 + PENDING_S + 5
"""Shortly after a program that has written its results at once is probed."""


def test_a_program_that_only_lacks_a_commit_is_done_if_it_commits_further_records():
    program = Program()
    life = [At(1, results=COMPLETE), At(AFTER_PROBE_S, commits=ALL, results=REPEATED)]
    history = program.history(life, may_probe=True)
    assert history.events_of(Probed)
    assert not history.has_failed_probe
    assert summary(program.check(history)) == set()


def test_a_program_that_ignores_further_records_is_stuck():
    program = Program()
    history = program.history([At(1, results=COMPLETE)], may_probe=True)
    assert history.has_failed_probe
    assert summary(program.check(history)) == {"stuck"}


@pytest.mark.parametrize(("results", "scenario"), [(LACKING, "hold-one"), (COMPLETE, "garbage")])
def test_a_program_with_missing_results_or_a_malformed_record_is_not_probed(results, scenario):
    lifetimes = [At(1, results=results)], finishes(COMPLETE)
    history = Program().history(*lifetimes, scenario=scenario, may_probe=True)
    assert history.events_of(Stopped)
    assert not history.events_of(Probed)
