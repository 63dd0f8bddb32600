"""A simulated member of a streams group: one thread of an application of Kafka Streams.

It sends heartbeats as Java's StreamsGroupHeartbeatRequestManager does, and commits offsets for its
active tasks. It reads no records, so each commit has an offset of its own. It takes new tasks at
once, and gives tasks up a little later. By chance it loses a response, or joins again.
"""

from __future__ import annotations

from collections.abc import Generator, Mapping
from typing import Any, Final

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core.consumer_membership import JOINS, LEAVES
from kcluster.errors import RETRIABLE, ErrorCode, error_name
from kcluster.guarantee_checks.ownership import GroupPartition
from kcluster.guarantee_checks.streams_groups import (
    StreamsGroupChecker,
    TasksByRole,
    flatten_task_ids,
)
from kcluster.guarantee_checks.streams_groups import Task as StreamsTask
from kcluster.sim.clients.group_members import (
    CoordinatorTracker,
    commit_request,
    find_coordinator,
    record_commit_results,
)
from kcluster.sim.clients.sim_client import SimClient, SimRequest, Sleep, Step, Task
from kcluster.wire.codec.message import Message
from kcluster.wire.messages import streams_group_heartbeat as h

CLOSES, DIES, STANDS_STILL = OUTAGES = ("closes", "dies", "stands still")
HEARTBEAT_MS: Final = 300
_FENCED: Final = (ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.UNKNOWN_MEMBER_ID)


