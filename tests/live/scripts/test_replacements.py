"""Runs the hint of each row of `MISSING_SCRIPTS` as it is printed, and checks what it has done."""

from __future__ import annotations

import json
import re
import shlex
import signal
import socket
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from kcluster.cli.scripts.catalog import MISSING_SCRIPTS
from kcluster.cli.scripts.replacements import find_replacement
from tests.support import commands
from tests.support.live.clusters import LiveCluster
from tests.support.waiting import wait_until

pytestmark = pytest.mark.live

TO = "--bootstrap-server ADDRESS"
TOOL = "kafka-run-class org.apache.kafka.tools"
RECORDS = "one\ntwo\nthree\n"
SCHEMA = '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]}'


def kcluster(line: str) -> str:
    result = commands.kcluster(*shlex.split(line))
    assert result.returncode == 0, result.stderr
    return result.stdout


class User:
    """Types a line of Kafka's, and then the hint that it gets."""

    def __init__(self, row: str, request: pytest.FixtureRequest) -> None:
        self.row = row
        self.fixture = request.getfixturevalue
        self.address = ""

    def shared_cluster(self) -> LiveCluster:
        """Return a cluster that is not the default one, and has RECORDS in the topic `orders`."""
        cluster = self.fixture("cluster")
        self.address = cluster.bootstrap
        cluster.topic("orders")
        Path("records").write_text(RECORDS)
        kcluster(f"produce orders --file records -b {self.address}")
        return cluster

    def registry(self) -> str:
        """Start the default cluster with a schema registry, and return the options for both."""
        self.fixture("own_home")
        self.address = kcluster("up -d -q --any-port --brokers 1 --schema-registry").strip()
        Path("an order.avsc").write_text(SCHEMA)
        url = re.search("SCHEMA_REGISTRY_URL=(.*)", kcluster("env --shell bash"))[1]
        return f"{TO} --topic orders --property schema.registry.url={url}"

    def records(self) -> str:
        return kcluster(f"consume orders --from start -e -b {self.address}")

    def hint(self, line: str) -> str:
        name, *words = shlex.split(line.replace("ADDRESS", self.address))
        rows = {row: (row, command) for row, (_, command) in MISSING_SCRIPTS.items()}
        assert find_replacement(name, words, rows)[0] == self.row
        result = commands.kcluster(f"bin/{name}.sh", *words)
        assert result.returncode == 2
        return result.stderr.splitlines()[-1].removeprefix("try: ")

    def follow(self, line: str, stdin: str = "") -> str:
        """Run the hint for a line, and return its output."""
        command = ["bash", "-o", "pipefail", "-c", self.hint(line)]
        result = subprocess.run(
            command, input=stdin, capture_output=True, text=True, timeout=60, check=False
        )
        assert result.returncode == 0, result.stderr
        return result.stdout

    @contextmanager
    def following(self, line: str) -> Iterator[Path]:
        """Run a hint until Ctrl-C at the end of the block. Yield the file with its output."""
        file = Path("output")
        command = ["bash", "-c", f"exec {self.hint(line)}"]
        with file.open("w") as output, subprocess.Popen(command, stdout=output) as process:
            try:
                yield file
                assert process.poll() is None
            finally:
                process.send_signal(signal.SIGINT)
                try:
                    process.wait(60)
                finally:
                    process.kill()


@pytest.fixture
def own_home(live_home, tmp_path, monkeypatch) -> Iterator[None]:
    """A home in which the default cluster does not exist yet."""
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "home"))
    yield
    commands.kcluster("down", "--force")


EFFECTS: dict[str, Callable[[User], None]] = {}


def effect(row: str, *arguments: object):
    """Declare that the function, called with a User and these arguments, checks the row."""

    def register(check):
        EFFECTS[row] = lambda user: check(user, *arguments)
        return check

    return register


@effect("kafka-server-start", "kafka-server-start config/server.properties")
@effect("kafka-storage", "kafka-storage format -t ID -c config/server.properties")
@effect("zookeeper-server-start", "zookeeper-server-start config/zookeeper.properties")
def starts_a_cluster(user: User, line: str) -> None:
    user.fixture("own_home")
    skip_unless_kafkas_ports_are_free()
    user.follow(line)
    kcluster("kafka-topics --create --topic a --bootstrap-server localhost:9092")
    assert kcluster("kafka-topics --list --bootstrap-server localhost:9092") == "a\n"


