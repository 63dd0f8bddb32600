"""Aborts all hanging transactions of a cluster.

`Admin.abort_transaction` asks the partition and the transaction coordinators again before it writes
a marker. So a transaction is aborted only if it still hangs, however long a user took to confirm.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.basics.wording import pluralize
from kcluster.errors import ApiError, ErrorCode, UsageError

if TYPE_CHECKING:
    from kcluster.client.admin import Admin
    from kcluster.client_core.results import OpenTransaction


def find_hanging(admin: Admin) -> list[OpenTransaction]:
    """Return the hanging transactions of the partitions that have a leader.

    Raises ApiError if a transaction is open, and a transaction coordinator is down or is loading
    until the request times out."""
    return [txn for txn in admin.open_transactions() if txn.transaction is None]


def abort_hanging(
    admin: Admin,
    transactions: Sequence[OpenTransaction],
    hint_options: str,
    on_aborted: Callable[[OpenTransaction], None] = lambda txn: None,
) -> None:
    """Abort those of `transactions` that still hang, and report each to `on_aborted`.

    `hint_options` names the cluster in hints, as in " -c dev". Raises UsageError or ApiError unless
    it is certain at the end that no transaction of the cluster hangs."""
    for index, txn in enumerate(transactions):
        tp = TopicPartition(txn.topic, txn.partition)
        try:
            admin.abort_transaction(tp, txn.first_offset)
        except ApiError as error:
            if error.code is ErrorCode.INVALID_TXN_STATE:
                continue  # The transaction has ended, or a transaction coordinator knows it now.
            what = f"{pluralize(len(transactions) - index, 'transaction')} may still hang"
            why = f"the abort at offset {txn.first_offset} of {tp} failed: {error.with_code}"
            raise UsageError(what, why, f"kcluster status{hint_options}") from None
        on_aborted(txn)
    _check_that_none_hangs(admin, hint_options)


def _check_that_none_hangs(admin: Admin, hint_options: str) -> None:
    leaders = {
        TopicPartition(topic.name, partition.index): partition.leader
        for topic in admin.topics(internal=True)
        for partition in topic.partitions
    }
    if offline := [tp for tp, leader in leaders.items() if leader == NO_LEADER]:
        what = f"transactions may still hang in {pluralize(len(offline), 'partition')}"
        why = f"a partition without a leader, such as {min(offline)}, cannot be examined"
        raise UsageError(what, why, f"kcluster status{hint_options}")
    in_logs = admin.open_transactions(list(leaders))
    if left := [txn for txn in in_logs if txn.transaction is None]:
        what = f"the cluster still has {pluralize(len(left), 'hanging transaction')}"
        why = "the transactions have changed since they were listed"
        raise UsageError(what, why, f"kcluster transaction abort --hanging{hint_options}")
