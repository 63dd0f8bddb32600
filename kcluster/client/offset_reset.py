"""Checks a group and computes its new offsets, for `kcluster group reset` and the TUI.

As in Kafka, a group with members cannot be reset: they would commit their own offsets again.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import join_truncated, pluralize
from kcluster.client.admin import Admin
from kcluster.client.trimming import offsets_at
from kcluster.client_core.offset_spec import OffsetSpec, OffsetSpecType
from kcluster.client_core.results import Group
from kcluster.errors import Unhealthy, UsageError


def require_inactive_group(group: Group, hint: str) -> None:
    """Raise UsageError if the group has members."""
    if group.is_active:
        raise UsageError(
            f"group {group.group} is active, and its members commit the offsets",
            f"its state is {group.state}, with {pluralize(len(group.members), 'member')};"
            " stop them first",
            hint,
        )


def compute_reset_offsets(
    admin: Admin,
    partitions: Collection[TopicPartition],
    committed: Mapping[TopicPartition, int | None],
    to: OffsetSpec | int,
) -> dict[TopicPartition, int]:
    """Return the new offset of each partition, between the log start and the high watermark.

    `to` is a position, or by how many records to move the committed offsets forward. Partitions
    that do not exist any more are left out. If `to` is a number, partitions without a committed
    offset are left out, too. Nothing is committed. Raises Unhealthy if a partition has no leader,
    as Kafka's tools do (OffsetsUtils.checkAllTopicPartitionsValid)."""
    existing = admin.partitions_with_leader(partitions)
    if others := set(partitions) - set(existing):
        sizes = {topic.name: len(topic.partitions) for topic in admin.topics(internal=True)}
        if offline := [str(tp) for tp in sorted(others) if tp.partition < sizes.get(tp.topic, 0)]:
            why = f"these partitions have no leader: {join_truncated(offline, 8)}"
            raise Unhealthy("no offset was reset", why, "kcluster status")
    starts = offsets_at(admin, existing, OffsetSpec(OffsetSpecType.START))
    ends = offsets_at(admin, existing, OffsetSpec(OffsetSpecType.END))
    if isinstance(to, int):
        targets = {tp: at + to for tp in existing if (at := committed.get(tp)) is not None}
    elif to.place is OffsetSpecType.END:
        targets = ends
    else:
        targets = offsets_at(admin, existing, to)
    return {tp: max(starts[tp], min(at, ends[tp])) for tp, at in targets.items()}
