"""The state of one share group, and the records that store it in `__consumer_offsets`.

Only records change the stored state, when they are appended and when the log is loaded. A share
group never expires, and its members give nothing up: a new assignment counts at once.

Based on KIP-932 and Kafka's ShareGroup.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Final, NamedTuple

from kcluster.basics.partitions import TopicId
from kcluster.core.coordinators.groups.consumer.group import ConsumerGroupState
from kcluster.core.coordinators.groups.consumer.member import TopicIdPartition
from kcluster.core.coordinators.groups.consumer.records import (
    Entry,
    flatten_partitions,
    partitions_by_topic,
)
from kcluster.core.coordinators.groups.subscribers import SubscriberIndex
from kcluster.wire.records import share_group_records as wire
from kcluster.wire.records.consumer_group_records import TopicPartition
from kcluster.wire.records.group_records import Key, Value

if TYPE_CHECKING:
    from kcluster.core.coordinators.shard import PendingCommit
    from kcluster.core.purgatory import DelayedCall


Subscription = wire.ShareGroupMemberMetadataValue


class StatePartitionMetadata(NamedTuple):
    """Which partitions of a group have a state in `__share_group_state`."""

    initialized: frozenset[TopicIdPartition] = frozenset()
    """Only these partitions are assigned to members."""
    initializing: frozenset[TopicIdPartition] = frozenset()
    deleting: frozenset[TopicId] = frozenset()

    @property
    def is_changing(self) -> bool:
        return bool(self.initializing or self.deleting)

    @property
    def topics(self) -> set[TopicId]:
        """The topics that have initialized partitions."""
        return {topic for topic, _ in self.initialized}


class LastHeartbeat(NamedTuple):
    """The last heartbeat of a member."""

    sent_epoch: int
    told_epoch: int
    session: DelayedCall
    """Removes the member when its session has expired."""


class ShareGroup:
    protocol_type: Final = "share"
    TYPE: Final = "share"

    def __init__(self, id: str) -> None:
        self.id = id
        self.epoch = 0
        self.members: dict[str, Subscription] = {}
        self.target: dict[str, frozenset[TopicIdPartition]] = {}
        """The partitions of each member, by its id."""
        self.states = StatePartitionMetadata()

        # The following fields are not stored.
        self.heard: dict[str, LastHeartbeat] = {}
        self.subscriber_index = SubscriberIndex()
        self.is_stale = True
        """Whether topics or `states` may have changed since the last assignment."""
        self.written_end = 0
        """The end of the group's last record in the log (exclusive)."""
        self.request: PendingCommit | None = None
        """The request of an administrator that waits until `states` has changed."""

    def __repr__(self) -> str:
        return f"ShareGroup({self.id}, {self.state.value}, epoch {self.epoch})"

    @property
    def state(self) -> ConsumerGroupState:
        return ConsumerGroupState.STABLE if self.members else ConsumerGroupState.EMPTY

    # --- entries --------------------------------------------------------------------------

    def next_epoch_entry(self, *, at_least: int = 1) -> Entry:
        """Return the entry that begins the group's next epoch."""
        epoch = max(self.epoch % 0x7FFFFFFF + 1, at_least)
        return wire.ShareGroupMetadataKey(self.id), wire.ShareGroupMetadataValue(epoch)

    def member_entry(self, member_id: str, subscription: Subscription | None) -> Entry:
        return wire.ShareGroupMemberMetadataKey(self.id, member_id), subscription

    def target_entry(self, member_id: str, parts: Iterable[TopicIdPartition] | None) -> Entry:
        key = wire.ShareGroupTargetAssignmentMemberKey(self.id, member_id)
        if parts is None:
            return key, None
        topics = [TopicPartition(topic, indexes) for topic, indexes in partitions_by_topic(parts)]
        return key, wire.ShareGroupTargetAssignmentMemberValue(topics)

    def state_metadata_entry(
        self, states: StatePartitionMetadata, names: Mapping[bytes, str]
    ) -> Entry:
        """Return the entry that stores which partitions have a state. `names` has the name of each
        topic by its id. Deleted topics are left out."""

        def topic_infos(parts: Iterable[TopicIdPartition]) -> list[wire.TopicPartitionsInfo]:
            return [
                wire.TopicPartitionsInfo(topic, names[topic], indexes)
                for topic, indexes in partitions_by_topic(parts)
                if topic in names
            ]

        value = wire.ShareGroupStatePartitionMetadataValue(
            topic_infos(states.initializing),
            topic_infos(states.initialized),
            [wire.TopicInfo(id, names[id]) for id in sorted(states.deleting) if id in names],
        )
        return wire.ShareGroupStatePartitionMetadataKey(self.id), value

    def tombstones(self) -> list[Entry]:
        """Return the entries that delete a group without members."""
        return [
            (wire.ShareGroupStatePartitionMetadataKey(self.id), None),
            (wire.ShareGroupMetadataKey(self.id), None),
        ]

    # --- replay ---------------------------------------------------------------------------

    def replay(self, key: Key, value: Value | None) -> None:
        member_id = getattr(key, "member_id", "")
        match value:
            case wire.ShareGroupMetadataValue(epoch):
                self.epoch = epoch
            case wire.ShareGroupMemberMetadataValue():
                self.members[member_id] = value
            case wire.ShareGroupTargetAssignmentMemberValue(topics):
                self.target[member_id] = flatten_partitions(topics)
            case wire.ShareGroupStatePartitionMetadataValue():
                self.states = StatePartitionMetadata(
                    flatten_partitions(value.initialized_topics),
                    flatten_partitions(value.initializing_topics),
                    frozenset(topic.topic_id for topic in value.deleting_topics),
                )
                self.is_stale = True
            case None if isinstance(key, wire.ShareGroupMetadataKey):
                self.epoch = 0
            case None if isinstance(key, wire.ShareGroupMemberMetadataKey):
                del self.members[member_id]
            case None if isinstance(key, wire.ShareGroupTargetAssignmentMemberKey):
                del self.target[member_id]
