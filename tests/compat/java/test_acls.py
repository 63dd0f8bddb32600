"""Kafka's own `kafka-acls` manages the rights of a cluster."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compat.java import tools
from tests.support.core.metadata.acl_hosts import HOSTS
from tests.support.live.clusters import LiveCluster

pytestmark = [pytest.mark.compat(target="java"), pytest.mark.live, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def guarded(live_home: object) -> Iterator[LiveCluster]:
    options = {"super.users": "User:ANONYMOUS"}
    cluster = LiveCluster("java-acls", brokers=1, options=options, has_acls=True)
    yield cluster
    cluster.close()


def test_acl_command_adds_lists_and_removes(guarded: LiveCluster) -> None:
    def acls(*arguments: str) -> str:
        return tools.run("AclCommand", "--bootstrap-server", guarded.bootstrap, *arguments)

    about = ["--topic", "orders", "--resource-pattern-type", "prefixed"]
    acls("--add", "--allow-principal", "User:alice", "--producer", *about)
    listed = acls("--list", *about)
    pattern = "ResourcePattern(resourceType=TOPIC, name=orders, patternType=PREFIXED)"
    assert f"Current ACLs for resource `{pattern}`:" in listed
    for operation in ("WRITE", "DESCRIBE", "CREATE"):
        rule = f"(principal=User:alice, host=*, operation={operation}, permissionType=ALLOW)"
        assert rule in listed
    acls("--remove", "--force", *about)
    assert "alice" not in acls("--list")


def test_without_an_operation_kafka_acls_removes_only_the_acl_for_all(guarded: LiveCluster) -> None:
    def acls(*arguments: str) -> str:
        at = ["--bootstrap-server", guarded.bootstrap, "--topic", "payments"]
        return tools.run("AclCommand", *at, *arguments)

    acls("--add", "--allow-principal", "User:bob", "--operation", "All", "--operation", "Read")
    acls("--remove", "--force", "--allow-principal", "User:bob")
    listed = acls("--list")
    assert ("operation=READ" in listed, "operation=ALL" in listed) == (True, False)


def test_kafka_matches_hosts_only_in_the_notation_of_java(tmp_path: Path) -> None:
    classes = tools.compiled(Path(__file__).with_name("AclHosts.java"), tmp_path)
    pairs = [text for row in HOSTS for text in row[:2]]
    printed = subprocess.check_output(tools.java("AclHosts", *pairs, classes=classes), text=True)
    assert [word == "ALLOWED" for word in printed.split()] == [row[2] for row in HOSTS]
