"""The operations of Admin on groups of all types. Each is a generator.

Requests go to the group coordinator. While it moves to another broker or loads its state, they are
repeated until the operation times out.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core import results as r
from kcluster.client_core.admin import Operation, Pause, SendRequest
from kcluster.client_core.argument_types import GroupId
from kcluster.client_core.committed_offsets import (
    OFFSET_COMMIT_VERSION,
    OFFSET_FETCH_VERSION,
    offset_commit_request,
    offset_fetch_request,
    only_group,
)
from kcluster.client_core.coordinator_connection import NOT_YET
from kcluster.client_core.coordinator_operations import (
    FIRST_TIMEOUT_MS,
    GROUPS,
    LAST_TIMEOUT_MS,
    find_coordinator,
    if_supported,
    keys_by_coordinator,
    names_by_coordinator,
    send_to_all_coordinators,
    send_to_coordinator,
    split_into_chunks,
)
from kcluster.client_core.group_descriptions import (
    KNOWN_TYPES,
    describe_request,
    group_from_description,
    group_from_listing,
    parse_listings,
)
from kcluster.client_core.operations import (
    fetch_metadata,
    leaders_in_metadata,
    raise_for_error,
    raise_for_result,
)
from kcluster.client_core.partition_requests import build_request_topics, partition_results
from kcluster.client_core.results import SHARE
from kcluster.client_core.totals import log_ranges
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages import delete_groups as dg
from kcluster.wire.messages import list_groups as ls
from kcluster.wire.messages import offset_commit as oc
from kcluster.wire.messages import offset_delete as od
from kcluster.wire.messages import offset_fetch as of

if TYPE_CHECKING:
    from kcluster.client_core.share_operations import StartOffsets

DEAD: Final = "Dead"

OTHER_TYPE: Final = (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.ILLEGAL_GENERATION)
"""The errors of OffsetCommit for a share group: from version 9 on, and before it."""

DESCRIBE_ATTEMPTS: Final = 3
"""How often a coordinator may deny that a group exists although it still lists the group.

