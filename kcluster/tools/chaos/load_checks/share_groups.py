"""Compares the records in the log with what the members of a share group have seen.

    delivered-after-accept   a fetch that was sent after the confirmation of an acceptance, or
                             that carried this acceptance, has returned the record (SHR-2)
    delivered-too-often      the delivery count of a record was above the limit
    archived-early           the group's start offset has passed a record that no member has
                             accepted, and that cannot have reached the limit (SHR-3)

A delivery counts at the broker also when its response is lost, and no member knows which records a
lost response had. So a record is only `archived-early` if it lacks more deliveries than its
partition had fetches without a response. `ShareCounts` has the cases that cannot be decided.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final, NamedTuple

from kcluster.tools.chaos.load.record_generator import sequence_of_record_id
from kcluster.tools.chaos.load.share_deliveries import DeliveryTracker, PartitionDeliveries
from kcluster.tools.chaos.load_checks.anomaly_causes import WORDS
from kcluster.tools.chaos.load_checks.check_result import AnomalyLocation, CheckResult
from kcluster.tools.chaos.reports.report import ShareCounts

RELEASED_ONCE: Final = 50
"""One in this many records is released at its first delivery."""
RELEASED_ALWAYS: Final = 500
"""One in this many records is released at each delivery, so that it reaches the delivery limit."""


def should_always_release(record_id: int) -> bool:
    return record_id >= 0 and sequence_of_record_id(record_id) % RELEASED_ALWAYS == 7


def should_release(record_id: int, delivery_count: int) -> bool:
    """Whether a member releases this delivery of a record. It accepts all others."""
    is_once = record_id >= 0 and sequence_of_record_id(record_id) % RELEASED_ONCE == 3
    return (is_once and delivery_count == 1) or should_always_release(record_id)


class FinalLog(NamedTuple):
    """The records and offsets of a partition at the end of the load."""

    tokens: Sequence[int]
    """The token of each record by offset, from the beginning of the load on. With transactions,
    only committed records."""
    log_start_offset: int
    start_offset: int
    """The start offset of the share group."""


def check_deliveries(
    result: CheckResult,
    topic: str,
    deliveries: DeliveryTracker,
    logs: Sequence[FinalLog],
    limit: int,
) -> ShareCounts:
    """Add the anomalies to `result`, and count the records by their outcome.

    `limit` is the group's delivery limit.
    """
    outcomes: Counter[str] = Counter()

    def add_anomaly(name: str, partition: int, offset: int) -> None:
        text = f"{topic}-{partition}@{offset} {WORDS[name]}"
        result.add(name, text, AnomalyLocation(partition, offset))

    for partition, (delivered, log) in enumerate(zip(deliveries.partitions, logs, strict=True)):
        begin = delivered.begin_offset
        kept = delivered.allocate_indexes(
            max(log.log_start_offset, begin), begin + len(log.tokens) - 1
        )
        for index, count in enumerate(delivered.counts):
            if delivered.came_again[index]:
                add_anomaly("delivered-after-accept", partition, begin + index)
            if count > limit:
                add_anomaly("delivered-too-often", partition, begin + index)
        for index in kept:
            if log.tokens[index] >= 0:
                if outcome := _delivery_outcome(delivered, log, index, limit):
                    outcomes[outcome] += 1
                else:
                    add_anomaly("archived-early", partition, begin + index)
    return ShareCounts(limit, **outcomes)


def _delivery_outcome(
    delivered: PartitionDeliveries, log: FinalLog, index: int, limit: int
) -> str | None:
    """Return the name of the field of `ShareCounts` that counts this record, or None if the record
    was archived early."""
    if delivered.confirmed[index]:
        return "accepted"
    if delivered.begin_offset + index >= log.start_offset:
        return "unfinished"
    if delivered.acceptances[index]:
        return "probably_accepted"
    count = delivered.counts[index]
    if count >= limit:
        return "archived"
    if count + delivered.without_response < limit:
        return None
    is_always_released = should_always_release(log.tokens[index])
    return "probably_archived" if count and is_always_released else "unexplained"
