"""Brokers with a `__consumer_offsets` topic for tests of groups, and functions for requests."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import count
from typing import Any

from kcluster.basics.partitions import OFFSETS_TOPIC, TopicId, TopicPartition
from kcluster.core.metadata import records as r
from kcluster.errors import ErrorCode
from kcluster.wire.apis import APIS
from kcluster.wire.codec.message import Message
from kcluster.wire.consumer_protocol import Subscription, encode_subscription
from kcluster.wire.messages.delete_groups import DeleteGroupsRequest
from kcluster.wire.messages.describe_groups import DescribeGroupsRequest
from kcluster.wire.messages.heartbeat import HeartbeatRequest
from kcluster.wire.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol
from kcluster.wire.messages.leave_group import LeaveGroupRequest, MemberIdentity
from kcluster.wire.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from kcluster.wire.messages.offset_delete import (
    OffsetDeleteRequest,
    OffsetDeleteRequestPartition,
    OffsetDeleteRequestTopic,
)
from kcluster.wire.messages.offset_fetch import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopic,
    OffsetFetchRequestTopics,
)
from kcluster.wire.messages.sync_group import SyncGroupRequest, SyncGroupRequestAssignment
from tests.support.core.broker.harness import TOPIC_ID, BrokerHarness

OFFSETS_ID = bytes(range(16, 32))
OFFSETS = TopicPartition(OFFSETS_TOPIC, 0)


def versions(key: int) -> list[int]:
    served = APIS[key].versions
    return list(range(served.low, served.high + 1))


class Groups:
    """Brokers with `orders` of two partitions, and one partition of `__consumer_offsets`."""

    def __init__(self, brokers: int = 1, *, leader: int = 1, **settings: Any) -> None:
        self.harness = BrokerHarness(brokers, **settings)
        self.replicas = list(range(1, brokers + 1))
        self.epoch = 0
        self.partition_epoch = 0
        self.numbers = count(1)
        self.harness.commit_metadata(
            r.TopicCreated("orders", TOPIC_ID),
            *[
                r.PartitionChanged(
                    topic_id=TOPIC_ID,
                    partition=index,
                    replicas=self.replicas,
                    isr=self.replicas,
                    leader=1,
                    leader_epoch=0,
                    partition_epoch=0,
                )
                for index in range(2)
            ],
            r.TopicCreated(OFFSETS_TOPIC, OFFSETS_ID),
        )
        self.lead(leader)

    def lead(
        self, leader: int, *, isr: Sequence[int] = (), to: Sequence[int] | None = None
    ) -> Groups:
        """Elect a new leader for `__consumer_offsets`, in a new epoch. All messages are
        delivered first."""
        self.state(leader, self.epoch, isr=isr, to=to)
        self.epoch += 1
        self.settle()
        return self

    def state(
        self, leader: int, epoch: int, *, isr: Sequence[int] = (), to: Sequence[int] | None = None
    ) -> None:
        self.harness.commit_metadata(
            r.PartitionChanged(
                topic_id=OFFSETS_ID,
                partition=0,
                replicas=self.replicas,
                isr=list(isr) or self.replicas,
                leader=leader,
                leader_epoch=epoch,
                partition_epoch=self.partition_epoch,
            ),
            to=to,
        )
        self.partition_epoch += 1

    def settle(self) -> None:
        self.harness.deliver()
        self.harness.wait(1)
        self.harness.deliver()

    def say(
        self, request: Message, version: int, *, to: int = 1, connection: int | None = None
    ) -> int:
        """Send a request without waiting for its answer. Returns the connection."""
        number = next(self.numbers)
        connection = connection or number
        self.harness[to].send_request(request, version, connection, number)
        return connection

    def ask(self, request: Message, version: int, *, to: int = 1) -> Any:
        """Send a request, and return its answer when all messages that it needs are delivered."""
        assert self.harness[to].answers() == []
        self.say(request, version, to=to)
        answers = self.harness[to].answers()
        if not answers:
            self.settle()
            answers = self.harness[to].answers()
        [answer] = answers
        return answer

    def shard(self, id: int = 1) -> Any:
        return self.harness[id].core.context.groups.shards.get(0)

    def offset(self, *, to: int = 1) -> int:
        answer = self.ask(fetch(9), 9, to=to)
        [group] = answer.groups
        assert not group.error_code, ErrorCode(group.error_code)
        return int(group.topics[0].partitions[0].committed_offset)


# --- requests -----------------------------------------------------------------------------


def join(member_id: str = "", group: str = "g", **more: Any) -> JoinGroupRequest:
    metadata = encode_subscription(Subscription(["orders"], []))
    fields = {
        "group_id": group,
        "session_timeout_ms": 10_000,
        "rebalance_timeout_ms": 10_000,
        "member_id": member_id,
        "protocol_type": "consumer",
        "protocols": [JoinGroupRequestProtocol(name="range", metadata=metadata)],
        **more,
    }
    return JoinGroupRequest(**fields)


def sync(member_id: str, generation: int = 1, version: int = 5, **more: Any) -> SyncGroupRequest:
    request = SyncGroupRequest(group_id="g", generation_id=generation, member_id=member_id, **more)
    if version >= 5:
        request.protocol_type = "consumer"
        request.protocol_name = "range"
    return request


def commit(version: int = 9, offset: int = 5, **more: Any) -> OffsetCommitRequest:
    topic = OffsetCommitRequestTopic(
        partitions=[
            OffsetCommitRequestPartition(
                partition_index=0, committed_offset=offset, committed_metadata="note"
            )
        ]
    )
    if version >= 10:
        topic.topic_id = TopicId(TOPIC_ID)
    else:
        topic.name = "orders"
    return OffsetCommitRequest(**{"group_id": "g", "topics": [topic], **more})


def fetch(version: int, group: str = "g", indexes: Sequence[int] = (0,)) -> OffsetFetchRequest:
    if version < 8:
        old = OffsetFetchRequestTopic(name="orders", partition_indexes=list(indexes))
        return OffsetFetchRequest(group_id=group, topics=[old])
    topic = OffsetFetchRequestTopics(partition_indexes=list(indexes))
    if version >= 10:
        topic.topic_id = TopicId(TOPIC_ID)
    else:
        topic.name = "orders"
    return OffsetFetchRequest(groups=[OffsetFetchRequestGroup(group_id=group, topics=[topic])])


def delete(name: str = "orders", *indexes: int) -> OffsetDeleteRequest:
    partitions = [OffsetDeleteRequestPartition(partition_index=index) for index in indexes or (0,)]
    topic = OffsetDeleteRequestTopic(name=name, partitions=partitions)
    return OffsetDeleteRequest(group_id="g", topics=[topic])


def member(groups: Groups, *, to: int = 1, assigned: bytes = b"mine") -> str:
    """Add the only member of a stable group. Returns its id."""
    joined = groups.ask(join(), 3, to=to)
    assert not joined.error_code
    assignments = [SyncGroupRequestAssignment(member_id=joined.member_id, assignment=assigned)]
    synced = groups.ask(
        sync(joined.member_id, joined.generation_id, assignments=assignments), 5, to=to
    )
    assert (synced.error_code, synced.assignment) == (0, assigned)
    return str(joined.member_id)


def everything() -> list[tuple[Message, int]]:
    """One request of each kind for the group."""
    return [
        (join(), 9),
        (sync("who"), 5),
        (HeartbeatRequest(group_id="g", member_id="who"), 4),
        (LeaveGroupRequest(group_id="g", members=[MemberIdentity(member_id="who")]), 5),
        (commit(), 9),
        (fetch(9), 9),
        (fetch(2), 2),
        (fetch(1), 1),
        (delete(), 0),
        (DescribeGroupsRequest(groups=["g"]), 6),
        (DeleteGroupsRequest(groups_names=["g"]), 2),
    ]


def errors_of(answer: Any) -> set[int]:
    """All error codes in a response that are not 0, at any level."""
    error_codes = {int(getattr(answer, "error_code", 0))} - {0}
    for name in ("groups", "topics", "partitions", "members", "results"):
        for part in getattr(answer, name, None) or ():
            error_codes |= errors_of(part)
    return error_codes
