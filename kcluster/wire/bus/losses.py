"""The losses that the supervisor finds in the ledger (`core/ledger`)."""

# Annotations are not postponed here: msgspec would compile each of them when a process starts.
from typing import Final, Literal, TypeAlias

import msgspec

from kcluster.basics.partitions import TopicPartition

NO_LEDGER: Final = "the cluster runs an earlier release of kcluster, which keeps no ledger"
"""Why the losses are unknown if a supervisor says nothing about them."""

LossCause: TypeAlias = Literal["acks_1", "power_loss", "unclean_election", "files", "before_start"]
"""Why records are lost:

acks_1             An ordinary election chose a follower that had not copied them yet.
power_loss         The last leader that had them lost its power, and no replica was complete.
unclean_election   A replica outside the ISR was elected.
files              The files of the new leader were damaged, deleted or replaced.
before_start       The first leader since the start of the cluster may have been incomplete.
"""


class Loss(msgspec.Struct, frozen=True, kw_only=True):
    """Acknowledged records of one leader that a partition has lost, or may have lost. The JSON
    output of `kcluster status` has these fields."""

    topic: str
    topic_id: str
    """The id as Kafka prints it. It tells a deleted topic from a new one with the same name."""
    partition: int
    at_ms: int
    """The wall clock time at which the loss was found."""
    causes: list[LossCause]
    leader_epoch: int = -1
    """The leader epoch that wrote the records; -1 if they are older than the cluster's start."""
    first_offset: int = -1
    """With `last_offset`, the lost offsets; -1 for a possible loss."""
    last_offset: int = -1
    is_upper_bound: bool = False
    """Whether some of the offsets may not be acknowledged records, such as markers of
    transactions."""
    groups: list[str] = []
    """In `__consumer_offsets`, the groups that have committed offsets in this partition."""

    @property
    def tp(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)

    @property
    def is_certain(self) -> bool:
        return self.first_offset >= 0

    @property
    def offsets(self) -> range:
        return range(self.first_offset, self.last_offset + 1) if self.is_certain else range(0)

    def with_offsets(self, offsets: range) -> Loss:
        return msgspec.structs.replace(self, first_offset=offsets[0], last_offset=offsets[-1])


class FindLosses(msgspec.Struct, frozen=True, tag=True):
    """Client to supervisor: read the whole ledger now, and respond with `LedgerReport`."""


class LedgerReport(msgspec.Struct, frozen=True, tag=True, kw_only=True):
    begun_ns: int
    """The monotonic time at which the ledger began. A start or a restore begins another one."""
    losses: list[Loss] = []
    """The losses since then, including the certain ones of deleted topics."""
    acknowledged: dict[str, int] = {}
    """How many records were acknowledged since then, by the name of their topic. This includes
    deleted topics, and leaves out those without any."""
    unchecked: list[TopicPartition] = []
    """The partitions with acknowledged records whose newest leader no longer leads or runs. Only
    their next leader will show whether it has these records."""
    has_unchecked_acks_1: bool = False
    """Whether the last records of such a partition were acknowledged with acks=1."""
    unknown: str = ""
    """Why there may be further losses; empty if the ledger is complete."""
