"""Copies the committed offsets of consumer groups.

A group of the target only moves forward, and one with members is left alone: its programs have
moved already, and would process records twice.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping
from typing import Final

import msgspec

from kcluster.client.admin import Admin
from kcluster.client_core.group_operations import committed_by_listed, starts_by_listed
from kcluster.client_core.results import SHARE
from kcluster.copying.questions import GROUP
from kcluster.errors import ApiError, ErrorCode
from kcluster.model import TopicPartition

Offsets = dict[TopicPartition, int]

HAS_MEMBERS: Final = "it has members in the target, so its offsets there stay as they are"


class GroupResult(msgspec.Struct):
    name: str
    offsets: int = 0
    """The number of partitions in which the group is at the same record as in the source."""
    note: str = ""
    is_missing: bool = False
    """Whether an offset could not be copied, so that the group would begin at another record."""


def read(source: Admin, topics: Container[str]) -> dict[str, Offsets]:
    """The offsets in these topics of all groups that this user may describe."""
    listed = [each for each in source.groups() if each.group != GROUP and each.type != SHARE]
    found = source.do(committed_by_listed(listed))
    for each in listed:
        if each.group not in found:  # it has moved to another coordinator
            found[each.group] = source.committed(each.group)
    chosen = {
        group: {tp: offset for tp, offset in offsets.items() if tp.topic in topics}
        for group, offsets in sorted(found.items())
    }
    return {group: offsets for group, offsets in chosen.items() if offsets}


def share_groups(source: Admin, topics: Container[str]) -> list[str]:
    """The share groups that read one of these topics, or whose topics are not known. They are not
    copied, because Kafka does not tell which records after the start offset are accepted."""
    listed = [each for each in source.groups() if each.type == SHARE]
    found = source.do(starts_by_listed(listed))
    return [
        each.group
        for each in listed
        if each.group not in found or any(tp.topic in topics for tp in found[each.group])
    ]


def write(
    target: Admin,
    translate: Callable[[Mapping[TopicPartition, int]], Offsets],
    groups: Mapping[str, Offsets],
) -> list[GroupResult]:
    """Commit the offsets of `groups` in the target, as far as `translate` knows them."""
    results = []
    for group, offsets in groups.items():
        result = GroupResult(group)
        results.append(result)
        wanted = translate(offsets)
        if ahead := offsets.keys() - wanted.keys():
            result.is_missing = True
            result.note = f"it has read further than the copy in {min(ahead)}"
        try:
            present = target.committed(group)
            forward = {tp: each for tp, each in wanted.items() if each > present.get(tp, -1)}
            if forward:
                # A coordinator refuses this if the group has members.
                target.commit(group, forward, share=False)
        except ApiError as error:
            if error.code is ErrorCode.REQUEST_TIMED_OUT:
                raise
            result.is_missing = error.code is not ErrorCode.UNKNOWN_MEMBER_ID
            result.note = f"the target refuses it: {error}" if result.is_missing else HAS_MEMBERS
            continue
        further = [tp for tp, each in wanted.items() if present.get(tp, -1) > each]
        result.offsets = len(wanted) - len(further)
        if further and not ahead:
            result.note = f"it is further in {min(further)} of the target, and is not moved back"
    return results