def skip_unless_kafkas_ports_are_free() -> None:
    for port in (9092, 9093, 9094):
        try:
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            pytest.skip(f"another program has the port {port}")


@effect("schema-registry-start")
def adds_a_registry_and_keeps_the_records(user: User) -> None:
    user.fixture("own_home")
    # Another test could take a port of --any-port while the cluster is down.
    skip_unless_kafkas_ports_are_free()
    user.address = kcluster("up -d -q --port 9092 --brokers 1").strip()
    kcluster("produce orders kept")
    user.follow("schema-registry-start etc/schema-registry.properties")
    kcluster("schema ls")
    assert user.records() == "kept\n"


@effect("kafka-server-stop only")
def stops_the_cluster(user: User) -> None:
    user.fixture("own_home")
    kcluster("up -d --any-port --brokers 1")
    user.follow("kafka-server-stop")
    assert commands.kcluster("status").returncode == 3


def state_of(cluster: LiveCluster) -> object:
    partitions = [each for each in cluster.status().partitions if each.topic == "orders"]
    return (
        [(process.id, process.state) for process in cluster.states()],
        [(each.leader, [replica.broker for replica in each.replicas]) for each in partitions],
        kcluster(f"consume orders --from start -e -c {cluster.name}"),
    )


@effect("kafka-server-stop", "kafka-server-stop --node-id=2", r"(?m)^2 +running")
@effect("zookeeper-server-stop", "zookeeper-server-stop", r"live +running")
@effect("zookeeper-shell", "zookeeper-shell localhost:2181 ls /brokers/ids", r"(?m)^3 +running")
def shows_the_default_cluster(user: User, line: str, pattern: str) -> None:
    user.fixture("monkeypatch").setenv("KCLUSTER_CLUSTER", user.fixture("cluster").name)
    shows_and_changes_nothing(user, line, pattern)


@effect(
    "kafka-delete-records",
    f"kafka-delete-records {TO} --offset-json-file plan.json",
    r"orders +1 +3 .* 3 ",
)
@effect(
    "kafka-leader-election",
    f"kafka-leader-election {TO} --election-type preferred --topic orders --partition 0",
    r"LEADER.*\norders-0 +\d",
)
@effect("kafka-log-dirs", f"kafka-log-dirs {TO} --describe", r"orders-0 .*( +[LF] \d+B){3}")
@effect("kafka-metadata-quorum", f"kafka-metadata-quorum {TO} describe --status", "controller 0")
@effect(
    "kafka-reassign-partitions with --execute",
    f"kafka-reassign-partitions {TO} --reassignment-json-file plan.json --execute",
    r"orders-0 +\d,\d,\d +2 ",
)
@effect(
    "kafka-consumer-perf-test",
    f"kafka-consumer-perf-test {TO} --topic orders --messages 3",
    r"^ *3\n$",
)
@effect(
    "kafka-run-class with BrokerApiVersionsCommand",
    f"{TOOL}.BrokerApiVersionsCommand {TO}",
    r"Produce\(0\)",
)
@effect(
    "kafka-run-class with ConfigCommand",
    f"{TOOL}.ConfigCommand {TO} --alter --topic orders --add-config retention.ms=1",
    "configs for topic orders are:\n(?!.*retention)",
)
@effect(
    "kafka-run-class with GetOffsetShell",
    "kafka-run-class kafka.tools.GetOffsetShell --broker-list ADDRESS --topic orders",
    "^orders:0:3\n$",
)
@effect(
    "kafka-run-class with TopicCommand --describe",
    f"{TOOL}.TopicCommand {TO} --describe --topic orders",
    "Topic: orders\t.*PartitionCount: 1",
)
@effect(
    "kafka-run-class with TopicCommand",
    f"{TOOL}.TopicCommand {TO} --delete --topic orders",
    "(?m)^orders$",
)
@effect("kafka-run-class", "kafka-run-class com.example.Main", "Everyday commands")
def shows_and_changes_nothing(user: User, line: str, pattern: str) -> None:
    cluster = user.shared_cluster()
    partition = {"topic": "orders", "partition": 0, "replicas": [2], "offset": 2}
    Path("plan.json").write_text(json.dumps({"version": 1, "partitions": [partition]}))
    before = state_of(cluster)
    output = user.follow(line)
    assert re.search(pattern, output), output
    assert state_of(cluster) == before


