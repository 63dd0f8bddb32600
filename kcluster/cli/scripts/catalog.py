"""The names of Kafka's scripts: those that kcluster has, and what replaces the others."""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Final

from kcluster.errors import InvalidInput

if TYPE_CHECKING:
    from kcluster.cli.scripts.script import Script

SCRIPTS: Final = (
    "kafka-topics",
    "kafka-console-producer",
    "kafka-console-consumer",
    "kafka-consumer-groups",
    "kafka-configs",
    "kafka-get-offsets",
    "kafka-broker-api-versions",
    "kafka-producer-perf-test",
)

OTHER_SCRIPTS: Final = (
    "connect-distributed",
    "connect-internal-topics",
    "connect-mirror-maker",
    "connect-plugin-path",
    "connect-standalone",
    "kafka-client-metrics",
    "kafka-delegation-tokens",
    "kafka-e2e-latency",
    "kafka-features",
    "kafka-groups",
    "kafka-jmx",
    "kafka-metadata-shell",
    "kafka-replica-verification",
    "kafka-share-consumer-perf-test",
    "kafka-streams-application-reset",
    "kafka-verifiable-share-consumer",
)
"""The scripts in the directory `bin` of Kafka 4 that are in neither of the other two tables."""

_START: Final = "kcluster up -d --port 9092"
_NO_ZOOKEEPER: Final = "kcluster needs no ZooKeeper, so leave this step out"
_KAFKA: Final = "[ -b {address}][ --client-config {config}]"
_SERVER: Final = " --bootstrap-server {address}[ --command-config {config}]"
_STATUS: Final = "kcluster status" + _KAFKA
_CONSUME: Final = "kcluster consume {topic}" + _KAFKA
_PRODUCE: Final = "kcluster produce {topic}" + _KAFKA
_SAME_OPTIONS: Final = "this script is the same tool, and takes your other options too"
_GROUPS: Final = (
    "this only lists the groups; `kcluster group --help` has the commands for one of them",
    "kcluster group ls" + _KAFKA,
)

