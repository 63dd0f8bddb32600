"""One `Cluster` for all tests of that class, which is reset before each test."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from kcluster import Cluster


@pytest.fixture(scope="session")
def used_cluster(live_home: object) -> Iterator[Cluster]:
    with Cluster() as cluster:
        yield cluster


@pytest.fixture
def cluster(used_cluster: Cluster) -> Cluster:
    used_cluster.reset()
    return used_cluster
