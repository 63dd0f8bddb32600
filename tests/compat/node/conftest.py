"""The live cluster, for Node's clients."""

from tests.support.live.clusters import cluster, group_brokers, shared_cluster

__all__ = ["cluster", "group_brokers", "shared_cluster"]
