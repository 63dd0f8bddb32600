"""Names that clients choose stay text in all commands, and are quoted in suggested commands."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import confluent_kafka
import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.client import Admin, Producer, ShareConsumer
from kcluster.observe.held_back_texts import held_back_texts
from tests.support.cli.parsing import TRAITS
from tests.support.commands import kcluster
from tests.support.live.clusters import HEALTHY_S, LiveCluster

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]

NAME = "a\x1b[31m\x9b\u202e 'b';$c\nforged"
"""It has an escape sequence, other control characters, a line break, and syntax of the shell."""
SHARED = f"share {NAME}"
SUBJECT = "\u202e 'b';$c"
"""The registry refuses the other control characters."""
TP = TopicPartition("orders", 0)

SHOWING = [
    "status", "status -o wide", "status -b ADDRESS", "group ls", "groups", "group describe NAME",
    "group describe SHARED", "group members NAME", "transaction ls", "schema show SUBJECT",
    "transaction describe NAME", "transaction describe orders-0", "schema ls",
    "acl ls", "acl why NAME read group:NAME", "user ls", "quota ls", "events -n 1000",
    "why orders-0", "why group:NAME", "why group:SHARED", "clients",
    "wait group NAME", "config export",
    # errors
    "group describe NAME2", "group delete NAME", "group reset NAME", "group reset NAME --to start",
    "transaction describe NAME2", "transaction abort NAME", "schema show SUBJECT2", "user rm NAME2",
    "why NAME", "topic describe NAME", "group evict NAME NAME2",
]  # fmt: skip
"""Command lines that print the name."""
OTHERS = [
    "topic ls", "topic describe orders", "topic offsets orders", "topic config orders", "doctor",
    "group members SHARED", "group config NAME", "logs -n 1000", "segments", "verify", "fault ls",
    "snapshot ls", "fault wait 1", "wait leader orders-0", "wait isr", "wait records orders 1",
]  # fmt: skip
NOT_WALKED = {"forget", "env", "metrics", "schema check", "cert show", "chaos report"}
"""They print text for programs, or nothing that a client has chosen."""


def run(line: str, cluster: LiveCluster) -> subprocess.CompletedProcess[str]:
    values = {"NAME": NAME, "SHARED": SHARED, "SUBJECT": SUBJECT, "ADDRESS": cluster.bootstrap}
    words = [
        re.sub("|".join(values), lambda match: values[match[0]], word) for word in line.split()
    ]
    return kcluster(*words, *([] if "-b" in words else ["-c", cluster.name]))


@pytest.fixture(scope="module")
def named(live_home: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[LiveCluster]:
    """A cluster in which everything that a client can name has the name NAME."""
    options = {"group.initial.rebalance.delay.ms": "0"}
    cluster = LiveCluster("named", brokers=1, options=options, has_acls=True, has_registry=True)
    try:
        cluster.topic(TP.topic)
        schema = tmp_path_factory.mktemp("named") / "a.avsc"
        schema.write_text('"string"')
        for line in (
            "acl add --allow-principal User:* --operation All --topic * --group * --kafka-cluster"
            " --transactional-id *",
            "acl add --allow-principal User:NAME --operation Read --group NAME",
            "quota set --client-id NAME --user NAME --produce 1M",
            f"schema register {schema} --subject SUBJECT",
            "produce orders a",
            "group reset SHARED --share --topic orders --to earliest",
        ):
            assert (result := run(line, cluster)).returncode == 0, result.stderr
        with (
            Admin(cluster=cluster.name) as admin,
            # The transaction has to stay open for all tests of this file.
            Producer(
                cluster=cluster.name, transactional_id=NAME, transaction_timeout_ms=900_000
            ) as producer,
            producer.transaction(),
            ShareConsumer(cluster=cluster.name, topics=TP.topic, group_id=SHARED) as sharing,
        ):
            producer.send(TP.topic, b"b")
            producer.flush()
            admin.commit(NAME, {TP: 0}, metadata={TP: NAME})
            admin.upsert_user_scram_credentials(NAME, "secret")
            sharing.release(next(iter(sharing)))
            sharing.commit()
            settings = dict.fromkeys(("group.id", "client.id", "client.rack"), NAME)
            member = confluent_kafka.Consumer({"bootstrap.servers": cluster.bootstrap, **settings})
            try:
                member.subscribe([TP.topic])
                assert member.poll(HEALTHY_S) is not None
                cluster.wait(
                    lambda status: bool(held_back_texts(status)), "the transaction is named"
                )
                yield cluster
            finally:
                member.close()
    finally:
        cluster.close()


def assert_text(result: subprocess.CompletedProcess[str]) -> None:
    for line in (result.stdout + result.stderr).split("\n"):
        assert line.isprintable() and not line.lstrip().startswith("forged"), line
        assert "Traceback" not in line


def test_every_command_that_reads_is_walked() -> None:
    lines = [f"{line} " for line in (*SHOWING, *OTHERS)]
    read_only_commands = [name for name, traits in TRAITS.items() if traits.only_reads]
    missing = {
        name
        for name in read_only_commands
        if not any(line.startswith(f"{name} ") for line in lines)
    }
    assert missing == NOT_WALKED


@pytest.mark.extended
@pytest.mark.parametrize("line", [*SHOWING, *OTHERS])
def test_a_name_stays_text(line: str, named: LiveCluster) -> None:
    result = run(line, named)
    assert_text(result)
    assert line in OTHERS or ";$c" in result.stdout + result.stderr


def test_a_name_stays_text_in_the_files_of_a_cluster(named: LiveCluster) -> None:
    files = [str(path) for path in named.directory.rglob("*.log") if path.parent.name != "logs"]
    result = kcluster("dump-segment", "--records", *files)
    assert_text(result)
    assert "forged" in result.stdout


def test_json_has_the_real_name(named: LiveCluster) -> None:
    [transaction] = json.loads(run("transaction ls -o json", named).stdout)["transactions"]
    assert transaction["transactional_id"] == NAME
    assert json.dumps(NAME) in json.dumps(
        [json.loads(line) for line in run("events -n 1000 -o jsonl", named).stdout.split("\n")[:-1]]
    )


@pytest.mark.parametrize(
    ("line", "command"),
    [
        ("status", "transaction describe"),
        ("why orders-0", "transaction abort"),
        ("transaction describe NAME", "transaction abort"),
        ("transaction describe NAME2", "transaction describe"),
        ("transaction abort NAME", "transaction abort"),
        ("group delete NAME", "group members"),
        ("group reset NAME", "group reset"),
        ("group reset NAME --to start", "group members"),
        ("schema show SUBJECT --version 9", "schema show"),
    ],
)
def test_a_shell_reads_the_name_in_a_suggested_command(
    line: str, command: str, named: LiveCluster
) -> None:
    result = run(line, named)
    rest = (result.stdout + result.stderr).rpartition(f"kcluster {command} ")[2].split("\n")[0]
    words = subprocess.check_output(["bash", "-c", rf"printf '%s\0' {rest}"]).decode().split("\0")
    assert {NAME, SUBJECT} & set(words) and named.name in words
