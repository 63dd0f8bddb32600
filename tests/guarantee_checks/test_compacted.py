"""Each check of compacted logs fails for the error that it has to find."""

from __future__ import annotations

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.guarantee_checks.anomalies import find_anomalies
from kcluster.guarantee_checks.compacted import CommittedRecords
from kcluster.guarantee_checks.history import OK, ClientHistory, SentRecord
from kcluster.guarantee_checks.observations import InvariantViolated, ObservedBatch, ObservedRecord

TP = TopicPartition("t", 0)


def record(offset: int, key: bytes, *, is_tombstone: bool = False) -> ObservedRecord:
    return ObservedRecord(offset, key, offset + 100, is_tombstone)


def batch(
    *records: ObservedRecord, base: int = -1, last: int = -1, epoch: int = 0
) -> ObservedBatch:
    base = records[0].offset if base < 0 else base
    last = records[-1].offset if last < 0 else last
    return ObservedBatch(
        base_offset=base, last_offset=last, leader_epoch=epoch, digest=0, records=records
    )


A0 = record(0, b"a")
B1 = record(1, b"b")
A2 = record(2, b"a")
B3 = record(3, b"b", is_tombstone=True)


@pytest.fixture
def committed() -> CommittedRecords:
    committed = CommittedRecords()
    committed.add_committed(batch(A0, B1))
    committed.add_committed(batch(A2, B3, epoch=2))
    return committed


def match(committed: CommittedRecords, observed: ObservedBatch, start: int = 0) -> None:
    committed.compare_batch(observed, start, 3, "LogMatching", "here")


def test_only_records_with_a_newer_record_of_their_key_may_be_missing(
    committed: CommittedRecords,
) -> None:
    match(committed, batch(base=0, last=1))
    match(committed, batch(A2, base=2, last=3, epoch=2), 2)
    match(committed, batch(A2, B3, epoch=2), 2)
    with pytest.raises(InvariantViolated):
        match(committed, batch(B3, base=2, last=3, epoch=2), 2)


def test_records_and_epochs_are_those_that_were_committed(committed: CommittedRecords) -> None:
    with pytest.raises(InvariantViolated):
        match(committed, batch(record(0, b"z"), base=0, last=1))
    with pytest.raises(InvariantViolated):
        match(committed, batch(base=0, last=1, epoch=1))
    with pytest.raises(InvariantViolated):
        match(committed, batch(base=0, last=3), 0)
    with pytest.raises(InvariantViolated):
        match(committed, batch(B1), 0)


def test_a_batch_is_committed_with_all_its_records() -> None:
    with pytest.raises(InvariantViolated):
        CommittedRecords().add_committed(batch(A0, base=0, last=1))


def test_a_replica_keeps_the_last_value_of_each_key(committed: CommittedRecords) -> None:
    committed.check_last_values([A2, B3], "here")
    committed.check_last_values([A0, A2], "here")
    with pytest.raises(InvariantViolated):
        committed.check_last_values([B1, A2], "here")
    with pytest.raises(InvariantViolated):
        committed.check_last_values([A0, B3], "here")


def test_a_missing_record_is_lost_only_without_a_later_one_of_its_key() -> None:
    history = ClientHistory(compacted={TP: {0: b"a", 1: b"b", 2: b"a"}})
    for offset, key in enumerate((b"a", b"b", b"a")):
        sent = SentRecord(producer="p", tp=TP, value=b"%d" % offset, acks=-1, key=key)
        history.sends.append(sent)
        sent.outcome = OK
        sent.offset = offset
    history.logs[TP] = {1: [(1, b"1"), (2, b"2")], 2: [(0, b"0"), (1, b"1"), (2, b"2")]}
    history.record_poll("c", TP, [(1, b"1")])
    history.record_poll("c", TP, [(2, b"2")])
    assert not find_anomalies(history)
    history.logs[TP][1] = [(2, b"2")]
    assert find_anomalies(history).counts == {"lost-write": 1}
    history.record_poll("d", TP, [(0, b"0"), (2, b"2")])
    assert find_anomalies(history).counts == {"lost-write": 1, "poll-skip": 1}
