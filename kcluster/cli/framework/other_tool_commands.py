"""Maps the commands of rpk, and the options of rpk and Kafka's scripts, to kcluster's.

An entry that is marked as `Exact` runs; see `spellings`. The others are guesses, with which
`suggest` proposes a command. The tables have only common words.
Kafka's options are those of Apache Kafka 4
(https://kafka.apache.org/documentation/#basic_ops). The commands of rpk come from
https://docs.redpanda.com/current/reference/rpk/.
"""

from __future__ import annotations

from typing import Final


class Exact(str):
    """What a spelling means if it has no other meaning, here and in the tools that it comes from.
    A spelling that deletes, kills or skips a question is never exact."""


class Advice(str):
    """A sentence that says how to do the job of an option for which kcluster has no synonym."""


WORDS: Final[dict[str, str]] = {
    # clusters
    **dict.fromkeys(("ps", "clusters", "cluster list", "cluster ls"), Exact("ls")),
    **dict.fromkeys(("cluster info", "cluster health", "cluster status"), Exact("status")),
    "health": Exact("status"), "ui": Exact("top"), "tui": Exact("top"), "simulate": Exact("sim"),
    "start": "up", "init": "up", "create": "up", "create cluster": "up", "cluster start": "up",
    "container start": "up", "stop": "down", "shutdown": "down", "cluster stop": "down",
    "container stop": "down", "destroy": "purge", "container purge": "purge",
    "delete cluster": "purge", "cluster delete": "purge", "info": "status",
    "describe": "status", "cluster": "status",
    # brokers
    **dict.fromkeys(("brokers", "broker ls", "broker list"), Exact("status")),
    "broker": "status", "kill": "kill-broker", "decommission": "remove-broker",
    "rebalance": "reassign",
    # records; rpk reads a topic from its start
    **dict.fromkeys(("send", "publish", "topic produce"), Exact("produce")),
    "write": "produce", "tail": "consume", "read": "consume --from start",
    "topic consume": "consume --from start",
    # groups of commands
    "topics": Exact("topic ls"), "groups": Exact("group ls"), "lag": Exact("group ls"),
    "transactions": Exact("transaction ls"), "txn": Exact("transaction ls"),
    "users": Exact("user ls"), "acls": Exact("acl ls"), "quotas": Exact("quota ls"),
    "schemas": Exact("schema ls"), "snapshots": Exact("snapshot ls"), "faults": Exact("fault ls"),
    "topic alter-config": Exact("topic config"), "group lag": Exact("group describe"),
    "config list": Exact("config show"), "snapshot create": Exact("snapshot save"),
    "topic update": "topic alter", "topic add-partitions": "topic alter",
    "topic truncate": "topic trim", "topic purge": "topic trim", "topic set": "topic config",
    "offsets": "topic offsets", "quota delete": "quota unset", "quota rm": "quota unset",
    "quota remove": "quota unset", "group seek": "group reset", "perf": "bench produce",
    "clean": "topic cleanup", "topic delete-records": "topic trim",
    "delete records": "topic trim",
    "topic unset": "topic config", "group unset": "group config",
    "schema compatibility-level": "schema config",
}  # fmt: skip
"""Words that a user may type, and the kcluster command for each. A word for a list command such as
`topic ls` also stands for its command group: `topics create` means `topic create`. A word for a
command that deletes data has to say both what happens and to what kind of thing."""

DELETE: Final = {"delete", "rm", "remove", "drop"}
"""The verbs that a user may type to delete something. They do not say what kind of thing is
meant."""

VERBS: Final = (
    {"ls", "list"},
    {"create", "add", "new"},
    DELETE,
    {"describe", "show", "info", "get"},
)
"""Sets of exact synonyms for subcommands. The synonym that exists as a subcommand is meant:
`user new` means `user add`."""

PREFIXES: Final = ("kafka", "rpk", "security")
"""Words that other tools have before a command, as in `rpk security user create`."""

