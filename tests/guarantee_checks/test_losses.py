"""The comparison of the ledger's losses with the facts (INV-27)."""

from __future__ import annotations

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.guarantee_checks.losses import (
    LossCounts,
    PartitionFacts,
    RecordId,
    ReportedLoss,
    check_one_row_per_epoch,
    check_reported_losses,
)
from kcluster.guarantee_checks.observations import InvariantViolated

TP = TopicPartition("orders", 0)


def records(*offsets: int) -> set[RecordId]:
    return {RecordId(0, offset) for offset in offsets}


def exactly(start: int, stop: int) -> ReportedLoss:
    return ReportedLoss(0, range(start, stop), is_upper_bound=False)


def up_to(start: int, stop: int) -> ReportedLoss:
    return ReportedLoss(0, range(start, stop), is_upper_bound=True)


FACTS = PartitionFacts(
    TP,
    sent=records(0, 1, 2, 3, 4, 5, 6),
    received=records(0, 1, 2, 3, 4, 5),
    deleted=records(0),
    compacted=records(1, 3),
    kept=records(1, 2) | {RecordId(1, offset) for offset in range(3, 8)},
)
"""Offsets 4 and 5 are lost. The response for offset 6 has not arrived, and 7 has had none."""


@pytest.mark.parametrize(
    ("losses", "counts"),
    [
        ([exactly(4, 6)], LossCounts(lost=2, undelivered=0, emptied_ranges=0)),
        ([exactly(4, 7)], LossCounts(lost=2, undelivered=1, emptied_ranges=0)),
        ([up_to(3, 8)], LossCounts(lost=2, undelivered=1, emptied_ranges=0)),
        ([up_to(3, 4), exactly(4, 6)], LossCounts(lost=2, undelivered=0, emptied_ranges=1)),
    ],
)
def test_a_true_report_passes(losses: list[ReportedLoss], counts: LossCounts) -> None:
    assert check_reported_losses(FACTS, losses) == counts


@pytest.mark.parametrize(
    ("losses", "message"),
    [
        ([], r"misses offsets \[4, 5\] of leader epoch 0"),
        ([up_to(5, 8)], r"misses offsets \[4\]"),
        ([exactly(0, 1)], r"a leader has deleted offsets \[0\]"),
        ([exactly(2, 3)], r"the newest leader has offsets \[2\]"),
        ([exactly(3, 6)], r"compaction has removed offsets \[3\]"),
        ([exactly(4, 8)], r"no response has acknowledged offsets \[7\]"),
        ([up_to(0, 3)], "reports only lost records"),
        ([up_to(7, 8)], "reports only lost records"),
        ([ReportedLoss(1, range(4, 6), is_upper_bound=False)], "of leader epoch 1"),
    ],
)
def test_a_false_report_is_noticed(losses: list[ReportedLoss], message: str) -> None:
    with pytest.raises(InvariantViolated, match=message):
        check_reported_losses(FACTS, losses)


def test_two_rows_of_one_leader_epoch_are_noticed() -> None:
    check_one_row_per_epoch(TP, [0, 1, 3])
    with pytest.raises(InvariantViolated, match="INV-27"):
        check_one_row_per_epoch(TP, [0, 1, 1])
