"""Polls the groups of a Kafka cluster, and reports their rebalances as events.

Each poll lists the groups of a broker, and describes some of them: first those whose state has
changed, then those that were described longest ago. So the cost of a poll hardly grows with the
number of groups, but with thousands of them a rebalance can be reported minutes later.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, Literal

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import join_truncated, pluralize
from kcluster.client_core.admin import Operation
from kcluster.client_core.group_descriptions import (
    KNOWN_TYPES,
    describe_request,
    group_from_description,
    parse_listings,
)
from kcluster.client_core.results import SHARE, Group, GroupListing, GroupState
from kcluster.errors import DENIALS
from kcluster.observe.remote.query import (
    REFUSED_MS,
    QueryChannel,
    missing_permission_text,
    raise_for_error_code,
)
from kcluster.observe.remote.state import ClusterState
from kcluster.wire.messages.list_groups import ListGroupsRequest

DESCRIBED_MAX: Final = 200
"""The number of groups that one poll of a broker describes."""

PAUSE_MS_PER_GROUP: Final = 5

FORGET_MS: Final = 300_000
"""A group that no broker lists is kept for this long, since it may move to another broker."""

NAMED_MAX: Final = 3
"""The largest number of members or partitions that the text of an event lists by name. The others
are only counted."""

EMPTY: Final[frozenset[GroupState]] = frozenset({"Empty", "Dead"})
SETTLED: Final[frozenset[GroupState]] = frozenset({*EMPTY, "Stable"})


@dataclass(slots=True)
class _PolledMember:
    id: str
    name: str
    """Users see a member under this name, which has its client id and its host."""
    partitions: Sequence[TopicPartition]


@dataclass(slots=True)
class _PolledGroup:
    members: list[_PolledMember] | None
    """The members in the last settled state. None when the group existed before the first poll of
    its broker, and has not been described yet."""
    state: GroupState | Literal[""] = ""
    listed_ms: int = 0
    described_ms: int = 0
    hidden_until_ms: int = 0
    """The group is not described again before this time, because the user may list it but not
    describe it."""


@dataclass(slots=True)
class GroupPoller:
    _groups: dict[str, _PolledGroup] = field(default_factory=dict)
    _due_ms: dict[int, int] = field(default_factory=dict)
    """The time of the next poll of each broker that has listed its groups before."""
    _of_other_types: dict[int, int] = field(default_factory=dict)
    """The number of groups of each broker whose type this client does not know."""

    def poll_groups(self, state: ClusterState, channel: QueryChannel) -> Operation[None]:
        id = channel.broker
        if state.now_ms < self._due_ms.get(id, 0):
            return
        response = yield from channel.send(ListGroupsRequest(), len(self._groups) // 10)
        raise_for_error_code(response.error_code, "DESCRIBE on groups")
        listings = parse_listings(id, response)
        listings_to_describe = self._choose_groups_to_describe(state, id, listings)
        self._due_ms[id] = state.now_ms + PAUSE_MS_PER_GROUP * len(listings)
        self._of_other_types[id] = sum(listing.type not in KNOWN_TYPES for listing in listings)
        for type in KNOWN_TYPES:
            if listings_by_group := {
                listing.group: listing for listing in listings_to_describe if listing.type == type
            }:
                request = describe_request(type, list(listings_by_group))
                describe_response = yield from channel.send(request, 10 * len(listings_by_group))
                for entry in describe_response.groups:
                    if (name := entry.group_id) in listings_by_group:
                        group = group_from_description(listings_by_group[name], entry)
                        members = _polled_members(group)
                        self._update_group(
                            state=state,
                            id=id,
                            name=name,
                            code=entry.error_code,
                            new_state=group.state,
                            members=members,
                        )
        reasons = []
        if hidden := sum(g.hidden_until_ms > 0 for g in self._groups.values()):
            reasons.append(missing_permission_text(f"DESCRIBE on {pluralize(hidden, 'group')}"))
        if others := sum(self._of_other_types.get(broker, 0) for broker in state.brokers):
            reasons.append(f"kcluster does not know the type of {pluralize(others, 'group')}")
        state.unknown.pop("groups", None)
        if reasons:
            state.unknown["groups"] = ", and ".join(reasons)

    def _choose_groups_to_describe(
        self, state: ClusterState, id: int, listings: list[GroupListing]
    ) -> list[GroupListing]:
        """Store the group list of a broker, and return the groups to describe next."""
        now_ms = state.now_ms
        candidates = []
        groups = self._groups = {
            name: g for name, g in self._groups.items() if now_ms < g.listed_ms + FORGET_MS
        }
        for listing in listings:
            if listing.type not in KNOWN_TYPES:
                continue
            new_group = _PolledGroup([] if id in self._due_ms else None)
            group = groups.setdefault(listing.group, new_group)
            group.listed_ms = now_ms
            if listing.state in EMPTY:
                self._update_group(
                    state=state,
                    id=id,
                    name=listing.group,
                    code=0,
                    new_state=listing.state,
                    members=[],
                )
            elif now_ms >= group.hidden_until_ms:
                is_same = group.state == listing.state or not listing.state
                if group.members is None and listing.state in ("", "Stable"):
                    is_same = True  # There is nothing to compare the group with.
                candidates.append((is_same, group.described_ms, listing))
        candidates.sort(key=lambda item: item[:2])
        return [listing for _, _, listing in candidates[:DESCRIBED_MAX]]

    def _update_group(
        self,
        state: ClusterState,
        id: int,
        name: str,
        code: int,
        new_state: GroupState | Literal[""],
        members: list[_PolledMember],
    ) -> None:
        group = self._groups.get(name)
        if group is None:
            return
        group.described_ms = state.now_ms
        group.hidden_until_ms = state.now_ms + REFUSED_MS if code in DENIALS else 0
        if code:
            return
        before = group.state
        group.state = new_state
        if new_state not in SETTLED:
            if before in SETTLED or not before:
                text = f"{name} rebalances"
                state.add_event("group", "GroupRebalancing", text, broker=id, group=name)
            return
        old = group.members
        group.members = members
        changes = [] if old is None else _describe_member_changes(old, members, is_new=not before)
        if changes or (before and before not in SETTLED):
            now = f"is stable with {pluralize(len(members), 'member')}" if members else "is empty"
            text = f"{name} {now}: {'; '.join(changes)}" if changes else f"{name} {now}"
            count = len(members)
            state.add_event("group", "GroupStable", text, broker=id, group=name, members=count)


def _polled_members(group: Group) -> list[_PolledMember]:
    # The members of a share group share their partitions, so none moves from one to another.
    return [
        _PolledMember(
            member.member,
            f"{member.instance_id or member.client_id or 'a client'}@{member.host}",
            () if group.type == SHARE else member.partitions,
        )
        for member in group.members
    ]


def _describe_member_changes(
    old: list[_PolledMember], new: list[_PolledMember], *, is_new: bool
) -> list[str]:
    """Describe which members have joined and left, and which partitions have moved."""
    old_ids = {member.id for member in old}
    new_ids = {member.id for member in new}
    names = {member.id: member.name for member in old + new}
    counts = Counter(names.values())
    # Members with the same name are told apart by the end of their ids.
    names |= {id: f"{name} (…{id[-4:]})" for id, name in names.items() if counts[name] > 1}
    changes = []
    if joined := [names[member.id] for member in new if member.id not in old_ids]:
        # A group that is new to this client may come from a broker that the client has never
        # reached.
        member_names = join_truncated(joined, NAMED_MAX)
        changes.append(f"first seen, with {member_names}" if is_new else f"{member_names} joined")
    if left := [names[member.id] for member in old if member.id not in new_ids]:
        changes.append(f"{join_truncated(left, NAMED_MAX)} left")
    owners = {key: member.id for member in old for key in member.partitions}
    for member in new:
        moved = sorted(key for key in member.partitions if owners.get(key, member.id) != member.id)
        if moved:
            partitions = join_truncated(map(str, moved), NAMED_MAX)
            changes.append(f"{partitions} moved to {names[member.id]}")
    return changes
