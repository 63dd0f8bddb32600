"""A client whose transaction TXN-15 refuses learns of it, and its next attempt commits."""

from __future__ import annotations

import contextlib
import subprocess
from pathlib import Path

import kafka
import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from kcluster import Cluster
from tests.compat.java import tools
from tests.support.live.stock_clients import TIMEOUT_S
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


class Confluent:
    def __init__(self, bootstrap, stack, directory):
        settings = {"bootstrap.servers": bootstrap, "log_level": 0}
        self._consumer = Consumer({**settings, "group.id": "billing"})
        stack.callback(self._consumer.close)
        self._producer = Producer({**settings, "transactional.id": "0"})
        self._producer.init_transactions(TIMEOUT_S)

    def run(self, step, value=None):
        try:
            if step == "more":
                self._producer.produce("orders", value)
            elif step == "offset":
                offsets = [TopicPartition("orders", 0, int(value))]
                group = self._consumer.consumer_group_metadata()
                self._producer.send_offsets_to_transaction(offsets, group, TIMEOUT_S)
            else:
                getattr(self._producer, f"{step}_transaction")()
        except KafkaException as error:
            assert error.args[0].txn_requires_abort(), error
            raise Refused(error) from error


class KafkaPython:
    def __init__(self, bootstrap, stack, directory):
        self._producer = kafka.KafkaProducer(bootstrap_servers=bootstrap, transactional_id="0")
        stack.callback(self._producer.close, 0)
        self._producer.init_transactions()

    def run(self, step, value=None):
        try:
            if step == "more":
                self._producer.send("orders", value.encode())
            elif step == "offset":
                offset = kafka.OffsetAndMetadata(int(value), "", -1)
                offsets = {kafka.TopicPartition("orders", 0): offset}
                self._producer.send_offsets_to_transaction(offsets, "billing")
            else:
                getattr(self._producer, f"{step}_transaction")()
        except kafka.errors.KafkaError as error:
            raise Refused(error) from error


class Java:
    def __init__(self, bootstrap, stack, directory):
        source = Path(tools.__file__).with_name("TransactionSteps.java")
        command = tools.java(source.stem, bootstrap, classes=tools.compiled(source, directory))
        pipe = subprocess.PIPE
        self._process = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True)
        stack.enter_context(self._process)
        stack.callback(self._process.kill)
        self.run("start")

    def run(self, step, value=""):
        print(0, step, value, file=self._process.stdin, flush=True)
        result = self._process.stdout.readline()
        assert result, "the program has exited"
        if result != "ok\n":
            raise Refused(result)


def high_watermark_and_leader(cluster, topic):
    partition = cluster.status().partition(topic, 0)
    return partition.leader_replica.high_watermark, partition.leader


@pytest.mark.parametrize("release", [None, "3.9", "3.6"], ids=["version 2", "3.9", "3.6"])
@pytest.mark.parametrize(
    ("step", "topic"),
    [("more", "orders"), ("offset", "__consumer_offsets")],
    ids=["write", "offset"],
)
@pytest.mark.parametrize(
    "client_class",
    [
        pytest.param(Confluent, marks=pytest.mark.long),
        pytest.param(KafkaPython, marks=pytest.mark.long),
        pytest.param(Java, marks=pytest.mark.java),
    ],
)
def test_the_attempt_after_the_refused_one_commits(client_class, step, topic, release, tmp_path):
    """The only replica of a partition loses its power while a transaction is open in it."""
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster(3, config=CONFIG, like_kafka=release))
        orders = cluster.topic("orders", num_partitions=1, replication_factor=1)
        client = client_class(cluster.bootstrap, stack, tmp_path)
        client.run("begin")
        client.run(step, "1")
        wait_until(lambda: high_watermark_and_leader(cluster, topic)[0], "the open transaction")
        _, leader = high_watermark_and_leader(cluster, topic)
        cluster.stop(leader)  # This syncs the log, so the power loss takes no record.
        cluster.start(leader)
        cluster.wait_for_isr()
        cluster.kill(leader, power_loss=True, wait="recovered")

        with pytest.raises(Refused):
            client.run(step, "2")
            client.run("commit")
        if (client_class, step) == (KafkaPython, "more"):
            client = client_class(cluster.bootstrap, stack, tmp_path)
        else:
            client.run("abort")
        client.run("begin")
        client.run(step, "3")
        client.run("commit")

        if step == "more":
            records = orders.records(count=1, isolation_level="read_committed")
            assert [record.value for record in records] == [b"3"]
        else:
            with cluster.admin() as admin:
                wait_until(lambda: [*admin.committed("billing").values()] == [3], "the offset")
