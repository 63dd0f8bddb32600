"""Anomalies at the first record, after older records, and beside records that have expired."""

from __future__ import annotations

from pathlib import Path

import pytest

from kcluster.tools.chaos.load.consumed_records import ConsumedRecords
from kcluster.tools.chaos.load.record_generator import OTHER, RecordGenerator, pack_record_id
from kcluster.tools.chaos.load.send_outcomes import FAIL, UNKNOWN
from kcluster.tools.chaos.load_checks.records import RecordChecker, ReplicaToCheck
from kcluster.tools.chaos.load_checks.replicas import read_from_files
from tests.support.chaos.logs import GENERATOR, TP, in_order, judged, sent, values, write

BEGIN = 100
"""The log end offset before the load."""


def log_of(directory: Path, sequences: list[int], base_offset: int = BEGIN) -> Path:
    contents = values(*((0, sequence) for sequence in sequences))
    return write(directory / "load-0", contents, base_offset=base_offset)


def received(sequences_by_offset: dict[int, int]) -> ConsumedRecords:
    consumed = ConsumedRecords(BEGIN)
    for offset, sequence in sequences_by_offset.items():
        consumed.record_received("reader", offset, pack_record_id(0, sequence))
    return consumed


def test_a_refused_record_must_not_be_the_first_one_of_the_log(tmp_path: Path) -> None:
    result, _ = judged(sent(1, outcome=FAIL), {1: log_of(tmp_path, [0], base_offset=0)})
    assert result.anomalies.counts == {"phantom-write": 1}


def test_a_record_that_was_acknowledged_with_offset_0_must_be_there(tmp_path: Path) -> None:
    log = write(tmp_path / "load-0", [b"of another program", *in_order(1)])
    result, _ = judged(sent(1, told_from=0), {1: log})
    assert result.anomalies.counts == {"inconsistent-offsets": 1}


def test_a_duplicate_may_be_acknowledged_with_its_second_offset_after_older_records(
    tmp_path: Path,
) -> None:
    streams = sent(1, told_from=BEGIN + 1)
    result, _ = judged(streams, {1: log_of(tmp_path, [0, 0])}, begin=BEGIN)
    assert result.anomalies.counts == {"duplicate": 1}


def test_the_record_after_the_last_sent_one_is_foreign(tmp_path: Path) -> None:
    result, _ = judged(sent(2), {1: log_of(tmp_path, [0, 1, 2])}, begin=BEGIN)
    assert result.anomalies.counts == {"foreign-write": 1}


def test_a_record_of_another_partition_is_foreign(tmp_path: Path) -> None:
    generator = RecordGenerator("c0ffee00", "load", partitions=2, producers=1, size=60)
    log = write(tmp_path / "load-0", [generator.value(0, 0), generator.value(1, 0)])
    checker = RecordChecker(generator, sent(1, 1), acks=-1)
    checker.check_partition(TP, 0, 0, [ReplicaToCheck(1, read_from_files(log, None))])
    assert checker.result.anomalies.counts == {"foreign-write": 1}


def test_the_records_after_a_gap_in_the_offsets_are_checked(tmp_path: Path) -> None:
    log = write(tmp_path / "load-0", values((0, 0), (0, 1), (0, 0)), of_batch=1)
    first_batch, _, third_batch = read_from_files(log, None)
    checker = RecordChecker(GENERATOR, sent(2, told_from=0), acks=-1)
    replica = ReplicaToCheck(1, [first_batch, third_batch])
    checker.check_partition(TP, 0, 0, [replica])
    assert checker.result.anomalies.counts == {"lost-write": 1, "duplicate": 1}
    assert replica.records == 2