MISSING_SCRIPTS: Final = {
    "kafka-server-start": ("one command starts all brokers", _START),
    "kafka-server-stop only": ("one command stops all brokers", "kcluster down"),
    "kafka-server-stop": (
        "this only lists the brokers; `kcluster stop-broker ID` stops one",
        "kcluster status",
    ),
    "kafka-storage": ("a cluster formats its directories when it first starts", _START),
    "zookeeper-server-start": (_NO_ZOOKEEPER, _START),
    "zookeeper-server-stop": (f"{_NO_ZOOKEEPER}; this lists the clusters", "kcluster ls"),
    "zookeeper-shell": ("kcluster has no ZooKeeper; this shows the metadata", "kcluster status"),
    "schema-registry-start": (
        "a cluster starts its registry with its brokers, and keeps its data unless it is ephemeral",
        "kcluster down; kcluster up -d --schema-registry",
    ),
    "kafka-acls": (
        "this only lists ACLs; `kcluster acl add` and `kcluster acl rm` change them",
        "kcluster acl ls[ --topic {topic}]" + _KAFKA,
    ),
    "kafka-avro-console-consumer with --from-beginning": (
        "",
        _CONSUME + " --registry {registry} --from start",
    ),
    "kafka-avro-console-consumer": ("", _CONSUME + " --registry {registry}"),
    "kafka-avro-console-producer with value.schema.file": (
        "",
        _PRODUCE + " --registry {registry} --schema {file}",
    ),
    "kafka-avro-console-producer": (
        "this uses the topic's registered schema; for a new one, give --schema a file that has it",
        _PRODUCE + " --registry {registry} --schema {topic}-value",
    ),
    "kafka-cluster": (
        "this only shows the cluster, with its id and its brokers",
        _STATUS + " -o json",
    ),
    # The group is the default of Kafka's ConsoleShareConsumerOptions.
    "kafka-console-share-consumer only": (
        "",
        "kcluster consume {topic}[ -b {address}] --share console-share-consumer",
    ),
    "kafka-console-share-consumer": (
        "this only reads; with --share GROUP, it joins your group and acknowledges the records",
        _CONSUME,
    ),
    "kafka-consumer-perf-test": (
        "this reads the whole topic without a group, and prints the count and the time",
        f"time {_CONSUME} --from start -e -f '\\n' | wc -l",
    ),
    "kafka-delete-records": (
        "this only lists the topics; `kcluster topic trim TOPIC-P --before OFFSET` deletes records",
        "kcluster topic ls" + _KAFKA,
    ),
    "kafka-dump-log": ("", "kcluster dump-segment --records {files}"),
    "kafka-leader-election only --election-type preferred --all-topic-partitions": (
        "",
        "kcluster elect-leaders{cluster}",
    ),
    "kafka-leader-election": (
        "this only lists the leaders; `kcluster elect-leaders TOPIC-P` elects one",
        _STATUS,
    ),
    "kafka-log-dirs": ("this shows the size of each replica", _STATUS),
    "kafka-metadata-quorum": ("one coordinator has the metadata", _STATUS),
    "kafka-reassign-partitions with --execute": (
        "this only prints the plan; without --dry-run, it moves the replicas",
        "kcluster reassign -f {file}{cluster} --dry-run",
    ),
    "kafka-reassign-partitions with --generate": (
        "this prints a plan for all topics and brokers; --to ID,... in place of --balance chooses",
        "kcluster reassign --balance{cluster} --dry-run",
    ),
    "kafka-reassign-partitions": (
        "this only lists the ongoing reassignments; --cancel in place of --status cancels them",
        "kcluster reassign --status{cluster}",
    ),
    "kafka-share-groups": _GROUPS,
    "kafka-streams-groups": _GROUPS,
    "kafka-transactions": (
        "this only lists transactions; `kcluster transaction abort NAME` aborts one",
        "kcluster transaction ls" + _KAFKA,
    ),
    "kafka-verifiable-consumer": (
        "this prints each record as JSON; with -g GROUP, it joins your group and commits",
        _CONSUME + " --from start -o jsonl",
    ),
    "kafka-verifiable-producer only": (
        "this writes until Ctrl-C, and then reports whether a record was lost",
        "kcluster load -t {topic}" + _KAFKA + " --duration 0",
    ),
    "kafka-verifiable-producer": (
        "this writes only the first record; for 100, leave out the 0 and begin with `seq 0 99 |`",
        _PRODUCE + " 0",
    ),
    "kafka-run-class with BrokerApiVersionsCommand": (
        _SAME_OPTIONS,
        "kcluster kafka-broker-api-versions" + _SERVER,
    ),
    "kafka-run-class with ConfigCommand": (
        f"{_SAME_OPTIONS}; this line only lists the configs of topics",
        "kcluster kafka-configs --describe --entity-type topics" + _SERVER,
    ),
    "kafka-run-class with ConsoleConsumer --from-beginning": (
        _SAME_OPTIONS,
        "kcluster kafka-console-consumer --topic {topic} --from-beginning" + _SERVER,
    ),
    "kafka-run-class with ConsoleConsumer": (
        _SAME_OPTIONS,
        "kcluster kafka-console-consumer --topic {topic}" + _SERVER,
    ),
    "kafka-run-class with ConsoleProducer": (
        _SAME_OPTIONS,
        "kcluster kafka-console-producer --topic {topic}" + _SERVER,
    ),
    "kafka-run-class with ConsumerGroupCommand": (
        f"{_SAME_OPTIONS}; this line only lists the groups",
        "kcluster kafka-consumer-groups --list" + _SERVER,
    ),
    "kafka-run-class with GetOffsetShell": (
        f"{_SAME_OPTIONS}; without --time, it prints the latest offsets",
        "kcluster kafka-get-offsets[ --topic {topic}]" + _SERVER,
    ),
    "kafka-run-class with ProducerPerformance": (
        f"{_SAME_OPTIONS}; this line writes only one record",
        "kcluster kafka-producer-perf-test --topic {topic} --num-records 1 --record-size 100"
        " --throughput -1" + _SERVER,
    ),
    "kafka-run-class with TopicCommand --describe": (
        _SAME_OPTIONS,
        "kcluster kafka-topics --describe[ --topic {topic}]" + _SERVER,
    ),
    "kafka-run-class with TopicCommand": (
        f"{_SAME_OPTIONS}; this line only lists the topics",
        "kcluster kafka-topics --list" + _SERVER,
    ),
    "kafka-run-class": ("kcluster runs no Java classes", "kcluster --help"),
}
"""For each other script that tutorials use: what to know, and the command that does its work.

The first row that fits the user's line is chosen. `NAME with WORDS` fits a line that has these
words. `NAME only WORDS` fits one that has nothing else, apart from the values that the command
takes over. A command whose changes have no bound needs `only`, because any other option could
narrow what the user asks for. `replacements.py` fills in the values, and leaves out a part
in square brackets whose value is not given."""

NAMES: Final = frozenset(row.split()[0] for row in (*SCRIPTS, *MISSING_SCRIPTS, *OTHER_SCRIPTS))


def script_name(word: str) -> str | None:
    """Return the script that a word such as `bin/kafka-topics.sh` names, or None."""
    name = word.rpartition("/")[2].removesuffix(".sh").removesuffix(".bat")
    return name if name in NAMES else None


def load_script(name: str) -> Script:
    """Import one of `SCRIPTS`."""
    module = name.removeprefix("kafka-").replace("-", "_")
    script: Script = importlib.import_module(f"{__package__}.{module}").SCRIPT
    return script


def run_script(name: str, words: list[str]) -> int:
    """Run a script, and return its exit code. Raises InvalidInput for one that kcluster lacks."""
    if name in SCRIPTS:
        return load_script(name).main(words)
    # Each command with a dash imports this file, and needs none of that.
    from kcluster.cli.scripts.replacements import find_replacement

    why, hint = find_replacement(name, words, MISSING_SCRIPTS)
    raise InvalidInput(f"kcluster does not have {name}", why or "another command does this", hint)
