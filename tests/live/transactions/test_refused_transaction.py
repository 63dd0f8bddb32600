"""A client whose transaction TXN-15 refuses learns of it, and its next attempt commits."""

from __future__ import annotations

import contextlib
from functools import partial

import pytest

from kcluster import Cluster
from tests.support.live.transaction_steps import (
    AioKafka,
    Confluent,
    FranzGo,
    Java,
    KafkaPython,
    case,
)
from tests.support.power_loss_sweep import Refused
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.usefixtures("live_home"), pytest.mark.timeout(180)]

CONFIG = {
    "offsets.topic.num.partitions": "1",
    "offsets.topic.replication.factor": "1",
    "group.initial.rebalance.delay.ms": "0",
    "broker.session.timeout.ms": "3000",
    "broker.heartbeat.interval.ms": "500",
}


def high_watermark_and_leader(cluster, topic):
    partition = cluster.status().partition(topic, 0)
    return partition.leader_replica.high_watermark, partition.leader


def committed_values(topic):
    return [record.value for record in topic.records(count=1, isolation_level="read_committed")]


@pytest.mark.parametrize("release", [None, "3.9", "3.6"], ids=["version 2", "3.9", "3.6"])
@pytest.mark.parametrize(
    ("client_class", "step", "recovery"),
    [
        case(Confluent, "send", "abort"),
        case(Confluent, "offset", "abort"),
        case(KafkaPython, "send", "start"),
        case(KafkaPython, "offset", "abort"),
        case(Java, "send", "abort"),
        case(Java, "offset", "abort"),
        # These two ask for the commit after a failed send, unless the program checks the result.
        case(AioKafka, "write", "start"),
        case(AioKafka, "send", "start"),
        case(AioKafka, "offset", "start"),
        case(FranzGo, "write", "abort"),
        case(FranzGo, "send", "abort"),
    ],
)
def test_the_attempt_after_the_refused_one_commits(client_class, step, recovery, release, tmp_path):
    """The only replica of a partition loses its power while a transaction is open in it.

    `recovery` is what `docs/reference/guarantees.md` says of the client: an abort is enough, or the
    program has to start a new producer."""
    if (client_class, step, release) == (FranzGo, "send", "3.6"):
        recovery = "start"  # Its commit gets INVALID_TXN_STATE in place of TRANSACTION_ABORTABLE.
    topic = "__consumer_offsets" if step == "offset" else "orders"
    checked_step = "write" if step == "send" else step
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster(3, config=CONFIG, like_kafka=release))
        orders = cluster.topic("orders", num_partitions=1, replication_factor=1)
        copies = cluster.topic("copies", num_partitions=1, replication_factor=3)
        run = partial(client_class(cluster.bootstrap, stack, tmp_path).run, 0)
        run("start")
        run("begin")
        run(checked_step, "1")
        wait_until(lambda: high_watermark_and_leader(cluster, topic)[0], "the open transaction")
        _, leader = high_watermark_and_leader(cluster, topic)
        cluster.stop(leader)  # This syncs the log, so the power loss takes no record.
        cluster.start(leader)
        cluster.wait_for_isr()
        cluster.kill(leader, power_loss=True, wait="recovered")

        run("copy", "2")
        with pytest.raises(Refused):
            run(step, "2")
            run("commit")

        def try_again(first_step):
            run(first_step)
            run("begin")
            run(checked_step, "3")
            run("copy", "3")
            run("commit")

        if recovery == "start":
            with pytest.raises(Refused):
                try_again("abort")
        try_again(recovery)

        assert committed_values(copies) == [b"3"]
        if step == "offset":
            with cluster.admin() as admin:
                wait_until(lambda: [*admin.committed("billing").values()] == [3], "the offset")
        else:
            assert committed_values(orders) == [b"3"]
