"""The cases of `long_turns.py`. Each brings a cluster at its limits to do the most work at once."""

from __future__ import annotations

import enum
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from kcluster.basics.limits import LIMITS
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.metadata.image import BROKER_RESOURCE, TOPIC_RESOURCE
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.errors import ErrorCode
from kcluster.wire.acl import Acl, AclFilter, Operation, Pattern, Permission, Resource
from kcluster.wire.apis import APIS
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus
from kcluster.wire.bus.clock_moves import MoveClock
from kcluster.wire.bus.log_cleanup import CleanUp
from kcluster.wire.bus.snapshot_messages import Seal
from kcluster.wire.codec.fields import fields_of
from kcluster.wire.error_responses import errors_in
from kcluster.wire.records.batches import TRANSACTIONAL, Record, build_batch
from tests.programs.measure.timed_cluster import BROKERS, WALL_MS, TimedCluster

PARTITIONS = LIMITS.cluster_partitions - 4
"""This leaves room for two partitions of `__transaction_state` and of `__consumer_offsets`."""
TOPICS = PARTITIONS // 2
MANY = 10_000
"""The number of ACLs, quotas, users and transactional ids."""
TIMEOUT_MS = 60_000
DAY_MS = 86_400_000
PERIOD_MS = 4000
"""Each periodic task runs within this time."""

