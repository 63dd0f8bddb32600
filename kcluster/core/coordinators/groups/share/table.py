"""The share groups of one partition of `__consumer_offsets`, by id.

The functions in `members.py` and `offsets.py` get it as their `table`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Protocol

from kcluster.basics.limits import LIMITS
from kcluster.core.coordinators.groups.consumer.records import Entry
from kcluster.core.coordinators.groups.share.group import ShareGroup
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.records import group_records
from kcluster.wire.records.consumer_group_records import GroupKey
from kcluster.wire.records.share_group_records import ShareGroupMemberMetadataKey

if TYPE_CHECKING:
    from kcluster.core.coordinators.groups.decision_queue import DecisionQueue
    from kcluster.core.coordinators.groups.share.settings import ShareSettings
    from kcluster.core.coordinators.shard import Shard
    from kcluster.core.metadata.image import ClusterImage
    from kcluster.core.turn import Turn
    from kcluster.wire.bus.share_commands import Command, ShareCommandResult


class ShareGroupHost(Protocol):
    """The part of a broker that its share groups use: metadata, settings and the share
    coordinators."""

    @property
    def image(self) -> ClusterImage: ...

    def settings_of(self, group_id: str) -> ShareSettings: ...

    def send_state_commands(
        self,
        turn: Turn,
        commands: Sequence[Command],
        done: Callable[[Turn, list[ShareCommandResult]], None],
    ) -> None:
        """Send commands to the share coordinators. `done` gets the results in the same order."""


class ShareTable:
    def __init__(
        self,
        shard: Shard,
        broker: ShareGroupHost,
        exists: Callable[[str], bool],
        decisions: DecisionQueue,
    ) -> None:
        """Create an empty table. `exists` says whether a group of any type has a given id."""
        self.shard = shard
        self.broker = broker
        self.decisions = decisions
        self._exists = exists
        self.groups: dict[str, ShareGroup] = {}

    def find_group(self, id: str, *, creates: bool = False) -> ShareGroup:
        """Return the share group with this id. If it is missing and `creates` is set, return a new
        group, which joins the table when its first record is written. Raises ApiError with
        GROUP_ID_NOT_FOUND, or when there are too many groups."""
        group = self.groups.get(id)
        if group is not None:
            return group
        if self._exists(id):
            raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {id} is not a share group.")
        if not creates:
            raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {id} not found.")
        if len(self.groups) >= LIMITS.groups_per_shard:
            raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "too many groups")
        return ShareGroup(id)

    def is_coordinated(self, group: ShareGroup) -> bool:
        """Whether this broker still coordinates the group."""
        return self.groups.get(group.id) is group

    def write(self, turn: Turn, group: ShareGroup, entries: Sequence[Entry]) -> None:
        """Append entries as one batch, and apply them. Raises ApiError when nothing was changed."""
        batch = group_records.encode_records(entries, turn.wall_ms)
        group.written_end = self.shard.append(turn, batch, None) + len(batch)
        self.groups[group.id] = group
        for key, value in entries:
            group.replay(key, value)

    def replay(self, key: GroupKey, value: group_records.Value) -> None:
        """Apply a record of a share group while the shard is loaded."""
        if key.group_id not in self.groups:
            self.groups[key.group_id] = ShareGroup(key.group_id)
        group = self.groups[key.group_id]
        group.replay(key, value)
        if isinstance(key, ShareGroupMemberMetadataKey):
            names = group.members[key.member_id].subscribed_topic_names
            group.subscriber_index.prepare(key.member_id, tuple(names))

    def topics_changed(self) -> None:
        for group in self.groups.values():
            group.is_stale = True

    def discard(self, turn: Turn) -> None:
        """Drop all groups and fail their waiting requests, because this broker no longer
        coordinates them."""
        for group in self.groups.values():
            for heard in group.heard.values():
                self.shard.deadlines.remove(heard.session)
            if group.request is not None:
                group.request.complete(turn, ErrorCode.NOT_COORDINATOR)
        self.groups.clear()
