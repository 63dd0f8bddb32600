"""Real clients write transactions after all brokers have lost power (TXN-7, TXN-8)."""

from __future__ import annotations

import contextlib
import json
import re
import shlex
import subprocess
import time
from functools import partial
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from tests.compat.java import tools
from tests.support.commands import kcluster
from tests.support.live.command_line import ok
from tests.support.live.stock_clients import TIMEOUT_S
from tests.support.power_loss_sweep import Refused, Sweep, committed_values

pytestmark = [pytest.mark.live, pytest.mark.timeout(600)]

IDS = 36
CLUSTER = ("-c", "power-loss")


class ConfluentProducer:
    def __init__(self, bootstrap, id):
        self.partition = id
        settings = {"bootstrap.servers": bootstrap, "transactional.id": str(id), "log_level": 0}
        self.producer = Producer(settings)
        self.producer.list_topics("orders", TIMEOUT_S)
        self.producer.init_transactions(TIMEOUT_S)

    def write(self, value):
        try:
            self.producer.begin_transaction()
            self.producer.produce("orders", value, partition=self.partition)
            self.producer.flush(TIMEOUT_S)
        except KafkaException as error:
            raise Refused from error

    def end(self, *, commits):
        end = self.producer.commit_transaction if commits else self.producer.abort_transaction
        try:
            end(TIMEOUT_S)
        except KafkaException as error:
            raise Refused from error


class JavaProducer:
    def __init__(self, process, id):
        self.process = process
        self.id = id
        self._run("start")

    def write(self, value):
        self._run(f"write {value}")

    def end(self, *, commits):
        self._run("commit" if commits else "abort")

    def _run(self, step):
        print(self.id, step, file=self.process.stdin, flush=True)
        result = self.process.stdout.readline()
        assert result, "the program has exited"
        if result != "ok\n":
            raise Refused(result)


@pytest.fixture
def bootstrap(live_home):
    yield ok(
        "up", "-d", "-q", "--any-port", "--fresh", "--topic", f"orders:{IDS}", *CLUSTER
    ).strip()
    ok("down", *CLUSTER)


@pytest.fixture(
    params=[
        pytest.param("confluent-kafka", marks=pytest.mark.long),
        pytest.param("java", marks=pytest.mark.java),
    ]
)
def sweep(request, bootstrap, tmp_path):
    with contextlib.ExitStack() as stack:
        start_producer = partial(ConfluentProducer, bootstrap)
        if request.param == "java":
            source = Path(tools.__file__).with_name("TransactionSteps.java")
            command = tools.java(source.stem, bootstrap, classes=tools.compiled(source, tmp_path))
            pipe = subprocess.PIPE
            process = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True)
            stack.enter_context(process)
            stack.callback(process.kill)
            start_producer = partial(JavaProducer, process)
        sweep = Sweep(start_producer, ids=IDS, seed=request.node.name)
        stack.callback(sweep.producers.clear)
        yield sweep


def committed_before_the_later_transactions():
    directory = Path(json.loads(kcluster("status", "-o", "json", *CLUSTER).stdout)["directory"])
    values = set()
    for partition in directory.glob("broker-1/orders-*"):
        log = b"".join(segment.read_bytes() for segment in sorted(partition.glob("*.log")))
        values.update(committed_values(log.partition(b"later")[0]))
    return values


def read_and_follow_the_steps(bootstrap, last_values):
    """Read each partition up to its last value. While the consumer is blocked, run the commands
    that `status` prints."""
    read = {id: [] for id in last_values}
    deadline = time.monotonic() + 4 * TIMEOUT_S
    settings = {"bootstrap.servers": bootstrap, "group.id": "reader", "enable.auto.commit": False}
    with contextlib.closing(
        Consumer({**settings, "isolation.level": "read_committed"})
    ) as consumer:
        consumer.assign([TopicPartition("orders", id, 0) for id in read])
        while any(last not in read[id] for id, last in last_values.items()):
            if (record := consumer.poll(1)) is not None:
                assert record.error() is None
                read[record.partition()].append(record.value().decode())
                continue
            status = kcluster("status", *CLUSTER).stdout
            assert time.monotonic() < deadline, status
            for step in dict.fromkeys(re.findall(r"kcluster (transaction abort .*)", status)):
                print(step)
                ok(*shlex.split(step))
    return read


@pytest.mark.parametrize(
    "commands",
    [
        pytest.param([], id="nothing"),
        pytest.param(["restart-broker --all"], id="leader changes"),
        pytest.param(["down", "up -d"], id="down and up"),
    ],
)
def test_a_later_transaction_commits_its_own_records_and_no_others(sweep, bootstrap, commands):
    sweep.write_before_the_fault()
    for command in ("kill-broker --all --power-loss", "start-broker --all", *commands):
        ok(*command.split(), *CLUSTER)
    assert sweep.write_after_the_recovery() == (IDS // 2, 0)
    last_values = {id: values[-1] for id, values in sweep.committed.items()}
    read = read_and_follow_the_steps(bootstrap, last_values)
    sweep.check(read, already_committed=committed_before_the_later_transactions())
    ok("status", "--wait-healthy", *CLUSTER)
