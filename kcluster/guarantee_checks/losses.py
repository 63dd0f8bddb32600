"""Checks INV-27: the ledger finds each lost record, and reports no other loss.

The ledger's result is compared with `PartitionFacts`, of which none comes from the ledger. A record
is *gone* if the newest leader lacks it, and no leader has deleted it or removed it by compaction.

    a record that is gone, and...                     the ledger...
    whose response has reached the client             must report it
    whose response is under way, or never arrived     may report it
    any other record                                  may have it in a range that is an upper bound

The second row cannot be avoided, because a broker does not learn whether its response arrives.

An upper bound must contain at least one record of the first two rows. The exception is a range that
compaction had emptied before the newest leader lost it, because the ledger knows only how far a log
was compacted, and not which records have remained.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from kcluster.basics.partitions import TopicPartition
from kcluster.guarantee_checks.observations import require

LEDGER_RULE: Final = "INV-27"


class RecordId(NamedTuple):
    """Identifies a record in its partition (INV-13)."""

    leader_epoch: int
    offset: int


class ReportedLoss(NamedTuple):
    """A range of offsets that the ledger calls lost."""

    leader_epoch: int
    offsets: range
    is_upper_bound: bool


class LossCounts(NamedTuple):
    lost: int
    """The records that are gone, although their clients have received an acknowledgement."""
    undelivered: int
    """The records that the ledger reports, although their responses have not arrived."""
    emptied_ranges: int
    """The upper bounds in which compaction had removed all acknowledged records."""


@dataclass(slots=True)
class PartitionFacts:
    """What has happened to the records of one partition."""

    tp: TopicPartition
    sent: set[RecordId] = field(default_factory=set)
    """The records for which a broker has finished a successful response."""
    received: set[RecordId] = field(default_factory=set)
    """The records for which a client has received such a response."""
    deleted: set[RecordId] = field(default_factory=set)
    """The records past which a leader has moved its log start offset."""
    compacted: set[RecordId] = field(default_factory=set)
    """The records that compaction has removed from the log of a leader."""
    kept: set[RecordId] = field(default_factory=set)
    """The records in the log of the newest leader, and the offsets that it keeps for compacted
    ones."""


def check_one_row_per_epoch(tp: TopicPartition, leader_epochs: Sequence[int]) -> None:
    """Check the leader epochs of all rows that the ledger has for a partition."""
    require(
        len(set(leader_epochs)) == len(leader_epochs),
        LEDGER_RULE,
        "each leader epoch has one row in the ledger",
        f"{tp} has rows for the leader epochs {leader_epochs}",
    )


def check_reported_losses(facts: PartitionFacts, losses: Sequence[ReportedLoss]) -> LossCounts:
    """Compare all losses that the ledger reports for a partition with the facts."""
    missing = facts.sent - facts.kept - facts.deleted
    gone = missing - facts.compacted
    lost = gone & facts.received
    reported: set[RecordId] = set()
    emptied_ranges = 0
    for loss in losses:
        records = {RecordId(loss.leader_epoch, offset) for offset in loss.offsets}
        reported |= records
        require(
            not records.isdisjoint(missing) if loss.is_upper_bound else records <= gone,
            LEDGER_RULE,
            "the ledger reports only lost records",
            f"{facts.tp}: {loss}, but {_explain_not_lost(facts, records - gone)}",
        )
        emptied_ranges += records.isdisjoint(gone)
    require(
        lost <= reported,
        LEDGER_RULE,
        "the ledger reports each lost record",
        f"{facts.tp}: it misses {_describe(lost - reported)}",
    )
    return LossCounts(
        lost=len(lost), undelivered=len((reported & gone) - lost), emptied_ranges=emptied_ranges
    )


def _explain_not_lost(facts: PartitionFacts, records: set[RecordId]) -> str:
    reasons = {
        "the newest leader has": records & facts.kept,
        "a leader has deleted": records & facts.deleted,
        "compaction has removed": records & facts.compacted,
        "no response has acknowledged": records - facts.sent,
    }
    return "; ".join(f"{reason} {_describe(some)}" for reason, some in reasons.items() if some)


def _describe(records: set[RecordId]) -> str:
    offsets: dict[int, list[int]] = {}
    for leader_epoch, offset in sorted(records):
        offsets.setdefault(leader_epoch, []).append(offset)
    return ", ".join(f"offsets {some} of leader epoch {epoch}" for epoch, some in offsets.items())
