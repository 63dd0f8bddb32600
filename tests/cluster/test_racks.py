"""Commands and methods that select the brokers of a rack."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from kcluster import Cluster
from kcluster.errors import NotFound
from tests.support.commands import kcluster
from tests.support.live.command_line import ok

pytestmark = pytest.mark.live


@pytest.fixture(scope="module")
def used_cluster(live_home: object) -> Iterator[Cluster]:
    """Brokers 1 and 3 are in rack a, and broker 2 is in rack b."""
    with Cluster(brokers=3, racks=["a", "b"]) as cluster:
        yield cluster


def states(cluster: Cluster) -> list[str]:
    return [broker.state for broker in cluster.status().brokers]


def test_each_command_for_brokers_selects_a_rack(cluster: Cluster) -> None:
    for command, state in [
        ("pause-broker", "paused"),
        ("resume-broker", "running"),
        ("kill-broker", "killed"),
        ("start-broker", "running"),
        ("restart-broker", "running"),
        ("stop-broker", "stopped"),
    ]:
        ok(command, "--rack", "a", "-c", cluster.name)
        assert states(cluster) == [state, "running", state], command


def test_a_kill_of_a_rack_includes_paused_brokers_and_skips_dead_ones(cluster: Cluster) -> None:
    cluster.pause(3)
    assert cluster.failover(rack="a").ids == [1, 3]
    cluster.start(3)
    assert cluster.failover(rack="a").ids == [3]
    assert cluster.start(rack="a") == [1, 3]


def test_an_unknown_rack_is_an_error_that_lists_the_racks(cluster: Cluster) -> None:
    refused = kcluster("kill-broker", "2", "--rack", "c", "-c", cluster.name)
    assert refused.returncode == 4
    assert "there is no rack 'c'" in refused.stderr and "racks: a, b" in refused.stderr
    with pytest.raises(NotFound, match="there is no rack ''"):
        cluster.pause(rack="")
    assert states(cluster) == ["running"] * 3
