"""Asks the group coordinators for the consumer, share and streams groups of a cluster.

The ends of the logs come from the snapshots that the TUI receives anyway. So a few requests are
enough, however many groups and partitions there are. Groups that are not shown are asked
for less often when their responses are large.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from kcluster.basics.partitions import OFFSETS_TOPIC, TRANSACTIONS_TOPIC, TopicPartition
from kcluster.client.admin import GROUPS_MS, Admin
from kcluster.client_core import group_operations as ops
from kcluster.client_core import results
from kcluster.client_core.operations import LATEST
from kcluster.client_core.results import GroupListing
from kcluster.client_core.totals import available_offsets
from kcluster.observe.snapshot import PartitionStatus
from kcluster.tui.groups.lag_history import Unread
from kcluster.tui.groups.marker_lags import MarkerLags
from kcluster.tui.groups.watch import FetchedGroups
from kcluster.tui.page_sources import PageConnections
from kcluster.tui.view import View

if TYPE_CHECKING:
    from kcluster.observe.in_flight_records import InFlight

EVERY_S: Final = 1.0
EXTERNAL_EVERY_S: Final = 2.0
"""The poll interval for an external cluster, whose log end offsets do not arrive more often."""
SHARE: Final = 0.005
"""The TUI uses at most this share of a core to ask for groups: large responses come less often."""

LIST_S_MAX: Final = 5.0
"""Groups are listed again after this time, so that new ones are soon shown. The offsets of all
groups are asked for as often, unless these requests take more than WHOLE_SHARE of a core."""
WHOLE_SHARE: Final = 0.01

END_MS: Final = 1_500
"""How long to wait for the end offsets of a leader. It is well below `feed.LATE_S`, so that one
silent leader does not make the lags of all groups unknown."""
END_ATTEMPTS: Final = 2
"""The second attempt reaches a leader that is newer than the snapshot."""


class GroupFetcher:
    """Fetches groups and their offsets. Only one thread uses it."""

    def __init__(self, view: View) -> None:
        self._view = view
        self.connections = PageConnections(view, GROUPS_MS)
        self._last_admin: Admin | None = None
        self._listings: list[GroupListing] = []
        self._committed: dict[str, dict[TopicPartition, int]] = {}
        """The latest committed offsets of all groups, except for share groups."""
        self._marker_lags = MarkerLags()
        self._list_at = 0.0
        """When the groups are listed again, in monotonic seconds."""
        self._whole_at = 0.0
        """When the offsets of all groups are asked for again."""
        self.every_s = EVERY_S
        """How long to wait before the next `fetch`."""

    def fetch(self, shown_groups: Collection[str]) -> FetchedGroups:
        """Fetch the groups and their offsets.

        `shown_groups` has the names of the groups that the page shows. New groups are described,
        too."""
        began_s = time.thread_time()
        admin = self.connections.admin()
        is_first = admin is not self._last_admin
        self._last_admin = admin
        is_whole = time.monotonic() >= self._whole_at
        listed_names = {listing.group for listing in self._listings}
        listings = None
        problem = self._listing_problem()
        if not problem and (is_whole or time.monotonic() >= self._list_at):
            listings = self._listings = admin.groups()
            self._list_at = time.monotonic() + LIST_S_MAX
        listings_to_describe = [
            item
            for item in self._listings
            if item.group in shown_groups or item.group not in listed_names
        ]
        listings_to_fetch = self._listings if is_whole else listings_to_describe
        committed = admin.do(ops.committed_offsets_by_group(listings_to_fetch))
        self._committed = ({} if is_whole else self._committed) | committed
        shared = [listing for listing in listings_to_fetch if listing.type == results.SHARE]
        unfinished = {}
        for name, starts in (admin.do(ops.share_start_offsets(shared)) if shared else {}).items():
            committed[name] = {tp: at for tp, (at, _) in starts.items() if at is not None}
            unfinished[name] = {tp: lag for tp, (_, lag) in starts.items() if lag is not None}
        unanswered = [item.group for item in listings_to_fetch if item.group not in committed]
        if unanswered:
            self._list_at = 0.0  # Their group coordinator may have moved.
        snapshot = self._view.snapshot
        partitions = snapshot.partitions if snapshot is not None else []
        ends = _fetch_doubtful_ends(admin, committed, partitions) if committed else {}
        marker_lags = self._find_marker_lags(admin, shown_groups, partitions, ends)
        descriptions = admin.do(ops.describe_listed_groups(listings_to_describe))
        in_flight = self._fetch_in_flight_records(
            [item.group for item in shared if item.group in shown_groups]
        )
        now_s = time.monotonic()
        used_s = time.thread_time() - began_s
        if is_whole and not is_first:  # The first call also connects to the brokers.
            usual_pause_s = min(used_s / SHARE, LIST_S_MAX)
            self._whole_at = now_s + max(usual_pause_s, used_s / WHOLE_SHARE)
        least_s = EXTERNAL_EVERY_S if self._view.is_external else EVERY_S
        self.every_s = max(least_s, used_s / SHARE if not is_whole else 0)
        return FetchedGroups(
            at_ms=int(now_s * 1000),
            listed=listings,
            committed=committed,
            described=descriptions,
            unfinished=unfinished,
            in_flight=in_flight,
            ends=ends,
            unanswered=unanswered,
            problem=problem,
            marker_lags=marker_lags,
            snapshot=snapshot,
        )

    def _listing_problem(self) -> str:
        """Say why a listing would only wait for its timeout, and delay the offsets of the groups
        whose group coordinator runs. Return "" if nothing is known against it."""
        for partition in self._view.partitions:
            if partition.topic == OFFSETS_TOPIC and partition.leader_replica.role == "down":
                return "a group coordinator is down"
        return ""

    def _find_marker_lags(
        self,
        admin: Admin,
        shown_groups: Collection[str],
        partitions: Sequence[PartitionStatus],
        fetched_ends: Mapping[TopicPartition, int | None],
    ) -> set[Unread]:
        if self._view.is_external:  # Others use that cluster, so the TUI reads little from it.
            commits = [self._committed.get(name, {}) for name in shown_groups]
        elif any(partition.topic == TRANSACTIONS_TOPIC for partition in partitions):
            commits = list(self._committed.values())
        else:
            return set()
        leaders = ((partition.tp, partition.leader_replica) for partition in partitions)
        ends = {tp: log.high_watermark or 0 for tp, log in leaders if log.role == "leader"}
        known_ends = {tp: end for tp, end in {**ends, **fetched_ends}.items() if end is not None}
        return self._marker_lags.find(admin, commits, known_ends)

    def _fetch_in_flight_records(self, names: list[str]) -> dict[str, InFlight]:
        if not names or self._view.is_external:
            return {}
        from kcluster.observe.in_flight_records import request_in_flight_records  # noqa: PLC0415 - few have share groups

        only_group = names[0] if len(names) == 1 else None
        by_group = request_in_flight_records(
            *self.connections.control_and_bus_clients(), only_group
        )
        return {name: by_group.get(name, {}) for name in names}


def _fetch_doubtful_ends(
    admin: Admin,
    committed: Mapping[str, Mapping[TopicPartition, int]],
    partitions: Sequence[PartitionStatus],
) -> dict[TopicPartition, int | None]:
    """Ask the leaders for the high watermarks that may be too low in the snapshot. The result has
    None where a leader does not report it.

    A commit can be newer than the snapshot. And a new leader's own high watermark is too low until
    it has reached the start of the leader's epoch (KIP-207), which it cannot while it is stalled or
    the ISR is below min.insync.replicas (KIP-966)."""
    highest_commits: dict[TopicPartition, int] = {}
    for offsets in committed.values():
        for tp, offset in offsets.items():
            highest_commits[tp] = max(offset, highest_commits.get(tp, 0))
    leaders = {}
    for partition in partitions:
        log = partition.leader_replica
        is_passed = highest_commits.get(partition.tp, 0) > (log.high_watermark or 0)
        is_held = partition.is_below_min_isr or bool(partition.stalled_by)
        if log.role == "leader" and (is_passed or is_held):
            leaders[partition.tp] = partition.leader
    if not leaders:
        return {}
    ends = admin.do(available_offsets(leaders, LATEST, attempts=END_ATTEMPTS, response_ms=END_MS))
    return {tp: ends[tp].offset if tp in ends else None for tp in leaders}