ARGUMENT: Final = Exact("NAME")
"""The option's value is an argument in kcluster: `--topic orders` becomes `orders`."""

OPTIONS: Final[dict[str, str]] = {
    # connections
    **dict.fromkeys(
        ("--bootstrap-server", "--bootstrap-servers", "--broker-list"), Exact("--bootstrap")
    ),
    "--command-config": Exact("--client-config"), "--username": Exact("--user"),
    "--brokers": "--bootstrap", "--broker": "--bootstrap", "--name": "--cluster",
    "--producer.config": "--client-config", "--consumer.config": "--client-config",
    # output
    "--json": Exact("--output json"), "--format": Exact("--output"), "--tail": Exact("--lines"),
    "ls -a": Exact(""), "ls --all": Exact(""), "status --follow": Exact("--watch"),
    "topic ls --list": Exact(""), "acl ls --list": Exact(""), "topic describe -p": Exact(""),
    # names
    **{
        f"{command} {flag}": ARGUMENT
        for command in ("produce", "consume", "topic", "events", "segments", "why")
        for flag in ("--topic", "-t")
    },
    "group --group": ARGUMENT, "group -g": ARGUMENT, "topic --name": ARGUMENT,
    "transaction --transactional-id": ARGUMENT, "logs --broker": ARGUMENT,
    # records
    "consume --from-beginning": Exact("--from start"), "consume --follow": Exact(""),
    **dict.fromkeys(("--max-messages", "--num", "--limit"), Exact("--count")),
    "consume --group-id": Exact("--group"), "--key-separator": Exact("--key-delimiter"),
    "consume --offset": "--from", "produce --value": "",
    "consume --tail": Advice("--from -10 starts 10 offsets before the end of each partition"),
    "consume --since": Advice("--from @-10m starts with the records of the last 10 minutes"),
    "consume --print-key": Advice("-f '%k %s\\n' prints keys and values, and so does -o jsonl"),
    "produce --tombstone": Advice(
        'with -i jsonl, the line {"key": "a", "value": null} is a tombstone'
    ),
    # topics and groups
    **dict.fromkeys(("topic --config", "topic --topic-config", "topic --set"), Exact("-X")),
    **dict.fromkeys(
        ("topic alter --replication-factor", "topic alter --replicas", "topic alter -r"),
        Advice("kcluster reassign TOPIC --replicas N changes the replication factor"),
    ),
    "--replication-factor": Exact("--replicas"), "load --replicas": Exact("-r"),
    "load --replication-factor": Exact("-r"), "bench --replicas": Exact("-r"),
    "bench --replication-factor": Exact("-r"),
    "--config": "-X", "--set": "-X", "--add-config": "-X", "--topic-config": "-X",
    "--to-earliest": "--to earliest", "--to-latest": "--to latest", "--to-offset": "--to",
    "--shift-by": "--shift", "--execute": "", "--force": "--yes", "--yes": "", "-y": "",
    # clusters
    "--nodes": Exact("--brokers"), "--data-dir": Exact("--dir"), "up --name": Exact("--cluster"),
    "--background": Exact("--detach"), "--daemon": Exact("--detach"),
    # brokers
    "kill-broker --for": "--restart-after",
}  # fmt: skip
"""The kcluster option for each option of another tool, if the command has no option of that name.
"" means that the option can be left out, because kcluster always behaves like that. An entry that
begins with a command or a group is only for that one, and has precedence."""

SCRIPT_ACTIONS: Final = frozenset({"--create", "--describe", "--alter", "--delete"})
"""With one of these options, `topics` means the script `kafka-topics`, and not `topic ls`."""

DELETING_OPTIONS: Final = frozenset({"--fresh", "--ephemeral", "--power-loss", "--pause-followers"})
"""Options with which a command deletes or loses records."""

CONFIRMING: Final = ("-y", "--yes", "-f", "--force")
"""The options with which other tools skip a confirmation prompt. Some kcluster commands skip their
prompt with `--confirm NAME`."""
