"""Real clients write transactions after a power loss (TXN-7, TXN-8, TXN-15)."""

from __future__ import annotations

import contextlib
import json
import re
import shlex
import time
from functools import partial
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.support.commands import kcluster
from tests.support.live.command_line import ok
from tests.support.live.stock_clients import TIMEOUT_S
from tests.support.live.transaction_steps import AioKafka, Confluent, FranzGo, Java, case
from tests.support.power_loss_sweep import Refused, Sweep, committed_values

pytestmark = [pytest.mark.live, pytest.mark.timeout(600)]

IDS = 36
CLUSTER = ("-c", "power-loss")


class Producer:
    """A producer of the sweep. After an error it aborts, and starts anew if that fails."""

    def __init__(self, client, id, *, checks_sends):
        self._client = client
        self._id = id
        self._checks_sends = checks_sends
        self._was_refused = False
        self._run("start")

    def write(self, value):
        if self._was_refused:
            self._recover()
        self._run("begin")
        if self._checks_sends:
            self._run("write", value)
            return
        # franz-go asks for a commit only if one of the writes has succeeded. Earlier transactions
        # write no copy, so that none of them hangs in that topic.
        if value.startswith("later"):
            self._run("copy", value)
        self._run("send", value)

    def end(self, *, commits):
        self._run("commit" if commits else "abort")

    def _recover(self):
        try:
            self._run("abort")
        except Refused:
            self._run("start")
        self._was_refused = False

    def _run(self, step, value=""):
        try:
            self._client.run(self._id, step, value)
        except Refused as refusal:
            print(self._id, step, value, repr(refusal))
            self._was_refused = True
            raise


@pytest.fixture
def bootstrap(live_home):
    yield ok("up", "-d", "-q", "--any-port", "--fresh", "--topic", "copies:1", *CLUSTER).strip()
    ok("down", *CLUSTER)


@pytest.fixture(params=[case(Confluent), case(AioKafka), case(Java), case(FranzGo)])
def client(request, bootstrap, tmp_path):
    with contextlib.ExitStack() as stack:
        yield request.param(bootstrap, stack, tmp_path)


def create_orders(bootstrap, **replicas):
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic("orders", IDS, **replicas)])["orders"].result(TIMEOUT_S)
    ok("status", "--wait-healthy", *CLUSTER)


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


def check(sweep, bootstrap):
    last_values = {id: values[-1] for id, values in sweep.committed.items()}
    read = read_and_follow_the_steps(bootstrap, last_values)
    sweep.check(read, already_committed=committed_before_the_later_transactions())
    ok("status", "--wait-healthy", *CLUSTER)


@pytest.mark.parametrize(
    ("commands", "checks_sends"),
    [
        pytest.param([], True, id="nothing"),
        pytest.param([], False, id="ignored sends"),
        pytest.param(["restart-broker --all"], True, id="leader changes"),
        pytest.param(["down", "up -d"], True, id="down and up"),
    ],
)
def test_a_later_transaction_commits_its_own_records_and_no_others(
    client, bootstrap, commands, checks_sends, request
):
    create_orders(bootstrap, replication_factor=3)
    start_producer = partial(Producer, client, checks_sends=checks_sends)
    sweep = Sweep(start_producer, ids=IDS, seed=request.node.name)
    sweep.write_before_the_fault()
    for command in ("kill-broker --all --power-loss", "start-broker --all", *commands):
        ok(*command.split(), *CLUSTER)
    assert sweep.write_after_the_recovery() == (IDS // 2, 0)
    check(sweep, bootstrap)


def test_a_program_that_ignores_its_sends_commits_no_aborted_record(client, bootstrap, request):
    """Only `orders` loses records. The producers keep their ids, so TXN-15 refuses their writes
    where an abort marker is lost."""
    create_orders(bootstrap, replica_assignment=[[1]] * IDS)
    sweep = Sweep(partial(Producer, client, checks_sends=False), ids=IDS, seed=request.node.name)
    sweep.write_before_the_fault()
    ok("kill-broker", "1", "--power-loss", *CLUSTER)
    ok("start-broker", "1", *CLUSTER)
    # An old producer whose last batch is lost gets OUT_OF_ORDER_SEQUENCE_NUMBER. TXN-15 does not
    # cover that error, and aiokafka then commits the transaction without the record.
    uses_old_producers = not isinstance(client, AioKafka)
    refusals = sweep.write_after_the_recovery(uses_old_producers=uses_old_producers)
    check(sweep, bootstrap)
    assert any(refusals), "the power loss has affected no producer"