def test_the_anomalies_of_a_diverged_replica_begin_at_its_first_difference(tmp_path: Path) -> None:
    logs = {
        1: log_of(tmp_path / "1", list(range(20))),
        2: log_of(tmp_path / "2", [*range(5), *range(6, 15)]),
    }
    streams = sent(20)
    streams[0].set_outcome(0, 1, UNKNOWN)
    result, replicas = judged(streams, logs, begin=BEGIN)
    assert result.anomalies.counts == {"diverged-logs": 1, "lost-write": 6}
    assert set(result.runs) == {("diverged-logs", 0, (1, 2)), ("lost-write", 0, (2,))}
    assert "first at offset 105" in result.anomalies.examples["diverged-logs"][0]
    assert (result.unknown_written, [replica.records for replica in replicas]) == (1, [20, 14])


# --- retention


def test_unread_expired_records_do_not_excuse_a_loss_above_the_log_start(tmp_path: Path) -> None:
    log = log_of(tmp_path, [2], base_offset=BEGIN + 2)
    result, _ = judged(sent(4, told_from=BEGIN), {1: log}, begin=BEGIN, log_start=BEGIN + 2)
    assert (result.lost, result.expired_unread) == (1, 2)


def test_a_record_whose_acknowledged_offset_has_expired_must_not_be_at_a_later_one(
    tmp_path: Path,
) -> None:
    log = log_of(tmp_path, [0], base_offset=BEGIN + 1)
    result, _ = judged(sent(1, told_from=BEGIN), {1: log}, begin=BEGIN, log_start=BEGIN + 1)
    assert result.anomalies.counts == {"inconsistent-offsets": 1}


@pytest.mark.parametrize("begin", [0, BEGIN])
def test_a_record_is_lost_if_a_reader_received_another_one_at_its_expired_offset(
    tmp_path: Path, begin: int
) -> None:
    consumed = ConsumedRecords(begin)
    consumed.record_received("reader", begin, OTHER)
    log = log_of(tmp_path, [2], base_offset=begin + 2)
    streams = sent(3, told_from=begin)
    result, _ = judged(streams, {1: log}, begin=begin, log_start=begin + 2, consumed=consumed)
    assert (result.lost, result.expired_unread) == (1, 1)


@pytest.mark.parametrize(
    ("sequences_by_offset", "told_from", "lost", "expired_unread"),
    [
        ({100: 0, 101: 2}, None, 1, 0),
        ({100: 0}, None, 0, 2),
        ({101: 2}, None, 0, 2),
        ({101: 1}, BEGIN, 1, 1),
    ],
)
def test_a_missing_record_may_have_expired_only_at_an_offset_that_no_reader_received(
    tmp_path: Path,
    sequences_by_offset: dict[int, int],
    told_from: int | None,
    lost: int,
    expired_unread: int,
) -> None:
    result, _ = judged(
        sent(4, told_from=told_from),
        {1: log_of(tmp_path, [3], base_offset=102)},
        acks=1,
        begin=BEGIN,
        log_start=102,
        consumed=received(sequences_by_offset),
    )
    assert (result.lost, result.expired_unread) == (lost, expired_unread)


# --- readers


@pytest.mark.parametrize(
    ("sequences_by_offset", "offsets_by_anomaly"),
    [
        ({101: 1, 102: 2}, {"unseen": 100}),
        ({100: 0, 102: 2}, {"unseen": 101, "poll-skip": 101}),
        ({100: 0, 101: 2, 102: 2}, {"inconsistent-offsets": 101}),
    ],
)
def test_readers_are_checked_from_the_first_record_of_a_load_after_older_records(
    tmp_path: Path, sequences_by_offset: dict[int, int], offsets_by_anomaly: dict[str, int]
) -> None:
    log = log_of(tmp_path, [0, 1, 2])
    consumed = received(sequences_by_offset)
    result, _ = judged(sent(3), {1: log}, begin=BEGIN, consumed=consumed, is_drained=True)
    found = {name: ranges[0].first_offset for (name, _, _), ranges in result.runs.items()}
    assert found == offsets_by_anomaly
