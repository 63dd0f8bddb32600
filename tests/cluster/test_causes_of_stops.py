"""`kcluster why` names a restore or a stop of the whole cluster as a cause."""

from __future__ import annotations

from pathlib import Path

import pytest

from kcluster import Cluster
from kcluster.observe.process_causes import UNKNOWN
from tests.support.live.command_line import ok

pytestmark = pytest.mark.live


def test_why_names_a_restore(cluster: Cluster) -> None:
    cluster.topic("orders").send("tea")
    cluster.snapshot("before-why")
    cluster.kill(leader_of="orders-0", wait="elected")
    cluster.restore("before-why")
    cluster.restore("before-why")
    why = ok("why", "orders-0", "-c", cluster.name)
    assert why.count("the supervisor restores the cluster from snapshot before-why") == 2
    assert "killed to restore a snapshot" in why
    assert "by command" not in why and UNKNOWN not in why


def test_why_names_a_stop_of_the_cluster(live_home: object, tmp_path: Path) -> None:
    with Cluster(brokers=1, directory=tmp_path) as cluster:
        cluster.topic("orders").send("tea")
    with Cluster(brokers=1, directory=tmp_path) as cluster:
        why = ok("why", "orders-0", "-c", cluster.name)
    assert "the cluster was stopped" in why
    assert "by command" not in why and UNKNOWN not in why
