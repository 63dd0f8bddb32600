"""Tests of a user that run in several workers."""

from __future__ import annotations

from pathlib import Path

import pytest

from kcluster import Cluster


@pytest.mark.parametrize("partitions", range(1, 9))
def test_topics_have_the_same_name(kcluster: Cluster, partitions: int, worker_id: str) -> None:
    kcluster.topic("orders", num_partitions=partitions).send("book")
    Path(kcluster.name).write_text(f"{worker_id} {kcluster.port}")
