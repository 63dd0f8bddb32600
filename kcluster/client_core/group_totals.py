"""The operation that adds up the lag of groups, for lists.

Like the operations in `totals.py`, it does not wait for a partition to get a leader, and after an
error only the lags that depend on the failed request are unknown.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from kcluster.basics.partitions import TopicPartition, partitions_by_topic
from kcluster.client_core import results as r
from kcluster.client_core.admin import Operation
from kcluster.client_core.group_lag import UNREADABLE, GroupLag, group_lag
from kcluster.client_core.group_operations import (
    committed_offsets_by_group,
    group_offset_rows,
    share_start_offsets,
)
from kcluster.client_core.operations import fetch_metadata, leaders_in_metadata
from kcluster.client_core.totals import log_ranges


def group_lags(groups: Sequence[r.Group]) -> Operation[dict[str, GroupLag]]:
    """Return the lag of these groups by name. A group that was described with its offsets keeps
    them, so that its total agrees with its rows."""
    listings = [
        r.GroupListing(group.group, group.state, group.protocol_type, group.type, group.coordinator)
        for group in groups
    ]
    positions: dict[str, Mapping[TopicPartition, int | None]] = {}
    positions |= yield from committed_offsets_by_group(listings)
    shared = yield from share_start_offsets(listings)
    for name, start_offsets in shared.items():
        positions[name] = {tp: start.offset for tp, start in start_offsets.items()}
    readable = [group for group in groups if group.group in positions]
    topics = {name: {tp.topic for tp in offsets} for name, offsets in positions.items()}
    for group in readable:
        topics[group.group].update(tp.topic for member in group.members for tp in member.partitions)
    leaders = leaders_in_metadata(
        (yield from fetch_metadata(sorted(set().union(*topics.values()))))
    )
    indexes = partitions_by_topic(leaders)
    described = {
        group.group: {TopicPartition(row.topic, row.partition): row for row in group.partitions}
        for group in readable
    }
    partitions = {
        name: [TopicPartition(t, index) for t in topics[name] for index in indexes.get(t, ())]
        for name in described
    }
    # A leader that was silent for the description must not delay the totals once more.
    missing = {tp for name, rows in described.items() for tp in partitions[name] if tp not in rows}
    starts, ends = yield from log_ranges({tp: leaders[tp] for tp in sorted(missing)})
    lags = {group.group: UNREADABLE for group in groups}
    for group in readable:
        name = group.group
        committed = {**dict.fromkeys(partitions[name]), **positions[name]}
        rows = group_offset_rows(group, committed, starts, ends, shared.get(name, {}))
        by_partition = {TopicPartition(row.topic, row.partition): row for row in rows}
        lags[name] = group_lag((by_partition | described[name]).values())
    return lags
