"""The transactions that a program has left open. They hide the results behind them.

A cluster aborts them only after `transaction.timeout.ms`. Until then, a program with two-phase
commit, such as Flink, may finish them after its restart. kcluster aborts them as soon as the
restarted program shows that it will not. The transactions of a program that has not ended are only
watched, because an abort would fence a producer that may still be at work.
"""

from __future__ import annotations

import time

from kcluster.basics.partitions import OFFSETS_TOPIC
from kcluster.client import Admin
from kcluster.client_core.results import Transaction


class OpenTransactions:
    def __init__(self, admin: Admin, timeout_s: float, *, has_program_ended: bool) -> None:
        """Note the transactions that are open now.

        If the program has ended, they are aborted after `timeout_s` at the latest.
        """
        self._admin = admin
        self._has_program_ended = has_program_ended
        self._deadline_s = time.monotonic() + timeout_s
        self._before = _describe_by_id(admin)
        self._open = [
            transaction for transaction in self._before.values() if transaction.state == "Ongoing"
        ]

    def __bool__(self) -> bool:
        return bool(self._open)

    def abort_if_abandoned(self, *, needs_offsets: bool) -> bool:
        """Abort the transactions that are still open if the program has begun a new one, or waits
        for the offsets in one of them (KIP-447), or if their time is up. `needs_offsets` says
        whether it has come to read its committed offsets. Return whether any was aborted."""
        now = _describe_by_id(self._admin)
        self._open = [old for old in self._open if _is_same(now.get(old.transactional_id), old)]
        if not self._has_program_ended:
            return False
        has_offsets = any(tp.topic == OFFSETS_TOPIC for old in self._open for tp in old.partitions)
        is_late = time.monotonic() >= self._deadline_s
        if is_late or (needs_offsets and has_offsets) or any(map(self._is_new, now.values())):
            return self.abort()
        return False

    def abort(self) -> bool:
        """Abort the transactions at once, and return whether there were any."""
        aborted = self._open
        self._open = []
        for transaction in aborted:
            self._admin.fence_producer(transaction.transactional_id)
        return bool(aborted)

    def _is_new(self, transaction: Transaction) -> bool:
        """Whether this transaction has begun since the program ended. It may be over already."""
        before = self._before.get(transaction.transactional_id)
        if transaction.state == "Ongoing":
            return before is None or not _is_same(transaction, before)
        if transaction.state == "Empty":  # Its producer has only been initialised.
            return False
        # The end of an old transaction may raise the epoch too (KIP-890).
        return before is None or (
            not before.is_open and transaction.producer_epoch != before.producer_epoch
        )


def _describe_by_id(admin: Admin) -> dict[str, Transaction]:
    return {found.transactional_id: found for found in admin.describe_transactions()}


def _is_same(transaction: Transaction | None, old: Transaction) -> bool:
    """Whether the old transaction is still open."""
    if transaction is None:
        return False
    return transaction.state == "Ongoing" and transaction.started_ms == old.started_ms
