"""What the hint for a script that we lack takes from the user's line, and what it leaves out.

tests/live/scripts/test_replacements.py runs the hints.
"""

from __future__ import annotations

import shlex
import subprocess
import sys

import pytest

from kcluster.basics.command_hints import program_name
from kcluster.cli import main
from kcluster.cli.scripts import launchers, replacements
from kcluster.cli.scripts.catalog import MISSING_SCRIPTS, NAMES, OTHER_SCRIPTS, SCRIPTS
from kcluster.supervisor_client.cluster_file import BrokerEntry, ClusterFile
from kcluster.supervisor_client.listener_options import ExtraListener

KAFKAS_CLASSES = {
    "kafka-acls": "kafka.admin.AclCommand",
    "kafka-cluster": "org.apache.kafka.tools.ClusterTool",
    "kafka-console-share-consumer": "org.apache.kafka.tools.consumer.ConsoleShareConsumer",
    "kafka-consumer-perf-test": "org.apache.kafka.tools.ConsumerPerformance",
    "kafka-delete-records": "org.apache.kafka.tools.DeleteRecordsCommand",
    "kafka-dump-log": "kafka.tools.DumpLogSegments",
    "kafka-leader-election": "org.apache.kafka.tools.LeaderElectionCommand",
    "kafka-log-dirs": "org.apache.kafka.tools.LogDirsCommand",
    "kafka-metadata-quorum": "org.apache.kafka.tools.MetadataQuorumCommand",
    "kafka-reassign-partitions": "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
    "kafka-server-start": "kafka.Kafka",
    "kafka-share-groups": "org.apache.kafka.tools.consumer.group.ShareGroupCommand",
    "kafka-storage": "kafka.tools.StorageTool",
    "kafka-streams-groups": "org.apache.kafka.tools.streams.StreamsGroupCommand",
    "kafka-transactions": "org.apache.kafka.tools.TransactionsCommand",
    "kafka-verifiable-consumer": "org.apache.kafka.tools.VerifiableConsumer",
    "kafka-verifiable-producer": "org.apache.kafka.tools.VerifiableProducer",
    "zookeeper-server-start": "org.apache.zookeeper.server.quorum.QuorumPeerMain",
    "zookeeper-shell": "org.apache.zookeeper.ZooKeeperMainWithTlsSupportForKafka",
}
"""From the last line of each script in the directory `bin` of apache/kafka."""

ELECT_ALL = "kafka-leader-election --election-type PREFERRED --all-topic-partitions"


@pytest.fixture(autouse=True)
def one_running_cluster(monkeypatch):
    cluster = ClusterFile(
        "shop",
        brokers=[BrokerEntry(1, 9092), BrokerEntry(2, 9093)],
        listeners=[ExtraListener("0.0.0.0", 29092, "kafka", first_port=9092)],
    )
    monkeypatch.setattr(replacements, "list_recorded_clusters", lambda: [("shop", None)])
    monkeypatch.setattr(replacements, "running_cluster", lambda _: cluster)


@pytest.fixture
def refusal(capsys):
    """Return the reason and the hint with which a line is refused."""

    def run(line: str, *more: str) -> tuple[str, str]:
        assert main.run([*shlex.split(line), *more]) == 2
        stdout, stderr = capsys.readouterr()
        what, why, hint = stderr.replace(program_name(), "kcluster").splitlines()
        assert (stdout, what.rpartition(" ")[0]) == ("", "error: kcluster does not have")
        return why, hint.removeprefix("try: ")

    return run


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("kafka-acls -topic=a -bootstrap-server h:1", "acl ls --topic a -b h:1"),
        ("kafka-acls --remove --command-config c", "acl ls --client-config c"),
        ("kafka-log-dirs --broker-list 1,2 --bootstrap-server h:1", "status -b h:1"),
        ("kafka-cluster cluster-id --config c", "status --client-config c -o json"),
        ("kafka-dump-log --files 'a.log,b c.log'", "dump-segment --records a.log 'b c.log'"),
        (
            "kafka-run-class -name x kafka.tools.GetOffsetShell --broker-list h:1 --topic a",
            "kafka-get-offsets --topic a --bootstrap-server h:1",
        ),
        (
            "kafka-run-class kafka.admin.TopicCommand --config a=b --bootstrap-server h:1",
            "kafka-topics --list --bootstrap-server h:1",
        ),
        (
            "kafka-avro-console-consumer --topic a --property=schema.registry.url=http://r:1",
            "consume a --registry http://r:1",
        ),
        ("kafka-avro-console-consumer --topic a", "consume a --registry http://localhost:8081"),
        ("kafka-consumer-perf-test --help", "consume --help"),
        ("kafka-consumer-perf-test --topic", "consume --help"),
        ("kafka-verifiable-producer --topic --transactions", "produce --help"),
        ("kafka-run-class com.example.Main", "--help"),
        ("kafka-run-class", "--help"),
    ],
)
def test_the_topic_the_files_and_the_address_are_filled_in(line, hint, refusal):
    assert refusal(line)[1] == f"kcluster {hint}"


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("kafka-server-stop --node-id=2", "status"),
        (f"{ELECT_ALL} --topic a", "status"),
        (f"{ELECT_ALL} --zookeeper h:2181", "status"),
        ("kafka-leader-election --election-type preferred --topic a --partition 0", "status"),
        ("kafka-console-share-consumer --topic a --release", "consume a"),
        ("kafka-console-share-consumer --topic a --max-messages 1", "consume a"),
        (
            "kafka-console-share-consumer --topic a --consumer-config c",
            "consume a --client-config c",
        ),
        ("kafka-verifiable-producer --topic a --throughput 1", "produce a 0"),
    ],
)
def test_an_option_that_is_not_translated_rules_out_the_command_without_bounds(line, hint, refusal):
    assert refusal(line)[1] == f"kcluster {hint}"


