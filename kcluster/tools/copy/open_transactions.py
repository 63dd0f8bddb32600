"""Names the open transactions of the source at which the copy of a partition ends."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from typing import Final

from kcluster.basics.command_hints import runnable, shell_quote
from kcluster.basics.partitions import TopicPartition
from kcluster.client.admin import Admin
from kcluster.client_core.transaction_operations import open_transactions
from kcluster.errors import ApiError
from kcluster.tools.copy.report import CopyProblem
from kcluster.tools.copy.request import CopyEndpoint

NAMES_MS: Final = 5_000
"""How long the source has to tell whose transactions these are."""


def describe_open_transactions(
    admin: Admin,
    side: CopyEndpoint,
    first_offsets: Mapping[TopicPartition, int],
    *,
    is_held_back: bool,
) -> Iterator[CopyProblem]:
    """Yield a problem for each partition whose copy ends at an open transaction, which it names.

    `first_offsets` has the first offsets of the transactions. `is_held_back` says that committed
    records follow them.
    """
    if not first_offsets:
        return
    transactions_by_start = {}
    # The user may lack the ACLs, or Kafka may lack the requests.
    with contextlib.suppress(ApiError):
        for entry in admin.do(open_transactions(first_offsets), NAMES_MS):
            transactions_by_start[
                TopicPartition(entry.topic, entry.partition), entry.first_offset
            ] = entry
    for tp, offset in first_offsets.items():
        name = "a transaction"
        argument = str(tp)
        if transaction := transactions_by_start.get((tp, offset)):
            name = transaction._name
            if transaction.transaction:
                argument = transaction.transaction.transactional_id
        text = f"the copy ends before offset {offset}, where {name} is still open"
        hint = "the same command copies the rest when the transaction has ended"
        if is_held_back:
            text += "; committed records behind it are not copied"
            command = side.command_hint(f"transaction describe {shell_quote(argument)}")
            hint += f"; {runnable(command)} says how to end it" if command else ""
        yield CopyProblem(str(tp), text, hint)
