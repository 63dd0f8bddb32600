"""Each anomaly is found in a history that contains it, and none in a correct history."""

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.guarantee_checks.anomalies import find_anomalies
from kcluster.guarantee_checks.history import FAIL, OK, UNKNOWN, ClientHistory, SentRecord

TP = TopicPartition("orders", 0)


def good():
    history = ClientHistory()
    for index, value in enumerate([b"a", b"b", b"c"]):
        sent = SentRecord(producer="p", tp=TP, value=value, acks=-1)
        history.sends.append(sent)
        sent.outcome = OK
        sent.offset = index
    log = [(0, b"a"), (1, b"b"), (2, b"c")]
    history.logs[TP] = {1: list(log), 2: list(log)}
    history.record_poll("c", TP, log)
    return history


def test_a_correct_history_has_no_anomalies():
    assert not find_anomalies(good())


def test_a_record_with_an_unknown_outcome_may_be_in_the_log_or_not():
    history = good()
    history.sends.append(SentRecord(producer="p", tp=TP, value=b"d", acks=-1, outcome=UNKNOWN))
    assert not find_anomalies(history)
    for log in history.logs[TP].values():
        log.append((3, b"d"))
    assert not find_anomalies(history)


def lose(history):
    del history.logs[TP][2][2]


def repeat(history):
    for log in history.logs[TP].values():
        log.append((3, b"b"))


def refuse(history):
    history.sends[1].outcome = FAIL


def swap(history):
    for log in history.logs[TP].values():
        log[0] = (0, b"b")
        log[1] = (1, b"a")


def strange(history):
    for log in history.logs[TP].values():
        log.append((3, b"z"))


def go_back(history):
    history.record_poll("c", TP, [(1, b"b")])


def skip(history):
    history.polls.clear()
    history.record_poll("c", TP, [(0, b"a"), (2, b"c")])


@pytest.mark.parametrize(
    ("damage", "name"),
    [
        (lose, "lost-write"),
        (lose, "diverged-logs"),
        (repeat, "duplicate"),
        (refuse, "phantom-write"),
        (swap, "reordering"),
        (swap, "inconsistent-offsets"),
        (strange, "foreign-write"),
        (go_back, "nonmonotonic-poll"),
        (skip, "poll-skip"),
    ],
)
def test_an_anomaly_is_found_by_its_name(damage, name):
    history = good()
    damage(history)
    assert name in find_anomalies(history).counts


def test_a_group_may_skip_records_below_an_attempted_deletion():
    history = good()
    group_partition = ("g", TP)
    history.groups.record_delivery(group_partition, 2)
    commit = history.groups.record_commit(group_partition, "m", 1, 3)
    commit.acknowledged = history.groups.next_logical_time()
    assert set(find_anomalies(history).counts) == {"skipped-record"}
    history.deleted[TP] = 2
    assert not find_anomalies(history)


def store(history, *records):
    """Append (offset, value) pairs to all replicas."""
    for log in history.logs[TP].values():
        log.extend(records)


def test_a_record_must_be_at_the_offset_of_its_acknowledgement():
    history = ClientHistory(logs={TP: {1: [(0, b"a"), (1, b"b")]}})
    history.sends = [
        SentRecord(producer="p", tp=TP, value=b"a", acks=-1),
        SentRecord(producer="q", tp=TP, value=b"b", acks=-1, outcome=OK, offset=0),
    ]
    assert find_anomalies(history).counts == {"inconsistent-offsets": 1}


def test_a_record_in_another_partition_than_it_was_sent_to_is_foreign():
    history = good()
    other_partition = TopicPartition("orders", 1)
    history.sends.append(
        SentRecord(producer="p", tp=other_partition, value=b"d", acks=-1, outcome=OK, offset=0)
    )
    assert not find_anomalies(history)
    store(history, (3, b"d"))
    assert find_anomalies(history).counts == {"foreign-write": 2}  # once for each replica


def test_a_record_of_unknown_outcome_does_not_hide_a_reordering():
    history = ClientHistory(logs={TP: {1: [(0, b"b"), (1, b"c"), (2, b"a")]}})
    history.sends = [
        SentRecord(producer="p", tp=TP, value=b"a", acks=-1, outcome=OK),
        SentRecord(producer="p", tp=TP, value=b"b", acks=-1, outcome=UNKNOWN),
        SentRecord(producer="p", tp=TP, value=b"c", acks=-1, outcome=OK),
    ]
    [example] = find_anomalies(history).examples["reordering"]
    assert "b'c'" in example and "comes before b'a'" in example


@pytest.mark.parametrize(
    "absent",
    [
        SentRecord(producer="p", tp=TP, value=b"d", acks=1, outcome=OK, offset=2),
        SentRecord(producer="p", tp=TP, value=b"d", acks=-1, outcome=FAIL, offset=2),
        SentRecord(
            producer="p", tp=TP, value=b"d", acks=-1, outcome=OK, offset=2, is_tombstone=True
        ),
    ],
    ids=["acks=1", "refused", "tombstone"],
)
def test_the_log_need_not_have_the_value_of_every_send(absent):
    history = good()
    history.sends.append(absent)
    assert not find_anomalies(history)


def test_without_idempotence_records_may_be_repeated_and_reordered():
    history = good()
    for value in (b"d", b"e"):
        history.sends.append(
            SentRecord(producer="q", tp=TP, value=value, acks=-1, is_idempotent=False, outcome=OK)
        )
    store(history, (3, b"e"), (4, b"d"), (5, b"d"))
    assert not find_anomalies(history)


def test_replicas_are_compared_from_the_first_offset_that_was_not_deleted():
    history = ClientHistory(logs={TP: {1: [(0, b"a"), (1, b"b")], 2: [(1, b"b")]}})
    history.sends = [
        SentRecord(producer="p", tp=TP, value=value, acks=-1) for value in (b"a", b"b")
    ]
    history.deleted[TP] = 1
    assert not find_anomalies(history)
    history.logs[TP][2] = []
    assert find_anomalies(history).counts == {"diverged-logs": 1}


def test_a_consumer_must_not_receive_its_last_record_again():
    history = good()
    history.record_poll("c", TP, [(2, b"c")])
    assert find_anomalies(history).counts == {"nonmonotonic-poll": 1}


def test_each_record_that_a_consumer_receives_again_counts():
    history = good()
    history.record_poll("c", TP, [(0, b"a"), (1, b"b")])
    assert find_anomalies(history).counts == {"nonmonotonic-poll": 2}


def test_a_consumer_may_skip_deleted_records_and_offsets_without_a_record():
    history = good()
    history.sends.append(SentRecord(producer="p", tp=TP, value=b"d", acks=-1))
    store(history, (5, b"d"))
    history.deleted[TP] = 2
    history.record_poll("other", TP, [(0, b"a"), (2, b"c"), (5, b"d")])
    assert not find_anomalies(history)
