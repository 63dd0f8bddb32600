"""`kcluster transaction abort --hanging` ends all hanging transactions, and no others."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.client import Admin, Producer
from kcluster.cluster.operations.abort_hanging import abort_hanging, find_hanging
from kcluster.errors import EXIT_USAGE, ApiError, UsageError
from tests.support.commands import kcluster
from tests.support.live.clusters import LiveCluster
from tests.support.live.hanging import write_hanging_transaction

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]

ABORT = ("transaction", "abort", "--hanging")
CONFIRMED = (*ABORT, "--confirm", "hanging")

OwnCluster = Callable[..., LiveCluster]


def test_the_step_of_status_ends_dozens_and_spares_a_live_one(own_cluster: OwnCluster) -> None:
    cluster = own_cluster("dozens", brokers=1)
    topic = cluster.topic(num_partitions=12, replication_factor=1)
    for index in range(36):
        write_hanging_transaction(cluster, TopicPartition(topic, index % 12))
    with (
        Admin(cluster.bootstrap) as admin,
        Producer(cluster.bootstrap, transactional_id="live") as producer,
        producer.transaction(),
    ):
        producer.wait(producer.send(topic, b"live", partition=0))
        for words in (ABORT, (*ABORT, "--confirm", "yes"), (*CONFIRMED, "live")):
            assert kcluster(*words, "-c", cluster.name).returncode != 0
        assert len(admin.open_transactions()) == 37

        status = kcluster("status", "-c", cluster.name).stdout
        [step] = re.findall(r"kcluster (transaction abort .*)", status)
        result = kcluster(*shlex.split(step))
        assert result.returncode == 0, result.stderr
        assert (result.stdout + result.stderr).count(" is aborted") == 36
        [left] = admin.open_transactions()
        assert left.transaction is not None and left.transaction.state == "Ongoing"
    assert kcluster("status", "-c", cluster.name).returncode == 0
    assert kcluster(*ABORT, "-b", cluster.bootstrap).returncode == 0


def test_only_listed_transactions_that_still_hang_are_aborted(own_cluster: OwnCluster) -> None:
    cluster = own_cluster("changed", brokers=1)
    tp = TopicPartition(cluster.topic(replication_factor=1), 0)
    with Admin(cluster.bootstrap) as admin:
        write_hanging_transaction(cluster, tp)
        listed = find_hanging(admin)
        admin.abort_transaction(tp, 0)
        write_hanging_transaction(cluster, tp)
        with pytest.raises(UsageError, match="still has 1 hanging transaction"):
            abort_hanging(admin, listed, "", lambda txn: pytest.fail(f"{txn} was aborted"))


def test_a_partition_without_a_leader_prevents_success(own_cluster: OwnCluster) -> None:
    cluster = own_cluster("offline", brokers=2)
    topic = cluster.topic(num_partitions=2, replication_factor=1)
    for index in range(2):
        write_hanging_transaction(cluster, TopicPartition(topic, index))
    cluster.stop(cluster.leader(topic, 1))
    result = kcluster(*CONFIRMED, "-c", cluster.name)
    assert f"of {topic}-0 is aborted" in result.stdout + result.stderr
    assert result.returncode == 1 and "transactions may still hang in 1 partition" in result.stderr


def test_nothing_is_aborted_while_a_coordinator_is_down(own_cluster: OwnCluster) -> None:
    options = {"transaction.state.log.replication.factor": "1"}
    cluster = own_cluster("unknown", brokers=2, options=options)
    tp = TopicPartition(cluster.topic(num_partitions=1, replication_factor=1), 0)
    write_hanging_transaction(cluster, tp)
    [other] = {1, 2} - {cluster.leader(*tp)}
    with Admin(cluster=cluster.name) as admin:
        admin.fence_producer("creates-the-internal-topic")
        listed = find_hanging(admin)
    cluster.stop(other)
    with Admin(cluster=cluster.name, timeout_ms=1_000) as admin:
        with pytest.raises(ApiError):
            find_hanging(admin)
        with pytest.raises(UsageError, match="1 transaction may still hang"):
            abort_hanging(admin, listed, "")
    cluster.start(other)
    with Admin(cluster=cluster.name) as admin:
        assert find_hanging(admin) == listed


def test_only_the_owner_may_abort_all_on_a_cluster_with_acls(own_cluster: OwnCluster) -> None:
    cluster = own_cluster("guarded", brokers=1, has_acls=True)
    refused = kcluster(*CONFIRMED, "-b", cluster.bootstrap)
    assert refused.returncode == 1 and "the cluster has ACLs" in refused.stderr
    assert kcluster(*CONFIRMED, "-c", cluster.name).returncode == 0


@pytest.mark.parametrize("words", [(), ("--offset", "0"), ("--hanging", "--offset", "0")])
def test_abort_needs_either_a_name_or_hanging(cluster: LiveCluster, words: tuple[str, ...]) -> None:
    assert kcluster("transaction", "abort", *words, "-c", cluster.name).returncode == EXIT_USAGE
