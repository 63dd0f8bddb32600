"""What the runs without faults show of a program."""

from __future__ import annotations

import pytest

from kcluster.errors import Unhealthy
from kcluster.tools.trials.program_checks.fault_points import BREAK, REGISTRY, Target, TargetKind
from kcluster.tools.trials.program_checks.history import (
    CommitExtent,
    Committed,
    History,
    InputGiven,
)
from kcluster.tools.trials.program_checks.options import CheckOptions
from kcluster.tools.trials.program_checks.profile import (
    COMMIT_PROBE_S,
    commit_interval_s,
    is_library_topic,
    may_have_dead_letters,
    result_topics,
)
from kcluster.tools.trials.program_checks.results import STATE, ResultRecord
from tests.support.histories import COMMIT_S, ORDERS, Program, copies, order

STREAMS = "orders-4f1c-StreamThread-1-producer"
DATABASE = Target(TargetKind.TCP, "$DB")
OPTIONS = CheckOptions(inputs=ORDERS, lookups=["customers"], timeout_s=75, settle_s=2)


def rows(records):
    return {STATE: copies(records)["out"]}


@pytest.mark.parametrize(
    ("topic", "client_id", "is_internal"),
    [
        ("orders-totals-changelog", STREAMS, True),
        ("orders-KSTREAM-AGGREGATE-STATE-STORE-0000000002-repartition", STREAMS, True),
        ("orders-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0000000014-topic", STREAMS, True),
        ("orders-totals-changelog", "faust-0.11.3", True),
        ("changelog__orders--in--default", "rdkafka", True),
        ("repartition__orders--in--user", "rdkafka", True),
        ("orders-changelog", "rdkafka", False),
        ("orders-totals-changelog", "rdkafka", False),
        ("orders-changelog", STREAMS, False),
        ("billing-totals-changelog", STREAMS, False),
        ("orders-totals-changelog-copy", STREAMS, False),
    ],
)
def test_a_topic_is_internal_only_if_the_library_of_the_program_names_it_so(
    topic, client_id, is_internal
):
    history = History(groups=["orders"], client_ids={client_id})
    assert is_library_topic(topic, history) is is_internal


@pytest.mark.parametrize(
    ("commits", "commit_s"),
    [
        (CommitExtent.ALL, COMMIT_S),
        (CommitExtent.PART, COMMIT_S),
        (CommitExtent.NONE, COMMIT_PROBE_S),
    ],
)
def test_the_pace_says_how_much_and_how_often_the_program_commits(commits, commit_s):
    pace = Program(commits=commits).profile.pace
    assert (pace.commits, pace.commit_s) == (commits, commit_s)


def test_the_pace_is_that_of_the_slower_reference():
    program = Program()
    program.references[1].events[-2] = Committed(at_s=COMMIT_S + 5, extent=CommitExtent.PART)
    pace = program.profile.pace
    assert (pace.commits, pace.commit_s) == (CommitExtent.PART, 5)


def test_a_program_that_commits_only_after_many_records_is_judged_by_its_results():
    program = Program(commits=CommitExtent.PART)
    events = program.references[0].events
    events.remove(program.references[0].events_of(Committed)[0])
    assert program.profile.pace.commits is CommitExtent.NONE


def test_a_topic_that_the_program_writes_only_at_its_start_is_compared_but_no_target():
    program = Program(lambda records: copies(records) | {"hello": copies(ORDERS * 2)["out"]})
    program.references[0].written_at_start = {"hello": 40}
    profile = program.profile
    assert (profile.output_topics, profile.target_topics) == (["hello", "out"], ["out"])


def test_a_state_alone_gives_no_verdict_if_the_program_commits_nothing():
    with pytest.raises(Unhealthy, match="commits no offsets and writes no topic"):
        _ = Program(rows, commits=CommitExtent.NONE).profile


@pytest.mark.parametrize("dirty_runs", [[1], [0, 1]])
def test_a_database_with_the_rows_of_another_run_gives_no_verdict(dirty_runs):
    program = Program(rows)
    for number in dirty_runs:
        program.references[number].initial_state = program.all_results[STATE]
    with pytest.raises(Unhealthy, match="results of another run"):
        _ = program.profile


def test_a_database_may_have_the_same_rows_before_each_run():
    header = ResultRecord.from_value("id|item")
    program = Program(lambda records: {STATE: [header, *rows(records)[STATE]]})
    for reference in program.references:
        reference.initial_state = [header]
    assert program.profile.covering == set()


@pytest.mark.parametrize(
    ("program", "covering"),
    [
        (Program(), set()),
        (Program(rows), set()),
        (Program(options={"last_value": ["out"]}), {"out"}),
        (Program(inputs=[order(number, paid=True) for number in range(20)]), {"out"}),
        (
            Program(lambda records: rows(record for record in records if record in ORDERS[::2])),
            {STATE},
        ),
    ],
    ids=["records", "rows", "last values", "equal results", "fewer rows than records"],
)
def test_the_profile_knows_where_one_record_can_hide_the_loss_of_another(program, covering):
    assert program.profile.covering == covering


