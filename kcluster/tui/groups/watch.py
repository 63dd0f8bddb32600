"""Keeps what is known of the consumer, share and streams groups, for the pages that show them."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from kcluster.basics.group_members import CONNECT_PROTOCOL_TYPE
from kcluster.basics.partitions import TopicPartition
from kcluster.client_core import results
from kcluster.client_core.results import Group, GroupListing, GroupMember, GroupState
from kcluster.observe.snapshot import ClusterSnapshot, PartitionStatus, ReplicaStatus
from kcluster.tui.groups.lag_history import NOBODY_READS, CatchUpEstimate, LagHistory, Unread
from kcluster.tui.widgets.names import Names

if TYPE_CHECKING:
    from kcluster.observe.in_flight_records import InFlight
    from kcluster.observe.readers import Reader

REBALANCES: Final = frozenset(
    {"PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling"}
)
"""The states in which partitions are being assigned anew."""


class FetchedGroups(NamedTuple):
    at_ms: int
    """Monotonic time."""
    listed: list[GroupListing] | None
    """All groups of the cluster; None if they were not listed this time."""
    committed: dict[str, dict[TopicPartition, int]]
    described: list[Group]
    """The shown groups and new ones, with their members."""
    unfinished: Mapping[str, Mapping[TopicPartition, int]] = {}
    """The lag of share groups, whose start offsets are in `committed`."""
    in_flight: Mapping[str, InFlight] = {}
    """The records in flight of the shown share groups, in a cluster of this machine."""
    ends: Mapping[TopicPartition, int | None] = {}
    """The high watermarks that replace those of the snapshot; None where the leader was asked in
    vain."""
    unanswered: Collection[str] = ()
    """The groups whose offsets were requested in vain."""
    problem: str = ""
    """Why the groups cannot be listed; empty if they can."""
    marker_lags: Collection[Unread] = ()
    """The lags that are known to consist only of transaction markers."""
    snapshot: ClusterSnapshot | None = None
    """The snapshot that `ends` corrects. A later one may have a new leader that was not asked."""


@dataclass(slots=True)
class WatchedGroup:
    listing: GroupListing
    history: LagHistory = field(default_factory=LagHistory)
    described: Group | None = None
    """The group's description with its members, or None until it has been fetched."""
    state: GroupState | Literal[""] = ""
    rebalances_since_ms: int | None = None
    """When the current rebalance was first seen, or None if the group is not rebalancing."""
    topics: set[str] = field(default_factory=set)
    """The topics of `partitions`. The filter searches them for all groups."""
    in_flight: InFlight = field(default_factory=dict)
    """The records in flight. They are known only for a share group that is shown, in a local
    cluster."""

    def set_description(self, group: Group) -> None:
        before = self.described
        if (
            before is None
            or {m.member for m in before.members} != {m.member for m in group.members}
            or (before.state in REBALANCES and group.state not in REBALANCES)
        ):
            self.history.reset_rates()
        self.described = group
        self.state = group.state

    @property
    def name(self) -> str:
        return self.listing.group

    @property
    def is_share_group(self) -> bool:
        return self.listing.type == results.SHARE

    @property
    def is_connect_group(self) -> bool:
        return self.listing.protocol_type == CONNECT_PROTOCOL_TYPE

    @property
    def may_lag(self) -> bool:
        """Whether the group has committed offsets, or its lag is incomplete."""
        if self.is_connect_group:
            return False
        return bool(self.history.committed) or not self.history.group_lag.is_complete

    @property
    def members(self) -> list[GroupMember]:
        return self.described.members if self.described is not None else []

    def catch_up_estimate(self) -> CatchUpEstimate:
        """When the group will have caught up."""
        if self.is_connect_group:
            return CatchUpEstimate("", "it has no lag", "dim")
        lag = self.history.group_lag
        has_records = lag.total and lag.is_complete and not self.history.has_only_markers_left
        if self.described is not None and not self.members and has_records:
            return NOBODY_READS
        return self.history.catch_up_estimate()

    @property
    def coordinator(self) -> int:
        return self.listing.coordinator

    @property
    def partitions(self) -> list[TopicPartition]:
        """The partitions with a committed offset or a member, sorted."""
        return sorted({*self.history.committed, *self.owners()})

    def owners(self) -> dict[TopicPartition, GroupMember]:
        return {tp: member for member in self.members for tp in member.partitions}


