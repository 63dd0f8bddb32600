"""Resets the offsets of a consumer group or share group, for `kcluster group reset` and the screen.

As in Kafka, a group with members cannot be reset: they would commit their own offsets again.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from kcluster.client.admin import Admin
from kcluster.client_core.operations import EARLIEST, LATEST
from kcluster.client_core.places import From, Place
from kcluster.client_core.results import Group
from kcluster.errors import UsageError
from kcluster.model import TopicPartition, counted


def refuse_active(group: Group, hint: str) -> None:
    """Raise UsageError if the group has members."""
    if group.is_active:
        raise UsageError(
            f"group {group.group} is active, and its members commit the offsets",
            f"its state is {group.state}, with {counted(len(group.members), 'member')};"
            " stop them first",
            hint,
        )


def new_offsets(
    admin: Admin,
    partitions: Iterable[TopicPartition],
    committed: Mapping[TopicPartition, int | None],
    to: From | int,
) -> dict[TopicPartition, int]:
    """The new offset of each partition, between the log start and the high watermark.

    `to` is a position, or by how many records to move the committed offsets forward. Partitions
    that do not exist any more are left out, and in the second case also those without a committed
    offset."""
    wanted = sorted(partitions)
    known = admin.led(wanted)
    starts = _offsets(admin, known, EARLIEST)
    ends = _offsets(admin, known, LATEST)
    targets: dict[TopicPartition, int]
    if isinstance(to, int):
        targets = {tp: at + to for tp in wanted if (at := committed.get(tp)) is not None}
    else:
        match to.place:
            case Place.START:
                targets = starts
            case Place.END:
                targets = ends
            case Place.OFFSET:
                targets = dict.fromkeys(wanted, to.value)
            case Place.LAST:
                targets = {tp: end - to.value for tp, end in ends.items()}
            case _:
                found = _offsets(admin, known, to.value)
                targets = {tp: at if at >= 0 else ends[tp] for tp, at in found.items()}
    return {
        tp: max(starts[tp], min(targets[tp], ends[tp]))
        for tp in wanted
        if tp in targets and tp in starts and tp in ends
    }


def _offsets(
    admin: Admin, partitions: Iterable[TopicPartition], at: int
) -> dict[TopicPartition, int]:
    return {tp: each.offset for tp, each in admin.offsets(partitions, at).items()}