@pytest.mark.parametrize(
    "address", ["localhost:9093", ":9092", "127.0.0.1:9092,h:1", "kafka:29093"]
)
def test_a_command_without_an_address_names_the_cluster_that_has_it(address, refusal):
    assert refusal(ELECT_ALL, "--bootstrap-server", address)[1] == "kcluster elect-leaders -c shop"


@pytest.mark.parametrize("address", ["localhost:9094", "elsewhere:9092", "kafka:9092", "no-port"])
def test_no_local_cluster_is_changed_in_place_of_another_one(address, refusal):
    assert refusal(ELECT_ALL, "--bootstrap-server", address)[1] == "kcluster ls"


@pytest.mark.parametrize(
    "text",
    ["a b", "it's", "$(echo x)", "a;b", "*", "{config}", "[ {topic}]", "a\nb", "a kcluster ls -c"],
)
def test_the_users_text_stays_one_word(text, refusal, tmp_path):
    _, hint = refusal("kafka-acls", "--topic", text, "--command-config", text)
    script = f"kcluster() {{ printf '%s\\0' \"$@\"; }}; {hint}"
    words = subprocess.check_output(["bash", "-c", script], cwd=tmp_path, text=True).split("\0")
    assert words == ["acl", "ls", "--topic", text, "--client-config", text, ""]


@pytest.mark.parametrize("row", MISSING_SCRIPTS)
@pytest.mark.parametrize("user", ["https://al:secret@", "al:secret@", "http://al:a secret@b@"])
def test_no_password_is_printed(row, user, refusal):
    name, *condition = row.split()
    words = [f"kafka.{word}" if word[0].isupper() else word for word in condition[1:]]
    words += ["--topic", "a", "--bootstrap-server", f"{user}h:1"]
    words += ["--property", f"schema.registry.url={user}r:1", "--config", "password=secret"]
    words += ["--command-property", 'sasl.jaas.config=Module required password="secret";']
    assert "secret" not in "".join(refusal(name, *words))


@pytest.mark.parametrize("name", sorted({*replacements.CLASSES.values(), *KAFKAS_CLASSES}))
def test_a_class_gets_the_hint_of_its_script(name, refusal):
    options = "--topic a --files f --bootstrap-server localhost:9092"
    of_class = refusal(f"bin/kafka-run-class.sh {KAFKAS_CLASSES[name]} {options}")
    assert of_class == refusal(f"bin/{name}.sh {options}")


def test_kafkas_other_scripts_share_one_sentence(refusal):
    [(why, _)] = {refusal(f"bin/{name}.sh --debug") for name in OTHER_SCRIPTS}
    assert "everyday scripts" in why


def test_each_script_is_in_one_table_and_has_a_row_for_any_line():
    plain_rows = [row for row in MISSING_SCRIPTS if " " not in row]
    assert sorted([*SCRIPTS, *plain_rows, *OTHER_SCRIPTS]) == sorted(NAMES)


def test_no_launcher_hides_a_script_that_nothing_replaces(tmp_path):
    launchers.write_launchers(tmp_path)
    written = {path.stem for path in tmp_path.glob("*.sh")}
    assert NAMES - written == set(OTHER_SCRIPTS)
    result = subprocess.run(
        [tmp_path / "kafka-verifiable-consumer.sh"], capture_output=True, check=False
    )
    assert result.stderr.startswith(b"error: kcluster does not have kafka-verifiable-consumer\n")


def test_the_catalog_imports_nothing_that_a_command_with_a_dash_does_not_need():
    program = (
        "import sys, importlib, kcluster.errors; before = set(sys.modules);"
        "import kcluster.cli.scripts.catalog; print(*sorted(set(sys.modules) - before))"
    )
    added = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert added == ["kcluster.cli", "kcluster.cli.scripts", "kcluster.cli.scripts.catalog"]