@effect("kafka-cluster")
def shows_the_id_of_the_cluster(user: User) -> None:
    cluster = user.shared_cluster()
    assert f'"{cluster.status().cluster_id}"' in user.follow(f"kafka-cluster cluster-id {TO}")


@effect("kafka-dump-log")
def prints_the_records_of_each_file(user: User) -> None:
    files = sorted(user.shared_cluster().directory.glob("broker-*/orders-0/*.log"))
    output = user.follow(f"kafka-dump-log --print-data-log --files {files[0]},{files[1]}")
    assert output.count("three") == 2


@effect("kafka-acls")
def lists_acls_as_the_user_of_the_file(user: User) -> None:
    cluster = user.fixture("own_cluster")(
        "hinted-acls", brokers=1, has_acls=True, mechanisms=("SCRAM-SHA-512",)
    )
    user.address = cluster.bootstrap
    Path("my client").write_text(kcluster(f"env -c {cluster.name} --for java"))
    for name, topic in (("alice", "orders"), ("bob", "other")):
        kcluster(f"acl add -c {cluster.name} --allow-principal User:{name} --topic {topic}")
    options = "--remove --allow-principal User:alice --topic orders --command-config 'my client'"
    output = user.follow(f"kafka-acls {TO} {options}")
    assert ("alice" in output, "bob" in output) == (True, False)
    assert "alice" in kcluster(f"acl ls -c {cluster.name}")


@effect("kafka-leader-election only --election-type preferred --all-topic-partitions")
def elects_the_preferred_leader(user: User) -> None:
    cluster = user.shared_cluster()
    preferred = cluster.leader("orders")
    cluster.stop(preferred)
    cluster.heal()
    assert cluster.leader("orders") != preferred
    user.follow(f"kafka-leader-election {TO} --election-type preferred --all-topic-partitions")
    cluster.wait(lambda _: cluster.leader("orders") == preferred, "the preferred replica leads")


@effect("kafka-reassign-partitions with --generate")
def plans_a_balance(user: User) -> None:
    cluster = user.shared_cluster()
    creation = "kafka-topics --create --topic a --replica-assignment 1,1,1"
    kcluster(f"{creation} --bootstrap-server {user.address}")
    options = "--generate --broker-list 1,2,3 --topics-to-move-json-file topics.json"
    assert re.search(r"a-\d +1 +[23]", user.follow(f"kafka-reassign-partitions {TO} {options}"))
    assert [cluster.leader("a", partition) for partition in range(3)] == [1, 1, 1]


@effect("kafka-reassign-partitions")
def lists_a_reassignment_without_cancelling_it(user: User) -> None:
    cluster = user.shared_cluster()
    kcluster(f"reassign -c {cluster.name} orders --to 1 -r 1 --wait")
    cluster.stop(2)
    kcluster(f"reassign -c {cluster.name} orders --to 2")
    user.address = user.address.partition(",")[0]
    assert "orders-0" in user.follow(f"kafka-reassign-partitions {TO} --cancel")
    assert "orders-0" in kcluster(f"reassign -c {cluster.name} --status")


@effect("kafka-share-groups", f"kafka-share-groups {TO} --delete --group readers", "--share")
@effect("kafka-streams-groups", f"kafka-streams-groups {TO} --list", "-g")
@effect(
    "kafka-run-class with ConsumerGroupCommand",
    f"{TOOL}.consumer.group.ConsumerGroupCommand {TO} --delete --group readers",
    "-g",
)
def lists_the_groups(user: User, line: str, joining: str) -> None:
    user.shared_cluster()
    kcluster(f"consume orders {joining} readers --from start -n 1 -b {user.address}")
    assert "readers" in user.follow(line)
    assert "readers" in kcluster(f"group ls -b {user.address}")


@effect("kafka-transactions")
def lists_the_transactions(user: User) -> None:
    user.shared_cluster()
    kcluster(f"produce orders four --transaction transfer -b {user.address}")
    assert "transfer" in user.follow(f"kafka-transactions {TO} list")


