"""Checks the states of a streams group (KIP-1071), as they follow from its committed records.

The records are read here without the code of the group coordinator, so that what a coordinator has
loaded can be compared with them. Members check STR-1 and STR-2 in the responses that they get.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from itertools import chain
from typing import Final, NamedTuple

from kcluster.guarantee_checks.observations import ObservedRecord, require
from kcluster.wire.messages.streams_group_describe import Assignment, DescribedGroup
from kcluster.wire.messages.streams_group_heartbeat import TaskIds
from kcluster.wire.records import streams_group_records as r
from kcluster.wire.records.group_records import decode_key, decode_value

RULES: Final = {
    "STR-1": "a member can join again with epoch 0",
    "STR-2": "a member may commit for a task that it has had since the epoch it names",
    "STR-3": "a group that is read from the log equals the one that was written",
    "STR-4": "the assignment of an empty group has the epoch of the group",
    "STR-5": "a standby task stays where its state is, if there is room",
    "STR-6": "an active task has one owner, and no process has a task twice",
}

Task = tuple[str, int]
"""The id of a subtopology, and a partition."""


_AnyAssignment = (
    Assignment
    | r.StreamsGroupCurrentMemberAssignmentValue
    | r.StreamsGroupTargetAssignmentMemberValue
)


def flatten_task_ids(*lists: Iterable[TaskIds]) -> frozenset[Task]:
    return frozenset((ids.subtopology_id, n) for ids in chain(*lists) for n in ids.partitions)


class TasksByRole(NamedTuple):
    active: frozenset[Task] = frozenset()
    standby: frozenset[Task] = frozenset()

    @staticmethod
    def from_assignment(value: _AnyAssignment) -> TasksByRole:
        """Return the active and standby tasks of an assignment, from a stored record or a
        response."""
        return TasksByRole(
            flatten_task_ids(value.active_tasks), flatten_task_ids(value.standby_tasks)
        )

    @property
    def all_tasks(self) -> frozenset[Task]:
        return self.active | self.standby


class StreamsMemberState(NamedTuple):
    process: str
    epoch: int
    assigned: TasksByRole
    target: TasksByRole


class StreamsGroupSnapshot(NamedTuple):
    epoch: int
    assignment_epoch: int
    members: dict[str, StreamsMemberState]


class StreamsGroupChecker:
    """Keeps every committed state of one streams group, and checks it."""

    def __init__(self, group: str) -> None:
        self.group = group
        self.states: list[StreamsGroupSnapshot | None] = [None]
        """Each state so far. It is None while no streams group has this id."""
        self._values: dict[tuple[type[r.StreamsGroupKey], str], object] = {}
        """The last value of each record, by the class of its key and its member."""

    def require(self, claim: bool, rule: str, *details: object) -> None:
        require(claim, rule, RULES[rule], lambda: " ".join(map(str, (self.group, *details))))

    def check_records(self, records: Iterable[ObservedRecord]) -> None:
        """Apply a batch of `__consumer_offsets`, and check the state after it."""
        is_changed = False
        for record in records:
            key = decode_key(record.key or b"")
            if isinstance(key, r.StreamsGroupKey) and key.group_id == self.group:
                value = None if record.value is None else decode_value(key, record.value)
                member_id = key.member_id if isinstance(key, r.StreamsGroupMemberKey) else ""
                self._values[type(key), member_id] = value
                is_changed = True
        if not is_changed:
            return
        metadata = self._last_values(r.StreamsGroupMetadataValue).get("")
        if metadata is None:
            self.states.append(None)
            return
        current_assignments = self._last_values(r.StreamsGroupCurrentMemberAssignmentValue)
        target_assignments = self._last_values(r.StreamsGroupTargetAssignmentMemberValue)
        members = {}
        held_tasks = {}
        for id, member in self._last_values(r.StreamsGroupMemberMetadataValue).items():
            current = current_assignments[id]
            target = target_assignments.get(id)
            members[id] = StreamsMemberState(
                process=member.process_id,
                epoch=current.member_epoch,
                assigned=TasksByRole.from_assignment(current),
                target=TasksByRole.from_assignment(target) if target else TasksByRole(),
            )
            held_tasks[id] = TasksByRole(
                flatten_task_ids(current.active_tasks, current.active_tasks_pending_revocation),
                flatten_task_ids(current.standby_tasks, current.standby_tasks_pending_revocation),
            )
        targets = self._last_values(r.StreamsGroupTargetAssignmentMetadataValue).get("")
        assignment_epoch = targets.assignment_epoch if targets else 0
        state = StreamsGroupSnapshot(metadata.epoch, assignment_epoch, members)
        before = self.states[-1]
        self.states.append(state)
        self.require(bool(members) or state.epoch == state.assignment_epoch, "STR-4", state)
        self._check_owners(state, held_tasks)
        if before is not None and before.assignment_epoch != state.assignment_epoch:
            self._check_standby_stickiness(before, state)

    def _last_values[Value](self, cls: type[Value]) -> dict[str, Value]:
        """Return the last values of one class, by member id. A record about the whole group has an
        empty member id."""
        return {id: value for (_, id), value in self._values.items() if isinstance(value, cls)}

    def _check_owners(
        self, state: StreamsGroupSnapshot, held_tasks: dict[str, TasksByRole]
    ) -> None:
        owners: Counter[tuple[str, Task]] = Counter()
        for id, roles in held_tasks.items():
            owners.update(("active", task) for task in roles.active)
            # An active task that its member revokes may be that member's standby task already.
            owners.update((state.members[id].process, task) for task in roles.all_tasks)
        twice = sorted(owned_task for owned_task, count in owners.items() if count > 1)
        self.require(not twice, "STR-6", twice, "in", state)

    def _check_standby_stickiness(
        self, before: StreamsGroupSnapshot, state: StreamsGroupSnapshot
    ) -> None:
        """Check STR-5: a standby task stays with the member that has its state, if that member has
        room.

        A member has room if it has fewer tasks than an even share of all tasks. Its active tasks
        count, and so do the standby tasks whose state it has.
        """
        members = state.members
        previous_tasks = dict.fromkeys(members, TasksByRole().all_tasks)
        previous_tasks |= {id: member.target.all_tasks for id, member in before.members.items()}
        process_tasks = {(m.process, task) for m in members.values() for task in m.target.all_tasks}
        new = {
            task
            for id, member in members.items()
            for task in member.target.standby - previous_tasks[id]
        }
        for id, member in members.items():
            kept_tasks = member.target.active | member.target.standby & previous_tasks[id]
            moved = sorted(
                task
                for task in previous_tasks[id] & new
                if (member.process, task) not in process_tasks
            )
            has_room = len(kept_tasks) < len(process_tasks) // len(members)
            self.require(not (has_room and moved), "STR-5", id, "has lost", moved, "in", state)

    def check_description(self, group: DescribedGroup, first: int) -> None:
        """Check that a StreamsGroupDescribe response (the group, or GROUP_ID_NOT_FOUND) equals a
        committed state of the group (STR-3). `first` is the index in `states` of the newest state
        when the request was sent."""
        state = StreamsGroupSnapshot(group.group_epoch, group.assignment_epoch, {})
        for member in group.members:
            assigned = TasksByRole.from_assignment(member.assignment)
            target = TasksByRole.from_assignment(member.target_assignment)
            described = StreamsMemberState(member.process_id, member.member_epoch, assigned, target)
            state.members[member.member_id] = described
        reported = None if group.error_code else state
        is_committed = reported in self.states[first:]
        self.require(is_committed, "STR-3", reported, "in place of", self.states[-1])
