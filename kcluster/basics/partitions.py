"""Identifies topics and partitions, and names the topics that Kafka keeps for itself.

Offsets, epochs and sizes are plain ints. Their names say what they are, such as `log_end_offset`,
`leader_epoch` and `segment_bytes`.
"""

from __future__ import annotations

import base64
import functools
from collections.abc import Iterable, Set
from typing import NamedTuple, NewType

TopicId = NewType("TopicId", bytes)
"""The id of a topic: 16 bytes, which Kafka prints in URL-safe base64 without padding (KIP-516)."""

ZERO_TOPIC_ID = TopicId(bytes(16))
"""Stands for "no topic id" in Kafka's protocol."""

OFFSETS_TOPIC = "__consumer_offsets"
"""The topic that stores consumer groups. The leader of one of its partitions is the coordinator of
the groups in that partition."""

TRANSACTIONS_TOPIC = "__transaction_state"
"""The topic that stores transactional ids. The leader of one of its partitions is the transaction
coordinator of the ids in that partition."""

SHARE_STATE_TOPIC = "__share_group_state"
"""The topic that stores which records share groups have acknowledged. The leader of one of its
partitions is the share coordinator of the share-partitions in that partition."""

NO_LEADER = -1
"""The leader id of a partition that has no leader."""

NO_EPOCH = -1
"""The value of any epoch that is not known."""

READ_COMMITTED = 1
"""The isolation level of consumers that read no records of open or aborted transactions."""


class TopicPartition(NamedTuple):
    topic: str
    partition: int

    def __str__(self) -> str:
        return f"{self.topic}-{self.partition}"


def parse_partition_name(name: str) -> TopicPartition | None:
    """Parse "orders-0", or return None for another form. A topic may have such a name too."""
    topic, _, index = name.rpartition("-")
    return TopicPartition(topic, int(index)) if topic and index.isdecimal() else None


def topic_of_directory(name: str) -> str:
    """Return the topic of a log's directory, or "" for another name. The name of a copy, such as
    "orders-0.bak", has its topic too."""
    return name.rpartition("-")[0]


class LogHistory(NamedTuple):
    """Says in which cluster, and after which restore of a snapshot, a log was written.

    A copy of a cluster and a restored snapshot each begin a new history. Logs of two histories can
    have different records with the same topic id, offsets and leader epochs, so they cannot be
    compared (INV-23)."""

    cluster_id: str
    last_restore: int
    """A number that changes with each restore of a snapshot."""


class CompactedEnd(NamedTuple):
    """Names the last record in whose favour a compaction may have removed an earlier one.

    If an unclean election loses that record, the compacted log lacks records that other replicas
    have, although the leader epochs show no difference (REP-16)."""

    offset: int = 0
    """The offset after that record."""
    leader_epoch: int = -1


def partitions_by_topic(partitions: Iterable[TopicPartition]) -> dict[str, list[int]]:
    """Group the partition indexes by topic, with topics and indexes in ascending order."""
    topics: dict[str, list[int]] = {}
    for tp in sorted(partitions):
        topics.setdefault(tp.topic, []).append(tp.partition)
    return topics


def partitions_named(name: str, known: Set[TopicPartition]) -> list[TopicPartition]:
    """Return all known partitions of the topic `name`, sorted.

    A name such as orders-2 stands for one partition, unless a topic has that name. The list is
    empty if neither a topic nor a partition has the name."""
    of_topic = sorted(tp for tp in known if tp.topic == name)
    return of_topic or [tp for tp in known if str(tp) == name]


@functools.lru_cache(4096)
def topic_id_text(topic_id: bytes) -> str:
    """Format a topic id as Kafka does: 22 characters of URL-safe base64."""
    return base64.urlsafe_b64encode(topic_id).rstrip(b"=").decode()
