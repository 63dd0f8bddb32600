"""Checks a group and computes its new offsets, for `kcluster group reset` and the TUI.

As in Kafka, a group with members cannot be reset: they would commit their own offsets again.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from kcluster.basics.model import TopicPartition, pluralize
from kcluster.client.admin import Admin
from kcluster.client.trimming import offsets_at
from kcluster.client_core.consumer_types import OffsetSpec, OffsetSpecType
from kcluster.client_core.results import Group
from kcluster.errors import UsageError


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
    partitions: Iterable[TopicPartition],
    committed: Mapping[TopicPartition, int | None],
    to: OffsetSpec | int,
) -> dict[TopicPartition, int]:
    """Return the new offset of each partition, between the log start and the high watermark.

    `to` is a position, or by how many records to move the committed offsets forward. Partitions
    that do not exist or have no leader are left out, and in the second case also those without a
    committed offset. Nothing is committed."""
    existing = admin.partitions_with_leader(partitions)
    starts = offsets_at(admin, existing, OffsetSpec(OffsetSpecType.START))
    ends = offsets_at(admin, existing, OffsetSpec(OffsetSpecType.END))
    if isinstance(to, int):
        targets = {tp: at + to for tp in existing if (at := committed.get(tp)) is not None}
    elif to.place is OffsetSpecType.END:
        targets = ends
    else:
        targets = offsets_at(admin, existing, to)
    return {tp: max(starts[tp], min(at, ends[tp])) for tp, at in targets.items()}
