"""A real cluster that belongs to one Python program, such as a test.

    from kcluster import Cluster

    with Cluster(brokers=3) as cluster:
        orders = cluster.topic("orders", partitions=3)
        my_service.start(cluster.bootstrap)
        cluster.kill(leader_of="orders-0")
        assert orders.records(count=1, timeout=5)[0].value == b"book"

AsyncCluster has the same methods, as coroutines. The files:

    cluster       Cluster: starts and ends it, and brings it back to an earlier state
    clients       its methods about clients and users
    breaking      its methods that break and repair it
    waiting       its methods that wait for a state
    copying       its method that copies topics from or to another cluster
    running       what these methods share: connections to the processes, and the state
    topic         Topic: writes and reads the records of one topic
    security      users, ACLs and certificates
    reset         makes a used cluster like a new one
    connections   to the processes of a cluster, for each thread
    roles         finds the broker with a role, such as the leader of a partition
    faults        breaks parts of a cluster whose processes keep running
    chaos         breaks it by a scenario
    of_run        the cluster of `kcluster run`, for the programs that it runs
    unclosed      warns of a cluster that was not closed
    asynchronous  AsyncCluster and AsyncTopic
"""

from kcluster.cluster.asynchronous import AsyncCluster, AsyncTopic
from kcluster.cluster.cluster import Cluster
from kcluster.cluster.topic import Topic
from kcluster.cluster.waiting import ClusterTimeout

__all__ = ["AsyncCluster", "AsyncTopic", "Cluster", "ClusterTimeout", "Topic"]
