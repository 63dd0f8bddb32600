"""The question about consumer groups and share groups, whose answers become events.

Each look lists the groups of a broker, and describes some of them: first those whose state has
changed, then those that were described longest ago. So the cost of a look hardly grows with the
number of groups, but with thousands of them a rebalance can be told minutes later.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final

from kcluster.errors import DENIALS, RemoteProtocolError
from kcluster.external.asking import REFUSED_MS, Ask, Question, check, lacks
from kcluster.external.known import Known
from kcluster.model import counted, first_names
from kcluster.wire import consumer_protocol
from kcluster.wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from kcluster.wire.messages.describe_groups import DescribedGroupMember, DescribeGroupsRequest
from kcluster.wire.messages.list_groups import ListedGroup, ListGroupsRequest

DESCRIBED_MAX: Final = 200
"""The number of groups that one look at a broker describes."""

PAUSE_MS_PER_GROUP: Final = 5

FORGET_MS: Final = 300_000
"""A group that no broker lists is kept for this long, since it may move to another broker."""

NAMED_MAX: Final = 3
"""The text of an event names so many members or partitions, and counts the others."""

CLASSIC: Final = ("", "classic")
"""The type of a classic group, in ListGroups before version 5 and from then on."""

EMPTY: Final = frozenset({"Empty", "Dead"})
SETTLED: Final = EMPTY | {"Stable"}


@dataclass(slots=True)
class _Member:
    id: str
    name: str
    """Users see a member under this name, which has its client id and its host."""
    partitions: Sequence[tuple[str, int]]


@dataclass(slots=True)
class _Group:
    members: list[_Member] | None
    """Those of the last settled state. None when the group was there before the first look at its
    broker, and has not been described yet."""
    state: str = ""
    listed_ms: int = 0
    described_ms: int = 0
    hidden_until_ms: int = 0
    """The user may list the group, but not describe it."""


@dataclass(slots=True)
class Groups:
    _groups: dict[str, _Group] = field(default_factory=dict)
    _due_ms: dict[int, int] = field(default_factory=dict)
    """The time of the next look at each broker that has listed its groups before."""

    def question(self, known: Known, id: int) -> Question:
        if known.now_ms < self._due_ms.get(id, 0):
            return
        response = yield Ask(ListGroupsRequest(), len(self._groups) // 10)
        check(response.error_code, "DESCRIBE on groups")
        wanted = self._choose(known, id, response.groups)
        self._due_ms[id] = known.now_ms + PAUSE_MS_PER_GROUP * len(response.groups)
        # Only ListGroups 5 tells the type, and older brokers have classic groups only (KIP-848).
        if names := [each.group_id for each in wanted if each.group_type.lower() == "consumer"]:
            described = yield Ask(ConsumerGroupDescribeRequest(group_ids=names), 10 * len(names))
            for each in described.groups:
                members = [
                    _Member(
                        m.member_id,
                        _name(m.instance_id or m.client_id, m.client_host),
                        [
                            (topic.topic_name, number)
                            for topic in m.assignment.topic_partitions
                            for number in topic.partitions
                        ],
                    )
                    for m in each.members
                ]
                self._take(known, id, each.group_id, each.error_code, each.group_state, members)
        if names := [each.group_id for each in wanted if each.group_type.lower() == "share"]:
            from kcluster.wire.messages import share_group_describe as sd  # noqa: PLC0415 - rare

            described = yield Ask(sd.ShareGroupDescribeRequest(group_ids=names), 10 * len(names))
            for each in described.groups:
                # Members share their partitions, so none moves from one to another.
                members = [
                    _Member(m.member_id, _name(m.client_id, m.client_host), ())
                    for m in each.members
                ]
                self._take(known, id, each.group_id, each.error_code, each.group_state, members)
        if names := [each.group_id for each in wanted if each.group_type.lower() in CLASSIC]:
            described = yield Ask(DescribeGroupsRequest(groups=names), 10 * len(names))
            for each in described.groups:
                members = [_classic(member, each.protocol_type) for member in each.members]
                self._take(known, id, each.group_id, each.error_code, each.group_state, members)
        known.unknown.pop("groups", None)
        if hidden := sum(each.hidden_until_ms > 0 for each in self._groups.values()):
            known.unknown["groups"] = lacks(f"DESCRIBE on {counted(hidden, 'group')}")

    def _choose(self, known: Known, id: int, listed: list[ListedGroup]) -> list[ListedGroup]:
        """Take the list of a broker, and return the groups to describe."""
        now_ms, wanted = known.now_ms, []
        groups = self._groups = {
            name: each for name, each in self._groups.items() if now_ms < each.listed_ms + FORGET_MS
        }
        for each in listed:
            if each.group_type.lower() not in (*CLASSIC, "consumer", "share"):
                continue
            group = groups.setdefault(each.group_id, _Group([] if id in self._due_ms else None))
            group.listed_ms = now_ms
            if each.group_state in EMPTY:
                self._take(known, id, each.group_id, 0, each.group_state, [])
            elif now_ms >= group.hidden_until_ms:
                is_same = group.state == each.group_state or not each.group_state
                if group.members is None and each.group_state in ("", "Stable"):
                    is_same = True  # There is nothing to compare it with.
                wanted.append((is_same, group.described_ms, each))
        wanted.sort(key=lambda item: item[:2])
        return [each for _, _, each in wanted[:DESCRIBED_MAX]]

    def _take(
        self, known: Known, id: int, name: str, code: int, state: str, members: list[_Member]
    ) -> None:
        group = self._groups.get(name)
        if group is None:
            return
        group.described_ms = known.now_ms
        group.hidden_until_ms = known.now_ms + REFUSED_MS if code in DENIALS else 0
        if code:
            return
        before, group.state = group.state, state
        if state not in SETTLED:
            if before in SETTLED or not before:
                known.note("group", "GroupRebalancing", f"{name} rebalances", broker=id, group=name)
            return
        old, group.members = group.members, members
        changes = [] if old is None else _changes(old, members, is_new=not before)
        if changes or (before and before not in SETTLED):
            now = f"is stable with {counted(len(members), 'member')}" if members else "is empty"
            text = f"{name} {now}: {'; '.join(changes)}" if changes else f"{name} {now}"
            known.note("group", "GroupStable", text, broker=id, group=name, members=len(members))


def _name(client: str, host: str) -> str:
    return f"{client or 'a client'}@{host.removeprefix('/')}"


def _classic(member: DescribedGroupMember, protocol_type: str) -> _Member:
    partitions: Sequence[tuple[str, int]] = ()
    if protocol_type == consumer_protocol.PROTOCOL_TYPE:
        # The leader of the group has written these bytes, and no broker has checked them.
        with contextlib.suppress(RemoteProtocolError):
            assigned = consumer_protocol.decode_assignment(member.member_assignment)
            partitions = [(each.topic, each.partition) for each in assigned]
    name = _name(member.group_instance_id or member.client_id, member.client_host)
    return _Member(member.member_id, name, partitions)


def _changes(old: list[_Member], new: list[_Member], *, is_new: bool) -> list[str]:
    """Who has joined and left, and which partitions have another owner."""
    old_ids, new_ids = {each.id for each in old}, {each.id for each in new}
    names = {each.id: each.name for each in old + new}
    counts = Counter(names.values())
    # Members with the same name are told apart by the end of their ids.
    names |= {id: f"{name} (…{id[-4:]})" for id, name in names.items() if counts[name] > 1}
    found = []
    if joined := [names[each.id] for each in new if each.id not in old_ids]:
        # A group that is new to this client may come from a broker that it has never reached.
        found.append(f"first seen, with {_some(joined)}" if is_new else f"{_some(joined)} joined")
    if left := [names[each.id] for each in old if each.id not in new_ids]:
        found.append(f"{_some(left)} left")
    owners = {key: each.id for each in old for key in each.partitions}
    for each in new:
        moved = sorted(key for key in each.partitions if owners.get(key, each.id) != each.id)
        if moved:
            partitions = _some(f"{topic}-{number}" for topic, number in moved)
            found.append(f"{partitions} moved to {names[each.id]}")
    return found


def _some(names: Iterable[str]) -> str:
    return first_names(names, NAMED_MAX)
