"""How long one turn holds a broker, for each API and periodic task of groups and offsets.

    python -m tests.programs.measure.group_turns
        all scenarios, which takes minutes
    python -m tests.programs.measure.group_turns consumer share
        those whose names begin with these words
    python -m tests.programs.measure.group_turns streams --profile "a member joins"

A broker runs in this process, on a disk in memory, in a cluster with 10,000 partitions. Each group
has 200 members. Most scenarios are named after the kind of group and its subscriptions:

    dozens      5,000 topics, of which each member takes 50 others
    hundreds    5,000 topics, of which each member takes 300 others
    rolling     5,000 topics, of which half of the members lack one, as during a deployment
    nearly-all  5,000 topics, of which each member lacks another one
    wide        10 topics, of which each member takes 5

Each line has the processor seconds of the longest turn of one step, including the time to decode
requests and to encode responses. Its second number leaves out Python's garbage collector, which
may run in any turn. A scenario ends with a checksum of its responses. To compare two releases, run
this file as a script, with PYTHONPATH set to the directory of each.
"""

from __future__ import annotations

import argparse
import cProfile
import gc
import heapq
import itertools
import pstats
import signal
import time
import zlib
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from functools import partial
from random import Random
from typing import Any
from unittest import mock

from msgspec.structs import replace

from kcluster.basics.partitions import OFFSETS_TOPIC, SHARE_STATE_TOPIC, TopicId, TopicPartition
from kcluster.basics.process_ids import SUPERVISOR
from kcluster.core.broker.periodic_tasks import TaskDue
from kcluster.core.coordinators.groups.consumer import records as consumer_records
from kcluster.core.coordinators.groups.consumer.group import ResolvedPattern
from kcluster.core.coordinators.groups.consumer.member import ConsumerMember
from kcluster.core.coordinators.groups.share.group import ShareGroup, Subscription
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import GROUP_RESOURCE, TOPIC_RESOURCE
from kcluster.core.turn import ON_THE_BUS, Append, DiskOperation, MessageReceived, Request, run_turn
from kcluster.sim.disk import SimDisk
from kcluster.wire import consumer_protocol
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.frame import request_frame
from kcluster.wire.messages import alter_share_group_offsets as alter_share
from kcluster.wire.messages import delete_share_group_offsets as delete_share
from kcluster.wire.messages import describe_share_group_offsets as describe_share
from kcluster.wire.messages import (
    offset_commit,
    offset_delete,
    offset_fetch,
    share_acknowledge,
    share_fetch,
    txn_offset_commit,
    write_txn_markers,
)
from kcluster.wire.messages import streams_group_heartbeat as streams
from kcluster.wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from kcluster.wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from kcluster.wire.messages.delete_groups import DeleteGroupsRequest
from kcluster.wire.messages.describe_groups import DescribeGroupsRequest
from kcluster.wire.messages.find_coordinator import FindCoordinatorRequest
from kcluster.wire.messages.heartbeat import HeartbeatRequest
from kcluster.wire.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol
from kcluster.wire.messages.leave_group import LeaveGroupRequest, MemberIdentity
from kcluster.wire.messages.list_groups import ListGroupsRequest
from kcluster.wire.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from kcluster.wire.messages.share_group_describe import ShareGroupDescribeRequest
from kcluster.wire.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from kcluster.wire.messages.streams_group_describe import StreamsGroupDescribeRequest
from kcluster.wire.messages.sync_group import SyncGroupRequest, SyncGroupRequestAssignment
from kcluster.wire.records.consumer_group_records import (
    ConsumerGroupMetadataKey,
    ConsumerGroupMetadataValue,
)
from kcluster.wire.records.group_records import encode_records
from tests.support.core.broker import harness as broker_harness
from tests.support.core.broker.groups_harness import errors_of

PARTITIONS = 10_000
TOPICS = 5_000
MEMBERS = 200
SHAPES = ("dozens", "hundreds", "rolling", "nearly-all", "wide")
INTERNAL_PARTITIONS = 12
SESSION_MS = 45_000
JOINING_AT_ONCE = 10
GROUP = "g"
SETTINGS = {
    "min.insync.replicas": "1",
    "transaction.partition.verification.enable": "false",
    "offsets.retention.minutes": "1",
    "offsets.retention.check.interval.ms": "100000",
    "group.initial.rebalance.delay.ms": "1000",
    "group.streams.initial.rebalance.delay.ms": "1000",
}


