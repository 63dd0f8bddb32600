"""The state of a consumer group: its epochs, its members, and their partitions.

    EMPTY         It has no members.
    NOT_READY     Only in streams groups: topics are missing, or do not fit the topology.
    ASSIGNING     The group's epoch is higher than that of the target assignment.
    RECONCILING   Some members do not have their target assignment yet.
    STABLE        All members have their target assignment.
    DEAD          It was deleted, or another broker coordinates it.

There are three epochs. The group's epoch rises when a subscription, a topic or the assignor
changes. The epoch of the target assignment says from which group epoch the target was computed. The
epoch of a member says how far it has moved towards its target.

Only records change the state, when they are appended and when the log is loaded. Compaction may
change their order. So a partition belongs to a member until a later record of that member lacks it,
or a record of another member has it.

A streams group is a subclass, whose members have tasks in place of partitions.

Based on KIP-848 and Kafka's ConsumerGroup and ModernGroup.
"""

from __future__ import annotations

import enum
from collections import Counter
from collections.abc import Collection, Iterable
from hashlib import blake2b
from typing import TYPE_CHECKING, ClassVar, Final, Protocol

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.core.coordinators.groups.consumer.member import ConsumerMember, TopicIdPartition
from kcluster.core.coordinators.groups.consumer.patterns import PatternMatcher
from kcluster.core.coordinators.groups.consumer.reconcile import reconcile
from kcluster.core.coordinators.groups.offsets import GroupOffsetStore, OffsetExpiryRule
from kcluster.core.coordinators.groups.rebalance_tracking import RebalanceTracker
from kcluster.core.coordinators.groups.subscribers import SubscriberIndex, Subscribers, TopicNames
from kcluster.core.purgatory import Waiter
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.consumer_protocol import PROTOCOL_TYPE

if TYPE_CHECKING:
    from kcluster.core.coordinators.groups.settings import GroupSettings
    from kcluster.core.metadata.image import ClusterImage
    from kcluster.core.turn import Turn

NO_EPOCH: Final = -1
ANY_EPOCH: Final = -1
"""The epoch of a `MemberDeadline` that applies to its member in any epoch."""


class ConsumerGroupState(enum.Enum):
    EMPTY = "Empty"
    NOT_READY = "NotReady"
    ASSIGNING = "Assigning"
    RECONCILING = "Reconciling"
    STABLE = "Stable"
    DEAD = "Dead"


class DeadlineKind(enum.Enum):
    """What a member must do before its deadline. The values are the causes that events show."""

    SESSION = "its session has expired"
    """The member must send a request before its session times out."""
    REBALANCE = "it did not give up its partitions in time"
    """The member must revoke partitions before its rebalance timeout."""
    JOIN = "it did not join again in time"
    """A classic member must join again."""
    SYNC = "it did not ask for its assignment in time"
    """A classic member must ask for its assignment."""


class DeadlineHandler(Protocol):
    """The part of a group's shard that is told when a member misses a deadline."""

    def deadline_missed(self, deadline: MemberDeadline, turn: Turn) -> None: ...


class MemberDeadline(Waiter):
    """A deadline for a member of a consumer group. `deadlines.py` starts and stops it."""

    shard: DeadlineHandler
    group: ConsumerGroup
    member_id: str
    kind: DeadlineKind
    epoch: int
    """The deadline applies only while the member has this epoch; ANY_EPOCH means always."""

    @property
    def is_current(self) -> bool:
        """Whether the deadline has been neither stopped nor restarted. It may have passed."""
        return self.group.clocks.get((self.member_id, self.kind)) is self

    def expire(self, turn: Turn) -> None:
        if self.is_current:
            self.shard.deadline_missed(self, turn)


class ResolvedPattern(msgspec.Struct, frozen=True):
    """The topics that match a member's subscription pattern."""

    topics: tuple[str, ...]
    version: int
    """The end offset of the metadata image in which the pattern was matched."""
    wall_ms: int


class StoredGroupState(msgspec.Struct, kw_only=True):
    """The state of a group that is stored in records.

    A copy is made before each decision. The group returns to the copy when the decision cannot be
    appended."""

    epoch: int = 0
    metadata_hash: int = 0
    assignment_epoch: int = NO_EPOCH
    members: dict[str, ConsumerMember] = {}
    """The members, in the order in which they joined."""
    static: dict[str, str] = {}
    """{instance id: member id}"""
    target: dict[str, frozenset[TopicIdPartition]] = {}
    """{member id: its target assignment}"""
    holders: dict[TopicIdPartition, str] = {}
    """{partition: the member that has it, or still has to give it up}"""
    patterns: dict[str, ResolvedPattern] = {}

    def copy(self) -> StoredGroupState:
        return msgspec.structs.replace(
            self,
            members=dict(self.members),
            static=dict(self.static),
            target=dict(self.target),
            holders=dict(self.holders),
            patterns=dict(self.patterns),
        )


