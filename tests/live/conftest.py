"""One real cluster for all live tests, and a topic for each.

A test may kill and pause brokers. The cluster is reset after each test, so the next one begins with
a cluster that is healthy and empty.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.live.clusters import LiveCluster, cluster, group_brokers, shared_cluster, topic

__all__ = ["cluster", "group_brokers", "shared_cluster", "topic"]

HERE = Path(__file__).parent
LONG_FILES = {
    HERE / "commands" / "test_docs.py",
    HERE / "commands" / "test_help_examples.py",
    HERE / "commands" / "test_produce_and_consume.py",
    HERE / "brokers" / "test_stock_clients.py",
    HERE / "trials" / "test_catalogue.py",
    HERE / "trials" / "test_test_app.py",
    HERE / "tui" / "test_top.py",
}


def pytest_configure(config: pytest.Config) -> None:
    """pytest-xdist keeps the order of the files, and does not begin with those with most tests."""
    config.option.loadscopereorder = False


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Long files begin first. Otherwise they would still run when the other workers are idle."""
    items.sort(key=lambda item: item.path not in LONG_FILES)


@pytest.fixture
def own_cluster(live_home: Path) -> Iterator[Callable[..., LiveCluster]]:
    """Start clusters of one's own: `own_cluster("five", brokers=5)`."""
    started: list[LiveCluster] = []

    def start(name: str, **options: object) -> LiveCluster:
        live_cluster = LiveCluster(name, **options)  # type: ignore[arg-type]
        started.append(live_cluster)
        return live_cluster

    yield start
    for live_cluster in started:
        live_cluster.close()
