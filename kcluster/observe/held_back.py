"""Finds the open transactions that hold back consumers with read_committed.

The leader of a partition reports the producer of the first open transaction in its log, and the
transaction coordinators report the transactional ids of all transactions that have been open for a
second. So nobody has to be asked, and processes send nothing more while there are no transactions.
"""

from __future__ import annotations

from typing import Final

import msgspec

from kcluster.wire.bus import monitoring

UNREPORTED_MS: Final = 3_000
"""When a transaction has been open for this long, its coordinator should have reported it."""

TransactionsByProducer = dict[int, monitoring.CoordinatedTransaction]
"""The transactions that the transaction coordinators have reported, by producer id."""


class HeldBack(msgspec.Struct, frozen=True):
    """The transaction that keeps the last stable offset of a partition from rising."""

    producer_id: int
    transactional_id: str | None
    """None when no transaction coordinator has reported it, for example because it hangs."""
    since_ms: int
    """The wall-clock time at which the transaction began. Without a transactional id, the field has
    the time at which kcluster first saw it open."""


def last_stable_offset(leader: monitoring.ReplicaState | None) -> int | None:
    """Return the offset up to which read_committed consumers can read (TXN-3), or None if the
    leader's state is not known."""
    if leader is None:
        return None
    if leader.transaction is None:
        return leader.high_watermark
    return min(leader.high_watermark, leader.transaction.first_offset)


def find_blocking_transaction(
    leader: monitoring.ReplicaState | None,
    coordinated: TransactionsByProducer,
    hanging_offsets: list[int],
    now_ms: int,
) -> HeldBack | None:
    """Return the open transaction that holds back the partition's last stable offset. Return None
    if there is none or it is still young, because most end within milliseconds."""
    oldest = leader.transaction if leader is not None else None
    if oldest is None:
        return None
    transaction = coordinated.get(oldest.producer_id)
    # The producer of a hanging transaction may have begun another one in other partitions.
    if transaction is not None and oldest.first_offset not in hanging_offsets:
        return HeldBack(oldest.producer_id, transaction.transactional_id, transaction.started_ms)
    if oldest.seen_ms is None or now_ms - oldest.seen_ms < UNREPORTED_MS:
        return None
    return HeldBack(oldest.producer_id, None, oldest.seen_ms)