class ConsumerGroup:
    protocol_type: ClassVar[str] = PROTOCOL_TYPE
    TYPE: ClassVar[str] = "consumer"
    IS_ASSIGNED_WHEN_EMPTY: ClassVar[bool] = False
    """If this is true, the assignment epoch becomes the group epoch when the last member leaves."""

    def __init__(self, id: str, offsets: GroupOffsetStore | None = None) -> None:
        self.id = id
        self.stored_state = StoredGroupState()
        self.offsets = offsets if offsets is not None else GroupOffsetStore()
        self.clocks: dict[tuple[str, DeadlineKind], MemberDeadline] = {}
        self.heard_ms: dict[str, int] = {}
        """{member id: when its session was last renewed}"""
        self.rebalance_tracker: RebalanceTracker | None = None
        self.is_stale = True
        """Whether topics may have changed since the last target assignment."""
        self.written_end = 0
        """The end of the group's last record in the log (exclusive).

        When that record is committed, clients may see the state of the group."""
        self.is_dead = False
        self.pattern_matcher = PatternMatcher()
        self.subscriber_index = SubscriberIndex()

    def __repr__(self) -> str:
        return f"ConsumerGroup({self.id}, {self.state.value}, epoch {self.epoch})"

    # --- state ----------------------------------------------------------------------------

    @property
    def epoch(self) -> int:
        return self.stored_state.epoch

    @property
    def assignment_epoch(self) -> int:
        return self.stored_state.assignment_epoch

    @property
    def members(self) -> dict[str, ConsumerMember]:
        return self.stored_state.members

    @property
    def state(self) -> ConsumerGroupState:
        stored_state = self.stored_state
        if self.is_dead:
            return ConsumerGroupState.DEAD
        if not stored_state.members:
            return ConsumerGroupState.EMPTY
        if stored_state.epoch > stored_state.assignment_epoch:
            return ConsumerGroupState.ASSIGNING
        if all(
            member.is_reconciled_to(stored_state.assignment_epoch)
            for member in self.members.values()
        ):
            return ConsumerGroupState.STABLE
        return ConsumerGroupState.RECONCILING

    @property
    def is_empty(self) -> bool:
        return not self.stored_state.members and not self.is_dead

    @property
    def is_unused(self) -> bool:
        """Whether the group has no state at all. For clients such a group does not exist."""
        return self.is_empty and not self.epoch and not self.offsets

    def offset_expiry_rule(self) -> OffsetExpiryRule:
        """Return which offsets may expire. Their retention time always counts from the commit, as
        in Kafka."""
        return OffsetExpiryRule(self.subscribed_topics(), -1)

    # --- members --------------------------------------------------------------------------

    def find_member(self, member_id: str, instance_id: str | None = None) -> ConsumerMember:
        """Return the member that a request names. Raises ApiError with UNKNOWN_MEMBER_ID, or with
        FENCED_INSTANCE_ID when another client uses its instance id now (KIP-345)."""
        if instance_id is not None:
            current = self.stored_state.static.get(instance_id)
            if current is None:
                text = f"Instance id {instance_id} is unknown."
                raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID, text)
            if current != member_id:
                raise ApiError(
                    ErrorCode.FENCED_INSTANCE_ID,
                    f"Static member {member_id} with instance id {instance_id} was fenced by member"
                    f" {current}.",
                )
        member = self.stored_state.members.get(member_id)
        if member is None:
            text = f"Member {member_id} is not a member of group {self.id}."
            raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID, text)
        return member

    def topics_of(self, member: ConsumerMember) -> TopicNames:
        """Return the topics that a member subscribes to, by name or by pattern.

        A topic to which it subscribes in both ways occurs twice."""
        resolved = self.stored_state.patterns.get(member.pattern) if member.pattern else None
        return member.topics if resolved is None else member.topics + resolved.topics

    def subscribed_topics(self) -> set[str]:
        return set(self.subscriber_index.subscribers_by_name(self._subscriptions()))

    def subscribers(self, image: ClusterImage) -> Subscribers:
        """Return the members that subscribe to each existing topic."""
        return self.subscriber_index.subscribers_by_id(self._subscriptions(), image)

    def _subscriptions(self) -> dict[str, TopicNames]:
        return {id: self.topics_of(member) for id, member in self.members.items()}

    def watched_topics(self) -> Collection[str]:
        """Return the topics on whose partitions the target assignment depends."""
        return self.subscribed_topics()

    def session_timeout_ms(self, settings: GroupSettings) -> int:
        return settings.session_timeout_of(self.id)

    def max_size(self, settings: GroupSettings) -> int:
        return settings.consumer_max_size

    def named_partitions(
        self, parts: Iterable[TopicIdPartition], image: ClusterImage
    ) -> list[TopicPartition]:
        """Return the named partitions that a member with the assignment `parts` reads, without
        deleted topics."""
        names = image.topic_names
        return [TopicPartition(names[id], index) for id, index in sorted(parts) if id in names]

    def reconcile_member(
        self,
        member: ConsumerMember,
        target: frozenset[TopicIdPartition],
        owned: Collection[TopicIdPartition] | None,
    ) -> ConsumerMember:
        """Return the member's new state after one step towards its target assignment, in which it
        revokes or gains partitions. See `reconcile`."""
        epoch = self.assignment_epoch
        return reconcile(member, epoch, target, lambda part: self.is_free(part, member.id), owned)

    def mark_topics_current(self) -> None:
        self.is_stale = False

    def is_free(self, part: TopicIdPartition, member_id: str) -> bool:
        """Whether no other member has this partition, or still has to give it up."""
        return self.stored_state.holders.get(part) in (None, member_id)

    def preferred_assignor(self, supported: tuple[str, ...]) -> str:
        """Return the assignor in `supported` that most members ask for.

        With equal votes, or without any, the first assignor wins."""
        votes = Counter(member.assignor for member in self.members.values())
        return max(supported, key=lambda name: votes[name])

    # --- classic members ------------------------------------------------------------------

    @property
    def classic_members(self) -> list[ConsumerMember]:
        return [
            member for member in self.stored_state.members.values() if member.classic is not None
        ]

    def supports_classic(self, protocol_type: str, protocols: Iterable[str]) -> bool:
        """Whether a classic member with these protocols can join: one of `protocols` must be a
        protocol that all classic members support."""
        if protocol_type != PROTOCOL_TYPE:
            return False
        common = set(protocols)
        for member in self.classic_members:
            assert member.classic is not None
            common &= {name for name, _ in member.classic.protocols}
        return bool(common)

    # --- replay ---------------------------------------------------------------------------

    def put_member(self, member: ConsumerMember) -> None:
        stored_state = self.stored_state
        old = stored_state.members.get(member.id)
        stored_state.members[member.id] = member
        if old is not None:
            self._release_member(old)
        if member.instance_id is not None:
            stored_state.static[member.instance_id] = member.id
        for part in self._exclusively_owned(member):
            stored_state.holders[part] = member.id

    def _exclusively_owned(self, member: ConsumerMember) -> Iterable[TopicIdPartition]:
        """Return the member's partitions (or tasks) that no other member may have at the same
        time."""
        return (*member.assigned, *member.revoking)

    def drop_member(self, member_id: str) -> None:
        member = self.stored_state.members.pop(member_id, None)
        if member is not None:
            self._release_member(member)

    def _release_member(self, member: ConsumerMember) -> None:
        """Free the member's instance id and its partitions."""
        static = self.stored_state.static
        holders = self.stored_state.holders
        if member.instance_id is not None and static.get(member.instance_id) == member.id:
            del static[member.instance_id]
        for part in (*member.assigned, *member.revoking):
            if holders.get(part) == member.id:
                del holders[part]


def metadata_hash(topics: Iterable[str], image: ClusterImage) -> int:
    """Return a hash of these topics and their partitions, or 0 when none exists. Kafka computes it
    in another way, so its coordinator would make a new assignment after reading this log."""
    topic_images = [image.topics[name] for name in sorted(topics) if name in image.topics]
    if not topic_images:
        return 0
    digest = blake2b(digest_size=8)
    for topic in topic_images:
        digest.update(b"%d %b %d " % (len(topic.name), topic.id, len(topic.partitions)))
        digest.update(topic.name.encode())
    return int.from_bytes(digest.digest(), "big", signed=True)
