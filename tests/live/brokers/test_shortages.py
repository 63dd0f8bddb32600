"""A broker that has no descriptors left for clients: it refuses, works on, and `status` tells."""

from __future__ import annotations

import resource
import subprocess
import sys
from collections.abc import Callable

import pytest

from kcluster.errors import KclusterError
from kcluster.wire.messages.metadata import MetadataRequest, MetadataResponse
from kcluster.world.descriptors import divide_descriptors
from tests.support.live.clusters import LiveCluster
from tests.support.raw_connection import Connection

pytestmark = [pytest.mark.live, pytest.mark.timeout(60)]

LIMIT = 200
MORE_THAN_FIT = 100


def status(cluster: LiveCluster) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "kcluster.cli.main", "status", "-c", cluster.name]
    return subprocess.run(command, capture_output=True, text=True, check=False)


@pytest.mark.extended
def test_status_names_a_broker_without_descriptors_and_how_to_help_it(
    own_cluster: Callable[..., LiveCluster],
) -> None:
    """In a cluster of its own: the logs of another one may have more files open than that."""
    cluster = own_cluster("short", brokers=1)
    broker = cluster.status().brokers[0]
    assert broker.pid is not None
    limits = resource.prlimit(broker.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(broker.pid, resource.RLIMIT_NOFILE, (LIMIT, limits[1]))
    served: list[Connection] = []
    refused = 0
    try:
        for _ in range(MORE_THAN_FIT):
            try:
                connection = Connection((broker.host, broker.port))
                served.append(connection)
                connection.ask(MetadataRequest(topics=[]), MetadataResponse)
            except KclusterError, OSError:
                refused += 1
        assert refused >= MORE_THAN_FIT - divide_descriptors(LIMIT).clients
        assert served[0].ask(MetadataRequest(topics=[]), MetadataResponse).brokers
        status_json = status(cluster)
        assert status_json.returncode == 10
        assert "broker 1 has no file descriptors left" in " ".join(status_json.stdout.split())
        cluster.topic(num_partitions=3)
        assert len(cluster.status().partitions) == 3, "its logs have descriptors of their own"
    finally:
        for connection in served:
            connection.close()
        resource.prlimit(broker.pid, resource.RLIMIT_NOFILE, limits)
    cluster.wait_healthy()
