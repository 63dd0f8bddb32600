"""Checks programs that process records exactly once: they commit the offset of their input in the
same transaction as their output.

The input is not real: offset 17 stands for a record with the number 17. For each number, the
producer writes one record in a transaction, and commits the next offset in the same transaction. A
producer begins at the offset that its predecessor has committed. So at the end, each number must
have one committed record.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.guarantee_checks.history import ClientHistory
from kcluster.guarantee_checks.observations import require

MARK: Final = b"#"
"""The separator before the number in the value of a record."""


def check_processed_once(history: ClientHistory, partitions: Iterable[TopicPartition]) -> None:
    """Check that each input record of each group led to exactly one output record (TXN-11).
    `history` has the records of committed transactions."""
    processed: dict[bytes, list[int]] = defaultdict(list)
    is_whole = True
    for tp in partitions:
        is_whole = is_whole and tp not in history.compacted and tp not in history.deleted
        _, log = min(history.logs[tp].items())
        for _, value in log:
            writer, mark, number = value.partition(MARK)
            if mark:
                processed[writer.partition(b"/")[0]].append(int(number))
    for group, numbers in sorted(processed.items()):
        expected = range(max(numbers) + 1) if is_whole else sorted(set(numbers))
        require(
            sorted(numbers) == list(expected),
            "TXN-11",
            "each record is processed exactly once",
            lambda group=group, numbers=numbers: f"{group!r}: {sorted(numbers)}",  # type: ignore[misc]
        )
