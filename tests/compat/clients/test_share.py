"""Share groups: three client libraries in one group, and answers beside those of Apache Kafka.

A program rejects a record whose value begins with "reject", releases one that begins with "release"
at its first delivery, and accepts all others. When the broker has confirmed an acceptance or a
rejection, it prints the value as a step, and the delivery count as the result.
"""

from __future__ import annotations

import time
from contextlib import ExitStack
from dataclasses import replace

import pytest

from kcluster.client import Admin, Producer
from tests.compat.clients import differences, install
from tests.compat.clients.programs import LATEST, PATIENCE_S, Program
from tests.compat.clients.share_answers import answers
from tests.support.live.acl_table import wait
from tests.support.live.clusters import LiveCluster

pytestmark = [pytest.mark.compat(target="clients"), pytest.mark.timeout(install.INSTALL_S)]

PROGRAMS = {
    "confluent-kafka": "python/confluent_share.py",
    "Java": "java/Share.java",
    "franz-go": "go/franz_share.go",
}
DELIVERIES = {"accept": 1, "reject": 1, "release": 2}
EACH = 30
"""Each client has to finish so many records with each leader."""


def test_three_libraries_share_one_partition_also_after_its_leader_is_killed(
    cluster: LiveCluster,
) -> None:
    commands = [
        install.command(replace(LATEST[client], program=program))
        for client, program in PROGRAMS.items()
    ]
    topic = cluster.topic("share.records")
    with Admin(cluster.bootstrap) as admin:
        admin.alter_configs("share.group", {"share.auto.offset.reset": "earliest"}, kind="group")
    expected: dict[str, list[int]] = {}
    with ExitStack() as stack:
        producer = stack.enter_context(Producer(cluster.bootstrap))
        members = [
            stack.enter_context(Program(command, cluster.bootstrap, "share"))
            for command in commands
        ]

        def feed_all() -> None:
            wanted = [len(member.results) + EACH for member in members]
            deadline = time.monotonic() + PATIENCE_S
            while any(len(m.results) < n for m, n in zip(members, wanted, strict=True)):
                assert time.monotonic() < deadline, [len(member.results) for member in members]
                for action, count in DELIVERIES.items():
                    value = f"{action} {len(expected)}"
                    expected[value] = [count]
                    producer.send(topic, value)
                producer.flush()
                wait(lambda: sum(len(m.results) for m in members), lambda n: n >= len(expected))

        feed_all()
        cluster.kill(cluster.leader(topic))
        feed_all()
    finished = [pair for member in members for pair in member.results.items()]
    assert sorted(finished) == sorted(expected.items())


def test_share_groups_are_answered_as_by_kafka(cluster: LiveCluster, kafka: str | None) -> None:
    if kafka is None:
        pytest.skip("make test-clients KAFKA=HOST:PORT names no Apache Kafka to compare with")
    topic = f"clients-share-{time.time_ns() % 10**9}"
    ours = answers(cluster.bootstrap, topic)
    theirs = answers(kafka, topic)
    differences.check("Share groups", ours, theirs, differences.listed("Share groups"))
