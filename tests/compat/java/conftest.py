"""The live cluster, for Java's clients and tools."""

from tests.support.live.clusters import cluster, group_brokers, shared_cluster, topic

__all__ = ["cluster", "group_brokers", "shared_cluster", "topic"]
