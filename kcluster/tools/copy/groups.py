"""Copies the committed offsets of groups, with their metadata.

A group of the target only moves forward, and one with members is left alone: its programs have
moved already, and would process records twice.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping
from typing import Final

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.client.admin import Admin
from kcluster.client_core.group_descriptions import KNOWN_TYPES
from kcluster.client_core.group_operations import (
    fetch_group_offsets,
    fetch_offsets_of_groups,
    share_start_offsets,
)
from kcluster.client_core.operations import raise_for_error
from kcluster.client_core.results import SHARE
from kcluster.errors import DENIALS, ApiError, ErrorCode, error_name
from kcluster.tools.copy.checkpoints import GROUP

HAS_MEMBERS: Final = "it has members in the target, so its offsets there stay as they are"


class SourceGroupOffsets(msgspec.Struct):
    """The offsets and metadata that a group has committed in the source cluster."""

    offsets: dict[TopicPartition, int] = {}
    metadata: dict[TopicPartition, str] = {}
    note: str = ""
    """Why `offsets` may lack some offsets of the group."""
    is_missing: bool = False
    """Whether the source has failed to return offsets that this user may read."""


class GroupCopyResult(msgspec.Struct):
    name: str
    offsets: int = 0
    """The number of partitions in which the group is at the same record as in the source."""
    note: str = ""
    is_missing: bool = False
    """Whether an offset could not be copied, so that the group would begin at another record, or
    without its metadata."""


def read_group_offsets(source: Admin, topics: Container[str]) -> dict[str, SourceGroupOffsets]:
    """Return each group's committed offsets in these topics. A group whose offsets cannot be read
    has a note.

    Raises ApiError when this user may describe none of the listed groups."""
    listings = [group for group in source.groups() if group.group != GROUP and group.type != SHARE]
    fetched = source.do(fetch_offsets_of_groups(listings))
    selected_groups = {}
    denials = []
    for listing in listings:
        group = SourceGroupOffsets()
        parts = fetched.get(listing.group)
        try:
            if parts is None or any(part.error_code for part in parts.values()):
                # A separate request for the group finds a coordinator that has moved, and waits
                # while the coordinator loads.
                parts = source.do(fetch_group_offsets(listing.group))
        except ApiError as error:
            parts = {}
            if error.code in DENIALS:
                denials.append(error)
                group.note = "not copied, since this user may not describe it in the source"
            elif listing.type in KNOWN_TYPES and error.code is not ErrorCode.GROUP_ID_NOT_FOUND:
                raise
        for tp, part in parts.items():
            if tp.topic not in topics:
                continue
            if part.error_code:
                group.note = f"the source responds with {error_name(part.error_code)} for {tp}"
                group.is_missing = True
            else:
                group.offsets[tp] = part.committed_offset
                group.metadata[tp] = part.metadata or ""
        if listing.type not in KNOWN_TYPES and not parts:
            why = f"kcluster does not know groups of the type {listing.type}"
            group.note = f"not copied, since {why}"
        if group.offsets or group.note:
            selected_groups[listing.group] = group
    if denials and len(denials) == len(listings):
        raise denials[0]
    return selected_groups


def find_share_groups(source: Admin, topics: Container[str]) -> list[str]:
    """Return the share groups that read one of these topics, or whose topics are not known.

    They are not copied, because Kafka does not tell which records after the start offset are
    accepted.
    """
    listings = [group for group in source.groups() if group.type == SHARE]
    starts = source.do(share_start_offsets(listings))
    return [
        group.group
        for group in listings
        if group.group not in starts or any(tp.topic in topics for tp in starts[group.group])
    ]


def write_group_offsets(
    target: Admin,
    translate: Callable[[Mapping[TopicPartition, int]], dict[TopicPartition, int]],
    groups: Mapping[str, SourceGroupOffsets],
) -> list[GroupCopyResult]:
    """Commit the offsets of `groups` in the target, and return a result for each group.

    `translate` maps source offsets to target offsets; offsets that it leaves out are not committed.
    """
    results = []
    for name, group in groups.items():
        result = GroupCopyResult(name, 0, group.note, group.is_missing)
        results.append(result)
        target_offsets = translate(group.offsets)
        if ahead := group.offsets.keys() - target_offsets.keys():
            result.is_missing = True
            result.note = f"it has read further than the copy in {min(ahead)}"
        try:
            if target_offsets:
                _commit_if_ahead(target, result, target_offsets, group.metadata)
        except ApiError as error:
            if error.code is ErrorCode.REQUEST_TIMED_OUT:
                raise
            has_members = error.code is ErrorCode.UNKNOWN_MEMBER_ID
            result.is_missing = not has_members
            result.note = HAS_MEMBERS if has_members else f"the target refuses it: {error}"
    return results


def _commit_if_ahead(
    target: Admin,
    result: GroupCopyResult,
    target_offsets: Mapping[TopicPartition, int],
    metadata: Mapping[TopicPartition, str],
) -> None:
    """Commit each offset that is ahead of the group's offset in the target.

    An equal offset is committed too if its metadata differs. The group is never moved back.
    """
    due = dict(target_offsets)
    further = []
    for tp, present in target.do(fetch_group_offsets(result.name)).items():
        if tp not in target_offsets:
            continue
        # Without the present offset, a commit could move the group back.
        raise_for_error(present.error_code, None, str(tp))
        if present.committed_offset > target_offsets[tp]:
            further.append(tp)
            del due[tp]
        elif (present.committed_offset, present.metadata or "") == (
            target_offsets[tp],
            metadata[tp],
        ):
            del due[tp]
    for tp in _commit_with_metadata(target, result.name, due, metadata):
        result.is_missing = True
        result.note = f"its metadata in {tp} exceeds offset.metadata.max.bytes of the target"
    result.offsets = len(target_offsets) - len(further)
    if further and not result.note:
        result.note = f"it is ahead in {min(further)} of the target, and is not moved back"


def _commit_with_metadata(
    target: Admin,
    group: str,
    offsets: Mapping[TopicPartition, int],
    metadata: Mapping[TopicPartition, str],
) -> list[TopicPartition]:
    """Commit offsets with their metadata.

    Return the partitions that were committed without their metadata, because the metadata is too
    large. A coordinator refuses all offsets if the group has members.
    """
    try:
        if offsets:
            target.commit(group, offsets, share=False, metadata=metadata)
    except ApiError as error:
        if error.code is not ErrorCode.OFFSET_METADATA_TOO_LARGE:
            raise
        if len(offsets) == 1:
            target.commit(group, offsets, share=False)
            return list(offsets)
        return [
            tp
            for tp, offset in offsets.items()
            if _commit_with_metadata(target, group, {tp: offset}, metadata)
        ]
    return []
