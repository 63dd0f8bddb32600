"""Old and new releases of client libraries take the same steps with the same results."""

from __future__ import annotations

import json
import os
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.compat.clients import differences, install, leaders, steps
from tests.compat.clients.expectations import EXPECTED
from tests.compat.clients.releases import RELEASES, Release
from tests.support.live.clusters import LiveCluster
from tests.support.live.killing import KclusterBrokers, PeerBrokers

pytestmark = [
    pytest.mark.compat(target="clients"),
    pytest.mark.timeout(install.INSTALL_S + 2 * steps.TIMEOUT_S),
]


def with_kcluster(command: list[str], prefix: str, cluster: LiveCluster) -> steps.Results:
    """Run the steps against kcluster. The fixture `cluster` restarts brokers that they kill."""
    brokers = KclusterBrokers(cluster.bootstrap, cluster.control)
    return steps.results(
        command,
        cluster.bootstrap,
        prefix,
        move=lambda *partition: leaders.move(cluster.bootstrap, *partition),
        kill=lambda *partition: leaders.kill(brokers, *partition),
    )


def with_kafka(command: list[str], prefix: str, bootstrap: str) -> steps.Results:
    """Others may need the brokers of that Kafka: without KCLUSTER_TEST_PEER_SCRIPT, which kills and
    starts them, another broker becomes the leader instead."""
    script = os.environ.get("KCLUSTER_TEST_PEER_SCRIPT")
    brokers = PeerBrokers(bootstrap, script or "")
    dead: list[int] = []

    def move(topic: str, partition: int) -> None:
        leaders.move(bootstrap, topic, partition)

    def kill(topic: str, partition: int) -> None:
        dead.append(leaders.kill(brokers, topic, partition))

    try:
        return steps.results(command, bootstrap, prefix, move=move, kill=kill if script else move)
    finally:
        for id in dead:
            leaders.start(brokers, id)


@pytest.mark.parametrize("release", RELEASES, ids=lambda release: release.id)
def test_a_client_gets_the_results_that_it_gets_from_kafka(
    release: Release, cluster: LiveCluster, kafka: str | None
) -> None:
    command = install.command(release)
    prefix = f"clients-{release.id}-{time.time_ns() % 10**9}"
    with ThreadPoolExecutor() as threads:
        theirs = threads.submit(with_kafka, command, prefix, kafka) if kafka else None
        kcluster_results = with_kcluster(command, prefix, cluster)
    path = EXPECTED / f"{release.name}.json"
    if theirs is not None and os.environ.get("KCLUSTER_REWRITE") and not release.lacks:
        path.write_text(steps.text(theirs.result()))
    expected: steps.Results = json.loads(path.read_text())
    for step in release.lacks:
        del expected[step]
    if theirs is not None:
        kafka_results = theirs.result()
        assert kafka_results == expected, (
            "this Apache Kafka gives other results than the one before"
        )
    differences.check(release.name, kcluster_results, expected, differences.listed(release.name))