SETTINGS = {
    "transaction.state.log.num.partitions": "2",
    "offsets.topic.num.partitions": "2",
    "replica.lag.time.max.ms": str(PERIOD_MS),
    "leader.imbalance.check.interval.seconds": str(PERIOD_MS // 1000),
    "log.segment.delete.delay.ms": "1000",
    "log.cleaner.backoff.ms": str(PERIOD_MS),
    "log.retention.check.interval.ms": str(PERIOD_MS),
    "log.flush.offset.checkpoint.interval.ms": str(PERIOD_MS),
    "replica.high.watermark.checkpoint.interval.ms": str(PERIOD_MS),
    "offsets.retention.check.interval.ms": str(PERIOD_MS),
    "producer.id.expiration.check.interval.ms": str(PERIOD_MS),
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": str(PERIOD_MS),
    "transaction.remove.expired.transaction.cleanup.interval.ms": str(PERIOD_MS),
}


class Shape(enum.Enum):
    EMPTY = "no topics"
    TOPICS = "5,000 topics"
    WIDE = "one topic"


Run = Callable[[TimedCluster], None]


@dataclass(frozen=True, slots=True)
class Case:
    shape: Shape
    run: Run

    @property
    def name(self) -> str:
        return f"{self.shape.value}: {self.run.__name__}"


CASES: list[Case] = []


def case[R: Run](*shapes: Shape) -> Callable[[R], R]:
    """Add a function to `CASES`, once for each of these shapes of the cluster."""

    def add(run: R) -> R:
        CASES.extend(Case(shape, run) for shape in shapes)
        return run

    return add


# --- requests -----------------------------------------------------------------------------


def request(api_name: str, **fields: Any) -> Any:
    """Build a request of this API. Dicts stand for the structs in its lists."""
    [api] = [api for api in APIS.values() if api.name == api_name]
    if "timeout_ms" in api.request_class.__struct_fields__:
        fields["timeout_ms"] = TIMEOUT_MS
    return _build_struct(api.request_class, fields)


def _build_struct(cls: Any, values: dict[str, Any]) -> Any:
    struct = cls(**values)
    for field in fields_of(cls):
        if field.is_array and isinstance(field.type, type) and values.get(field.name):
            entries = [_build_struct(field.type, entry) for entry in values[field.name]]
            setattr(struct, field.name, entries)
    return struct


def ask(
    cluster: TimedCluster,
    api_name: str,
    *,
    version: int | None = None,
    user: str = "admin",
    tolerated: int = 0,
    **fields: Any,
) -> Any:
    """Send a request to broker 1, and check that its response has no error but `tolerated`."""
    response = cluster.ask(request(api_name, **fields), version=version, user=user)
    errors = {ErrorCode(code) for code, _, _ in errors_in(response, {})} - {tolerated}
    assert not errors, (api_name, errors)
    return response


def in_parts(entries: list[Any], size: int) -> list[list[Any]]:
    return [entries[first : first + size] for first in range(0, len(entries), size)]


def partitions_of(cluster: TimedCluster) -> dict[str, list[int]]:
    """Return the partitions of each topic that is not internal."""
    topics = cluster.servers[COORDINATOR].core.image.topics
    return {name: list(topics[name].partitions) for name in topics if name not in INTERNAL_TOPICS}


def all_topics(
    cluster: TimedCluster, name_field: str, list_field: str, index_field: str = "", **fields: Any
) -> list[dict[str, Any]]:
    """Return the entries of a request for all partitions. Without `index_field`, a partition is a
    plain number. Otherwise it is a struct, which also has `fields`."""
    return [
        {
            name_field: name,
            list_field: [{index_field: i, **fields} if index_field else i for i in indexes],
        }
        for name, indexes in partitions_of(cluster).items()
    ]


def topic_name(number: int) -> str:
    return f"orders-of-shop-{number}"


def new_topics(count: int, partitions: int) -> list[dict[str, Any]]:
    return [
        {"name": topic_name(number), "num_partitions": partitions, "replication_factor": 3}
        for number in range(count)
    ]


def produce(cluster: TimedCluster, *, user: str = "admin", **batch_fields: Any) -> None:
    """Write one record to each partition, with one request."""
    batch = build_batch([Record(value=b"x", timestamp=WALL_MS + cluster.now_ms)], **batch_fields)
    topics = all_topics(cluster, "name", "partition_data", "index", records=batch)
    id = "id-0" if "attributes" in batch_fields else None
    ask(cluster, "Produce", version=12, user=user, transactional_id=id, acks=-1, topic_data=topics)


def set_config(cluster: TimedCluster, kind: int, values: dict[str, dict[str, str]]) -> None:
    """Set the settings in `values`, which has them by the name of their resource."""
    resources = [
        {
            "resource_type": kind,
            "resource_name": name,
            "configs": [{"name": key, "value": value} for key, value in configs.items()],
        }
        for name, configs in values.items()
    ]
    ask(cluster, "IncrementalAlterConfigs", resources=resources)


def move_clock(cluster: TimedCluster, ahead_ms: int) -> None:
    cluster.tell(MoveClock(1, ahead_ms), COORDINATOR)
    cluster.tell(MoveClock(1, ahead_ms), *BROKERS)
    cluster.wait(PERIOD_MS)


def build_cluster(shape: Shape) -> TimedCluster:
    """Return a cluster in which broker 1 leads all partitions. Each has a record."""
    cluster = TimedCluster(SETTINGS)
    assignments = [{"partition_index": i, "broker_ids": BROKERS} for i in range(2)]
    names = ["__transaction_state", "__consumer_offsets"]
    names += map(topic_name, range({Shape.EMPTY: 0, Shape.TOPICS: TOPICS, Shape.WIDE: 1}[shape]))
    for part in in_parts(names, 1000):
        topics = [
            {
                "name": name,
                "num_partitions": -1,
                "replication_factor": -1,
                "assignments": assignments,
            }
            for name in part
        ]
        ask(cluster, "CreateTopics", topics=topics)
    if shape is Shape.WIDE:
        for part in in_parts(list(range(2, PARTITIONS)), 2000):
            added = [{"broker_ids": BROKERS}] * len(part)
            topics = [{"name": topic_name(0), "count": part[-1] + 1, "assignments": added}]
            ask(cluster, "CreatePartitions", topics=topics)
    produce(cluster, producer_id=1_000_000, producer_epoch=0, base_sequence=0)
    cluster.wait(PERIOD_MS)
    return cluster


# --- topics -------------------------------------------------------------------------------


@case(Shape.EMPTY)
def create_topics(cluster: TimedCluster) -> None:
    ask(cluster, "CreateTopics", topics=new_topics(TOPICS, 2))


@case(Shape.EMPTY)
def create_topics_with_own_settings(cluster: TimedCluster) -> None:
    topics = new_topics(TOPICS, 2)
    for number, topic in enumerate(topics):
        topic["configs"] = [{"name": "retention.ms", "value": str(DAY_MS + number)}]
    ask(cluster, "CreateTopics", topics=topics)


@case(Shape.EMPTY)
def create_topics_automatically(cluster: TimedCluster) -> None:
    topics = [{"name": topic_name(number)} for number in range(TOPICS)]
    ask(cluster, "Metadata", topics=topics, allow_auto_topic_creation=True)


@case(Shape.EMPTY)
def create_one_topic_and_write_to_it(cluster: TimedCluster) -> None:
    ask(cluster, "CreateTopics", topics=new_topics(1, PARTITIONS))
    batch = build_batch([Record(value=b"x", timestamp=WALL_MS)])
    topics = all_topics(cluster, "name", "partition_data", "index", records=batch)
    for broker in BROKERS:
        cluster.ask(request("Produce", acks=-1, topic_data=topics), version=12, broker=broker)
    cluster.wait(PERIOD_MS)


@case(Shape.EMPTY)
def create_partitions(cluster: TimedCluster) -> None:
    ask(cluster, "CreateTopics", topics=new_topics(TOPICS, 1))
    topics = [{"name": name, "count": 2, "assignments": None} for name in partitions_of(cluster)]
    ask(cluster, "CreatePartitions", topics=topics)


@case(Shape.TOPICS, Shape.WIDE)
def delete_topics(cluster: TimedCluster) -> None:
    ask(cluster, "DeleteTopics", topics=[{"name": name} for name in partitions_of(cluster)])
    cluster.wait(PERIOD_MS)


@case(Shape.TOPICS, Shape.WIDE)
def describe_topics(cluster: TimedCluster, user: str = "admin") -> None:
    names = [{"name": name} for name in partitions_of(cluster)]
    for topics in (None, names):
        ask(cluster, "Metadata", user=user, topics=topics, include_topic_authorized_operations=True)
    ask(cluster, "DescribeTopicPartitions", user=user, topics=[], response_partition_limit=MANY)
    numbers = all_topics(cluster, "name", "partition_indexes")
    ask(cluster, "DescribeProducers", user=user, topics=numbers)


@case(Shape.TOPICS)
def describe_cluster(cluster: TimedCluster) -> None:
    for api_name in ("ApiVersions", "DescribeCluster", "DescribeDelegationToken", "UpdateFeatures"):
        cluster.ask(request(api_name))
    cluster.ask(request("UnregisterBroker", broker_id=3))
    quorum = all_topics(cluster, "topic_name", "partitions", "partition_index")
    cluster.ask(request("DescribeQuorum", topics=quorum))
    ask(cluster, "DescribeLogDirs", topics=None)
    ask(cluster, "DescribeLogDirs", topics=all_topics(cluster, "topic", "partitions"))
    topics = all_topics(cluster, "name", "partitions")
    ask(cluster, "AlterReplicaLogDirs", dirs=[{"path": "/memory", "topics": topics}])


@case(Shape.TOPICS, Shape.WIDE)
def reassign(cluster: TimedCluster) -> None:
    """Take the replicas from broker 3, give them back, and elect broker 2. Only a few replicas are
    throttled, because a leader looks at each of them in every turn."""
    throttled = {"leader.replication.throttled.replicas": "0:1"}
    set_config(cluster, TOPIC_RESOURCE, dict.fromkeys([*partitions_of(cluster)][:20], throttled))
    set_config(cluster, BROKER_RESOURCE, {"1": {"leader.replication.throttled.rate": "1000"}})
    for replicas in ([1, 2], [2, 1, 3]):
        topics = [
            {
                "name": name,
                "partitions": [{"partition_index": i, "replicas": replicas} for i in part],
            }
            for name, indexes in partitions_of(cluster).items()
            for part in in_parts(indexes, 3000)
        ]
        for part in in_parts(topics, 3000 // len(topics[0]["partitions"])):
            ask(cluster, "AlterPartitionReassignments", topics=part)
        ask(cluster, "ListPartitionReassignments", topics=None)
    cluster.wait(2 * PERIOD_MS)


# --- records ------------------------------------------------------------------------------


@case(Shape.TOPICS, Shape.WIDE)
def write(cluster: TimedCluster) -> None:
    produce(cluster, producer_id=1_000_001, producer_epoch=0, base_sequence=0)
    cluster.wait(PERIOD_MS)


@case(Shape.WIDE)
def write_with_flushes(cluster: TimedCluster) -> None:
    for configs in ({"flush.ms": "100"}, {"flush.messages": "1"}):
        set_config(cluster, TOPIC_RESOURCE, {topic_name(0): configs})
        produce(cluster)
        produce(cluster)
        cluster.wait(1000)


@case(Shape.TOPICS, Shape.WIDE)
def read(cluster: TimedCluster, user: str = "admin") -> None:
    for offset in (0, 1):
        topics = all_topics(
            cluster,
            "topic",
            "partitions",
            "partition",
            fetch_offset=offset,
            partition_max_bytes=999,
        )
        for session_epoch in (-1, 0):
            fields = {"min_bytes": 1, "max_wait_ms": 100, "session_epoch": session_epoch}
            ask(cluster, "Fetch", version=12, user=user, topics=topics, **fields)
    cluster.tell(monitoring.DescribeReaders(1), 1)
    for timestamp in (-1, -2, -3, WALL_MS):
        topics = all_topics(cluster, "name", "partitions", "partition_index", timestamp=timestamp)
        ask(cluster, "ListOffsets", user=user, topics=topics)
    topics = all_topics(cluster, "topic", "partitions", "partition", leader_epoch=0)
    ask(cluster, "OffsetForLeaderEpoch", user=user, topics=topics)


@case(Shape.TOPICS)
def delete_records(cluster: TimedCluster) -> None:
    topics = all_topics(cluster, "name", "partitions", "partition_index", offset=-1)
    ask(cluster, "DeleteRecords", topics=topics)


@case(Shape.TOPICS)
def expire_records(cluster: TimedCluster) -> None:
    set_config(cluster, BROKER_RESOURCE, {"": {"log.retention.ms": "1"}})
    cluster.wait(2 * PERIOD_MS)


@case(Shape.TOPICS)
def expire_records_and_producers_by_the_clock(cluster: TimedCluster) -> None:
    move_clock(cluster, 30 * DAY_MS)


@case(Shape.TOPICS)
def clean_up_on_request(cluster: TimedCluster) -> None:
    cluster.tell(CleanUp(1, list(partitions_of(cluster))), *BROKERS)


@case(Shape.TOPICS)
def prepare_snapshot(cluster: TimedCluster) -> None:
    cluster.tell(Seal(1, 1 << 20), *BROKERS)


# --- settings -----------------------------------------------------------------------------


@case(Shape.TOPICS)
def describe_configs(cluster: TimedCluster) -> None:
    resources = [
        {"resource_type": TOPIC_RESOURCE, "resource_name": name, "configuration_keys": None}
        for name in partitions_of(cluster)
    ]
    ask(cluster, "DescribeConfigs", resources=resources)
    ask(cluster, "ListConfigResources")


@case(Shape.TOPICS)
def alter_and_describe_configs(cluster: TimedCluster) -> None:
    """Give each topic a value of its own, and ask for all that a broker knows of the settings."""
    resources: list[dict[str, Any]] = [
        {
            "resource_type": TOPIC_RESOURCE,
            "resource_name": name,
            "configs": [{"name": "retention.ms", "value": str(DAY_MS + number)}],
        }
        for number, name in enumerate(partitions_of(cluster))
    ]
    ask(cluster, "AlterConfigs", resources=resources)
    for resource in resources:
        del resource["configs"]
    ask(cluster, "DescribeConfigs", resources=resources, include_synonyms=True)


@case(Shape.TOPICS)
def alter_configs_of_elections(cluster: TimedCluster) -> None:
    set_config(cluster, BROKER_RESOURCE, {"": {"min.insync.replicas": "1"}})
    configs = {"min.insync.replicas": "3", "cleanup.policy": "compact"}
    set_config(cluster, TOPIC_RESOURCE, dict.fromkeys(partitions_of(cluster), configs))
    cluster.wait(PERIOD_MS)


@case(Shape.EMPTY)
def quotas(cluster: TimedCluster) -> None:
    entries = [
        {
            "entity": [{"entity_type": "user", "entity_name": f"user-{number}"}],
            "ops": [{"key": "producer_byte_rate", "value": 1e6}],
        }
        for number in range(MANY)
    ]
    for part in in_parts(entries, MANY // 2):
        ask(cluster, "AlterClientQuotas", entries=part)
    ask(cluster, "DescribeClientQuotas")


@case(Shape.EMPTY)
def users(cluster: TimedCluster) -> None:
    credential = {"mechanism": 1, "iterations": 4096, "salt": b"s", "salted_password": bytes(32)}
    upsertions = [{"name": f"user-{number}", **credential} for number in range(MANY)]
    ask(cluster, "AlterUserScramCredentials", upsertions=upsertions)
    ask(cluster, "DescribeUserScramCredentials", users=None)


# --- ACLs ---------------------------------------------------------------------------------


def topic_acl(pattern: Pattern, name: str, user: str, permission: Permission) -> Acl:
    return Acl(Resource.TOPIC, pattern, name, f"User:{user}", "*", Operation.ALL, permission)


def create_acls(cluster: TimedCluster, acls: Iterable[Acl]) -> None:
    creations = [
        {
            "resource_type": acl.resource,
            "resource_name": acl.name,
            "resource_pattern_type": acl.pattern,
            "principal": acl.principal,
            "host": acl.host,
            "operation": acl.operation,
            "permission_type": acl.permission,
        }
        for acl in acls
    ]
    ask(cluster, "CreateAcls", creations=creations)


def use_all_topics(cluster: TimedCluster, user: str) -> None:
    read(cluster, user)
    describe_topics(cluster, user)
    ask(cluster, "InitProducerId", user=user, transactional_id=None)


@case(Shape.TOPICS)
def acls_of_two_users_for_each_topic(cluster: TimedCluster) -> None:
    acls = [
        topic_acl(Pattern.LITERAL, name, user, Permission.ALLOW)
        for name in partitions_of(cluster)
        for user in ("user-0", "user-1")
    ]
    create_acls(cluster, acls)
    use_all_topics(cluster, "user-0")
    ask(cluster, "DescribeAcls", **AclFilter().request_fields())
    ask(cluster, "DeleteAcls", filters=[AclFilter().request_fields()])


@case(Shape.TOPICS)
def acls_of_many_users_for_all_topics(cluster: TimedCluster) -> None:
    names = [f"user-{number}" for number in range(MANY)]
    create_acls(cluster, [topic_acl(Pattern.LITERAL, "*", n, Permission.ALLOW) for n in names])
    use_all_topics(cluster, "user-0")


@case(Shape.TOPICS)
def acls_deny_all_topics(cluster: TimedCluster) -> None:
    acls = [
        topic_acl(Pattern.PREFIXED, name, "user-0", permission)
        for name in partitions_of(cluster)
        for permission in (Permission.ALLOW, Permission.DENY)
    ]
    create_acls(cluster, acls)
    topics = all_topics(cluster, "topic", "partitions", "partition")
    for denied in (
        request("Fetch", topics=topics),
        request("Fetch", topics=topics, session_epoch=0),
        request("Metadata", topics=None),
    ):
        cluster.ask(denied, version=12, user="user-0")
    cluster.ask(request("InitProducerId", transactional_id=None), user="user-0")


def delete_acls_one_by_one(
    cluster: TimedCluster, acls: list[Acl], filters: list[AclFilter]
) -> None:
    create_acls(cluster, acls)
    ask(cluster, "DeleteAcls", filters=[each.request_fields() for each in reversed(filters)])


@case(Shape.EMPTY)
def acls_deleted_by_user(cluster: TimedCluster) -> None:
    acls = [topic_acl(Pattern.LITERAL, "*", f"user-{n}", Permission.ALLOW) for n in range(MANY)]
    delete_acls_one_by_one(cluster, acls, [AclFilter(principal=acl.principal) for acl in acls])


@case(Shape.EMPTY)
def acls_deleted_by_topic(cluster: TimedCluster) -> None:
    acls = [topic_acl(Pattern.LITERAL, topic_name(n), "a", Permission.ALLOW) for n in range(MANY)]
    filters = [AclFilter(pattern=Pattern.MATCH, name=acl.name) for acl in acls]
    delete_acls_one_by_one(cluster, acls, filters)


# --- transactions -------------------------------------------------------------------------


def init_producer(cluster: TimedCluster, id: str) -> dict[str, Any]:
    """Return the fields with which requests name a new transactional producer."""
    response = ask(
        cluster, "InitProducerId", transactional_id=id, transaction_timeout_ms=TIMEOUT_MS
    )
    return {
        "transactional_id": id,
        "producer_id": response.producer_id,
        "producer_epoch": response.producer_epoch,
    }


@case(Shape.TOPICS, Shape.WIDE)
def transaction_in_all_partitions(cluster: TimedCluster) -> None:
    producer = init_producer(cluster, "id-0")
    produce(
        cluster,
        producer_id=producer["producer_id"],
        producer_epoch=producer["producer_epoch"],
        base_sequence=0,
        attributes=TRANSACTIONAL,
    )
    ask(cluster, "AddOffsetsToTxn", group_id="group", **producer)
    ask(cluster, "DescribeTransactions", transactional_ids=["id-0"])
    cluster.tell(monitoring.DescribeReplicas(1), 1)
    ask(cluster, "EndTxn", committed=False, **producer)
    cluster.wait(1000)


@case(Shape.EMPTY)
def transactional_ids(cluster: TimedCluster) -> None:
    """Open a transaction for each id, move them to another coordinator, and let them expire."""
    ask(cluster, "CreateTopics", topics=new_topics(1, 1))
    ids = [f"id-{number}" for number in range(MANY)]
    ask(cluster, "FindCoordinator", key_type=1, coordinator_keys=ids)
    topics = all_topics(cluster, "name", "partitions")
    transactions = [{"topics": topics, **init_producer(cluster, id)} for id in ids]
    for part in in_parts(transactions, MANY // 2):
        ask(cluster, "AddPartitionsToTxn", transactions=part)
    ask(cluster, "DescribeTransactions", transactional_ids=ids)
    ask(cluster, "ListTransactions", transactional_id_pattern="id-.*")
    cluster.tell(monitoring.DescribeReplicas(1), 1)
    cluster.kill(1)
    cluster.wait(TIMEOUT_MS + 2 * PERIOD_MS)
    move_clock(cluster, 30 * DAY_MS)


# --- brokers and the controller -----------------------------------------------------------


@case(Shape.TOPICS)
def watch(cluster: TimedCluster) -> None:
    for message in (
        monitoring.DescribeReplicas(1),
        monitoring.DescribeImage(2),
        monitoring.Watch(3),
    ):
        cluster.tell(message, COORDINATOR, 1)
    cluster.wait(PERIOD_MS)


@case(Shape.TOPICS)
def kill_and_restart_leader(cluster: TimedCluster) -> None:
    cluster.kill(1)
    cluster.wait(500)
    cluster.start(1, "crash")
    cluster.wait(2 * PERIOD_MS)


@case(Shape.TOPICS)
def stop_and_elect_leader(cluster: TimedCluster) -> None:
    cluster.tell(bus.Stop(controlled=True), 1)
    cluster.wait(500)
    cluster.kill(1)
    cluster.start(1)
    cluster.wait(500)
    ask(cluster, "ElectLeaders", topic_partitions=None)


@case(Shape.TOPICS)
def kill_follower_silently(cluster: TimedCluster) -> None:
    del cluster.servers[3]
    cluster.wait(2 * PERIOD_MS)


@case(Shape.TOPICS)
def restart_controller(cluster: TimedCluster) -> None:
    cluster.kill(COORDINATOR)
    cluster.start(COORDINATOR)
    cluster.wait(1000)


@case(Shape.TOPICS)
def restart_all_after_a_power_failure(cluster: TimedCluster) -> None:
    cluster.servers.clear()
    for id in (COORDINATOR, *BROKERS):
        cluster.start(id, "lossy")
    cluster.wait(PERIOD_MS)