class StreamsMember:
    def __init__(
        self,
        client: SimClient,
        process: str,
        topology: h.Topology,
        inputs: Mapping[str, str],
        checker: StreamsGroupChecker,
        coordinators: CoordinatorTracker,
    ) -> None:
        """Create a member that has not joined yet. `inputs` has the topic that each subtopology
        reads."""
        self.client = client
        self.process = process
        self._topology = topology
        self._inputs = inputs
        self._checker = checker
        self._coordinators = coordinators
        self._history = client.history.groups
        self.restless = 0.0
        """The chance that the member loses a response, and that it joins again."""
        self.outage: tuple[str, int] | None = None
        """What happens next to the member's process, and for how many ms."""
        self.owned = TasksByRole()
        self._assigned = TasksByRole()
        self._reported: TasksByRole | None = None
        """The tasks in the last heartbeat; None if that heartbeat has failed."""
        self._since: dict[StreamsTask, int] = {}
        """The member epoch in which the member has got each active task."""
        self._id = f"{client.name}/0"
        self._epoch = JOINS
        self._coordinator: int | None = None

    def heartbeat_and_commit_loop(self) -> Task:
        client = self.client
        while True:
            if self.outage is not None:
                (kind, for_ms) = self.outage
                self.outage = None
                client.cluster.log_line(f"{self._id} {kind}")
                if kind != STANDS_STILL:
                    self._reset_membership()
                    if kind == CLOSES:
                        leave = h.StreamsGroupHeartbeatRequest(
                            self._checker.group, self._id, LEAVES
                        )
                        yield from self._send_to_coordinator(leave, 1)
                    self._id = f"{client.name}/{client.cluster.now_ms}"
                yield Sleep(for_ms)
            elif client.random.random() < self.restless:
                # Java keeps its member id when it is fenced, or has not polled in time.
                self._reset_membership()
            if self.owned.active:
                yield from self._commit_offset(client.random.choice(sorted(self.owned.active)))
            if client.random.random() < 0.6:
                self._revoke_tasks()
            yield from self._send_heartbeat()
            yield Sleep(client.random.randint(HEARTBEAT_MS // 3, HEARTBEAT_MS))

    def _input_partition(self, task: StreamsTask) -> GroupPartition:
        subtopology, partition = task
        return self._checker.group, TopicPartition(self._inputs[subtopology], partition)

    def _revoke_tasks(self) -> None:
        for task in self.owned.active - self._assigned.active:
            self._history.ownership.record_revocation(self._input_partition(task), self._id)
            del self._since[task]
        self.owned = self._assigned

    def _reset_membership(self) -> None:
        self._assigned = TasksByRole()
        self._reported = None
        self._epoch = JOINS
        self._revoke_tasks()

    def _send_to_coordinator(self, request: Message, version: int) -> Generator[Step, Any, Any]:
        """Send a request to the group coordinator.

        Returns None if there is no response, or if the coordinator has been replaced, because the
        rules do not hold for the responses of such a coordinator."""
        if self._coordinator is None:
            self._coordinator = yield from find_coordinator(self.client, self._checker.group)
        if self._coordinator is None:
            return None
        response = yield SimRequest(self._coordinator, request, version, 1_000)
        if response is None or self._coordinators.is_deposed(
            self._coordinator, self._checker.group
        ):
            self._coordinator = response = None
        return None if self.client.random.random() < self.restless else response

    def _send_heartbeat(self) -> Task:
        request = h.StreamsGroupHeartbeatRequest(self._checker.group, self._id, self._epoch)
        if self._epoch == JOINS:
            request.topology = self._topology
            request.process_id = self.process
            request.rebalance_timeout_ms = 3_000
            request.client_tags = []
        if self._reported != self.owned:
            request.active_tasks, request.standby_tasks = map(_task_ids, self.owned)
            request.warmup_tasks = []
        requested_at = self._history.next_logical_time()
        self._reported = None
        response = yield from self._send_to_coordinator(request, 1)
        if response is None:
            return
        code = response.error_code
        responded = self._history.next_logical_time()
        if code in RETRIABLE:
            self._coordinator = None
        elif code in _FENCED or code == ErrorCode.GROUP_ID_NOT_FOUND:
            # The group is not found while it has classic members, and after it has expired.
            is_refused = code in _FENCED and self._epoch == JOINS
            self._checker.require(not is_refused, "STR-1", self._id, error_name(code))
            self._reset_membership()
        elif code:
            self.client.unexpected_errors.append(f"{self._id}: {response.error_message}")
        else:
            self._epoch = response.member_epoch
            self._reported = self.owned
            ownership = self._history.ownership
            (active, standby) = self.owned
            for partition in map(self._input_partition, active):
                ownership.record_heartbeat_claim(partition, self._id, requested_at, responded)
            if response.active_tasks is None:
                return
            new = TasksByRole(
                active=flatten_task_ids(response.active_tasks),
                standby=flatten_task_ids(response.standby_tasks),
            )
            self._assigned = new
            self.client.cluster.log_line(
                f"{self._id} epoch {self._epoch}: {list(map(sorted, new))}"
            )
            for task in sorted(new.active - active):
                ownership.record_assignment(
                    self._input_partition(task), self._id, requested_at, responded
                )
                self._since[task] = self._epoch
            self.owned = TasksByRole(active | new.active, standby | new.standby)

    def _commit_offset(self, task: StreamsTask) -> Task:
        """Commit an offset for the input partition of a task.

        The commit has the current member epoch, or the epoch in which the task was assigned. The
        history records the epoch of the assignment as the generation, which rises when the task
        moves."""
        place = self._input_partition(task)
        since = self._since[task]
        unique_offset = self._history.next_logical_time()
        commit = self._history.record_commit(place, self._id, since, unique_offset)
        epoch = self.client.random.choice([since, self._epoch])
        (group, tp) = place
        request = commit_request(group, tp, commit, epoch)
        if (response := (yield from self._send_to_coordinator(request, 9))) is not None:
            record_commit_results(self._history, response, {tp: commit})
            is_stale = response.topics[0].partitions[0].error_code == ErrorCode.STALE_MEMBER_EPOCH
            self._checker.require(not is_stale, "STR-2", self._id, task, "in epoch", epoch)


def _task_ids(tasks: frozenset[StreamsTask]) -> list[h.TaskIds]:
    ids = sorted({id for id, _ in tasks})
    return [h.TaskIds(id, sorted(n for subtopology, n in tasks if subtopology == id)) for id in ids]
