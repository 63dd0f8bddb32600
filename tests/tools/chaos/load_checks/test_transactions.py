"""Each fault that a load with transactions can find is found, and nothing else."""

from __future__ import annotations

from pathlib import Path

import pytest

from kcluster.tools.chaos.load.consumed_records import ConsumedRecords
from kcluster.tools.chaos.load.record_generator import RecordGenerator, pack_record_id
from kcluster.tools.chaos.load.send_outcomes import OK, UNKNOWN
from kcluster.tools.chaos.load_checks import transactions as transaction_judge
from kcluster.tools.chaos.load_checks.records import LOST, CheckResult
from kcluster.tools.chaos.load_checks.transactions import (
    ABORTED,
    CommittedReads,
    TransactionHistory,
)
from kcluster.wire.records.batches import TRANSACTIONAL, Record, build_batch, patch_header
from kcluster.wire.records.markers import Marker, build_marker
from tests.support.chaos.logs import judged, sent, values

GENERATOR = RecordGenerator("c0ffee00", "load", 2, 1, 60)
"""One writer, two partitions: streams 0 and 1."""

COMMITTED_0, ABORTED_1, COMMITTED_2 = range(3)
"""Transactions. Each has two records in each partition."""


class Case:
    """A load without a fault, which a test changes."""

    def __init__(self) -> None:
        self.history = TransactionHistory(GENERATOR.partitions)
        for outcome in (OK, ABORTED, OK):
            self.history.outcomes[self.history.begin()] = outcome
            for partition in (0, 0, 1, 1):
                self.history.add_record(partition)
        self.records = [[0, 1, 4, 5], [0, 1, 4, 5]]
        """By partition: the sequence numbers of the records that consumers receive. Offset 2 and 3
        have aborted records."""
        self.flags = {stream: bytearray(6) for stream in range(2)}
        self.log_starts = [0, 0]
        self.is_drained = True

    def check(self) -> CheckResult:
        result = CheckResult()
        consumed = [ConsumedRecords(0), ConsumedRecords(0)]
        for stream, (partition_records, records) in enumerate(
            zip(consumed, self.records, strict=True)
        ):
            for sequence in records:
                partition_records.record_received(
                    "reader-0", sequence, pack_record_id(stream, sequence)
                )
        reads = CommittedReads("reader-0", consumed, self.is_drained)
        transaction_judge.check_transactions(
            result=result,
            generator=GENERATOR,
            histories=[self.history],
            readings=[reads],
            log_starts=self.log_starts,
            flags=self.flags,
        )
        return result


def test_a_load_without_a_fault_has_no_anomalies() -> None:
    verdict = Case().check()
    assert (verdict.anomalies.counts, verdict.lost) == ({}, 0)


def test_a_visible_record_of_an_aborted_transaction_is_found() -> None:
    """TXN-4."""
    case = Case()
    case.records[1].insert(2, 2)
    verdict = case.check()
    assert verdict.anomalies.counts == {"aborted-read": 1}
    [example] = verdict.anomalies.examples["aborted-read"]
    assert "load-1@2" in example and "transaction 1 of writer-0 was aborted" in example


def test_a_transaction_that_is_committed_in_one_partition_only_is_found() -> None:
    """TXN-1."""
    case = Case()
    case.records[1] = [0, 1]
    verdict = case.check()
    assert verdict.anomalies.counts == {"partial-commit": 1, "unseen": 2}
    assert verdict.lost == 2
    assert verdict.anomalies.examples["partial-commit"] == [
        "transaction 2 of writer-0, which is committed: reader-0 received 2 of 2 in load-0, 0 of 2"
        " in load-1"
    ]


def test_a_committed_transaction_that_nobody_can_read_is_lost() -> None:
    """TXN-2: one coordinator has answered with a commit, and another has aborted it."""
    case = Case()
    case.records = [[0, 1], [0, 1]]
    case.flags[0][4] = LOST  # `Judge` has counted it already, because it is not in the log
    verdict = case.check()
    assert verdict.anomalies.counts == {"unseen": 4}
    assert verdict.lost == 3


@pytest.mark.parametrize(
    ("visible", "anomalies"), [((), {}), ((4,), {"partial-commit": 1}), ((4, 5), {})]
)
def test_a_transaction_of_unknown_outcome_may_be_committed_in_full_or_not_at_all(
    visible: tuple[int, ...], anomalies: dict[str, int]
) -> None:
    case = Case()
    case.history.outcomes[COMMITTED_2] = UNKNOWN
    case.records = [[0, 1, *visible], [0, 1, *visible]]
    verdict = case.check()
    assert (verdict.anomalies.counts, verdict.lost) == (anomalies, 0)


def test_a_received_record_that_no_transaction_had_is_foreign() -> None:
    case = Case()
    case.records[0].append(6)
    assert case.check().anomalies.counts == {"foreign-write": 1}


def test_a_reader_that_goes_back_is_found() -> None:
    case = Case()
    case.records[0] = [0, 1, 4, 5, 4]
    assert case.check().anomalies.counts == {"nonmonotonic-poll": 1}


def test_records_may_be_missing_that_were_not_reached_or_that_retention_deleted() -> None:
    case = Case()
    case.records[1] = [0, 1]
    case.is_drained = False
    assert not case.check().anomalies
    case.is_drained = True
    case.log_starts = [0, 6]
    assert not case.check().anomalies


# --- the log --------------------------------------------------------------------------------


def write_transactions(directory: Path, *transactions: tuple[list[tuple[int, int]], bool]) -> Path:
    """Write the log of a partition: the records (stream, sequence) of each transaction, and a
    marker that commits or aborts it."""
    directory.mkdir(parents=True)
    log = bytearray()
    offset = 0
    sequence = 0
    for sends, commits in transactions:
        log += build_batch(
            [Record(value, timestamp=1) for value in values(*sends)],
            base_offset=offset,
            leader_epoch=0,
            producer_id=7,
            producer_epoch=0,
            base_sequence=sequence,
            attributes=TRANSACTIONAL,
        )
        offset = offset + len(sends)
        sequence = sequence + len(sends)
        marker = build_marker(Marker(commits, 0), 7, 0, 1)
        patch_header(marker, 0, offset, 0)
        log += marker
        offset += 1
    (directory / f"{0:020}.log").write_bytes(log)
    return directory


@pytest.mark.parametrize(
    ("second", "anomalies", "figures"),
    [
        ([(0, 4), (0, 5)], {}, (0, 0)),
        ([(0, 5)], {"lost-write": 1}, (1, 0)),
        ([(0, 1), (0, 4), (0, 5)], {"duplicate": 1}, (0, 1)),
    ],
    ids=["sound", "lost", "duplicated"],
)
def test_records_of_transactions_must_be_in_the_log_once(
    tmp_path: Path,
    second: list[tuple[int, int]],
    anomalies: dict[str, int],
    figures: tuple[int, int],
) -> None:
    """Markers are no records, and those of an aborted transaction may be there or not."""
    streams = sent(6)
    streams[0].set_outcome(2, 2, UNKNOWN)
    log = write_transactions(
        tmp_path / "load-0", ([(0, 0), (0, 1)], True), ([(0, 2)], False), (second, True)
    )
    verdict, _ = judged(streams, {1: log})
    assert verdict.anomalies.counts == anomalies
    assert (verdict.lost, verdict.duplicated) == figures
