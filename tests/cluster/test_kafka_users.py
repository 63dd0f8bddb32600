"""What a user of Kafka types has its effect on a real cluster, and nothing is lost in silence."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest
from confluent_kafka import Consumer as OtherConsumer
from confluent_kafka import TopicPartition as OtherPartition

from kcluster import (
    ApiError,
    ArgumentError,
    Cluster,
    ErrorCode,
    InvalidInput,
    NewTopic,
    TopicPartition,
)
from kcluster.client import Acl, AclOperation, AclPermissionType, PatternType, ResourceType, notes
from kcluster.wire.records.batches import read_header
from kcluster.wire.records.compression import Compression

pytestmark = [pytest.mark.live, pytest.mark.filterwarnings("error::UserWarning")]


@pytest.fixture
def logged(caplog: pytest.LogCaptureFixture) -> Iterator[object]:
    """A function that returns the messages of the logger `kcluster`."""
    yield lambda: [record.getMessage() for record in caplog.records if record.name == "kcluster"]
    notes.UNREPORTED.clear()


def values(records) -> list[bytes]:
    return [record.value for record in records]


# --- nothing is hidden in silence


def test_a_partition_has_the_order_that_another_client_reads(cluster: Cluster, logged) -> None:
    orders = cluster.topic("orders", num_partitions=2)
    now_ms = int(time.time() * 1000)
    orders.send("other", partition=1, timestamp_ms=now_ms - 90)
    orders.send("paid", partition=0, timestamp_ms=now_ms)
    assert values(orders.records()) == [b"other", b"paid"]
    orders.send("created", partition=0, timestamp_ms=now_ms - 50)

    other = OtherConsumer({"bootstrap.servers": cluster.bootstrap, "group.id": "other"})
    other.assign([OtherPartition("orders", 0, 0)])
    read = [message.value() for message in other.consume(2, 30)]
    other.close()
    assert values(orders.records(order="offset")) == [*read, b"other"]
    assert values(orders.records(order="timestamp")) == [b"other", b"created", b"paid"]
    assert values(orders.records()) == [b"other", *read]
    orders.send("later", partition=1, timestamp_ms=now_ms + 1)
    assert values(orders.records()) == [b"other", *read, b"later"]
    assert logged() == []
    with pytest.raises(InvalidInput, match="unknown value for order: time"):
        orders.records(order="time")


def test_close_with_a_timeout_delivers(cluster: Cluster, logged) -> None:
    orders = cluster.topic("orders")
    producer = cluster.producer(linger_ms=60_000)
    for _ in range(100):
        producer.send(orders, "stored")
    producer.close(timeout=30)
    producer.close(timeout=30)
    assert len(orders.records()) == 100
    assert logged() == []


def test_close_with_a_timeout_raises_if_a_record_is_not_delivered(cluster: Cluster, logged) -> None:
    orders = cluster.topic("orders", config={"max.message.bytes": 1000})
    refused = cluster.producer()
    refused.send(orders, b"x" * 2000)
    with pytest.raises(ApiError) as raised:
        refused.close(timeout=30)
    assert raised.value.code is ErrorCode.MESSAGE_TOO_LARGE

    late = cluster.producer()
    with cluster.fault.request("Produce", no_answer=True):
        late.send(orders, "late")
        with pytest.raises(ApiError, match=r"not acknowledged within 0\.2 s"):
            late.close(timeout=0.2)
    with pytest.raises(Exception, match="is closed"):
        late.send(orders, "later")


def test_the_end_of_a_producer_delivers_what_a_callback_sends(cluster: Cluster, logged) -> None:
    orders = cluster.topic("orders", config={"max.message.bytes": 1000})
    failed = cluster.topic("failed")
    with cluster.producer(linger_ms=60_000) as producer:
        producer.send(
            orders, b"x" * 2000, on_delivery=lambda d: producer.send(failed, str(d.error))
        )
    assert len(failed.records()) == 1
    assert logged() == []


def test_close_raises_a_failure_that_nobody_has_read(cluster: Cluster, logged) -> None:
    orders = cluster.topic("orders", config={"max.message.bytes": 1000})
    producer = cluster.producer()
    producer.send(orders, b"x" * 2000)
    assert producer.flush()
    with pytest.raises(ApiError) as raised:
        producer.close()
    assert raised.value.code is ErrorCode.MESSAGE_TOO_LARGE
    producer.close()

    producer = cluster.producer()
    with pytest.raises(ApiError):
        producer.wait(producer.send(orders, b"x" * 2000))
    producer.close()
    assert logged() == []


def test_the_producers_of_our_own_code_drop_their_records(cluster: Cluster, logged) -> None:
    orders = cluster.topic("orders")
    producer = cluster.producer(linger_ms=60_000)._dropping_at_close()
    producer.send(orders, "dropped")
    assert "1 record not acknowledged" in repr(producer)
    producer.close()
    assert (orders.records(), logged()) == ([], [])


@pytest.mark.parametrize("timeout", [None, 30])
def test_close_never_commits_a_transaction(cluster: Cluster, timeout: int | None) -> None:
    orders = cluster.topic("orders")
    producer = cluster.producer(transactional_id="billing")
    with pytest.raises(Exception, match="is closed"), producer.transaction():
        producer.send(orders, "open")
        producer.close(timeout)
    with cluster.admin() as admin:
        assert [transaction.state for transaction in admin.transactions()] == ["Ongoing"]
        admin.fence_producer("billing")
    assert values(orders.records(isolation_level="read_uncommitted")) == [b"open"]
    assert orders.records(isolation_level="read_committed") == []


# --- what we return, we accept


def test_topics_partitions_and_groups_stand_for_their_names(cluster: Cluster) -> None:
    orders = cluster.topic("orders", num_partitions=2)
    second = orders.partition(1)
    with cluster.producer() as producer:
        producer.send(orders, ["book"], key={"id": 7}, headers={"trace": "a"}, partition=second)
    assert cluster.wait_for_records(orders, 1) == 1
    [record] = orders.records()
    assert (record.partition, record.key, record.value) == (1, b'{"id":7}', b'["book"]')
    assert list(record.headers) == [("trace", b"a")]

    with cluster.consumer(orders, group_id="billing") as consumer:
        assert values(consumer.poll(timeout=30)) == [b'["book"]']
        consumer.commit({second: 1})
        group = cluster.wait_for_group("billing")
        cluster.wait_for_no_lag(group, topics=orders)
    with cluster.consumer() as consumer:
        consumer.assign([second])
        consumer.assign(orders, [orders.partition(0)])
        assert len(consumer.poll(timeout=30)) == 1
        assert consumer.assignment == [("orders", 0), ("orders", 1)]
    with cluster.admin() as admin:
        [described] = admin.topics(orders)
        ends = admin.offsets(described.partitions)
        assert {str(tp): end.offset for tp, end in ends.items()} == {"orders-0": 0, "orders-1": 1}
        admin.delete_offsets(group, admin.describe_groups(group)[0].partitions)
        assert admin.committed(group) == {}
        admin.delete_topics(described)
        assert admin.topics() == []


def test_an_object_is_not_taken_for_something_else(cluster: Cluster) -> None:
    orders = cluster.topic("orders")
    foreign = cluster.topic("invoices").partition(0)
    for call in (
        lambda: orders.send("book", partition=foreign),
        lambda: orders.partition(foreign),
        lambda: cluster.fault.request(close=True, topic=orders, partition=foreign),
    ):
        with pytest.raises(ArgumentError, match="invoices-0 is not a partition of topic orders"):
            call()
    with cluster.admin() as admin:
        broker = admin.cluster().brokers[0]
        assert "retention.ms" in {config.name for config in admin.configs(orders)}
        assert "log.retention.hours" in {config.name for config in admin.configs(broker, "broker")}
        with pytest.raises(ArgumentError, match="must be str or a topic"):
            admin.configs(broker)
        with pytest.raises(ArgumentError, match="must be str or Group"):
            admin.delete_group(orders)
    with pytest.raises(ArgumentError, match="must not be empty"):
        cluster.start([])


def test_start_and_resume_take_the_brokers_of_kill_and_pause(cluster: Cluster) -> None:
    def states() -> list[str]:
        return [broker.state for broker in cluster.status().brokers]

    first, second, _ = cluster.status().brokers
    cluster.pause(first, second)
    assert cluster.resume(2, 1) == [2, 1]
    assert states() == ["running"] * 3
    cluster.kill([first, second])
    assert states() == ["killed", "killed", "running"]
    assert cluster.start(1, 2) == [1, 2]
    assert states() == ["running"] * 3


def test_delete_acls_takes_the_acls_of_create_acls() -> None:
    def acl(name: str) -> Acl:
        rights = (AclOperation.READ, AclPermissionType.ALLOW)
        return Acl(ResourceType.TOPIC, PatternType.LITERAL, name, "User:al", "*", *rights)

    with Cluster(1, auth="scram", acls=True) as cluster, cluster.admin() as admin:
        admin.create_acls([acl("orders"), acl("*")])
        assert admin.delete_acls([acl("*")]) == [acl("*")]
        assert admin.describe_acls() == [acl("orders")]


# --- Kafka's names


def test_kafkas_names_have_their_effect(cluster: Cluster) -> None:
    orders = cluster.topic("orders", num_partitions=2, replication_factor=1)
    assert (orders.partitions, len(orders.partition(1).replicas)) == (2, 1)
    with cluster.producer(client_id="shop", compression_type="gzip", batch_size=0) as producer:
        for _ in range(3):
            delivery = producer.send(orders, "book" * 100, partition=0)
        assert repr(producer.wait(delivery)) == "<Delivery to orders-0: offset 2>"
        ids = {one.client_id for connections in cluster.clients().values() for one in connections}
        assert "shop" in ids
    # Other brokers may not have removed the replicas of an earlier test's topic yet.
    [segment] = cluster.directory.glob(f"broker-{orders.partition(0).leader}/orders-0/*.log")
    header = read_header(segment.read_bytes())
    assert (header.compression, header.record_count) == (Compression.GZIP, 1)

    with cluster.consumer(orders, group_id="billing", enable_auto_commit=False) as consumer:
        assert len(consumer.poll(timeout=30, max_records=2)) == 2
    with cluster.admin() as admin:
        assert admin.committed("billing").get(TopicPartition("orders", 0), 0) == 0
        [created] = admin.create_topics([NewTopic("a", num_partitions=2, replication_factor=3)])
        assert (created.partitions, created.replication_factor) == (2, 3)


@pytest.mark.parametrize(("reset", "expected"), [("earliest", [b"a", b"b"]), ("latest", [])])
@pytest.mark.parametrize("committed", [None, 99])
def test_auto_offset_reset_applies_to_a_missing_and_to_a_wrong_offset(
    cluster: Cluster, reset, expected, committed
) -> None:
    orders = cluster.topic("orders", num_partitions=1)
    orders.send("a")
    orders.send("b")
    if committed is not None:
        with cluster.admin() as admin:
            admin.commit("billing", {("orders", 0): committed})
    with cluster.consumer(orders, group_id="billing", auto_offset_reset=reset) as consumer:
        assert values(consumer.read_to_end()) == expected
    orders.send("c")
    with cluster.consumer(orders, group_id="billing", auto_offset_reset=reset) as consumer:
        assert values(consumer.read_to_end()) == [b"c"]
    with cluster.consumer(auto_offset_reset=reset) as consumer:
        consumer.assign(orders)
        assert len(list(consumer.read_to_end())) == (3 if expected else 0)


def test_two_arguments_that_contradict_each_other_are_an_error(cluster: Cluster) -> None:
    with pytest.raises(ArgumentError, match=r"got both|different"):
        cluster.consumer("orders", start="end", auto_offset_reset="earliest")
    with pytest.raises(ArgumentError, match="different"):
        cluster.admin(timeout=1, timeout_ms=1)


def test_an_unknown_keyword_is_a_type_error(cluster: Cluster) -> None:
    with pytest.raises(TypeError, match="group"):
        cluster.consumer("orders", group="billing")
    with pytest.raises(TypeError, match="partitions"):
        NewTopic("orders", partitions=3)
