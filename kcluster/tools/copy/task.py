"""What the plan of a copy asks for, and what the copy of the records reports."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core.admin import OperationError
from kcluster.wire.records.batches import Record


@dataclass(frozen=True, slots=True)
class RecordSelection:
    """Which records of a topic are copied. Without any value, all committed ones."""

    last: int | None = None
    """Only this many of the newest records are copied, counted over all partitions of the topic."""
    since_ms: int | None = None
    """Only records with this timestamp or a later one are copied."""
    keys: frozenset[bytes] = frozenset()
    sample: float | None = None
    """The share of the keys, between 0 and 1. Each topic and each run chooses the same keys."""


@dataclass(frozen=True, slots=True)
class TopicCopyTask:
    """Says which records to copy of a topic that exists in both clusters, and how to mask them."""

    name: str
    selection: RecordSelection = RecordSelection()
    change: Callable[[Record], Record] | None = None
    """Checks or masks a record, the same way each time. Raises UsageError with the offset."""
    label: str = ""
    """The label names the options that select and change records, as the user gave them. A copy
    goes on after an interruption only with the same label."""


@dataclass(frozen=True, slots=True)
class CopyProgress:
    records: int
    bytes: int
    """`records` and `bytes` count what the target has acknowledged in this run."""
    offsets_done: int
    offsets_total: int
    """These two fields count offsets of the source, including the offsets of earlier runs."""


class TargetMismatch(OperationError):
    """The topic in the target cannot become a copy unless it is deleted. `advice` begins the hint,
    which ends with that deletion."""

    def __init__(self, text: str, advice: str = "") -> None:
        super().__init__(text, f"{advice}delete the topic in the target, and copy it again")


@dataclass(frozen=True, slots=True)
class PartitionProblem:
    """A difference between both sides, or a reason why a partition was not copied to its end."""

    tp: TopicPartition
    text: str
    hint: str = ""
    suggests_deletion: bool = False
    """Whether the hint says to delete the topic in the target."""

    @staticmethod
    def from_error(tp: TopicPartition, error: OperationError) -> PartitionProblem:
        is_mismatch = isinstance(error, TargetMismatch)
        return PartitionProblem(tp, error.text, error.hint, suggests_deletion=is_mismatch)
