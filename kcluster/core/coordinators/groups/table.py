"""The groups of one partition of `__consumer_offsets`, by id.

The functions that handle the requests of members get it as their `shard`. Its subclass `GroupShard`
adds the methods that call these functions.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING

from kcluster.basics.limits import LIMITS
from kcluster.core.coordinators.groups.consumer.group import ConsumerGroup, MemberDeadline
from kcluster.core.coordinators.groups.decision_queue import DecisionQueue
from kcluster.core.coordinators.groups.group import ClassicGroup, ClassicMember
from kcluster.core.coordinators.groups.offsets import (
    GroupOffsetStore,
    OffsetAndMetadata,
    TopicAndPartition,
)
from kcluster.core.coordinators.groups.sessions import SessionDeadlines
from kcluster.core.coordinators.groups.settings import GroupSettings
from kcluster.core.coordinators.shard import Shard, ShardLog
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.turn import Turn
from kcluster.errors import ApiError, ErrorCode

if TYPE_CHECKING:
    from kcluster.core.coordinators.groups.share.table import ShareGroupHost, ShareTable

AnyGroup = ClassicGroup | ConsumerGroup
"""A group that may have committed offsets.

Share groups have no committed offsets, and are in a table of their own."""


class GroupTable(Shard):
    deadlines: SessionDeadlines

    def __init__(
        self,
        log: ShardLog,
        deadlines: SessionDeadlines,
        random: Random,
        settings: GroupSettings,
        image: Callable[[], ClusterImage] = ClusterImage,
        broker: Callable[[], ShareGroupHost] | None = None,
        decisions: DecisionQueue | None = None,
    ) -> None:
        """Create a table without groups. `broker` is only needed for share groups. All shards of a
        broker have the same `decisions`."""
        super().__init__(log, deadlines)
        self.decisions = decisions or DecisionQueue()
        self.image = image
        """Returns the current metadata of the cluster."""
        self.random = random
        self.settings = settings
        self.groups: dict[str, AnyGroup] = {}
        self._broker = broker
        self.shares: ShareTable | None = None
        """None until the first share group is needed: see `share_table`."""
        self._deleted_topics: dict[str, int] = {}
        """For each deleted topic whose committed offsets must still be deleted: the end offset of
        this shard's log when the topic was deleted. Offsets that were committed later stay, because
        they belong to a new topic with the same name."""
        self._transactions: dict[int, dict[tuple[str, TopicAndPartition], None]] = {}
        """Which groups and partitions have offsets in the open transaction of each producer. Some
        of these offsets may have been deleted."""
        self._pending_offsets = 0
        """The number of groups and partitions in `_transactions`."""

    @property
    def commit_timeout_ms(self) -> int:
        return self.settings.commit_timeout_ms

    # --- deadlines ------------------------------------------------------------------------

    @abstractmethod
    def session_expired(self, member: ClassicMember, turn: Turn) -> None: ...

    @abstractmethod
    def deadline_missed(self, deadline: MemberDeadline, turn: Turn) -> None: ...

    # --- groups ---------------------------------------------------------------------------

    def classic_groups(self) -> list[ClassicGroup]:
        return [group for group in self.groups.values() if isinstance(group, ClassicGroup)]

    def consumer_groups(self) -> list[ConsumerGroup]:
        """Return the consumer groups and the streams groups."""
        return [group for group in self.groups.values() if isinstance(group, ConsumerGroup)]

    def get_or_add(self, group_id: str) -> AnyGroup:
        """Return the group with this id.

        A missing group is added as an empty classic group, whatever the number of groups."""
        if group_id not in self.groups:
            self.groups[group_id] = ClassicGroup(group_id)
        return self.groups[group_id]

    def get_or_create_classic(self, group_id: str) -> ClassicGroup:
        """Return the classic group with this id, and create it if it does not exist.

        Raises ApiError if `check_may_create` refuses the group."""
        self.check_may_create(group_id)
        group = self.get_or_add(group_id)
        assert isinstance(group, ClassicGroup)
        return group

    def check_may_create(self, group_id: str) -> None:
        """Raise ApiError when the group does not exist and there are too many groups, or when a
        share group has its id."""
        if self.is_share_group(group_id):
            text = f"Group {group_id} is not a consumer group."
            raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND, text)
        if group_id not in self.groups and len(self.groups) >= LIMITS.groups_per_shard:
            raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "too many groups")

    def share_table(self) -> ShareTable:
        """Return the table of share groups. Their code is imported with the first call."""
        if self.shares is None:
            from kcluster.core.coordinators.groups.share.table import ShareTable  # noqa: PLC0415

            assert self._broker is not None
            self.shares = ShareTable(self, self._broker(), self.exists, self.decisions)
        return self.shares

    def is_share_group(self, group_id: str) -> bool:
        return self.shares is not None and group_id in self.shares.groups

    def exists(self, group_id: str) -> bool:
        """Whether a group of any type has this id."""
        return self.find_group(group_id) is not None or self.is_share_group(group_id)

    def find_group(self, group_id: str) -> AnyGroup | None:
        """Return the classic, consumer or streams group with this id, or None if it does not exist
        for clients."""
        group = self.groups.get(group_id)
        if group is None or group.is_unused:
            return None
        return group

    def find_classic(self, group_id: str) -> ClassicGroup | None:
        """Return the group with this id if it uses the classic protocol, otherwise None."""
        group = self.find_group(group_id)
        return group if isinstance(group, ClassicGroup) else None

    def find_consumer_group(self, group_id: str) -> ConsumerGroup | None:
        """Return the group with this id if it uses the consumer protocol, otherwise None."""
        group = self.find_group(group_id)
        return group if type(group) is ConsumerGroup else None

    def new_member_id(self) -> str:
        """Return a random member id in the form of a UUID."""
        text = f"{self.random.getrandbits(128):032x}"
        return f"{text[:8]}-{text[8:12]}-{text[12:16]}-{text[16:20]}-{text[20:]}"

    def offsets_of(self, group_id: str) -> GroupOffsetStore | None:
        """Return the offsets of a group. They exist until the deletion of the group is
        committed."""
        group = self.groups.get(group_id)
        return group.offsets if group is not None else None

    def forget_if_unused(self, group: AnyGroup) -> None:
        is_unused = group.is_unused and self.groups.get(group.id) is group
        if is_unused and group.offsets.has_no_entries(self.log.high_watermark):
            del self.groups[group.id]

    # --- offsets in transactions ----------------------------------------------------------

    def add_pending_offset(
        self,
        producer_id: int,
        group: AnyGroup,
        partition: TopicAndPartition,
        entry: OffsetAndMetadata,
    ) -> None:
        group.offsets.add_pending(producer_id, partition, entry)
        pending_partitions = self._transactions.setdefault(producer_id, {})
        group_partition = (group.id, partition)
        self._pending_offsets += group_partition not in pending_partitions
        pending_partitions[group_partition] = None

    def end_transaction(self, producer_id: int, marker_offset: int, *, commits: bool) -> None:
        """Commit or abort the pending offsets of a producer's transaction, after its marker was
        appended to this partition of `__consumer_offsets`."""
        pending_partitions = self._transactions.pop(producer_id, {})
        self._pending_offsets -= len(pending_partitions)
        for group_id, partition in pending_partitions:
            group = self.groups.get(group_id)
            if group is not None:
                group.offsets.end_transaction(
                    producer_id, partition, marker_offset, self.log.high_watermark, commits=commits
                )
        # The check may go through all offsets of a group, so it is made only once for each.
        for group_id in dict.fromkeys(group_id for group_id, _ in pending_partitions):
            if group_id in self.groups:
                self.forget_if_unused(self.groups[group_id])
