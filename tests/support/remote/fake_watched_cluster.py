"""A made-up Kafka cluster behind the `Transport` interface, with a clock of its own.

Time passes only while the client waits. Tests change its attributes between two polls.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import Any
from unittest import mock

from kcluster.basics.partitions import TopicPartition
from kcluster.client.runners.driver import ConnectionLost, Driver, ResponseReceived
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.client_core.exchange import broker_of_connection
from kcluster.errors import ErrorCode
from kcluster.observe.remote.watch import ExternalWatch
from kcluster.observe.watch import ClusterUpdate
from kcluster.wire.apis import APIS
from kcluster.wire.consumer_protocol import encode_assignment
from kcluster.wire.messages import (
    api_versions,
    consumer_group_describe,
    describe_cluster,
    describe_configs,
    describe_groups,
    describe_log_dirs,
    describe_producers,
    describe_quorum,
    describe_topic_partitions,
    describe_transactions,
    list_groups,
    list_offsets,
    list_partition_reassignments,
    list_transactions,
    metadata,
    share_group_describe,
)
from tests.support.client.fake_transport import FakeTransport

BOOTSTRAP = -1
"""It leads to broker 1."""

SETTINGS = 33
"""The number of settings of a topic, about as in Apache Kafka 4."""


@dataclass
class Log:
    replicas: list[int]
    leader: int
    isr: list[int]
    epoch: int = 0
    end: int = 100
    records_per_s: int = 0
    behind: dict[int, int] = field(default_factory=dict)
    open_at: int | None = None
    """The first offset of an open transaction."""
    adding: list[int] = field(default_factory=list)
    elr: list[int] = field(default_factory=list)


@dataclass
class Group:
    members: dict[str, list[int]]
    """The partitions of the topic t0 that each member has."""
    state: str = "Stable"
    type: str = "classic"


Topics = dict[str, tuple[bytes, list[Log]]]


class FakeWatchedCluster(FakeTransport):
    bootstrap = "kafka-1:9092"

    def __init__(self, topics: int = 1, partitions: int = 3) -> None:
        super().__init__()
        self.now_ms = self._began_ms = 1_000_000
        self.cluster_id = "made-up"
        self.listed = [1, 2, 3]
        self.fenced = list[int]()
        self.dead: set[int] = set()
        self.paused: set[int] = set()
        self.are_addresses_wrong = False
        self.topics: Topics = {}
        self.stale: dict[int, Topics] = {}
        """What some brokers tell instead of `topics`."""
        self.hidden: set[str] = set()
        self.groups: dict[str, Group] = {}
        self.versions = {api.name: api.versions.high for api in APIS.values()}
        self.has_zookeeper = False
        self.do_followers_answer = True
        self.directories = ["/data"]
        self.denied: set[str] = set()
        self.ignored: set[str] = set()
        """APIs that are never answered. That holds up their connection."""
        self.requests: list[tuple[int, str, Any]] = []
        """(broker, API, request)"""
        self.answer_bytes: Counter[str] = Counter()
        self._stuck: set[int] = set()
        self._connection = BOOTSTRAP
        """The connection of the request that is being handled."""
        self._ids = 0
        for number in range(topics):
            self.create(f"t{number}", partitions)

    def create(self, name: str, partitions: int) -> None:
        self._ids += 1
        replicas = [[1 + (first + at) % 3 for at in range(3)] for first in range(partitions)]
        logs = [Log(replica, replica[0], [1, 2, 3]) for replica in replicas]
        self.topics[name] = self._ids.to_bytes(16, "big"), logs

    def log(self, number: int, topic: str = "t0") -> Log:
        return self.topics[topic][1][number]

    def count(self, api: str) -> int:
        return sum(name == api for _, name, _ in self.requests)

    def watch(self) -> ExternalWatch:
        kafka = self

        class Timed(Driver):
            def now_ms(self) -> int:
                return kafka.now_ms

        with mock.patch("kcluster.observe.remote.watch.Driver", Timed):
            return ExternalWatch(ConnectionTarget(self), "made-up")

    def run(self, watch: ExternalWatch, seconds: float) -> ClusterUpdate:
        """Look for this long. Returns the last snapshot, and all events."""
        until_ms = self.now_ms + seconds * 1000
        updates = [watch.next_update()]
        events = updates[0].events
        while self.now_ms < until_ms:
            updates = [watch.next_update()]
            events += updates[0].events
        return ClusterUpdate(updates[0].snapshot, events)

    # --- the transport

    def brokers(self) -> list[int]:
        return [BOOTSTRAP]

    def send(self, broker_id: int, frame: bytes) -> bool:
        broker = 1 if broker_id == BOOTSTRAP else broker_of_connection(broker_id)
        if broker in self.dead or (self.are_addresses_wrong and broker_id != BOOTSTRAP):
            return False
        self._connection = broker_id
        api, size = self.exchange(broker_id, broker, frame)
        self.answer_bytes[api] += size
        return True

    def respond(self, broker: int, api: str, version: int, request: Any) -> Any:
        assert version <= self.versions[api]
        self.requests.append((broker, api, request))
        if broker in self.paused or api in self.ignored:
            self._stuck.add(self._connection)
        if self._connection in self._stuck:
            return None
        return getattr(self, f"_{api.lower()}")(broker, request)

    def hang_up(self, broker_id: int) -> None:
        self._stuck.discard(broker_id)

    def why_lost(self, broker_id: int) -> str:
        return "it refused the connection"

    def wait(self, timeout_ms: int) -> list[ResponseReceived | ConnectionLost]:
        arrived = super().wait(timeout_ms)
        self.now_ms += 1 if arrived else timeout_ms
        return arrived

    # --- the answers

    def _error(self, api: str, code: int = ErrorCode.CLUSTER_AUTHORIZATION_FAILED) -> int:
        return code if api in self.denied else 0

    def _apiversions(self, broker: int, request: Any) -> Any:
        keys = {api.key: self.versions.get(api.name) for api in APIS.values()}
        keys |= {4: 7} if self.has_zookeeper else {}
        return api_versions.ApiVersionsResponse(
            api_keys=[
                api_versions.ApiVersion(api_key=key, max_version=high)
                for key, high in keys.items()
                if high is not None
            ]
        )

    def _metadata(self, broker: int, request: Any) -> Any:
        assert not request.allow_auto_topic_creation
        topics = self.stale.get(broker, self.topics)
        response_topics = []
        if request.topics is None:
            names = [name for name in topics if name not in self.hidden]
        else:
            names = [topic.name for topic in request.topics]
        for name in names:
            id, logs = topics.get(name, (bytes(16), []))
            if name in self.hidden:
                code = 29  # TOPIC_AUTHORIZATION_FAILED
            elif logs:
                code = 0
            else:
                code = 3  # UNKNOWN_TOPIC_OR_PARTITION
            partitions = [
                metadata.MetadataResponsePartition(
                    partition_index=number,
                    leader_id=log.leader,
                    leader_epoch=log.epoch,
                    replica_nodes=log.replicas,
                    isr_nodes=log.isr,
                )
                for number, log in enumerate([] if code else logs)
            ]
            response_topics.append(
                metadata.MetadataResponseTopic(
                    error_code=code, name=name, topic_id=id, partitions=partitions
                )
            )
        brokers = [
            metadata.MetadataResponseBroker(node_id=id, host=f"kafka-{id}", port=9092)
            for id in self.listed
        ]
        return metadata.MetadataResponse(
            brokers=brokers, cluster_id=self.cluster_id, controller_id=2, topics=response_topics
        )

    def _listoffsets(self, broker: int, request: Any) -> Any:
        def answer(name: str, request_partition: Any) -> Any:
            partition_response = list_offsets.ListOffsetsPartitionResponse(
                partition_index=request_partition.partition_index
            )
            if name not in self.topics or request_partition.partition_index >= len(
                self.topics[name][1]
            ):
                partition_response.error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                return partition_response
            log = self.log(request_partition.partition_index, name)
            end = log.end + log.records_per_s * (self.now_ms - self._began_ms) // 1000
            if log.leader != broker and not (request.replica_id == -2 and self.do_followers_answer):
                partition_response.error_code = ErrorCode.NOT_LEADER_OR_FOLLOWER
            elif request_partition.timestamp == -2:
                partition_response.offset = 7
            elif request.isolation_level and log.open_at is not None:
                partition_response.offset = log.open_at
            else:
                partition_response.offset = end - log.behind.get(broker, 0)
            return partition_response

        return list_offsets.ListOffsetsResponse(
            topics=[
                list_offsets.ListOffsetsTopicResponse(
                    name=topic.name, partitions=[answer(topic.name, p) for p in topic.partitions]
                )
                for topic in request.topics
            ]
        )

    def _describelogdirs(self, broker: int, request: Any) -> Any:
        m = describe_log_dirs
        if "DescribeLogDirs" in self.denied:
            return m.DescribeLogDirsResponse(error_code=self._error("DescribeLogDirs"))
        topics = [
            m.DescribeLogDirsTopic(
                name=name,
                partitions=[
                    m.DescribeLogDirsPartition(partition_index=number, partition_size=2048)
                    for number in range(len(logs))
                ],
            )
            for name, (_, logs) in self.topics.items()
        ]
        return m.DescribeLogDirsResponse(
            results=[m.DescribeLogDirsResult(log_dir=d, topics=topics) for d in self.directories]
        )

    def _describeconfigs(self, broker: int, request: Any) -> Any:
        setting = describe_configs.DescribeConfigsResourceResult
        configs = [setting(name="min.insync.replicas", value="2", config_source=4)]
        configs += [setting(name="retention.ms", value="1000", config_source=1)]
        configs += [
            setting(name=f"some.other.setting.{at}", value="1048576", config_source=5)
            for at in range(SETTINGS - 2)
        ]
        code = self._error("DescribeConfigs", ErrorCode.TOPIC_AUTHORIZATION_FAILED)
        return describe_configs.DescribeConfigsResponse(
            results=[
                describe_configs.DescribeConfigsResult(
                    error_code=code,
                    resource_name=resource.resource_name,
                    configs=[] if code else configs,
                )
                for resource in request.resources
            ]
        )

    def _describecluster(self, broker: int, request: Any) -> Any:
        return describe_cluster.DescribeClusterResponse(
            brokers=[
                describe_cluster.DescribeClusterBroker(broker_id=id, is_fenced=id in self.fenced)
                for id in self.listed + (self.fenced if request.include_fenced_brokers else [])
            ]
        )

    def _describequorum(self, broker: int, request: Any) -> Any:
        log = describe_quorum.TopicData(partitions=[describe_quorum.PartitionData(leader_id=100)])
        code = self._error("DescribeQuorum")
        return describe_quorum.DescribeQuorumResponse(error_code=code, topics=[] if code else [log])

    def _listpartitionreassignments(self, broker: int, request: Any) -> Any:
        m = list_partition_reassignments
        return m.ListPartitionReassignmentsResponse(
            error_code=self._error("ListPartitionReassignments"),
            topics=[
                m.OngoingTopicReassignment(
                    name=name,
                    partitions=[
                        m.OngoingPartitionReassignment(
                            partition_index=number, adding_replicas=log.adding
                        )
                    ],
                )
                for name, (_, logs) in self.topics.items()
                for number, log in enumerate(logs)
                if log.adding
            ],
        )

    def _describetopicpartitions(self, broker: int, request: Any) -> Any:
        """One partition for each request, so that the client has to follow the cursor."""
        m = describe_topic_partitions
        keys = [(t.name, n) for t in request.topics for n in range(len(self.topics[t.name][1]))]
        cursor = request.cursor or m.Cursor()
        (name, number), *rest = [
            k for k in keys if k >= (cursor.topic_name, cursor.partition_index)
        ]
        partition = m.DescribeTopicPartitionsResponsePartition(
            partition_index=number, eligible_leader_replicas=self.log(number, name).elr
        )
        return m.DescribeTopicPartitionsResponse(
            topics=[m.DescribeTopicPartitionsResponseTopic(name=name, partitions=[partition])],
            next_cursor=m.Cursor(topic_name=rest[0][0], partition_index=rest[0][1])
            if rest
            else None,
        )

    def _describeproducers(self, broker: int, request: Any) -> Any:
        m = describe_producers

        def answer(name: str, number: int) -> Any:
            start = self.log(number, name).open_at or -1
            producer = m.ProducerState(
                producer_id=9, last_timestamp=5, current_txn_start_offset=start
            )
            return m.PartitionResponse(partition_index=number, active_producers=[producer])

        return m.DescribeProducersResponse(
            topics=[
                m.TopicResponse(
                    name=t.name, partitions=[answer(t.name, n) for n in t.partition_indexes]
                )
                for t in request.topics
            ]
        )

    def _listtransactions(self, broker: int, request: Any) -> Any:
        transactions = (
            [list_transactions.TransactionState(transactional_id="pay")] if broker == 3 else []
        )
        return list_transactions.ListTransactionsResponse(transaction_states=transactions)

    def _describetransactions(self, broker: int, request: Any) -> Any:
        state = describe_transactions.TransactionState(
            transactional_id="pay",
            producer_id=9,
            transaction_start_time_ms=4,
            topics=[describe_transactions.TopicData(topic="t0", partitions=[0])],
        )
        return describe_transactions.DescribeTransactionsResponse(transaction_states=[state])

    def _listgroups(self, broker: int, request: Any) -> Any:
        coordinated_groups = list(self.groups.items())[broker - 1 :: 3]
        return list_groups.ListGroupsResponse(
            groups=[
                list_groups.ListedGroup(
                    group_id=name, protocol_type="consumer", group_state=g.state, group_type=g.type
                )
                for name, g in coordinated_groups
            ]
        )

    def _sharegroupdescribe(self, broker: int, request: Any) -> Any:
        def answer(name: str) -> Any:
            members = [
                share_group_describe.Member(member_id=id, client_id=id, client_host="/host")
                for id in self.groups[name].members
            ]
            return share_group_describe.DescribedGroup(
                group_id=name, group_state=self.groups[name].state, members=members
            )

        groups = [answer(name) for name in request.group_ids]
        return share_group_describe.ShareGroupDescribeResponse(groups=groups)

    def _describegroups(self, broker: int, request: Any) -> Any:
        def answer(name: str) -> Any:
            members = [
                describe_groups.DescribedGroupMember(
                    member_id=id,
                    client_id=id.partition("-")[0],
                    client_host="/host",
                    member_assignment=encode_assignment(TopicPartition("t0", n) for n in numbers),
                )
                for id, numbers in self.groups[name].members.items()
            ]
            return describe_groups.DescribedGroup(
                error_code=self._error("DescribeGroups", ErrorCode.GROUP_AUTHORIZATION_FAILED),
                group_id=name,
                group_state=self.groups[name].state,
                protocol_type="consumer",
                members=members,
            )

        assert all(self.groups[name].type == "classic" for name in request.groups)
        return describe_groups.DescribeGroupsResponse(groups=list(map(answer, request.groups)))

    def _consumergroupdescribe(self, broker: int, request: Any) -> Any:
        m = consumer_group_describe

        def answer(name: str) -> Any:
            members = [
                m.Member(
                    member_id=id,
                    client_id=id.partition("-")[0],
                    client_host="/host",
                    assignment=m.Assignment(
                        topic_partitions=[m.TopicPartitions(topic_name="t0", partitions=numbers)]
                    ),
                )
                for id, numbers in self.groups[name].members.items()
            ]
            state = self.groups[name].state
            return m.DescribedGroup(group_id=name, group_state=state, members=members)

        return m.ConsumerGroupDescribeResponse(groups=list(map(answer, request.group_ids)))
