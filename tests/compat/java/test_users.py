"""Kafka's own `kafka-configs` manages the users of a cluster, and their quotas."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster.supervisor_client import settings_snippets
from kcluster.supervisor_client.client_settings import client_settings
from kcluster.supervisor_client.cluster_file import read_cluster
from tests.compat.java import tools
from tests.support.live.authenticating import signs_in
from tests.support.live.clusters import LiveCluster

pytestmark = [pytest.mark.compat(target="java"), pytest.mark.live, pytest.mark.timeout(300)]

TOOL = "ConfigCommand"
SHA_256 = "SCRAM-SHA-256"


@pytest.fixture(scope="module")
def guarded(live_home: Path) -> Iterator[LiveCluster]:
    cluster = LiveCluster("java-users", brokers=1, mechanisms=(SHA_256,))
    yield cluster
    cluster.close()


@pytest.fixture
def as_admin(guarded: LiveCluster, tmp_path: Path) -> list[str]:
    """The arguments with which a tool signs in."""
    stored_cluster = read_cluster(guarded.directory)
    assert stored_cluster is not None
    file = tmp_path / "admin.properties"
    file.write_text(settings_snippets.java(client_settings(guarded.directory, stored_cluster)))
    return ["--bootstrap-server", guarded.bootstrap, "--command-config", str(file)]


def test_config_command_adds_describes_and_removes_a_user(
    guarded: LiveCluster, as_admin: list[str]
) -> None:
    carol = ["--entity-type", "users", "--entity-name", "carol"]
    login = f"{SHA_256}=[iterations=8192,password=secret]"
    tools.run(TOOL, *as_admin, "--alter", "--add-config", login, *carol)
    assert signs_in(guarded, "carol", "secret")
    tools.run(TOOL, *as_admin, "--alter", "--add-config", "producer_byte_rate=1024", *carol)
    assert tools.run(TOOL, *as_admin, "--describe", *carol).splitlines() == [
        "Quota configs for user-principal 'carol' are producer_byte_rate=1024.0",
        "SCRAM credential configs for user-principal 'carol' are SCRAM-SHA-256=iterations=8192",
    ]

    tools.run(TOOL, *as_admin, "--alter", "--delete-config", SHA_256, *carol)
    assert not signs_in(guarded, "carol", "secret")
    tools.run(TOOL, *as_admin, "--alter", "--delete-config", "producer_byte_rate", *carol)
    assert "carol" not in tools.run(TOOL, *as_admin, "--describe", "--entity-type", "users")
