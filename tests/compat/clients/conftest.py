"""The cluster that the clients are tested with, and the Apache Kafka that it is compared with."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.live.clusters import CONSUMER_GROUP_OPTIONS, LiveCluster, cluster, topic

__all__ = ["cluster", "topic"]


@pytest.fixture(scope="session")
def shared_cluster(live_home: Path) -> Iterator[LiveCluster]:
    """It has the default settings of topics, which are compared."""
    made = LiveCluster("clients", options=CONSUMER_GROUP_OPTIONS)
    yield made
    made.close()


@pytest.fixture(scope="session")
def kafka() -> str | None:
    """The bootstrap address of an Apache Kafka, from KCLUSTER_TEST_KAFKA."""
    return os.environ.get("KCLUSTER_TEST_KAFKA") or None