After that, the listing is used as the description."""

FetchedOffsets = dict[
    TopicPartition, of.OffsetFetchResponsePartition | of.OffsetFetchResponsePartitions
]
"""The committed offsets of a group with their metadata. A partition may have an error instead."""


def coordinator(group_id: GroupId) -> Operation[int]:
    """The id of the broker that coordinates this group. The group need not exist."""
    return (yield from find_coordinator(GROUPS, group_id))


# --- reading ------------------------------------------------------------------------------


def groups() -> Operation[list[r.GroupListing]]:
    """List all groups with their types, sorted by name.

    Raises ApiError when the list would be incomplete, because some groups have no group coordinator
    or a broker does not respond until the operation times out."""
    responses = yield from send_to_all_coordinators(GROUPS, ls.ListGroupsRequest())
    listings = (group for id, response in responses for group in parse_listings(id, response))
    by_name = {group.group: group for group in listings}
    return sorted(by_name.values(), key=lambda group: group.group)


def describe_group(group_id: GroupId) -> Operation[r.Group]:
    """The state and members of a group. A group that does not exist has the state Dead, as in
    Kafka."""
    while True:
        listing, broker = yield from _find_listing(group_id, [])
        if listing is None:
            return r.Group(
                group=group_id,
                state=DEAD,
                protocol_type="",
                protocol="",
                coordinator=broker,
                members=[],
            )
        description = yield from _describe_listed_group(listing)
        if description is not None:
            return description
        yield _describe_retry_pause(group_id)


def _find_listing(group: str, types: list[str]) -> Operation[tuple[r.GroupListing | None, int]]:
    """Return the group as its coordinator lists it, and the id of the coordinator. `types` lets the
    broker leave out groups of other types."""
    request = ls.ListGroupsRequest(types_filter=types)
    response, broker = yield from send_to_coordinator(GROUPS, group, request, is_read_only=True)
    raise_for_error(response.error_code)
    by_name = {listing.group: listing for listing in parse_listings(broker, response)}
    return by_name.get(group), broker


def _is_share_group(group: str) -> Operation[bool]:
    # A broker that cannot filter by type has no share groups.
    listing, _ = (yield from if_supported(_find_listing(group, [SHARE]))) or (None, None)
    return listing is not None and listing.type == SHARE


def describe_groups(
    names: Iterable[GroupId] | None = None, *, with_offsets: bool = True
) -> Operation[list[r.Group]]:
    """Describe all groups, sorted by name, or the groups in `names` that exist, in that order.

    `with_offsets` adds the committed offsets, or the start offsets of a share group, with the lag
    and the start and end of the logs. If a leader does not report these within a few seconds, they
    are None for its partitions."""
    requested_names = None if names is None else list(names)
    while True:
        listings_by_name = {entry.group: entry for entry in (yield from groups())}
        wanted_names = list(listings_by_name) if requested_names is None else requested_names
        chosen = [listings_by_name[name] for name in wanted_names if name in listings_by_name]
        descriptions_by_name = {
            entry.group: entry for entry in (yield from describe_listed_groups(chosen))
        }
        results: list[r.Group] = []
        for listing in chosen:
            # A request of its own shows why a group was left out.
            group = descriptions_by_name.get(listing.group) or (
                yield from _describe_listed_group(listing)
            )
            if group is None:
                yield _describe_retry_pause(listing.group)
                break
            results.append(group)
        else:
            return (yield from _add_offsets_and_lag(results, chosen)) if with_offsets else results


def _describe_retry_pause(group: str) -> Pause:
    return Pause(why=f"the group coordinator has not described group {group} yet")


def _describe_listed_group(listing: r.GroupListing) -> Operation[r.Group | None]:
    """Describe one listed group. Return None if it has moved, changed or been deleted since."""
    if listing.type not in KNOWN_TYPES:
        return group_from_listing(listing)
    for _ in range(DESCRIBE_ATTEMPTS):
        responses = yield from if_supported(_send_describe_requests([listing]))
        if responses is None:
            break
        if not responses or responses[0].error_code in NOT_YET:
            return None
        [group] = responses
        if group.error_code != ErrorCode.GROUP_ID_NOT_FOUND and group.group_state != DEAD:
            raise_for_result(group)
            return (yield from _add_streams_topics([group_from_description(listing, group)]))[0]
        again, _ = yield from _find_listing(listing.group, [])
        if again is None or (again.type, again.coordinator) != (listing.type, listing.coordinator):
            return None
    return group_from_listing(listing)


def _send_describe_requests(listings: Iterable[r.GroupListing]) -> Operation[list[Any]]:
    """Send the describe requests for these groups, and return the group entries of the responses
    that arrive."""
    names: dict[tuple[int, str], list[str]] = {}
    for listing in listings:
        names.setdefault((listing.coordinator, listing.type), []).append(listing.group)
    responses = yield [
        SendRequest(coordinator, describe_request(type, chunk), timeout_ms=FIRST_TIMEOUT_MS)
        for (coordinator, type), chunk in split_into_chunks(names)
    ]
    return [group for response in responses if response is not None for group in response.groups]


def describe_listed_groups(listings: Iterable[r.GroupListing]) -> Operation[list[r.Group]]:
    """Return the states and members of listed groups, with one request for many groups of a
    coordinator and type. Groups that cannot be described, or have moved, changed or gone, are left
    out."""
    by_name = {group.group: group for group in listings if group.type in KNOWN_TYPES}
    parts = yield from if_supported(_send_describe_requests(by_name.values()))
    if parts is None:
        parts = []
        for type in KNOWN_TYPES:
            of_type = [group for group in by_name.values() if group.type == type]
            parts += (yield from if_supported(_send_describe_requests(of_type))) or []
    descriptions = [
        group_from_description(by_name[part.group_id], part)
        for part in parts
        if not part.error_code and part.group_state != DEAD
    ]
    return (yield from _add_streams_topics(descriptions))


def _add_streams_topics(descriptions: list[r.Group]) -> Operation[list[r.Group]]:
    if not any(group.topology for group in descriptions):
        return descriptions
    from kcluster.client_core.streams_groups import add_topic_metadata  # noqa: PLC0415 - rare

    return (yield from add_topic_metadata(descriptions))


def committed_offsets_by_group(
    listings: Iterable[r.GroupListing],
) -> Operation[dict[str, dict[TopicPartition, int]]]:
    """Return the committed offsets of listed groups, by group name.

    Groups with an error in a partition are left out (`committed` raises that error), and so are the
    groups that `fetch_offsets_of_groups` leaves out."""
    return {
        name: {tp: part.committed_offset for tp, part in parts.items()}
        for name, parts in (yield from fetch_offsets_of_groups(listings)).items()
        if not any(part.error_code for part in parts.values())
    }


def fetch_offsets_of_groups(
    listings: Iterable[r.GroupListing],
) -> Operation[dict[str, FetchedOffsets]]:
    """Fetch the committed offsets of listed groups, by group name. Share groups are left out, and
    so are groups with an error, such as those that have moved since."""
    names = names_by_coordinator(group for group in listings if group.type != SHARE)
    fetched = yield from if_supported(_fetch_offsets_batched(names))
    return (yield from _fetch_offsets_singly(names)) if fetched is None else fetched


def _fetch_offsets_batched(names: Mapping[int, list[str]]) -> Operation[dict[str, FetchedOffsets]]:
    """Fetch the committed offsets of these groups, with one request for many groups of a
    coordinator (KIP-709, Kafka 3.0)."""

    def build_offset_fetch(group_ids: list[str]) -> of.OffsetFetchRequest:
        groups = [of.OffsetFetchRequestGroup(group_id=name, topics=None) for name in group_ids]
        return of.OffsetFetchRequest(groups=groups)

    responses = yield [
        SendRequest(coordinator, build_offset_fetch(chunk), OFFSET_FETCH_VERSION, FIRST_TIMEOUT_MS)
        for coordinator, chunk in split_into_chunks(names)
    ]
    return {
        group.group_id: _committed_partitions(group)
        for response in responses
        if response is not None
        for group in response.groups
        if not group.error_code
    }


def _fetch_offsets_singly(names: Mapping[int, list[str]]) -> Operation[dict[str, FetchedOffsets]]:
    """Fetch the committed offsets of these groups, with one request for each group, as brokers
    before Kafka 3.0 need it. `names` has the groups by coordinator. Groups with an error or without
    a response are left out."""
    fetched = {}
    for coordinator, chunk in split_into_chunks(names):
        requests = [offset_fetch_request(name, None, require_stable=False) for name in chunk]
        responses = yield [
            SendRequest(coordinator, request, OFFSET_FETCH_VERSION, LAST_TIMEOUT_MS)
            for request in requests
        ]
        for name, response in zip(chunk, responses, strict=True):
            if response is None:
                continue
            group = only_group(response)
            if not group.error_code:
                fetched[name] = _committed_partitions(group)
    return fetched


def _committed_partitions(
    group: of.OffsetFetchResponse | of.OffsetFetchResponseGroup,
) -> FetchedOffsets:
    """Return the partitions of an OffsetFetch response that have an offset or an error. A partition
    that does not exist is left out."""
    return {
        tp: part
        for tp, part in partition_results(group.topics)
        if (part.error_code or part.committed_offset >= 0)
        and part.error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    }


def share_start_offsets(listings: Iterable[r.GroupListing]) -> Operation[dict[str, StartOffsets]]:
    """Return the start offsets and the lag of those listed groups that are share groups."""
    share_groups = [group for group in listings if group.type == SHARE]
    if not share_groups:
        return {}
    from kcluster.client_core import share_operations  # noqa: PLC0415 - rare

    return (yield from if_supported(share_operations.start_offsets_by_group(share_groups))) or {}


def committed(
    group_id: GroupId,
    partitions: Iterable[TopicPartition] | None = None,
    *,
    require_stable: bool = False,
) -> Operation[dict[TopicPartition, int]]:
    """The offsets that a group has committed, for these partitions or for all.

    Each is the next offset to read; for a share group, its start offset. Partitions without an
    offset are left out. With `require_stable`, which only consumer groups have, wait for the end of
    open transactions that commit offsets of the partitions (KIP-447). Raises ApiError when the
    group coordinator refuses the group or one of the partitions."""
    requested_partitions = None if partitions is None else list(partitions)
    code, parts = yield from _send_offset_fetch(
        group_id, requested_partitions, require_stable=require_stable
    )
    if not parts and not require_stable and (yield from _is_share_group(group_id)):
        from kcluster.client_core.share_operations import fetch_start_offsets, known_start_offsets  # noqa: PLC0415 - rare

        start_offsets = known_start_offsets((yield from fetch_start_offsets(group_id)))
        return (
            start_offsets
            if requested_partitions is None
            else {tp: start_offsets[tp] for tp in requested_partitions if tp in start_offsets}
        )
    raise_for_error(code, None, f"group {group_id}")
    for tp, part in parts.items():
        raise_for_error(part.error_code, None, f"the offset of group {group_id} in {tp}")
    return {tp: part.committed_offset for tp, part in parts.items()}


def fetch_group_offsets(
    group: str, partitions: list[TopicPartition] | None = None
) -> Operation[FetchedOffsets]:
    """Return the committed offsets of a group, with their metadata, for these partitions or for
    all. Raises ApiError for an error of the whole group."""
    code, parts = yield from _send_offset_fetch(group, partitions, require_stable=False)
    raise_for_error(code, None, f"group {group}")
    return parts


def _send_offset_fetch(
    group: str, partitions: list[TopicPartition] | None, *, require_stable: bool
) -> Operation[tuple[int, FetchedOffsets]]:
    def offset_fetch_error_code(response: of.OffsetFetchResponse) -> int:
        part = only_group(response)
        codes = (entry.error_code for entry in _committed_partitions(part).values())
        return part.error_code or next((code for code in codes if code in NOT_YET), 0)

    request = offset_fetch_request(group, partitions, require_stable=require_stable)
    response, _ = yield from send_to_coordinator(
        GROUPS, group, request, offset_fetch_error_code, OFFSET_FETCH_VERSION, is_read_only=True
    )
    part = only_group(response)
    return part.error_code, _committed_partitions(part)


def _add_offsets_and_lag(
    bare_groups: list[r.Group], listings: list[r.GroupListing]
) -> Operation[list[r.Group]]:
    by_group: dict[str, Mapping[TopicPartition, int | None]] = {}
    by_group |= yield from committed_offsets_by_group(listings)
    shared = yield from share_start_offsets(listings)
    for group in bare_groups:
        name = group.group
        if group.type == SHARE:
            from kcluster.client_core import share_operations  # noqa: PLC0415 - rare

            if name not in shared:
                shared[name] = yield from share_operations.fetch_start_offsets(name)
            by_group[name] = {tp: start.offset for tp, start in shared[name].items()}
        elif name not in by_group:
            try:
                by_group[name] = yield from committed(name)
            except ApiError as error:
                # Kafka sends this response for a type of group that has no committed offsets.
                if group.are_members_known or error.code is not ErrorCode.GROUP_ID_NOT_FOUND:
                    raise
                by_group[name] = {}
    group_partitions = {tp for positions in by_group.values() for tp in positions}
    for group in bare_groups:
        group_partitions.update(tp for member in group.members for tp in member.partitions)
    metadata = yield from fetch_metadata(sorted({tp.topic for tp in group_partitions}))
    leaders = leaders_in_metadata(metadata)
    starts, ends = yield from log_ranges(
        {tp: leaders[tp] for tp in leaders.keys() & group_partitions}
    )
    descriptions = []
    for group in bare_groups:
        name = group.group
        rows = group_offset_rows(group, by_group[name], starts, ends, shared.get(name, {}))
        descriptions.append(msgspec.structs.replace(group, partitions=rows))
    return descriptions


def group_offset_rows(
    group: r.Group,
    committed: Mapping[TopicPartition, int | None],
    starts: Mapping[TopicPartition, r.Offset],
    ends: Mapping[TopicPartition, r.Offset],
    shared: StartOffsets,
) -> list[r.GroupOffset]:
    """Return the offsets and the lag in each partition that the group has committed or assigned."""
    owners = {tp: holder for holder in group.members for tp in holder.partitions}
    rows = []
    for tp in sorted(committed.keys() | owners.keys()):
        at = committed.get(tp)
        owner = owners.get(tp)
        start = starts[tp].offset if tp in starts else None
        end = ends[tp].offset if tp in ends else None
        reached = at
        if at is not None and end is not None and tp in shared and shared[tp].lag is not None:
            # A share group finishes records in any order, and Kafka stores its start offset late.
            reached = max(at, end - (shared[tp].lag or 0))
        deleted = 0
        if reached is not None and start is not None:
            deleted = max(0, start - reached)
        lag = None
        if reached is not None and end is not None:
            lag = max(0, end - reached - deleted)
        member, host, client = (owner.member, owner.host, owner.client_id) if owner else [None] * 3
        rows.append(
            r.GroupOffset(
                topic=tp.topic,
                partition=tp.partition,
                committed=at,
                log_start=start,
                log_end=end,
                lag=lag,
                member=member,
                host=host,
                client_id=client,
                deleted=deleted,
            )
        )
    return rows


# --- changing -----------------------------------------------------------------------------


def delete_group(group_id: GroupId) -> Operation[None]:
    """Delete a group and its committed offsets.

    Raises ApiError: NON_EMPTY_GROUP while it has members, GROUP_ID_NOT_FOUND if it does not
    exist."""
    request = dg.DeleteGroupsRequest(groups_names=[group_id])
    response, _ = yield from send_to_coordinator(
        GROUPS, group_id, request, lambda reply: reply.results[0].error_code
    )
    raise_for_result(response.results[0], f"group {group_id}")


def try_delete_groups(names: Sequence[str]) -> Operation[dict[str, ApiError]]:
    """Delete groups, with one request for many groups of a coordinator.

    Returns the errors of the groups that were not deleted, as `delete_group` raises them."""
    coordinators = yield from keys_by_coordinator(GROUPS, names)
    responses = yield [
        SendRequest(broker, dg.DeleteGroupsRequest(groups_names=chunk))
        for broker, chunk in split_into_chunks(coordinators)
    ]
    received = [response for response in responses if response is not None]
    results = {result.group_id: result for response in received for result in response.results}
    codes = {name: result.error_code for name, result in results.items()}
    errors = {}
    for name in names:
        try:
            if name not in codes or codes[name] in NOT_YET:
                yield from delete_group(name)
            else:
                raise_for_error(codes[name], results[name].error_message, f"group {name}")
        except ApiError as error:
            errors[name] = error
            if error.code in NOT_YET:
                # The operation has timed out, so it must not send another request.
                left = [other for other in names[names.index(name) :] if codes.get(other) != 0]
                return errors | dict.fromkeys(left, error)
    return errors


def commit(
    group_id: GroupId,
    offsets: Mapping[TopicPartition, int],
    *,
    share: bool | None = None,
    metadata: Mapping[TopicPartition, str] | None = None,
) -> Operation[None]:
    """Commit offsets for a group that has no members. Each is the next offset to read.

    A share group gets them as start offsets, and forgets its records in flight. `share` says
    whether the group must be a share group; with None it may have any type. A group that does not
    exist is created: as a share group if `share` is True. `metadata` has the texts that are stored
    with offsets; share groups have none. Raises ApiError when the group has members."""
    if share:
        from kcluster.client_core import share_operations  # noqa: PLC0415 - rare

        return (yield from share_operations.alter_start_offsets(group_id, offsets))

    request = offset_commit_request(group_id, offsets, metadata)
    response, _ = yield from send_to_coordinator(
        GROUPS, group_id, request, _first_error_code, OFFSET_COMMIT_VERSION
    )
    may_be_share_group = share is None and _first_error_code(response) in OTHER_TYPE
    if may_be_share_group and (yield from _is_share_group(group_id)):
        return (yield from commit(group_id, offsets, share=True))
    for tp, part in partition_results(response.topics):
        raise_for_error(part.error_code, None, str(tp))


def delete_offsets(group_id: GroupId, partitions: Iterable[TopicPartition]) -> Operation[None]:
    """Delete the committed offsets of these partitions.

    Raises ApiError when members of the group are subscribed to their topics. A share group must
    have no members, and `partitions` must have all partitions of their topics."""
    partitions = list(partitions)
    response = yield from _send_offset_delete(group_id, partitions)
    if response.error_code == ErrorCode.GROUP_ID_NOT_FOUND and (
        yield from _is_share_group(group_id)
    ):
        from kcluster.client_core import share_operations  # noqa: PLC0415 - rare

        return (yield from share_operations.delete_start_offsets(group_id, partitions))
    raise_for_error(response.error_code, None, f"group {group_id}")
    for tp, part in partition_results(response.topics):
        raise_for_error(part.error_code, None, str(tp))


def try_delete_offsets(
    group: str, partitions: Iterable[TopicPartition]
) -> Operation[dict[TopicPartition, ApiError]]:
    """Delete committed offsets, and return the errors of the partitions that were refused.

    Raises ApiError for an error of the whole group. Unlike `delete_offsets`, this never deletes the
    start offsets of a share group."""
    response = yield from _send_offset_delete(group, partitions)
    raise_for_error(response.error_code, None, f"group {group}")
    results = partition_results(response.topics)
    return {tp: ApiError(ErrorCode(part.error_code)) for tp, part in results if part.error_code}


def _send_offset_delete(group: str, partitions: Iterable[TopicPartition]) -> Operation[Any]:
    topics = build_request_topics(
        partitions,
        od.OffsetDeleteRequestTopic,
        lambda tp: od.OffsetDeleteRequestPartition(tp.partition),
    )
    request = od.OffsetDeleteRequest(group_id=group, topics=topics)
    response, _ = yield from send_to_coordinator(GROUPS, group, request)
    return response


def _first_error_code(response: oc.OffsetCommitResponse) -> int:
    """Return the code of the first partition in an OffsetCommit response, which may be NONE.

    A coordinator that refuses the whole request gives every partition the same code."""
    return next((part.error_code for topic in response.topics for part in topic.partitions), 0)
