"""The copy of records between real brokers, where topics vanish and brokers are killed."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from kcluster.client import Admin, Consumer, Producer
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.tools.copy.records import RecordCopier
from kcluster.tools.copy.task import TopicCopyTask
from kcluster.wire.bus import control
from tests.support.live.clusters import LiveCluster

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]


@pytest.fixture(scope="module")
def target(live_home: Path) -> Iterator[LiveCluster]:
    cluster = LiveCluster("copy-records", brokers=1, options={"offsets.topic.num.partitions": "1"})
    yield cluster
    cluster.close()


def copy_of(topic: str, source: LiveCluster, target: LiveCluster, *, follows: bool) -> RecordCopier:
    sides = ConnectionTarget(source.bootstrap), ConnectionTarget(target.bootstrap)
    return RecordCopier(*sides, [TopicCopyTask(topic)], follows=follows)


def copy_until(copy: RecordCopier, is_reached: Callable[[], object]) -> None:
    while not is_reached():
        copy.copy_for(20)


def write(cluster: LiveCluster, topic: str, *values: bytes) -> None:
    with Producer(cluster.bootstrap) as producer:
        for value in values:
            producer.send(topic, value)


def values(cluster: LiveCluster, topic: str) -> list[bytes | None]:
    with Consumer(cluster.bootstrap, topic, isolation_level="read_uncommitted") as consumer:
        return [record.value for record in consumer.read_to_end()]


@pytest.mark.extended
@pytest.mark.parametrize("side", ["source", "target"])
def test_a_topic_that_is_created_again_stops_the_copy_before_records_mix(
    cluster: LiveCluster, target: LiveCluster, topic: str, side: str
) -> None:
    """Complaint: a topic that is deleted and created again gives mixed records (kafka#23091)."""
    with Admin(target.bootstrap) as admin:
        admin.create_topic(topic, 1, 1)
    write(cluster, topic, b"old")
    with copy_of(topic, cluster, target, follows=True) as copy:
        copy_until(copy, lambda: copy.is_caught_up)
        with Admin((cluster if side == "source" else target).bootstrap) as admin:
            admin.delete_topics(topic)
            admin.create_topic(topic, 1)
        write(cluster, topic, b"new", b"newer")
        copy_until(copy, lambda: copy.failed_partitions)
        assert (
            copy.failed_partitions[0].text
            == f"the topic was deleted in the {side}, and created again"
        )
    with copy_of(topic, cluster, target, follows=False) as copy:
        assert len(copy.find_foreign_records()) == (side == "source")
        copy_until(copy, lambda: copy.is_caught_up)
    assert values(target, topic) == ([b"old"] if side == "source" else [b"old", b"new", b"newer"])


def test_the_copy_ends_before_an_open_transaction_and_says_so(
    cluster: LiveCluster, target: LiveCluster, topic: str
) -> None:
    with Admin(target.bootstrap) as admin:
        admin.create_topic(topic, 1, 1)
    write(cluster, topic, b"before")
    with Producer(cluster.bootstrap, transactional_id=topic) as producer, producer.transaction():
        producer.send(topic, b"open")
        producer.flush()
        with copy_of(topic, cluster, target, follows=False) as copy:
            copy_until(copy, lambda: copy.is_caught_up)
            assert (list(copy.open_transactions.values()), copy.blocked_by_transaction) == ([1], {})
    assert values(target, topic) == [b"before"]


@pytest.mark.extended
def test_requests_shrink_for_a_target_that_closes_the_connection_above_a_size(
    cluster: LiveCluster, own_cluster: Callable[..., LiveCluster], topic: str
) -> None:
    """Event Hubs does that above this size."""
    options = {"socket.request.max.bytes": "1046528", "offsets.topic.num.partitions": "1"}
    target = own_cluster("copy-small-requests", brokers=1, options=options)
    wide = cluster.topic(f"{topic}-wide", num_partitions=4)
    target.topic(wide, num_partitions=4)
    expected_values = [b"%d" % number + bytes(1000) for number in range(6000)]
    with Producer(cluster.bootstrap) as producer:
        for number, value in enumerate(expected_values):
            producer.send(wide, value, partition=number % 4)
    with copy_of(wide, cluster, target, follows=False) as copy:
        copy_until(copy, lambda: copy.is_caught_up)
        copy.finish()
        assert (copy.failed_partitions, copy.compare()) == ([], [])
    assert sorted(values(target, wide)) == sorted(expected_values)


@pytest.mark.long
def test_two_copies_at_once_go_on_when_brokers_are_killed(
    cluster: LiveCluster, target: LiveCluster, topic: str
) -> None:
    with Admin(target.bootstrap) as admin:
        admin.create_topic(topic, 1, 1)
    expected_values = [b"%d" % number + bytes(20_000) for number in range(3000)]
    write(cluster, topic, *expected_values)
    with (
        copy_of(topic, cluster, target, follows=False) as copy_run,
        copy_of(topic, cluster, target, follows=False) as other,
    ):
        kills = [(cluster, 1), (target, 1), (cluster, 2), (target, 1), (cluster, 3)]
        for number, (victim, broker) in enumerate(kills, 1):
            while (
                max(copy_run.copy_for(0).offsets_done, other.copy_for(0).offsets_done)
                < 400 * number
            ):
                assert not copy_run.failed_partitions and not other.failed_partitions
            victim.control.run_command(control.Kill([broker]))
            copy_run.copy_for(20)
            victim.control.run_command(control.Start([broker]))
        for copy in (copy_run, other):
            while not copy.is_caught_up:
                copy.copy_for(20)
            copy.finish()
            assert (copy.failed_partitions, copy.compare()) == ([], [])
    assert values(target, topic) == expected_values


@pytest.mark.long
def test_a_target_that_refuses_records_for_a_while_is_named_and_the_copy_goes_on(
    cluster: LiveCluster, target: LiveCluster, topic: str, caplog: pytest.LogCaptureFixture
) -> None:
    with Admin(target.bootstrap) as admin:
        admin.create_topic(topic, 1, 1)
    write(target, topic, b"one")
    with Admin(cluster.bootstrap) as admin, copy_of(topic, target, cluster, follows=True) as copy:
        admin.alter_configs(topic, {"min.insync.replicas": "3"})
        cluster.control.run_command(control.Kill([3]))
        copy_until(copy, lambda: "still waiting for the target" in caplog.text)
        cluster.control.run_command(control.Start([3]))
        copy_until(copy, lambda: copy.is_caught_up)
        assert not copy.failed_partitions
    assert values(cluster, topic) == [b"one"]
