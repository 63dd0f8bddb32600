"""What the runs without faults show of a program."""

from __future__ import annotations

import pytest

from kcluster.errors import Unhealthy
from kcluster.tools.trials.checker.history import CommitExtent, Committed, History
from kcluster.tools.trials.checker.profile import COMMIT_PROBE_S, is_library_topic
from kcluster.tools.trials.checker.results import STATE, ResultRecord
from tests.support.histories import COMMIT_S, ORDERS, Program, copies, order

STREAMS = "orders-4f1c-StreamThread-1-producer"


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
