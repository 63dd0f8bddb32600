"""The fixtures of the tests of `Cluster`."""

from tests.support.cluster.fixtures import cluster, used_cluster

__all__ = ["cluster", "used_cluster"]
