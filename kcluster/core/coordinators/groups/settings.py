"""The settings of a broker and of single groups that the group coordinator uses."""

from __future__ import annotations

from collections.abc import Callable

import msgspec


class StreamsSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of one streams group: its overrides, or else the broker's settings."""

    session_timeout_ms: int = 45_000
    heartbeat_interval_ms: int = 5_000
    initial_rebalance_delay_ms: int = 0
    standby_replicas: int = 0
    task_offset_interval_ms: int = 60_000
    acceptable_recovery_lag: int = 10_000
    rack_tags: tuple[str, ...] = ()
    """The client tags that each member should have."""
    max_size: int = 2**31 - 1


class GroupSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings that the group coordinator uses. Fields before `commit_timeout_ms` apply only to
    groups of the classic protocol."""

    min_session_timeout_ms: int = 6_000
    max_session_timeout_ms: int = 1_800_000
    initial_rebalance_delay_ms: int = 0
    max_size: int = 2**31 - 1
    """How many members a classic group may have."""
    commit_timeout_ms: int = 5_000
    retention_ms: int = 604_800_000
    """How long offsets are kept that no member uses."""
    restored_ms: int = -1
    """The time of the last restore of a snapshot. The retention time of offsets begins again then.
    Otherwise the offsets in an old snapshot would expire minutes after the restore."""

    streams_of: Callable[[str], StreamsSettings] = lambda group_id: StreamsSettings()

    consumer_session_timeout_ms: int = 45_000
    """This and all following settings apply to groups of the consumer protocol."""
    consumer_heartbeat_interval_ms: int = 5_000
    """The heartbeat interval that the coordinator tells members to use."""
    consumer_max_size: int = 2**31 - 1
    consumer_assignors: tuple[str, ...] = ("uniform", "range")
    """The supported assignors. The first is used when no member asks for one."""
    migration_policy: str = "bidirectional"
    accepts_classic_members: bool = True
    """Whether a classic member may join a consumer group that has members."""
    first_epoch: int = 2
    """The epoch that a new group has when its first member has joined."""
    accepts_earlier_epochs: bool = True
    """Whether a member may commit offsets with an earlier member epoch (KIP-1251)."""
    own_session_timeout_ms: dict[str, int] = msgspec.field(default_factory=dict)
    """The session timeout of each group that sets `consumer.session.timeout.ms`, by group id."""
    own_heartbeat_interval_ms: dict[str, int] = msgspec.field(default_factory=dict)

    def session_timeout_of(self, group_id: str) -> int:
        return self.own_session_timeout_ms.get(group_id, self.consumer_session_timeout_ms)

    def heartbeat_interval_of(self, group_id: str) -> int:
        return self.own_heartbeat_interval_ms.get(group_id, self.consumer_heartbeat_interval_ms)
