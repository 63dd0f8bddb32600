"""Brokers with a share group "g" that reads `orders`, and members that send raw requests."""

from __future__ import annotations

from typing import Any

from kcluster.basics.partitions import SHARE_STATE_TOPIC, TopicId
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import GROUP_RESOURCE
from kcluster.errors import ErrorCode
from kcluster.wire.bus.share_commands import ShareKey
from kcluster.wire.messages import share_acknowledge as ack
from kcluster.wire.messages import share_fetch
from kcluster.wire.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from tests.support.core.broker.groups_harness import Groups
from tests.support.core.broker.harness import NO_SECURITY, TOPIC_ID, produce

GAP, ACCEPT, RELEASE, REJECT, RENEW = ack.AcknowledgeType
ORDERS = TopicId(TOPIC_ID)
STATE_ID = bytes(range(48, 64))
LOCK_MS = 30_000
Acks = list[tuple[int, int, Any]]
"""(first offset, last offset, one type or a list of them)"""


def beat(member: str = "a", epoch: int = 0, group: str = "g") -> ShareGroupHeartbeatRequest:
    topics = ["orders"] if epoch == 0 else None
    return ShareGroupHeartbeatRequest(group, member, epoch, subscribed_topic_names=topics)


class Queue(Groups):
    """Broker 1 leads everything at first. `configs` are settings of the group, without `share.`."""

    def __init__(
        self, brokers: int = 1, security: Any = NO_SECURITY, settings: Any = None, **configs: Any
    ) -> None:
        super().__init__(brokers, security=security, min_insync_replicas="1", **settings or {})
        self.harness.commit_metadata(r.TopicCreated(SHARE_STATE_TOPIC, STATE_ID))
        self.elect(STATE_ID, 1)
        self.configure(**{"auto_offset_reset": "earliest", **configs})

    def configure(self, **configs: Any) -> None:
        for name, value in configs.items():
            setting = "share." + name.replace("_", ".")
            self.harness.commit_metadata(r.ConfigChanged(GROUP_RESOURCE, "g", setting, str(value)))

    def elect(self, topic: bytes, leader: int, *, isr: Any = None, to: Any = None) -> None:
        """Let a broker lead partition 0 of a topic, in a new epoch."""
        self.epoch += 1
        self.partition_epoch += 1
        isr = isr or self.replicas
        epochs = self.epoch, self.partition_epoch
        self.harness.commit_metadata(
            r.PartitionChanged(topic, 0, self.replicas, isr, leader, *epochs), to=to
        )
        self.settle()

    def join(self, member: str = "a") -> Any:
        """Join the group. Returns the answer that has the member's partitions."""
        joined = self.ask(beat(member), 1)
        assert not joined.error_code, joined
        self.settle()
        answer = self.ask(beat(member, joined.member_epoch), 1)
        return answer if answer.assignment else joined

    def fill(self, *sizes: int, to: int = 1, partition: int = 0) -> Queue:
        """Produce one batch of each size."""
        for size in sizes:
            request = produce(*[b"x"] * size)
            request.topic_data[0].partition_data[0].index = partition
            assert not self.ask(request, 9, to=to).responses[0].partition_responses[0].error_code
        return self

    def worker(self, name: str = "a", to: int = 1, partitions: tuple[int, ...] = (0,)) -> Worker:
        if not self.harness[1].core.context.groups.shards[0].is_share_group("g"):
            self.join("founder")
            self.ask(beat("founder", -1), 1)
        return Worker(self, name, to, partitions)

    def states(self, id: int = 1) -> dict[ShareKey, Any]:
        return self.harness[id].core.context.shares.states.shards[0].states

    def stored(self, id: int = 1) -> tuple[int, list[tuple[int, int, int, int]]]:
        """The start offset and the batches that the share coordinator has of partition 0."""
        state = self.states(id)[ShareKey("g", ORDERS, 0)]
        return state.start_offset, [
            (batch.first_offset, batch.last_offset, batch.delivery_state, batch.delivery_count)
            for batch in state.state_batches
        ]


class Worker:
    """The share session of one member with one broker."""

    def __init__(self, queue: Queue, name: str, to: int, partitions: tuple[int, ...]) -> None:
        self.queue = queue
        self.name = name
        self.to = to
        self.partitions = partitions
        self.connection = next(queue.numbers)
        self.epoch = -1

    def send(self, request: Any, epoch: int | None = None, version: int = 2) -> None:
        self.epoch = self.epoch + 1 if epoch is None else epoch
        request.group_id = "g"
        request.member_id = self.name
        request.share_session_epoch = self.epoch
        self.queue.say(request, version, to=self.to, connection=self.connection)

    def answer(self, after_ms: int = 0) -> Any:
        self.queue.settle()
        self.queue.harness.wait(after_ms)
        return self.queue.harness[self.to].answer()

    def begin_fetch(self, acks: Acks = (), epoch: int | None = None, **more: Any) -> None:
        parts = [
            share_fetch.FetchPartition(
                index, acknowledgement_batches=[] if index else batches(acks)
            )
            for index in self.partitions
        ]
        fields = {"max_records": 500, "topics": [share_fetch.FetchTopic(ORDERS, parts)], **more}
        self.send(share_fetch.ShareFetchRequest(**fields), epoch)

    def fetch(self, acks: Acks = (), **more: Any) -> list[tuple[int, int, int]]:
        self.begin_fetch(acks, **more)
        return acquired(self.answer())

    def begin_acknowledge(self, *acks: Any, epoch: int | None = None, **more: Any) -> None:
        topics = [ack.AcknowledgeTopic(ORDERS, [ack.AcknowledgePartition(0, batches(acks))])]
        self.send(ack.ShareAcknowledgeRequest(topics=topics, **more), epoch)

    def acknowledge(self, *acks: Any, **more: Any) -> ErrorCode:
        self.begin_acknowledge(*acks, **more)
        return error_of(self.answer())

    def hang_up(self) -> None:
        self.queue.harness[self.to].disconnect(self.connection)
        self.queue.settle()


def batches(acks: Any) -> list[ack.AcknowledgementBatch]:
    return [
        ack.AcknowledgementBatch(first, last, kinds if isinstance(kinds, list) else [kinds])
        for first, last, kinds in acks
    ]


def parts_of(answer: Any) -> list[Any]:
    return [part for topic in answer.responses for part in topic.partitions]


def error_of(answer: Any) -> ErrorCode:
    """The first error of the answer or of one of its partitions."""
    codes = [answer.error_code, *(part.error_code for part in parts_of(answer))]
    return ErrorCode(next(filter(None, codes), 0))


def acquired(answer: Any) -> list[tuple[int, int, int]]:
    """(first offset, last offset, delivery count) of the records in an answer without errors."""
    assert not error_of(answer), error_of(answer)
    assert not any(part.acknowledge_error_code for part in parts_of(answer))
    joined: list[tuple[int, int, int]] = []
    for part in parts_of(answer):
        for acquired in part.acquired_records:
            first = acquired.first_offset
            if joined and joined[-1][1:] == (first - 1, acquired.delivery_count):
                first = joined.pop()[0]
            joined.append((first, acquired.last_offset, acquired.delivery_count))
    return joined
