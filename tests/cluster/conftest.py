"""One cluster for all tests of this directory, reset before each."""

from __future__ import annotations

from tests.support.cluster.fixtures import cluster, used_cluster

__all__ = ["cluster", "used_cluster"]
