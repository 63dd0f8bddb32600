"""The state of a streams group: a consumer group with a topology, whose members have tasks.

A task is a subtopology and a partition number. A member has it in a role:

    ACTIVE    It reads that partition of the subtopology's input topics. One member has this role.
    STANDBY   It keeps a copy of the task's state. Members of several processes may have this role.
    WARMUP    Like STANDBY. No assignor of Kafka 4.4 gives this role, so neither does kcluster.

A task in a role is a `TopicIdPartition` whose first element is the role followed by the subtopology
id. So the code of consumer groups moves tasks between members as it moves partitions. No process
has a task twice, because its threads share the directory with the task's state.

Based on KIP-1071 and Kafka's StreamsGroup and CurrentAssignmentBuilder.
"""

from __future__ import annotations

import zlib
from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING, ClassVar, Final

import msgspec

from kcluster.basics.partitions import TopicId, TopicPartition
from kcluster.core.coordinators.groups.consumer.group import (
    ConsumerGroup,
    ConsumerGroupState,
    StoredGroupState,
)
from kcluster.core.coordinators.groups.consumer.member import ConsumerMember, TopicIdPartition
from kcluster.core.coordinators.groups.consumer.records import partitions_by_topic
from kcluster.core.coordinators.groups.streams import topology
from kcluster.wire.messages import streams_group_heartbeat as wire

if TYPE_CHECKING:
    from kcluster.core.coordinators.groups.offsets import GroupOffsetStore
    from kcluster.core.coordinators.groups.settings import GroupSettings
    from kcluster.core.coordinators.groups.streams.assignor import Task
    from kcluster.core.metadata.image import ClusterImage

ACTIVE: Final = b"A"
STANDBY: Final = b"S"
WARMUP: Final = b"W"
ROLES: Final = (ACTIVE, STANDBY, WARMUP)


def tag_with_role(role: bytes, task: Task) -> TopicIdPartition:
    return TopicId(role + task[0].encode()), task[1]


def tasks_with_role(parts: Iterable[TopicIdPartition], role: bytes) -> list[Task]:
    return [(name[1:].decode(), index) for name, index in parts if name[:1] == role]


def decode_tasks(*lists: Iterable[wire.TaskIds]) -> frozenset[TopicIdPartition]:
    """Merge the lists of active, standby and warm-up tasks of a message or a record into one set,
    in which each task is tagged with its role."""
    return frozenset(
        tag_with_role(role, (ids.subtopology_id, index))
        for role, listed in zip(ROLES, lists, strict=True)
        for ids in listed
        for index in ids.partitions
    )


def encode_tasks(parts: Iterable[TopicIdPartition]) -> list[list[wire.TaskIds]]:
    """Split a set of tasks into the active, standby and warm-up lists of a message or a record."""
    lists: dict[bytes, list[wire.TaskIds]] = {role: [] for role in ROLES}
    for name, indexes in partitions_by_topic(parts):
        lists[name[:1]].append(wire.TaskIds(name[1:].decode(), indexes))
    return list(lists.values())


def _with_role(role: bytes, part: TopicIdPartition) -> TopicIdPartition:
    return TopicId(role + part[0][1:]), part[1]


class AssignmentConfig(msgspec.Struct, frozen=True):
    """What the target assignment depends on, besides members and topics."""

    validated_epoch: int = -1
    """The epoch of the topology while all its topics exist and fit, otherwise -1."""
    configs: list[wire.KeyValue] | None = None


class StoredStreamsState(StoredGroupState):
    assignment_config: AssignmentConfig = AssignmentConfig()
    topology: wire.Topology = msgspec.field(default_factory=wire.Topology)
    inputs: dict[str, list[str]] = msgspec.field(default_factory=dict)
    """{subtopology id: its source and repartition source topics}"""


