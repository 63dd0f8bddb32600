"""The cause of a finding fits the scenario, and does not contradict the history."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kcluster.tools.trials.program_checks import causes
from kcluster.tools.trials.program_checks.diagnosis import has_manual_commits
from kcluster.tools.trials.program_checks.fault_points import (
    COORDINATORS,
    FaultPoint,
    PointFailure,
    PointFault,
)
from kcluster.tools.trials.program_checks.history import (
    CommitExtent,
    Committed,
    FaultBegan,
    Histories,
    History,
    Killed,
)
from kcluster.tools.trials.program_checks.results import STATE
from kcluster.tools.trials.program_checks.scenarios import Trial
from tests.support.histories import LIBRDKAFKA, ORDERS, At, Program, copies, finishes

REORDERED = copies([ORDERS[4], *ORDERS[:4], *ORDERS[5:]])
LACKING = copies(ORDERS[1:])


def repeated(count):
    return copies([*ORDERS[:count], *ORDERS])


def program_with(process=copies, options=None, **settings):
    program = Program(process, options=options or {})
    program.references[0].clients = {replace(LIBRDKAFKA, **settings)}
    return program


def finding_of(program, results, **arguments):
    [finding] = program.check(program.history(finishes(results), **arguments)).findings
    return finding


def has_cause(finding, cause):
    return finding.cause.partition("; ")[0] == cause.text


@pytest.mark.parametrize(
    ("scenario", "results", "has_committed", "cause"),
    [
        ("no-commit", copies(ORDERS[:-2]), False, causes.SKIPS_WITH_REPEATED),
        ("evict", copies(ORDERS[:-2]), False, causes.SKIPS_WITH_REPEATED),
        ("no-commit", copies(ORDERS[:-2]), True, causes.EARLY_COMMIT),
        ("no-commit", LACKING, False, causes.EARLY_COMMIT),
    ],
)
def test_a_commit_is_blamed_only_if_one_can_have_been_too_early(
    scenario, results, has_committed, cause
):
    arguments = {"scenario": scenario, "is_killed_after_commit": has_committed}
    assert has_cause(finding_of(Program(), results, **arguments), cause)


@pytest.mark.parametrize(
    ("scenario", "is_idempotent", "cause"),
    [
        ("overtake", False, causes.NO_IDEMPOTENCE),
        ("overtake", True, causes.OUT_OF_TURN),
        ("refuse", False, causes.OUT_OF_TURN),
    ],
)
def test_idempotence_is_the_cure_of_a_wrong_order_only_where_the_producer_retries(
    scenario, is_idempotent, cause
):
    program = program_with(is_idempotent=is_idempotent)
    assert has_cause(finding_of(program, REORDERED, scenario=scenario), cause)


@pytest.mark.parametrize(
    ("scenario", "acks", "is_fed", "cause"),
    [
        ("hold-one", 1, False, causes.EARLY_COMMIT),
        ("hold-one", 0, False, causes.WEAK_ACKS),
        ("hold-one", -1, True, causes.EARLY_ANSWER),
        ("leader", 1, False, causes.WEAK_ACKS),
        ("refuse", -1, False, causes.IGNORED_ERROR),
        ("first-commit", 0, False, causes.LATEST),
    ],
)
def test_a_loss_has_the_cause_that_its_scenario_shows(scenario, acks, is_fed, cause):
    program = program_with(options={"is_fed": is_fed}, acks=acks)
    assert has_cause(finding_of(program, LACKING, scenario=scenario), cause)


@pytest.mark.parametrize(
    ("api", "cause"),
    [("OffsetCommit", causes.OUTSIDE), ("TxnOffsetCommit", causes.PARTLY_OUTSIDE)],
)
def test_the_offsets_are_outside_the_transaction_only_if_the_brokers_saw_none_inside(api, cause):
    program = program_with(is_transactional=True)
    program.references[0].served_requests = {("app", api)}
    assert has_cause(finding_of(program, repeated(1)), cause)


@pytest.mark.parametrize("scenario", ["hold-one", "refuse", "deploy"])
def test_a_loss_in_transactions_is_not_told_to_commit_with_the_consumer(scenario):
    finding = finding_of(program_with(is_transactional=True), LACKING, scenario=scenario)
    assert has_cause(finding, causes.COMMIT_WITHOUT_TRANSACTION)
    assert "commit only with send_offsets_to_transaction()" in finding.cure


@pytest.mark.parametrize(
    ("api", "cause"),
    [("OffsetCommit", causes.COMMIT_WITHOUT_TRANSACTION), ("Fetch", causes.UNFINISHED_TRANSACTION)],
)
def test_a_loss_before_the_end_of_a_transaction_depends_on_where_the_position_is_kept(api, cause):
    program = program_with(is_transactional=True)
    program.references[0].served_requests = {("app", api)}
    history = program.history(finishes(LACKING))
    point = FaultPoint(target=COORDINATORS, name="EndTxn")
    history.trial = replace(history.trial, point_fault=PointFault(point, PointFailure.KILL_BEFORE))
    [finding] = program.check(history).findings
    assert has_cause(finding, cause)


@pytest.mark.parametrize("is_fed", [False, True])
def test_a_consumer_that_writes_with_acks_0_is_also_told_when_to_commit(is_fed):
    program = program_with(options={"is_fed": is_fed}, library="kafka-go", acks=0)
    cure = finding_of(program, LACKING).cure
    assert "RequireAll" in cure
    assert ("FetchMessage" in cure) == (not is_fed)


def test_a_trial_without_the_signs_of_the_first_run_names_its_producer_once():
    program = program_with(library="", software="", acks=0)
    program.references[0].signs = {"kafka-go": ""}
    history = program.history(finishes(LACKING))
    history.clients = program.references[0].clients
    [finding] = program.check(history).findings
    assert finding.cause.split("; ")[1:] == ["kafka-go writes with acks=0, without idempotence"]
    assert "RequireAll" in finding.cure


@pytest.mark.parametrize(("count", "cause"), [(1, causes.WRITTEN_AT_START), (2, causes.OUTSIDE)])
def test_a_record_that_the_program_writes_to_its_input_at_each_start_explains_one_result(
    count, cause
):
    program = program_with(is_transactional=True)
    program.references[0].written_at_start = {"in": 1}
    assert has_cause(finding_of(program, repeated(count)), cause)


@pytest.mark.parametrize(
    ("was_committed", "cause"), [(True, causes.WRITTEN_AGAIN), (False, causes.REPLAY)]
)
def test_duplicates_of_committed_input_are_not_called_a_replay(was_committed, cause):
    finding = finding_of(Program(), repeated(1), is_killed_after_commit=was_committed)
    assert has_cause(finding, cause)


@pytest.mark.parametrize("commits", [CommitExtent.NONE, CommitExtent.ALL])
def test_only_a_program_without_commits_is_told_that_it_has_none(commits):
    program = Program(commits=commits)
    has_none = commits is CommitExtent.NONE
    lifetime = [At(1, results=repeated(1))] if has_none else finishes(repeated(1))
    [finding] = program.check(program.history(lifetime)).findings
    assert ("commits no offsets" in finding.cure) is has_none


def test_a_repeated_row_is_not_mended_by_a_transaction_of_kafka():
    program = Program(lambda records: {STATE: copies(records)["out"]})
    finding = finding_of(program, {STATE: repeated(1)["out"]})
    assert finding.cure == causes.REPLAY_TO_STATE.fix_for([])


@pytest.mark.parametrize(
    ("scenario", "results"),
    [("hold-one", LACKING), ("refuse", LACKING), ("no-commit", repeated(1))],
)
def test_a_share_group_is_told_nothing_of_offsets_and_commits(scenario, results):
    program = Program()
    program.references[0].is_share_group = True
    finding = finding_of(program, results, scenario=scenario)
    text = f"{finding.cause} {finding.cure}"
    assert "acknowledg" in text
    assert "offset" not in text
    assert "commit" not in text


@pytest.mark.parametrize(
    ("library", "commit_s", "delay_s", "is_manual"),
    [
        ("librdkafka", 5, 0.3, False),
        ("librdkafka", 0.5, 0.3, False),
        ("librdkafka", 0.3, 0.3, True),
        ("librdkafka", 0.3, 3, False),
        ("librdkafka", 5, None, True),
        ("Java", 5, None, False),
    ],
)
def test_commits_are_manual_if_they_come_at_once_or_wait_for_a_write(
    library, commit_s, delay_s, is_manual
):
    program = program_with(library=library)
    profile = program.profile
    profile = replace(profile, pace=replace(profile.pace, commit_s=commit_s))
    hold_one = History(trial=Trial("hold-one", profile.main_target))
    commits = [Committed(at_s=1 + delay_s, extent=CommitExtent.PART)] if delay_s else []
    hold_one.events = [FaultBegan(at_s=1), *commits, Killed(at_s=9)]
    histories = Histories(options=profile.options, trials=[hold_one])
    assert has_manual_commits(histories, profile) is is_manual
