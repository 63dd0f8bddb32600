"""Tests of a consumer group:
`story >> SendHeartbeat("a") << HeartbeatReply("a", 1, {"orders": [0, 1]})`.

This is a `Story` with members of the consumer protocol. `SendHeartbeat` is a heartbeat: the member
joins if it is in no group, and otherwise sends the partitions that it owns, by default those that
it last received. `HeartbeatReply` is the answer, with the assignment if there is one. Members of
the classic protocol use the same events as in classic groups.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from kcluster.basics.partitions import TopicId
from kcluster.core.coordinators.groups import rebalance
from kcluster.core.coordinators.groups.consumer import classic_members, heartbeat
from kcluster.core.coordinators.groups.consumer.group import ConsumerGroup
from kcluster.core.coordinators.groups.shard import GroupShard
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.turn import Turn
from kcluster.errors import ErrorCode
from kcluster.wire.messages.consumer_group_heartbeat import (
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
    TopicPartitions,
)
from kcluster.wire.messages.leave_group import MemberIdentity, MemberResponse
from kcluster.wire.messages.sync_group import (
    SyncGroupRequest,
    SyncGroupRequestAssignment,
    SyncGroupResponse,
)
from tests.support.core.coordinators.groups import harness
from tests.support.core.coordinators.groups.harness import Beat, Leave, Ok, Refused, Sync, Synced

Owned = dict[str, list[int]]


def topic_id(name: str) -> TopicId:
    return TopicId(name.encode().ljust(16, b"."))


@dataclass
class SendHeartbeat:
    """A heartbeat of the consumer protocol. Fields that are None are not sent, unless the member
    joins."""

    name: str
    topics: Sequence[str] | None = None
    pattern: str | None = None
    owned: Owned | None = None
    """The partitions that it says it owns, instead of those that it last received."""
    says_owned: bool = True
    epoch: int | None = None
    """The epoch that it sends, instead of its current one."""
    instance: str | None = None
    assignor: str | None = None
    rebalance_ms: int = -1
    version: int = 1
    id: str | None = None


@dataclass
class Topics:
    """All topics from now on: {name: number of partitions}."""

    partitions: dict[str, int]


@dataclass
class HeartbeatReply:
    name: str
    epoch: int
    owned: Owned | None = None


class ConsumerStory(harness.Story):
    def __init__(self, topics: dict[str, int] | None = None, **more: Any) -> None:
        self.image = ClusterImage()
        self.epochs: dict[str, int] = {}
        self.owned: dict[str, Owned] = {}
        self._set_topics(topics or {"orders": 4})
        super().__init__(**more)

    def _open(self) -> GroupShard:
        shard = GroupShard(
            self.log, self.deadlines, self._random, self.settings, lambda: self.image
        )
        self.load(shard)
        return shard

    @property
    def consumer_group(self) -> ConsumerGroup:
        group = self.shard.find_consumer_group(self.id)
        assert group is not None
        return group

    @property
    def state(self) -> str:
        group = self.shard.find_group(self.id)
        assert group is not None
        return group.state.value

    def _set_topics(self, topics: dict[str, int]) -> None:
        for name in sorted(set(self.image.topics) - set(topics)):
            self.image.replay(r.TopicDeleted(topic_id(name)))
        for name, count in topics.items():
            self.image.replay(r.TopicCreated(name, topic_id(name)))
            for index in range(count):
                self.image.replay(
                    r.PartitionChanged(
                        topic_id=topic_id(name),
                        partition=index,
                        replicas=[1],
                        isr=[1],
                        leader=1,
                        leader_epoch=0,
                        partition_epoch=0,
                    )
                )
        self.image.next_offset += 1

    # --- events ---------------------------------------------------------------------------

    def _topics(self, event: Topics) -> None:
        changed = set(event.partitions) ^ set(self.image.topics)
        changed |= {
            name
            for name, count in event.partitions.items()
            if name in self.image.topics and len(self.image.topics[name].partitions) != count
        }
        self._set_topics(event.partitions)
        self.shard.topics_changed(changed)

    def _sendheartbeat(self, event: SendHeartbeat) -> None:
        name = event.name
        epoch = self.epochs.get(name, 0) if event.epoch is None else event.epoch
        joins = epoch == 0
        topics = event.topics
        rebalance_ms = event.rebalance_ms
        if joins:
            self.owned[name] = {}
            if topics is None and event.pattern is None:
                topics = ["orders"]
            rebalance_ms = 60_000 if rebalance_ms == -1 else rebalance_ms
            self.instances[name] = event.instance
        owned = self.owned.get(name, {}) if event.owned is None else event.owned
        member_id = self.ids.setdefault(name, name) if event.id is None else event.id
        request = ConsumerGroupHeartbeatRequest(
            group_id=self.id,
            member_id=member_id,
            member_epoch=epoch,
            instance_id=self.instances.get(name) if event.instance is None else event.instance,
            rebalance_timeout_ms=rebalance_ms,
            subscribed_topic_names=None if topics is None else list(topics),
            subscribed_topic_regex=event.pattern,
            server_assignor=event.assignor,
            topic_partitions=[
                TopicPartitions(topic_id(topic), indexes) for topic, indexes in owned.items()
            ]
            if event.says_owned
            else None,
        )

        def answer(turn: Turn, response: ConsumerGroupHeartbeatResponse) -> None:
            error = ErrorCode(response.error_code)
            if error:
                self.heard.append(Refused(name, error))
                return
            assignment: Owned | None = None
            if response.assignment is not None:
                assignment = {
                    self.image.topic_names[topic.topic_id]: topic.partitions
                    for topic in response.assignment.topic_partitions
                }
                self.owned[name] = assignment
            self.epochs[name] = max(response.member_epoch, 0)
            self.heard.append(HeartbeatReply(name, response.member_epoch, assignment))

        self._try(
            name,
            lambda: heartbeat.handle_heartbeat(
                table=self.shard,
                request=request,
                version=event.version,
                client_id=name,
                client_host="/host",
                turn=self.turn,
                respond=answer,
            ),
        )

    # --- of the classic_members protocol, in a consumer group
    # ---------------------------------------

    def _sync(self, event: Sync) -> None:
        group = self.shard.find_consumer_group(self.id)
        if group is None:
            super()._sync(event)
            return
        name = event.name
        request = SyncGroupRequest(
            group_id=self.id,
            generation_id=self._generation(event),
            member_id=self._id(event),
            group_instance_id=event.instance or self.instances.get(name),
            assignments=[SyncGroupRequestAssignment(member_id=topic) for topic in event.given],
        )

        def answer(turn: Turn, response: SyncGroupResponse) -> None:
            error = ErrorCode(response.error_code)
            self.heard.append(Refused(name, error) if error else Synced(name, response.assignment))

        self._try(
            name, lambda: classic_members.handle_sync(self.shard, group, request, self.turn, answer)
        )

    def _beat(self, event: Beat) -> None:
        group = self.shard.find_consumer_group(self.id)
        if group is None:
            super()._beat(event)
            return

        def act() -> None:
            instance = event.instance or self.instances.get(event.name)
            generation = self._generation(event)
            classic_members.handle_heartbeat(
                shard=self.shard,
                group=group,
                member_id=self._id(event),
                instance_id=instance,
                generation=generation,
                turn=self.turn,
            )
            self.heard.append(Ok(event.name))

        self._try(event.name, act)

    def _leave(self, event: Leave) -> None:
        group = self.shard.find_consumer_group(self.id)
        if group is None:
            rebalance.handle_leave(
                table=self.shard,
                group_id=self.id,
                member_id=self._id(event),
                instance_id=event.instance,
                reason=event.reason,
                turn=self.turn,
            )
            self.heard.append(Ok(event.name))
            return
        identity = MemberIdentity(
            member_id=self._id(event), group_instance_id=event.instance, reason=event.reason
        )

        def answer(turn: Turn, error: ErrorCode, outcomes: list[MemberResponse]) -> None:
            code = error or ErrorCode(outcomes[0].error_code)
            self.heard.append(Refused(event.name, code) if code else Ok(event.name))

        self._try(
            event.name,
            lambda: classic_members.handle_leave(self.shard, group, [identity], self.turn, answer),
        )

    # --- what must hold --------------------------------------------------------------------

    def check_owners(self) -> None:
        """No partition has two owners, and the group's owners match what the members report."""
        owners: dict[Any, str] = {}
        for member in self.consumer_group.members.values():
            for part in (*member.assigned, *member.revoking):
                assert part not in owners, (part, owners[part], member.id)
                owners[part] = member.id
        assert owners == self.consumer_group.stored_state.holders