class StreamsGroup(ConsumerGroup):
    protocol_type: ClassVar[str] = "streams"
    TYPE: ClassVar[str] = "streams"
    IS_ASSIGNED_WHEN_EMPTY: ClassVar[bool] = True  # STR-4
    stored_state: StoredStreamsState

    def __init__(self, id: str, offsets: GroupOffsetStore | None = None) -> None:
        """Create an empty group. As in Kafka, records store only `stored_state`, and none of the
        other attributes."""
        super().__init__(id, offsets)
        self.stored_state = StoredStreamsState()
        self.shutdown_by: str | None = None
        """The member that has asked all members to shut down."""
        self.delayed_until_ms = 0
        """When the initial rebalance delay ends."""
        self.task_offsets: dict[str, dict[Task, int]] = {}
        self.task_end_offsets: dict[str, dict[Task, int]] = {}
        """By member id, the changelog end offset that the member reports for each task.
        `task_offsets` has how far its state has caught up with them."""
        self.creates_again_ms = 0
        """When the controller may next be asked for the missing internal topics."""
        self.creation_failure = ""
        self._configured = topology.ConfiguredTopology()
        self._endpoints: tuple[StoredGroupState, int, list[wire.EndpointToPartitions]] | None = None

    @property
    def state(self) -> ConsumerGroupState:
        stored_state = self.stored_state
        is_ready = stored_state.assignment_config.validated_epoch == stored_state.topology.epoch
        if stored_state.members and not is_ready and not self.is_dead:
            return ConsumerGroupState.NOT_READY
        return super().state

    def session_timeout_ms(self, settings: GroupSettings) -> int:
        return settings.streams_of(self.id).session_timeout_ms

    def max_size(self, settings: GroupSettings) -> int:
        return settings.streams_of(self.id).max_size

    # --- topics ---------------------------------------------------------------------------

    def subscribed_topics(self) -> set[str]:
        inputs = self.stored_state.inputs.values() if self.members else ()
        return {name for names in inputs for name in names}

    def watched_topics(self) -> Collection[str]:
        return topology.required_topics(self.stored_state.topology.subtopologies)

    def configured_topology(self, image: ClusterImage) -> topology.ConfiguredTopology:
        if self.is_stale:
            names = (name for name in self.watched_topics() if name in image.topics)
            counts = {name: len(image.topics[name].partitions) for name in names}
            subtopologies = self.stored_state.topology.subtopologies
            self._configured = topology.configure_topology(subtopologies, counts)
        return self._configured

    def assignment_config(self, settings: GroupSettings, image: ClusterImage) -> AssignmentConfig:
        """Return the validated topology epoch and the settings with which a new group epoch would
        be assigned."""
        streams_settings = settings.streams_of(self.id)
        configs = [wire.KeyValue("num.standby.replicas", str(streams_settings.standby_replicas))]
        if streams_settings.rack_tags:
            configs.append(
                wire.KeyValue("rack.aware.assignment.tags", ",".join(streams_settings.rack_tags))
            )
        is_ready = self.configured_topology(image).status is None
        return AssignmentConfig(self.stored_state.topology.epoch if is_ready else -1, configs)

    def named_partitions(
        self, parts: Iterable[TopicIdPartition], image: ClusterImage, role: bytes = ACTIVE
    ) -> list[TopicPartition]:
        """Return the input partitions of the tasks in one role."""
        return [
            TopicPartition(name, index)
            for subtopology, index in sorted(tasks_with_role(parts, role))
            for name in self.stored_state.inputs.get(subtopology, ())
            if name in image.topics and index < len(image.topics[name].partitions)
        ]

    def endpoints(self, image: ClusterImage) -> tuple[int, list[wire.EndpointToPartitions]]:
        """Return an epoch, and the endpoints at which interactive queries find each partition.

        The epoch is a checksum. Kafka's epoch is a counter that a new coordinator begins anew, so a
        member can mistake new endpoints for the endpoints that it already has."""

        def partitions_in_role(member: ConsumerMember, role: bytes) -> list[wire.TopicPartition]:
            topics: dict[str, list[int]] = {}
            for name, index in self.named_partitions(member.assigned, image, role):
                topics.setdefault(name, []).append(index)
            return [wire.TopicPartition(*item) for item in topics.items()]

        # Each decision that changes the group replaces its stored state.
        if self._endpoints is None or self._endpoints[0] is not self.stored_state:
            endpoints = [
                wire.EndpointToPartitions(
                    wire.Endpoint(*member.streams.endpoint),
                    partitions_in_role(member, ACTIVE),
                    partitions_in_role(member, STANDBY),
                )
                for _, member in sorted(self.members.items())
                if member.streams.endpoint is not None
            ]
            epoch = zlib.crc32(msgspec.msgpack.encode(endpoints)) >> 1 if endpoints else 0
            self._endpoints = self.stored_state, epoch, endpoints
        return self._endpoints[1:]

    # --- members --------------------------------------------------------------------------

    def is_free(self, part: TopicIdPartition, member_id: str) -> bool:
        """Whether no other member has this active task, and no other member of the same process has
        the task in any role."""
        process_id = self.members[member_id].streams.process_id
        roles = [_with_role(role, part) for role in ROLES]
        return super().is_free(part, member_id) and not any(
            variant in other.assigned or variant in other.revoking
            for other in self.members.values()
            if other.streams.process_id == process_id and other.id != member_id
            for variant in roles
        )

    def reconcile_member(
        self,
        member: ConsumerMember,
        target: frozenset[TopicIdPartition],
        owned: Collection[TopicIdPartition] | None,
    ) -> ConsumerMember:
        """Return the member after its next step towards `target`.

        A task that stays with its member changes its role in one step, so that the member keeps its
        state open. A standby task goes on until it becomes active, and an active task becomes a
        standby task in the response that revokes it.

        A member that has released tasks leaves its epoch even if it has more tasks to give up, so
        that its late commits for the released tasks are refused. Kafka's CurrentAssignmentBuilder
        does this only in streams groups (KAFKA-19974)."""
        promoted = {task for task in member.assigned if _with_role(ACTIVE, task) in target} - target
        moved = super().reconcile_member(member, target | promoted, owned)
        if moved is member:
            return member
        if member.revoking and moved.revoking:
            next_epoch = min(member.epoch + 1, self.assignment_epoch)
            moved = msgspec.structs.replace(moved, epoch=next_epoch)
        assigned = {
            part: since
            for part, since in moved.assigned.items()
            if part not in promoted or _with_role(ACTIVE, part) not in moved.assigned
        }
        for part in moved.revoking:
            standby = _with_role(STANDBY, part)
            if standby in target and self.is_free(standby, member.id):
                assigned[standby] = moved.epoch
        return msgspec.structs.replace(moved, assigned=assigned)

    def _exclusively_owned(self, member: ConsumerMember) -> Iterable[TopicIdPartition]:
        return [part for part in super()._exclusively_owned(member) if part[0][:1] == ACTIVE]

    def drop_member(self, member_id: str) -> None:
        super().drop_member(member_id)
        self.task_offsets.pop(member_id, None)
        self.task_end_offsets.pop(member_id, None)
