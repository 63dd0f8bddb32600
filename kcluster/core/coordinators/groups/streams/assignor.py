"""The assignor `sticky`, which spreads the tasks of a streams group over its members.

A task stays with a member that has its state, as long as that member has less than an even share.
All other tasks go to the members that have fewest. No process gets a task twice, because its
members share one state directory. Based on KIP-1071 and Kafka's StickyTaskAssignor.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from heapq import heappop, heappush, heapreplace
from typing import Final

import msgspec

STICKY: Final = "sticky"

Task = tuple[str, int]
"""The id of a subtopology, and a partition of its source topics."""
Holders = dict[Task, list[str]]
"""The members that have the state of each task. Those with the newest state come first."""


class MemberTasks(msgspec.Struct, frozen=True):
    """The active and the standby tasks of one member."""

    active: frozenset[Task] = frozenset()
    standby: frozenset[Task] = frozenset()


def assign_tasks(
    processes: Mapping[str, str],
    previous: Mapping[str, MemberTasks],
    tasks: Mapping[str, int],
    stateful: Collection[str],
    standby_replicas: int,
    offsets: Mapping[str, Mapping[Task, int]],
) -> dict[str, MemberTasks]:
    """Compute the new target assignment of each member.

    `processes` has the process id of each member, `previous` its last target, and `offsets` the
    changelog offsets of the states on its disk. `tasks` has the number of tasks of each
    subtopology. The tasks of `stateful` subtopologies get standby tasks, as far as there are
    processes."""
    if not processes:
        return {}
    owners: Holders = {}
    for member in sorted(processes):
        for task in previous.get(member, MemberTasks()).active:
            owners[task] = [member]
    others = _rank_holders(sorted(processes), previous, offsets)
    all_tasks = [(id, partition) for id in sorted(tasks) for partition in range(tasks[id])]
    placement = TaskPlacement(processes)
    active = placement.place_tasks(all_tasks, 1, (owners, others))
    replicas = min(standby_replicas, len(set(processes.values())) - 1)
    with_state = [(id, partition) for id, partition in all_tasks if id in stateful]
    standby = placement.place_tasks(with_state, replicas, (owners, others))
    return {id: MemberTasks(frozenset(active[id]), frozenset(standby[id])) for id in processes}


def _rank_holders(
    members: Sequence[str],
    previous: Mapping[str, MemberTasks],
    offsets: Mapping[str, Mapping[Task, int]],
) -> Holders:
    """Return the members that had each task as a standby, and then those that only have its state
    on disk. Members with equal offsets keep the order of `members`."""
    standby_offsets: defaultdict[Task, dict[str, int]] = defaultdict(dict)
    other_offsets: defaultdict[Task, dict[str, int]] = defaultdict(dict)
    for member in members:
        standby = previous.get(member, MemberTasks()).standby
        on_disk = offsets.get(member, {})
        for task in standby:
            standby_offsets[task][member] = on_disk.get(task, 0)
        for task, offset in on_disk.items():
            if task not in standby:
                other_offsets[task][member] = offset
    holders: Holders = {}
    for task, by_member in (*standby_offsets.items(), *other_offsets.items()):
        newest_first = sorted(by_member, key=by_member.__getitem__, reverse=True)
        holders.setdefault(task, []).extend(newest_first)
    return holders


class TaskPlacement:
    """Places tasks on members, and counts the tasks that each member has got so far."""

    def __init__(self, processes: Mapping[str, str]) -> None:
        self._processes = processes
        self._loads = dict.fromkeys(sorted(processes), 0)
        """The number of active and standby tasks of each member."""
        self._taken: set[tuple[str, Task]] = set()
        """The tasks that each process has."""
        self._placed: dict[str, list[Task]] = {}
        self._share = 0
        """The even share of a member, rounded down."""
        self._spare = 0
        """How many more members may get one task more than `_share`."""

    def place_tasks(
        self, tasks: Sequence[Task], copies: int, preferred: Sequence[Holders]
    ) -> dict[str, list[Task]]:
        """Give each task to `copies` further processes, and return the new tasks of each member.
        The members in `preferred` come first, in its order."""
        loads = self._loads
        self._placed = {member: [] for member in loads}
        self._share, self._spare = divmod(sum(loads.values()) + len(tasks) * copies, len(loads))
        self._spare -= sum(load > self._share for load in loads.values())
        # A member that has too many tasks keeps those of the same partitions, which often belong
        # to the same keys.
        left = sorted(list(tasks) * copies, key=lambda task: task[::-1])
        for holders in preferred:
            left = [
                task for task in left if not self.try_sticky_assign(task, holders.get(task, ()))
            ]
        self._spread_tasks(sorted(left))
        return self._placed

    def try_sticky_assign(self, task: Task, holders: Sequence[str]) -> bool:
        """Give a task to any of `holders` that has room (STR-5).

        Returns whether any holder had room."""
        max_tasks = self._share + (self._spare > 0)
        for member in sorted(holders, key=self._loads.__getitem__):
            if self._loads[member] >= max_tasks:
                break
            if (self._processes[member], task) not in self._taken:
                self._spare -= self._loads[member] == self._share
                self._assign_task(task, member)
                return True
        return False

    def _spread_tasks(self, tasks: Sequence[Task]) -> None:
        """Give each task to the member with the fewest tasks whose process lacks it. Among equals,
        the process with the fewest tasks per member wins."""
        members: dict[str, list[tuple[int, str]]] = {}
        totals = dict.fromkeys(self._processes.values(), 0)
        for member, load in self._loads.items():
            heappush(members.setdefault(self._processes[member], []), (load, member))
            totals[self._processes[member]] += load

        def rank_process(process: str) -> tuple[int, float, str]:
            return members[process][0][0], totals[process] / len(members[process]), process

        queue = sorted(map(rank_process, members))
        for task in tasks:
            popped = [heappop(queue)[-1]]
            while (popped[-1], task) in self._taken:
                popped.append(heappop(queue)[-1])
            load, member = members[popped[-1]][0]
            self._assign_task(task, member)
            heapreplace(members[popped[-1]], (load + 1, member))
            totals[popped[-1]] += 1
            for process in popped:
                heappush(queue, rank_process(process))

    def _assign_task(self, task: Task, member: str) -> None:
        self._loads[member] += 1
        self._taken.add((self._processes[member], task))
        self._placed[member].append(task)
