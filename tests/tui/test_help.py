"""The help explains what the TUI shows."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kcluster.observe.watch import ClusterUpdate
from kcluster.tui.overview.traffic_history import TrafficHistory
from kcluster.tui.pages.help import TERMS
from tests.support.tui import examples
from tests.support.tui.screens import picture
from tests.support.tui.written_cluster import ALL, WrittenCluster

TEXTS = {name: text for name, text, only in TERMS if only != "external"}


@pytest.mark.parametrize("term", [name for name in TEXTS if name.isupper()])
def test_each_heading_that_the_help_explains_is_on_the_overview(term: str) -> None:
    assert term in picture(examples.view_after_a_kill(), (160, 48))


def test_the_help_says_that_the_traffic_of_a_broker_includes_replication() -> None:
    broker = examples.snapshot().brokers[0]
    traffic = TrafficHistory()
    traffic.update(broker, 1_000)
    copied = broker.counters.replication_bytes_in + 500
    counters = replace(broker.counters, replication_bytes_in=copied)
    traffic.update(replace(broker, counters=counters), 2_000)
    assert (traffic.rate_in, traffic.clients_in) == (500, 0)
    assert "of a broker, with replication" in TEXTS["in out"]


def test_a_broker_that_does_not_respond_is_explained_and_not_called_down() -> None:
    cluster = WrittenCluster()
    cluster.run(1, ALL)
    cluster.kill(1)
    cluster.run(1)
    assert "x broker down  " in cluster.overview()
    snapshot = cluster.view.snapshot
    first, *others = snapshot.brokers
    silent = replace(first, state="running", is_silent=True)
    cluster.view.update(ClusterUpdate(replace(snapshot, brokers=[silent, *others]), []))
    overview = cluster.overview()
    for term in ("no response", "Lx"):
        assert term in overview
        assert any(term in name for name in TEXTS)
    assert "x no response" in overview
    assert "broker down" not in overview
