"""A simulated application of Kafka Streams: its topology, its processes and their outages.

The application reads a topic of its own, repartitions it, and keeps state. In some seeds it begins
as a classic group, and migrates when all its members have stopped. The checks of consumer groups
compare its commits with the offsets that the group returns.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Generator
from typing import Any, Final

from kcluster.basics.partitions import OFFSETS_TOPIC, TopicPartition
from kcluster.client_core.assignors import RANGE
from kcluster.core.coordinators.id_partitioning import partition_of
from kcluster.core.metadata.image import GROUP_RESOURCE
from kcluster.core.metadata.records import GroupHashScheme
from kcluster.core.traces import Trace
from kcluster.core.turn import Event
from kcluster.errors import ErrorCode
from kcluster.guarantee_checks.streams_groups import StreamsGroupChecker
from kcluster.sim.admin_changes import REPLICAS
from kcluster.sim.clients.admin import alter_config, create_topic
from kcluster.sim.clients.group_members import (
    ClassicGroupPlan,
    GroupWorkload,
    SimGroupMember,
    find_coordinator,
)
from kcluster.sim.clients.sim_client import ClientFactory, SimClient, SimRequest, Sleep, Step, Task
from kcluster.sim.clients.streams_members import HEARTBEAT_MS, OUTAGES, StreamsMember
from kcluster.sim.process import SimProcess
from kcluster.sim.state_checks.cluster_observer import ClusterObserver
from kcluster.wire.messages import streams_group_heartbeat as h
from kcluster.wire.messages.streams_group_describe import StreamsGroupDescribeRequest

STREAMS_SETTINGS: Final = {
    "group.streams.min.session.timeout.ms": "1000",
    "group.streams.session.timeout.ms": "2000",
    "group.streams.min.heartbeat.interval.ms": "100",
    "group.streams.heartbeat.interval.ms": str(HEARTBEAT_MS),
}
"""Very short sessions, so that some expire during a simulation."""


class StreamsWorkload(GroupWorkload):
    """A simulated Kafka Streams application with one streams group. The inherited `members` holds
    only the classic consumers from before its migration to that protocol."""

    def __init__(self, observer: ClusterObserver, group: str, reached: Counter[str]) -> None:
        """Choose the partitions, standby replicas and outage rate of the application at random.
        `reached` counts the rare states of `rare_states`."""
        self._choice = choice = observer.cluster.named_random(f"streams group {group}")
        self._inputs = {"0": f"{group}-input", "1": f"{group}-repartition"}
        self._partitions = choice.choice([2, 3, 4])
        super().__init__(observer.cluster, dict.fromkeys(self._inputs.values(), self._partitions))
        self.groups.append(group)
        self._observer = observer
        self._reached = reached
        self._checker = StreamsGroupChecker(group)
        self._standbys = choice.choice([0, 1, 2, 2])
        self._restless = choice.choice([0.1, 0.3, 0.6])
        """The chance of an outage, each time that there may be one."""
        self._processes: list[list[StreamsMember]] = []
        partitions = int(observer.cluster.settings["offsets.topic.num.partitions"])
        index = partition_of(group, partitions, GroupHashScheme.ABSOLUTE_HASH)
        self._log = TopicPartition(OFFSETS_TOPIC, index)
        self._batches_read = 0
        observer.cluster.watchers.append(self._on_turn_end)

    def _on_turn_end(self, process: SimProcess, events: list[Event]) -> None:
        for batch in self._observer.committed_batches(self._log)[self._batches_read :]:
            self._batches_read += 1
            self._checker.check_records(() if batch.is_transactional else batch.records)

    def _on_trace(self, process: SimProcess, trace: Trace) -> None:
        if self.members:
            super()._on_trace(process, trace)

    def run_with_outages(
        self, client: SimClient, topics: dict[str, int], make_client: ClientFactory
    ) -> Task:
        """Start the application, and cause outages until `client` is stopped. A classic group from
        before the migration reads `topics`."""
        choice = self._choice
        group = self._checker.group
        if choice.random() < 0.35:
            self.topics |= topics
            plan = ClassicGroupPlan(group, 1, RANGE, restless=0.0)
            classic = make_client(f"{group}/classic")
            consumer = SimGroupMember(classic, plan, sorted(topics), self.coordinators)
            self.add_member(group, consumer, 0)
            yield Sleep(choice.randint(1_000, 4_000))
            classic.is_stopped = True
            while classic.running:
                yield Sleep(100)
            self._reached["migration to a streams group"] += 1
        members = self._start_members(make_client)
        # The members have to wait for their source topic, and then for the internal topics.
        yield from create_topic(client, self._inputs["0"], self._partitions, REPLICAS)
        name = "streams.num.standby.replicas"
        yield from alter_config(client, group, name, str(self._standbys), GROUP_RESOURCE)
        while not client.is_stopped:
            if choice.random() < self._restless:
                outage = choice.choice(OUTAGES), choice.choice([300, 1_000, 3_000])
                for member in choice.choice([*self._processes, *self._processes, members]):
                    member.outage = outage
            yield Sleep(choice.randint(100, 1_500))
        for member in members:
            member.restless = 0.0

    def _start_members(self, make_client: ClientFactory) -> list[StreamsMember]:
        group = self._checker.group
        (source, repartition) = self._inputs.values()
        counting = h.Subtopology(
            "1",
            state_changelog_topics=[h.TopicInfo(f"{group}-changelog", 0, REPLICAS)],
            repartition_source_topics=[h.TopicInfo(repartition, 0, REPLICAS)],
        )
        reading = h.Subtopology("0", [source], repartition_sink_topics=[repartition])
        member_arguments = (
            h.Topology(0, [reading, counting]),
            self._inputs,
            self._checker,
            self.coordinators,
        )
        for number in range(self._choice.choice([1, 2, 3, 4, 4])):
            process = f"{group}/{number}"
            threads = range(self._choice.choice([1, 1, 2]))
            clients = [make_client(f"{process}/{thread}") for thread in threads]
            self._processes.append(
                [StreamsMember(client, process, *member_arguments) for client in clients]
            )
        members = [member for threads in self._processes for member in threads]
        for member in members:
            member.restless = self._restless / 10
            member.client.run_task(member.heartbeat_and_commit_loop())
        return members

    def why_not_assigned(self) -> str:
        """Why the members do not have exactly the tasks of the topology; empty when they do."""
        owned = [member.owned for threads in self._processes for member in threads]
        active = Counter(task for roles in owned for task in roles.active)
        standby = Counter(task for roles in owned for task in roles.standby)
        all_tasks = [(id, index) for id in self._inputs for index in range(self._partitions)]
        copies = min(self._standbys, len(self._processes) - 1)
        if active == Counter(all_tasks) and standby == Counter(
            all_tasks[self._partitions :] * copies
        ):
            return ""
        return f"the members of {self._checker.group} have {owned}"

    def _fetch_offsets(self, client: SimClient, group: str) -> Generator[Step, Any, bool]:
        """Describe the streams group and check the description, then fetch its committed offsets.
        Returns whether the fetch succeeded."""
        coordinator = yield from find_coordinator(client, group)
        if coordinator is not None:
            first = len(self._checker.states) - 1
            response = yield SimRequest(coordinator, StreamsGroupDescribeRequest([group]), 1)
            if (
                response is not None
                and response.groups[0].error_code in (0, ErrorCode.GROUP_ID_NOT_FOUND)
                and not self.coordinators.is_deposed(coordinator, group)
            ):
                self._checker.check_description(response.groups[0], first)
        return (yield from super()._fetch_offsets(client, group))