def test_a_row_that_is_updated_can_hide_a_loss_although_each_record_has_a_row():
    def shares(records):
        """Each record updates all rows, and writes one result to a topic."""
        ids = [record.line[1] for record in records]
        return {
            STATE: [ResultRecord.from_value(f"{id_}|{len(ids)}") for id_ in ids],
            "out": [ResultRecord.from_value(f"{id_}|added") for id_ in ids],
        }

    assert Program(shares).profile.covering == {STATE}


def test_few_results_can_hide_a_loss_in_a_topic_only_if_its_last_values_are_compared():
    def one_for_each_key(records):
        return copies(records[:4])

    assert Program(one_for_each_key).profile.covering == set()
    assert Program(one_for_each_key, options={"last_value": ["out"]}).profile.covering == {"out"}


def test_a_program_without_commits_is_tested_if_its_database_is_a_dependency():
    program = Program(rows, commits=CommitExtent.NONE)
    program.references[0].dependencies = [DATABASE]
    assert program.profile.dependencies_with_points == [DATABASE]


def test_an_empty_state_gives_no_verdict_although_a_sink_has_results():
    program = Program(lambda records: {STATE: [], "$API": copies(records)["out"]})
    program.references[0].written = {}
    with pytest.raises(Unhealthy, match="no results in the state"):
        _ = program.profile


# --- where the faults are aimed -------------------------------------------------------------


def test_the_registry_and_the_command_of_break_have_no_fault_points():
    program = Program()
    others = [Target(TargetKind.HTTP, REGISTRY), Target(TargetKind.COMMANDS, BREAK)]
    program.references[0].dependencies = [DATABASE, *others]
    assert program.profile.dependencies_with_points == [DATABASE]


@pytest.mark.parametrize(
    ("names", "target"),
    [
        ([STATE, "out", "welcome"], Target(TargetKind.TOPIC, "out")),
        ([STATE, "welcome"], Target(TargetKind.COMMITS, STATE)),
        (["welcome"], Target(TargetKind.COMMITS, "welcome")),
    ],
)
def test_the_main_target_is_an_output_that_the_input_changes_if_there_is_one(names, target):
    program = Program(lambda records: dict.fromkeys(names, copies(records)["out"]))
    program.references[0].written_at_start = {"welcome": len(ORDERS)}
    assert program.profile.main_target == target


def test_a_fault_is_aimed_at_the_partition_with_the_most_results():
    def skewed(records):
        results = [
            ResultRecord.parse(min(record.line[1], 1), None, record.value, {}) for record in records
        ]
        return {"out": results}

    assert Program(skewed).profile.busiest_partition("out") == ("out", 1)


def test_results_differ_if_they_do_in_any_of_the_named_outputs_and_only_then():
    program = Program(lambda records: copies(records) | rows(records))
    results = copies(ORDERS) | rows(ORDERS[1:])
    profile = program.profile
    assert profile.differs(results, {"out", STATE})
    assert not profile.differs(results, {"out"})


@pytest.mark.parametrize(
    ("later_commits", "is_job", "interval_s"),
    [
        ([(2, False), (31, True)], False, 30),
        ([], False, COMMIT_PROBE_S),
        ([], True, 0),
    ],
    ids=["a commit of its own records", "no further commit", "a job"],
)
def test_the_commit_interval_ends_with_the_next_commit_of_input(later_commits, is_job, interval_s):
    events = [Committed(at_s=1, extent=CommitExtent.ALL), InputGiven(at_s=1, lines=[])]
    events += [
        Committed(at_s=at_s, extent=CommitExtent.PART, is_new=is_new)
        for at_s, is_new in later_commits
    ]
    assert commit_interval_s(OPTIONS, History(events=events, is_job=is_job)) == interval_s


# --- which topics have results, and which dead letters --------------------------------------


def test_lookups_and_the_topics_of_a_library_have_no_results():
    topics = ["out", "customers", "orders-totals-changelog"]
    history = History(
        written=dict.fromkeys(topics, 1), groups=["orders"], client_ids={STREAMS, "admin"}
    )
    assert result_topics(OPTIONS, history) == ["out"]
    assert is_library_topic("changelog__orders--in--default", History(groups=["orders"]))


@pytest.mark.parametrize(
    ("topic", "written", "outputs", "may_have"),
    [
        ("dead", {"dead": 9, "out": 11}, [], True),
        ("dead", {"dead": 9}, [STATE], True),
        ("dead", {"dead": 10, "out": 10}, [], False),
        ("out", {"out": 9}, ["out"], False),
        ("in", {"in": 9, "out": 20}, [], False),
    ],
    ids=["beside a topic", "beside a state", "half of the input", "the only output", "the input"],
)
def test_only_a_small_topic_beside_other_results_may_have_dead_letters(
    topic, written, outputs, may_have
):
    reference = History(written=written, results={name: [] for name in outputs})
    assert may_have_dead_letters(topic, reference, OPTIONS) is may_have


def test_a_topic_has_dead_letters_without_faults_only_if_each_record_names_its_input():
    letters = copies(ORDERS[:1])["out"]
    program = Program()
    program.references[0].dead_letters = {
        "dead": letters,
        "alarms": [*letters, ResultRecord.from_value("the stock is low")],
        "empty": [],
    }
    assert program.profile.usual_letters == {"dead": {ORDERS[0].line}}