class GroupWatch:
    def __init__(self) -> None:
        self.groups: dict[str, WatchedGroup] = {}
        self.readers: list[Reader] = []
        """The readers without a group, in a cluster of this machine."""
        self.partitions: dict[TopicPartition, PartitionStatus] = {}
        """All partitions of the cluster."""
        self.unreported_ends: Collection[TopicPartition] = ()
        """The partitions whose leader was asked in vain for the high watermark."""
        self.now_ms = 0
        """Monotonic time of the last responses."""
        self.is_known = False
        """Whether the groups have been listed yet."""
        self.fetch_count = 0
        """The number of fetch results that have been applied. The TUI redraws several times a
        second, and pages reuse their lines while this number stays the same."""
        self.problem = ""
        """Why the last fetch has failed, or could not list the groups."""
        self.names = Names()
        self.topic_names = Names()
        self.shown_names: Collection[str] = ()
        """The groups that a page has drawn last. They are fetched more often than the others."""
        self._silent_brokers: Collection[int] = ()
        self._worst_first: list[WatchedGroup] | None = None
        self._largest_lag_first: list[WatchedGroup] | None = None

    def _begin_update(self, at_ms: int, problem: str) -> None:
        self.now_ms = at_ms
        self.problem = problem
        self.fetch_count += 1
        self._worst_first = None
        self._largest_lag_first = None

    def apply_problem(self, problem: str, at_ms: int) -> None:
        """Record that a fetch has failed or is overdue, so that no lag is known."""
        self._begin_update(at_ms, problem)
        for group in self.groups.values():
            group.history.add_gap(at_ms)

    def apply_fetched(self, fetched: FetchedGroups, snapshot: ClusterSnapshot | None) -> None:
        self._begin_update(fetched.at_ms, fetched.problem)
        self.partitions = {status.tp: status for status in snapshot.partitions} if snapshot else {}
        self._silent_brokers = snapshot.external.silent if snapshot and snapshot.external else ()
        self.unreported_ends = {tp for tp, end in fetched.ends.items() if end is None}
        self.topic_names.update(tp.topic for tp in self.partitions)
        if fetched.listed is not None:
            self.is_known = True
            before = self.groups
            self.groups = {}
            for listing in fetched.listed:
                watched_group = before.get(listing.group) or WatchedGroup(listing)
                watched_group.listing = listing
                watched_group.state = listing.state
                self.groups[listing.group] = watched_group
            self.names.update(self.groups)
        for name in self.groups.keys() & fetched.unanswered:
            self.groups[name].history.add_gap(fetched.at_ms)
        for group in fetched.described:
            if (watched := self.groups.get(group.group)) is not None:
                watched.set_description(group)
                watched.in_flight = fetched.in_flight.get(group.group, {})
        answered = [self.groups[name] for name in self.groups.keys() & fetched.committed]
        for watched in answered:
            watched.topics = {
                tp.topic for tp in (*fetched.committed[watched.name], *watched.owners())
            }
        by_topic: dict[str, list[TopicPartition]] = {
            t: [] for group in answered for t in group.topics
        }
        read = [tp for tp in self.partitions if tp.topic in by_topic]
        for tp in read:
            by_topic[tp.topic].append(tp)
        logs = {tp: log for tp in read if (log := self._leader_replica(tp)) is not None}
        ends = {
            tp: end
            for tp, log in logs.items()
            if (end := fetched.ends.get(tp, log.high_watermark)) is not None
        }
        starts = {tp: log.log_start for tp, log in logs.items() if log.log_start}
        for watched in answered:
            partitions = [tp for topic in sorted(watched.topics) for tp in by_topic[topic]]
            watched.history.marker_lags = fetched.marker_lags
            watched.history.add(
                at_ms=fetched.at_ms,
                committed=fetched.committed[watched.name],
                ends={tp: ends[tp] for tp in partitions if tp in ends},
                starts={tp: starts[tp] for tp in partitions if tp in starts},
                unfinished=fetched.unfinished.get(watched.name),
                partitions=partitions,
            )
            if watched.state not in REBALANCES:
                watched.rebalances_since_ms = None
            elif watched.rebalances_since_ms is None:
                watched.rebalances_since_ms = fetched.at_ms

    def groups_by_urgency(self) -> list[WatchedGroup]:
        """Return the groups sorted by urgency: first those that have members but fall behind, then
        those with the largest lag."""

        def urgency_sort_key(group: WatchedGroup) -> tuple[bool, int, str]:
            is_losing = group.history.is_growing and bool(group.members)
            return not is_losing, -(group.history.lag or 0), group.name

        if self._worst_first is None:
            self._worst_first = sorted(self.groups.values(), key=urgency_sort_key)
        return self._worst_first

    def groups_by_lag(self) -> list[WatchedGroup]:
        """Return the groups that may lag, the largest lag first. A lag that is not known comes
        before a lag of 0."""

        def lag_sort_key(group: WatchedGroup) -> tuple[int, bool, str]:
            lag = group.history.lag
            return -(lag or 0), lag is not None, group.name

        if self._largest_lag_first is None:
            groups = (group for group in self.groups.values() if group.may_lag)
            self._largest_lag_first = sorted(groups, key=lag_sort_key)
        return self._largest_lag_first

    def high_watermark(self, tp: TopicPartition) -> int | None:
        """Return the high watermark of a partition, or None while no leader reports it."""
        leader = self._leader_replica(tp)
        return None if leader is None or tp in self.unreported_ends else leader.high_watermark

    def _leader_replica(self, tp: TopicPartition) -> ReplicaStatus | None:
        """Return the leader if it responds. Otherwise, the snapshot has only its old offsets."""
        status = self.partitions.get(tp)
        if status is None or status.leader in self._silent_brokers:
            return None
        leader = status.leader_replica
        return leader if leader.role == "leader" else None