@effect("kafka-verifiable-consumer", "kafka-verifiable-consumer --group-id g", '"value":"three"')
@effect(
    "kafka-run-class with ConsoleConsumer --from-beginning",
    f"{TOOL}.consumer.ConsoleConsumer --from-beginning",
    RECORDS,
)
def reads_the_old_records(user: User, line: str, text: str) -> None:
    user.shared_cluster()
    with user.following(f"{line} {TO} --topic orders") as output:
        wait_until(lambda: text in output.read_text(), "the records are printed")


@effect("kafka-console-share-consumer only", "kafka-console-share-consumer", True)
@effect("kafka-console-share-consumer", "kafka-console-share-consumer --group g --reject", False)
@effect("kafka-run-class with ConsoleConsumer", f"{TOOL}.consumer.ConsoleConsumer", False)
def reads_only_new_records(user: User, line: str, joins: bool) -> None:
    user.shared_cluster()
    with user.following(f"{line} {TO} --topic orders") as output:
        assert produce_until_printed(user, output, f"new -b {user.address}") == {"new"}
    groups = kcluster(f"group ls -b {user.address}")
    assert bool(re.search(r"\bshare\b", groups)) == joins
    assert ("console-share-consumer" in groups) == joins


def produce_until_printed(user: User, output: Path, arguments: str) -> set[str]:
    """Return the lines of a consumer that does not tell when it has found the end of the log."""

    def is_printed() -> bool:
        kcluster(f"produce orders {arguments}")
        return output.read_text().endswith("\n")

    wait_until(is_printed, "a record is printed")
    return set(output.read_text().splitlines())


@effect("kafka-verifiable-producer", f"kafka-verifiable-producer {TO} --max-messages 5", "0\n")
@effect("kafka-run-class with ConsoleProducer", f"{TOOL}.ConsoleProducer {TO}", "typed\n")
@effect(
    "kafka-run-class with ProducerPerformance",
    f"{TOOL}.ProducerPerformance --num-records 5 --producer-props bootstrap.servers=ADDRESS",
    ".{100}\n",
)
def writes_one_record(user: User, line: str, pattern: str) -> None:
    user.shared_cluster()
    user.follow(f"{line} --topic orders", stdin="typed\n")
    assert re.fullmatch(RECORDS + pattern, user.records())


@effect("kafka-verifiable-producer only")
def writes_until_it_is_interrupted(user: User) -> None:
    user.shared_cluster()
    offsets = f"kafka-get-offsets --topic orders --bootstrap-server {user.address}"
    with user.following(f"kafka-verifiable-producer {TO} --topic orders") as output:
        wait_until(lambda: int(kcluster(offsets).split(":")[2]) > 100, "records are written")
    assert "lost" in output.read_text()


@effect("kafka-avro-console-producer with value.schema.file", "value.schema.file='an order.avsc'")
@effect("kafka-avro-console-producer", f"value.schema='{SCHEMA}'")
def writes_avro(user: User, schema: str) -> None:
    options = user.registry()
    if "file" not in schema:
        kcluster("schema register 'an order.avsc' --subject orders-value")
    user.follow(f"kafka-avro-console-producer {options} --property {schema}", stdin='{"id": 7}\n')
    # Confluent's format has a zero and the schema's id. Avro writes 7 as 14.
    assert user.records() == "\0\0\0\0\1\x0e\n"


@effect("kafka-avro-console-consumer with --from-beginning", "--from-beginning", '{"id":7}')
@effect("kafka-avro-console-consumer", "", '{"id":8}')
def reads_avro(user: User, option: str, first: str) -> None:
    options = user.registry()
    kcluster("""produce orders '{"id": 7}' --schema 'an order.avsc'""")
    with user.following(f"kafka-avro-console-consumer {options} {option}") as output:
        produce_until_printed(user, output, """'{"id": 8}' --schema orders-value""")
    assert output.read_text().splitlines()[0] == first


def test_each_row_has_an_effect_and_each_effect_a_row() -> None:
    assert EFFECTS.keys() == MISSING_SCRIPTS.keys()


@pytest.mark.extended
@pytest.mark.parametrize("row", MISSING_SCRIPTS)
def test_the_hint_does_what_the_line_has_meant(row, request, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    EFFECTS[row](User(row, request))