class OverdueError(Exception):
    """A turn has taken so long that its scenario is given up."""


class QuickDisk(SimDisk):
    """A disk that only stores appended bytes. The other operations of `SimDisk` go through all of
    its files, which would take longer than the broker's own work."""

    def list(self, directory: str) -> Any:
        return []

    def perform(self, operation: DiskOperation) -> int:
        return super().perform(operation) if isinstance(operation, Append) else 0


class Bench:
    """One broker that coordinates all groups, and the stopwatch for its turns."""

    def __init__(self, name: str, options: argparse.Namespace) -> None:
        self.name = name
        self.options = options
        self.harness = broker_harness.BrokerHarness(0, broker_harness.NO_SECURITY, **SETTINGS)
        self.broker: Any = self.harness.start(1, disk=QuickDisk())
        self.ids: dict[str, TopicId] = {}
        self.partitions: dict[str, range] = {}
        """The partitions of each topic that is not internal."""
        self.checksum = 0
        self._turns: list[tuple[float, float]] = []
        """The seconds of each turn of this step, with and without garbage collection."""
        self._epochs = itertools.count()
        self._connections = itertools.count(1)

    # --- measuring ------------------------------------------------------------------------

    @contextmanager
    def step(self, name: str) -> Iterator[None]:
        """Print the longest turn that the broker takes within this block."""
        self._turns = [(0.0, 0.0)]
        profile = cProfile.Profile() if self.options.profile in name else None
        try:
            with (
                mock.patch.object(broker_harness, "run_turn", self._timed_turn),
                profile or nullcontext(),
            ):
                yield
        except OverdueError:
            print(f"{self.name:24} {name:66} over {self.options.cap:.0f} s", flush=True)
            raise
        longest_s, without_gc_s = map(max, zip(*self._turns, strict=True))
        print(f"{self.name:24} {name:66} {longest_s:6.2f} {without_gc_s:6.2f}", flush=True)
        if profile is not None:
            pstats.Stats(profile).sort_stats("cumulative").print_stats(45)

    def _timed_turn(self, *arguments: Any) -> None:
        gc_times_s: list[float] = []
        gc.callbacks[:] = [lambda *_: gc_times_s.append(time.thread_time())]
        signal.setitimer(signal.ITIMER_PROF, self.options.cap)
        began_s = time.thread_time()
        run_turn(*arguments)
        took_s = time.thread_time() - began_s
        signal.setitimer(signal.ITIMER_PROF, 0)
        gc.callbacks.clear()
        # The callback is called at the start and at the end of each collection.
        gc_s = sum(gc_times_s[1::2]) - sum(gc_times_s[::2])
        self._turns.append((took_s, took_s - gc_s))

    # --- events ---------------------------------------------------------------------------

    def wait(self, ms: int) -> None:
        """Let time pass. As in a real broker, a turn gets all messages and timers that are due."""
        harness = self.harness
        timers = self.broker.timers
        end_ms = harness.now_ms + ms
        while harness.wires or timers[0][0] <= end_ms:
            if not harness.wires:
                harness.now_ms = max(harness.now_ms, timers[0][0])
            events: list[Any] = [
                MessageReceived(source, 1, bus.decode(envelope).message, payload)
                for source, target, envelope, payload in harness.wires
                if target == 1
            ]
            harness.wires.clear()
            while timers and timers[0][0] <= harness.now_ms:
                events.append(heapq.heappop(timers)[-1])
            self.broker.run(*events)
        harness.now_ms = end_ms

    def send(self, request: Any, version: int, connection: int | None = None) -> None:
        self.broker.send_request(request, version, connection or next(self._connections))

    def ask(self, request: Any, version: int, connection: int | None = None) -> Any:
        """Send a request, and return its response, which must have no error."""
        self.send(request, version, connection)
        [response] = self.responses(1)
        return response

    def responses(self, count: int) -> list[Any]:
        self._await_replies(count)
        responses = self.broker.answers()
        for response in responses:
            assert not errors_of(response), (type(response), errors_of(response))
        return responses

    def ask_at_once(self, requests: Sequence[Any], version: int) -> None:
        """Send requests that all arrive before the same turn, and discard their responses."""
        events = []
        for request in requests:
            frame = bytearray(b"".join(request_frame(request, version, 1, "test")))
            events.append(Request(next(self._connections), memoryview(frame)[4:], ON_THE_BUS))
        self.broker.run(*events)
        self._await_replies(len(requests))
        self.broker.replies.clear()

    def _await_replies(self, count: int) -> None:
        end_ms = self.harness.now_ms + 5000
        self.wait(0)
        while len(self.broker.replies) < count:
            assert self.harness.now_ms < end_ms, "a request has got no response"
            self.wait(1)
        for reply in self.broker.replies:
            self.checksum = zlib.crc32(reply.parts[0], self.checksum)

    # --- metadata and stored state --------------------------------------------------------

    def create_topics(self, count: int, *, leader: int = 2) -> list[str]:
        """Create the internal topics, and `count` others with `PARTITIONS` partitions in all.
        Unless a scenario reads them, their leader is a broker that does not run."""
        names = [f"topic-{number:04}" for number in range(count)]
        self.partitions = dict.fromkeys(names, range(PARTITIONS // count))
        records = []
        for name in (OFFSETS_TOPIC, SHARE_STATE_TOPIC):
            records += self._topic_records(name, range(INTERNAL_PARTITIONS), 1)
            # The record of a classic group has the subscriptions of all members.
            records.append(r.ConfigChanged(TOPIC_RESOURCE, name, "max.message.bytes", "64000000"))
        for name in names:
            records += self._topic_records(name, self.partitions[name], leader)
        self.harness.commit_metadata(*records)
        self.wait(100)
        return names

    def create_topic(self, name: str) -> None:
        self.harness.commit_metadata(*self._topic_records(name, range(2), 2))

    def delete_topics(self, names: Sequence[str]) -> None:
        self.harness.commit_metadata(*(r.TopicDeleted(self.ids[name]) for name in names))
        self.wait(100)

    def _topic_records(self, name: str, partitions: range, leader: int) -> list[Any]:
        self.ids[name] = TopicId(Random(name).randbytes(16))
        return [r.TopicCreated(name, self.ids[name]), *self._elections(name, partitions, leader)]

    def _elections(self, name: str, partitions: range, leader: int) -> list[Any]:
        epoch = next(self._epochs)
        return [
            r.PartitionChanged(self.ids[name], index, [leader], [leader], leader, epoch, epoch)
            for index in partitions
        ]

    def fail_over(self) -> None:
        """Begin a new leader epoch in the internal topics, so that all shards are loaded."""
        for name in (OFFSETS_TOPIC, SHARE_STATE_TOPIC):
            self.harness.commit_metadata(*self._elections(name, range(INTERNAL_PARTITIONS), 1))
        self.wait(10)

    def store(self, entries: Sequence[Any]) -> None:
        """Write records of the group to its log, and load them. That is much faster than joining
        one member after the other."""

        def append(_: object, turn: Any) -> None:
            for record in encode_records(entries, turn.wall_ms):
                self.shard.append(turn, [record], None)

        self.broker.run(TaskDue(append))
        self.fail_over()

    @property
    def shard(self) -> Any:
        return self.broker.core.context.groups.shard_of(GROUP)


def subscriptions(bench: Bench, shape: str) -> dict[str, list[str]]:
    """Create the topics, and return those of each member."""
    names = bench.create_topics(10 if shape == "wide" else TOPICS)
    random = Random(1)

    def topics_of(number: int) -> list[str]:
        if shape == "rolling":
            return names[number % 2 :]
        if shape == "nearly-all":
            return names[:number] + names[number + 1 :]
        return sorted(random.sample(names, {"dozens": 50, "hundreds": 300, "wide": 5}[shape]))

    return {f"member-{number:03}": topics_of(number) for number in range(MEMBERS)}


# --- groups that the coordinator assigns --------------------------------------------------


def heartbeat_steps(
    bench: Bench,
    api: str,
    members: list[str],
    heartbeat: Callable[..., Any],
    describe: Any,
    deleted_topic: str = "topic-0007",
) -> None:
    """Measure the life of a group whose `members` have all joined, except for the last one.
    `heartbeat(member, epoch)` returns a request."""
    *others, last = members
    epochs = dict.fromkeys(others, 1)

    def beat(member: str) -> None:
        epochs[member] = bench.ask(heartbeat(member, epochs.get(member, 0)), 1).member_epoch

    with bench.step(f"{api}: the first assignment"):
        beat(others[0])
        bench.wait(100)
        beat(others[0])
    with bench.step(f"{api}: each member gets its partitions"):
        for member in others:
            beat(member)
    with bench.step(f"{api}: a member joins"):
        beat(last)
    with bench.step(type(describe).__name__.removesuffix("Request")):
        bench.ask_at_once([describe], 1)
    with bench.step("a topic is created, and another one deleted"):
        bench.create_topic("topic-new")
        bench.delete_topics([deleted_topic])
    with bench.step(f"{api}: after the change of topics"):
        beat(last)
    with bench.step(f"{api}: a member leaves"):
        bench.ask(heartbeat(last, -1), 1)
        beat(others[0])
    with bench.step(f"{api}: {JOINING_AT_ONCE} members leave, then join at once"):
        leaving = others[-JOINING_AT_ONCE:]
        bench.ask_at_once([heartbeat(member, -1) for member in leaving], 1)
        bench.ask_at_once([heartbeat(member, 0) for member in leaving], 1)
    with bench.step("the check for expired offsets"):
        bench.broker.run(TaskDue(lambda _, turn: bench.shard.expire_offsets_and_groups(turn)))
    with bench.step("loading after a failover"):
        bench.fail_over()
    with bench.step(f"{api}: the first one after the failover"):
        beat(others[0])
    with bench.step("the sessions of all members expire"):
        bench.wait(SESSION_MS + bench.options.expiry_ms)


def consumer_group(bench: Bench, shape: str, assignor: str = "uniform") -> None:
    topics = subscriptions(bench, shape)
    members = {id: ConsumerMember(id=id, topics=tuple(topics[id])) for id in topics}
    consumer_steps(bench, members, assignor)


def pattern_group(bench: Bench, patterns: list[str]) -> None:
    bench.create_topics(TOPICS)
    ids = [f"member-{number:03}" for number in range(MEMBERS)]
    members = {
        id: ConsumerMember(id=id, pattern=pattern)
        for id, pattern in zip(ids, itertools.cycle(patterns))
    }
    consumer_steps(bench, members, "uniform")


def consumer_steps(bench: Bench, members: dict[str, ConsumerMember], assignor: str) -> None:
    def heartbeat(member: str, epoch: int) -> ConsumerGroupHeartbeatRequest:
        request = ConsumerGroupHeartbeatRequest(GROUP, member, epoch, server_assignor=assignor)
        if epoch == 0:
            request.rebalance_timeout_ms = 300_000
            request.subscribed_topic_names = list(members[member].topics)
            request.subscribed_topic_regex = members[member].pattern
            request.topic_partitions = []
        return request

    entries: list[Any] = [(ConsumerGroupMetadataKey(GROUP), ConsumerGroupMetadataValue(2, 0))]
    for id in list(members)[:-1]:
        member = replace(members[id], assignor=assignor, rebalance_timeout_ms=300_000, epoch=1)
        entries.append(consumer_records.member_entry(GROUP, member))
        entries.append(consumer_records.assignment_entry(GROUP, member))
    for pattern in sorted({member.pattern for member in members.values() if member.pattern}):
        entries.append(consumer_records.pattern_entry(GROUP, pattern, ResolvedPattern((), 0, 0)))
    bench.store(entries)
    describe = ConsumerGroupDescribeRequest(group_ids=[GROUP])
    heartbeat_steps(bench, "ConsumerGroupHeartbeat", list(members), heartbeat, describe)


def share_group(bench: Bench, shape: str) -> None:
    topics = subscriptions(bench, shape)

    def heartbeat(member: str, epoch: int) -> ShareGroupHeartbeatRequest:
        names = topics[member] if epoch == 0 else None
        return ShareGroupHeartbeatRequest(GROUP, member, epoch, subscribed_topic_names=names)

    group = ShareGroup(GROUP)
    entries = [group.next_epoch_entry()]
    for id in list(topics)[:-1]:
        entries.append(group.member_entry(id, Subscription(None, "test", "/127.0.0.1", topics[id])))
    bench.store(entries)
    describe = ShareGroupDescribeRequest(group_ids=[GROUP])
    heartbeat_steps(bench, "ShareGroupHeartbeat", list(topics), heartbeat, describe)


def streams_group(bench: Bench, topics: int, *, has_all_states: bool = False) -> None:
    """Each subtopology reads one topic and has one changelog, so there are 5,000 tasks, each with
    two standby tasks. Each process has four members. Each member reports the states of its
    process, which has those of every tenth task, or of all with `has_all_states`."""
    names = bench.create_topics(topics)
    bench.harness.commit_metadata(
        r.ConfigChanged(GROUP_RESOURCE, GROUP, "streams.num.standby.replicas", "2")
    )
    subtopologies = [
        streams.Subtopology(str(number), [source], [], [streams.TopicInfo(changelog)])
        for number, (source, changelog) in enumerate(zip(names[::2], names[1::2], strict=True))
    ]
    tasks = [(s.subtopology_id, i) for s in subtopologies for i in bench.partitions[names[0]]]
    members = [f"member-{number:03}" for number in range(MEMBERS)]

    def heartbeat(member: str, epoch: int) -> streams.StreamsGroupHeartbeatRequest:
        request = streams.StreamsGroupHeartbeatRequest(GROUP, member, epoch)
        if epoch == 0:
            process = members.index(member) // 4
            on_disk = tasks if has_all_states else tasks[process % 10 :: 10]
            request.rebalance_timeout_ms = 300_000
            request.topology = streams.Topology(0, subtopologies)
            request.active_tasks = request.standby_tasks = request.warmup_tasks = []
            request.process_id = f"process-{process}"
            request.user_endpoint = streams.Endpoint(f"host-{process}", 8080)
            request.task_offsets = [streams.TaskOffset(*task, process) for task in on_disk]
        return request

    with bench.step("StreamsGroupHeartbeat: members join during the initial delay"):
        for member in members[:-1]:
            bench.ask_at_once([heartbeat(member, 0)], 1)
    bench.wait(1000)
    # The group would lose all its tasks with one of its own topics.
    bench.create_topic("unused")
    describe = StreamsGroupDescribeRequest(group_ids=[GROUP])
    heartbeat_steps(
        bench, "StreamsGroupHeartbeat", members, heartbeat, describe, deleted_topic="unused"
    )


# --- classic groups -----------------------------------------------------------------------


def classic_group(bench: Bench, shape: str) -> None:
    topics = list(subscriptions(bench, shape).values())
    partitions = [TopicPartition(t, i) for t, indexes in bench.partitions.items() for i in indexes]
    owned = [partitions[number::MEMBERS] for number in range(MEMBERS)]
    ids = [""] * MEMBERS

    def rebalance(what: str) -> int:
        with bench.step(f"JoinGroup: {what}"):
            for id, names, parts in zip(ids, topics, owned, strict=True):
                subscription = consumer_protocol.Subscription(names, parts if id else [])
                metadata = consumer_protocol.encode_subscription(subscription)
                join = JoinGroupRequest(GROUP, SESSION_MS, 300_000, id, protocol_type="consumer")
                join.protocols = [JoinGroupRequestProtocol("cooperative-sticky", metadata)]
                bench.send(join, 3)
            joined = bench.responses(MEMBERS)
        ids[:] = [response.member_id for response in joined]
        generation = joined[0].generation_id
        assignments = [
            SyncGroupRequestAssignment(id, consumer_protocol.encode_assignment(parts))
            for id, parts in zip(ids, owned, strict=True)
        ]
        with bench.step(f"SyncGroup: {what}"):
            for id in ids[1:]:
                bench.send(SyncGroupRequest(GROUP, generation, id), 3)
            bench.send(SyncGroupRequest(GROUP, generation, ids[0], assignments=assignments), 3)
            bench.responses(MEMBERS)
        return generation

    rebalance("all members are new")
    generation = rebalance("all members join again")
    with bench.step("Heartbeat: all members at once"):
        bench.ask_at_once([HeartbeatRequest(GROUP, generation, id) for id in ids], 4)
    with bench.step("DescribeGroups"):
        bench.ask(DescribeGroupsRequest(groups=[GROUP]), 5)
    with bench.step("OffsetDelete: the group subscribes to the topics"):
        bench.ask_at_once([deletion_of_offsets(bench)], 0)
    with bench.step("the check for expired offsets"):
        bench.broker.run(TaskDue(lambda _, turn: bench.shard.expire_offsets_and_groups(turn)))
    with bench.step("loading after a failover"):
        bench.fail_over()
    with bench.step("ConsumerGroupHeartbeat: a member converts the group"):
        join = ConsumerGroupHeartbeatRequest(GROUP, "new", 0, rebalance_timeout_ms=300_000)
        join.subscribed_topic_names = topics[0]
        join.topic_partitions = []
        bench.ask(join, 1)
    with bench.step("ConsumerGroupHeartbeat: it leaves, which converts the group back"):
        bench.ask(ConsumerGroupHeartbeatRequest(GROUP, "new", -1), 1)
    with bench.step("LeaveGroup: half of the members"):
        leaving = [MemberIdentity(member_id=id) for id in ids[::2]]
        bench.ask(LeaveGroupRequest(group_id=GROUP, members=leaving), 5)
    with bench.step("the sessions of all members expire"):
        bench.wait(SESSION_MS + 1000)


# --- offsets ------------------------------------------------------------------------------


def commit_of_offsets(group: str, partitions: dict[str, range]) -> Any:
    topics = [
        offset_commit.OffsetCommitRequestTopic(
            name=name,
            partitions=[offset_commit.OffsetCommitRequestPartition(i, 1) for i in indexes],
        )
        for name, indexes in partitions.items()
    ]
    return offset_commit.OffsetCommitRequest(group_id=group, topics=topics)


def deletion_of_offsets(bench: Bench) -> Any:
    topics = [
        offset_delete.OffsetDeleteRequestTopic(
            name, [offset_delete.OffsetDeleteRequestPartition(index) for index in indexes]
        )
        for name, indexes in bench.partitions.items()
    ]
    return offset_delete.OffsetDeleteRequest(group_id=GROUP, topics=topics)


def offsets_of_one_group(bench: Bench) -> None:
    names = bench.create_topics(TOPICS)
    commit = commit_of_offsets(GROUP, bench.partitions)

    def commit_in_transaction(producer_id: int, topics: Sequence[str] = names) -> None:
        part = txn_offset_commit.TxnOffsetCommitRequestPartition
        request = txn_offset_commit.TxnOffsetCommitRequest("t", GROUP, producer_id, 0)
        request.topics = [
            txn_offset_commit.TxnOffsetCommitRequestTopic(
                name=name, partitions=[part(index, 2) for index in bench.partitions[name]]
            )
            for name in topics
        ]
        bench.ask(request, 3)

    def end_transaction(producer_id: int, *, commits: bool) -> None:
        partition = bench.shard.log.tp.partition
        topic = write_txn_markers.WritableTxnMarkerTopic(OFFSETS_TOPIC, [partition])
        marker = write_txn_markers.WritableTxnMarker(producer_id, 0, commits, [topic], 0)
        bench.ask(write_txn_markers.WriteTxnMarkersRequest([marker]), 1)

    with bench.step("OffsetCommit"):
        bench.ask(commit, 9)
    with bench.step("OffsetFetch"):
        topics = [
            offset_fetch.OffsetFetchRequestTopic(name, list(indexes))
            for name, indexes in bench.partitions.items()
        ]
        bench.ask(offset_fetch.OffsetFetchRequest(GROUP, topics, require_stable=True), 7)
        bench.ask(offset_fetch.OffsetFetchRequest(GROUP, None, require_stable=True), 7)
    with bench.step("TxnOffsetCommit"):
        commit_in_transaction(1)
    with bench.step("loading after a failover"):
        bench.fail_over()
    with bench.step("WriteTxnMarkers: the offsets are committed"):
        end_transaction(1, commits=True)
    with bench.step("OffsetDelete"):
        bench.ask(deletion_of_offsets(bench), 0)
    bench.ask(commit, 9)
    commit_in_transaction(2)
    with bench.step("WriteTxnMarkers: the offsets are aborted"):
        end_transaction(2, commits=False)
    commit_in_transaction(3, names[:-1])
    deletion = deletion_of_offsets(bench)
    deletion.topics.pop()
    bench.ask(deletion, 0)
    with bench.step("WriteTxnMarkers: its offsets were deleted meanwhile"):
        end_transaction(3, commits=False)
    bench.ask(commit, 9)
    with bench.step("DeleteGroups"):
        bench.ask(DeleteGroupsRequest(groups_names=[GROUP]), 2)
    bench.ask(commit, 9)
    with bench.step("all offsets expire"):
        bench.wait(200_000)
    bench.ask(commit, 9)
    with bench.step("all topics are deleted"):
        bench.delete_topics(names)


def offsets_of_many_groups(bench: Bench) -> None:
    """Each of 10,000 groups has one offset."""
    [name, *_] = bench.create_topics(TOPICS)
    groups = [f"group-{number}" for number in range(PARTITIONS)]

    def commit_all() -> None:
        commits = [commit_of_offsets(group, {name: range(1)}) for group in groups]
        for first in range(0, len(commits), 500):
            bench.ask_at_once(commits[first : first + 500], 9)

    with bench.step("OffsetCommit: 500 groups at once"):
        commit_all()
    fetched = [offset_fetch.OffsetFetchRequestGroup(group_id=id, topics=None) for id in groups]
    requests: list[tuple[Any, int]] = [
        (FindCoordinatorRequest(coordinator_keys=groups), 4),
        (ListGroupsRequest(), 5),
        (DescribeGroupsRequest(groups=groups), 5),
        (ConsumerGroupDescribeRequest(group_ids=groups), 1),
        (offset_fetch.OffsetFetchRequest(groups=fetched), 9),
        (DeleteGroupsRequest(groups_names=groups), 2),
    ]
    with bench.step("loading after a failover"):
        bench.fail_over()
    for request, version in requests:
        with bench.step(type(request).__name__.removesuffix("Request") + ": all groups"):
            bench.ask_at_once([request], version)
    commit_all()
    with bench.step("all offsets expire"):
        bench.wait(200_000)
    commit_all()
    with bench.step("their topic is deleted"):
        bench.delete_topics([name])


# --- the records of share groups ----------------------------------------------------------


def share_records(bench: Bench, members: int) -> None:
    """The broker leads all partitions, each with one record, and `members` divide the topics."""
    names = bench.create_topics(TOPICS, leader=1)
    bench.wait(5000)
    data = [PartitionProduceData(index, broker_harness.batch(b"x")) for index in range(2)]
    topic_data = [TopicProduceData(name=name, partition_data=data) for name in names]
    bench.ask(ProduceRequest(acks=1, timeout_ms=1000, topic_data=topic_data), 9)
    starts = [alter_share.AlterShareGroupOffsetsRequestPartition(index, 0) for index in range(2)]
    altered = [alter_share.AlterShareGroupOffsetsRequestTopic(name, starts) for name in names]
    alter = alter_share.AlterShareGroupOffsetsRequest(GROUP, altered)
    epochs = [itertools.count() for _ in range(members)]

    def in_session(number: int, request: Any) -> Any:
        request.group_id = GROUP
        request.member_id = f"member-{number}"
        request.share_session_epoch = next(epochs[number])
        return bench.ask(request, 2, connection=1_000_000 + number)

    def fetch(number: int, topics: Sequence[str] = (), max_records: int = 500) -> Any:
        request = share_fetch.ShareFetchRequest(max_records=max_records)
        parts = [share_fetch.FetchPartition(index) for index in range(2)]
        request.topics = [share_fetch.FetchTopic(bench.ids[name], parts) for name in topics]
        return in_session(number, request)

    def accept(number: int, fetched: Any) -> None:
        batches = [share_acknowledge.AcknowledgementBatch(0, 0, [1])]
        request = share_acknowledge.ShareAcknowledgeRequest()
        for topic in fetched.responses:
            indexes = [part.partition_index for part in topic.partitions if part.acquired_records]
            parts = [share_acknowledge.AcknowledgePartition(index, batches) for index in indexes]
            if parts:
                request.topics.append(share_acknowledge.AcknowledgeTopic(topic.topic_id, parts))
        assert request.topics
        in_session(number, request)

    with bench.step("AlterShareGroupOffsets"):
        bench.ask(alter, 0)
    with bench.step("ShareFetch: sessions are opened"):
        fetched = [fetch(number, names[number::members], 20) for number in range(members)]
    with bench.step("ShareAcknowledge"):
        for number in range(members):
            accept(number, fetched[number])
    with bench.step("ShareFetch: all records"):
        for number in range(members):
            fetch(number, max_records=PARTITIONS)
    with bench.step("all locks expire"):
        bench.wait(31_000)
    with bench.step("DescribeShareGroupOffsets"):
        described = describe_share.DescribeShareGroupOffsetsRequestGroup(GROUP, None)
        bench.ask(describe_share.DescribeShareGroupOffsetsRequest([described]), 1)
    with bench.step("the report of records in flight"):
        bench.broker.receive(SUPERVISOR, monitoring.DescribeShares(1, None))
    with bench.step("the report of lags"):
        positions = [monitoring.ReadPosition(n, i, 0, 0, False, 0) for n in names for i in (0, 1)]
        bench.broker.receive(SUPERVISOR, monitoring.DescribeLags(1, positions))
    for number in range(members):
        fetch(number, max_records=PARTITIONS)
    with bench.step("members disconnect with all records"):
        for number in range(members):
            bench.broker.disconnect(1_000_000 + number)
        bench.wait(100)
    with bench.step("loading after a failover"):
        bench.fail_over()
    with bench.step("DeleteShareGroupOffsets"):
        deleted = [delete_share.DeleteShareGroupOffsetsRequestTopic(name) for name in names]
        bench.ask(delete_share.DeleteShareGroupOffsetsRequest(GROUP, deleted), 0)
    bench.ask(alter, 0)
    with bench.step("DeleteGroups"):
        bench.ask(DeleteGroupsRequest(groups_names=[GROUP]), 2)
    bench.ask(alter, 0)
    with bench.step("all topics are deleted"):
        bench.delete_topics(names)


SCENARIOS: dict[str, Callable[[Bench], None]] = {
    **{f"classic-{shape}": partial(classic_group, shape=shape) for shape in SHAPES},
    **{f"consumer-{shape}": partial(consumer_group, shape=shape) for shape in SHAPES},
    "range-hundreds": partial(consumer_group, shape="hundreds", assignor="range"),
    "range-nearly-all": partial(consumer_group, shape="nearly-all", assignor="range"),
    "patterns-2": partial(pattern_group, patterns=["topic-.*", r"topic-\d+"]),
    "patterns-100": partial(pattern_group, patterns=[f"topic-..{n:02}" for n in range(100)]),
    **{f"share-{shape}": partial(share_group, shape=shape) for shape in SHAPES},
    "streams-5000-topics": partial(streams_group, topics=TOPICS),
    "streams-wide": partial(streams_group, topics=10),
    "streams-all-states": partial(streams_group, topics=10, has_all_states=True),
    "offsets-one-group": offsets_of_one_group,
    "offsets-many-groups": offsets_of_many_groups,
    "records-1-member": partial(share_records, members=1),
    "records-200-members": partial(share_records, members=MEMBERS),
}


def give_up(*_: object) -> None:
    raise OverdueError


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("scenarios", nargs="*", default=[""], help=", ".join(SCENARIOS))
    parser.add_argument("--cap", type=float, default=15, help="seconds after which a turn fails")
    parser.add_argument("--profile", default="\n", help="profile the steps with this in their name")
    parser.add_argument(
        "--expiry-ms", type=int, default=5, help="how long the expiry of sessions is followed"
    )
    options = parser.parse_args()
    signal.signal(signal.SIGPROF, give_up)
    gc.freeze()  # A broker does the same when it has started.
    for name, scenario in SCENARIOS.items():
        if name.startswith(tuple(options.scenarios)):
            gc.collect()
            bench = Bench(name, options)
            try:
                scenario(bench)
            except OverdueError:
                continue
            print(f"{name:24} checksum of the responses: {bench.checksum:08x}", flush=True)


if __name__ == "__main__":
    main()
