"""This package runs a real cluster that belongs to one Python program, such as a test.

    from kcluster import Cluster

    with Cluster(brokers=3) as cluster:
        orders = cluster.topic("orders", partitions=3)
        my_service.start(cluster.bootstrap)
        cluster.kill(leader_of="orders-0")
        assert orders.records(count=1, timeout=5)[0].value == b"book"

AsyncCluster has the same methods, as coroutines. The files:

    cluster         Cluster: starts and ends it, and brings it back to an earlier state
    spec            the options, the file and the defaults of a start, merged and checked
    starting        starts and fills the cluster of a spec
    client_methods  its methods about clients and users
    fault_methods   its methods that inject faults and repair it
    copying         its method that copies topics from or to another cluster
    waiting         its methods that wait for a state; `timeout_error` has their error
    maintenance     its methods that restart, add and remove brokers, and move replicas
    operations/     the steps of these methods, which the commands use too
    running         what these methods share: connections to the processes, and the state
    topic           Topic: writes and reads the records of one topic
    security        users, ACLs and certificates
    reset           makes a used cluster like a new one
    project/        the topics, users and so on that kcluster.toml describes
    failure_report  the text about it for a failed test
    connections     the Kafka clients of each thread; `process_connections` has the other
                    connections
    process_lookup  finds the broker with a role, such as the leader of a partition
    number_checks   checks the times and counts among the arguments of its methods
    faults          breaks parts of a cluster whose processes keep running
    chaos           breaks it by a scenario
    program_env     the environment with which a program of the user finds it
    unclosed        warns of a cluster that was not closed
    wording         the old attribute `Cluster.wording`
    asynchronous    AsyncCluster and AsyncTopic
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any, Final

# Type checkers take `import Name as Name` as an export. At run time, `_MODULES` has the exports.
if TYPE_CHECKING:
    from kcluster.cluster.asynchronous import AsyncCluster as AsyncCluster
    from kcluster.cluster.asynchronous import AsyncTopic as AsyncTopic
    from kcluster.cluster.cluster import Cluster as Cluster
    from kcluster.cluster.operations.reassigner import ReassignmentProgress as ReassignmentProgress
    from kcluster.cluster.operations.reassignment_plan import Move as Move
    from kcluster.cluster.operations.restart import RestartedBroker as RestartedBroker
    from kcluster.cluster.timeout_error import ClusterTimeout as ClusterTimeout
    from kcluster.cluster.topic import Topic as Topic

_MODULES: Final = {
    "AsyncCluster": "kcluster.cluster.asynchronous",
    "AsyncTopic": "kcluster.cluster.asynchronous",
    "Cluster": "kcluster.cluster.cluster",
    "ClusterTimeout": "kcluster.cluster.timeout_error",
    "Move": "kcluster.cluster.operations.reassignment_plan",
    "ReassignmentProgress": "kcluster.cluster.operations.reassigner",
    "RestartedBroker": "kcluster.cluster.operations.restart",
    "Topic": "kcluster.cluster.topic",
}
"""The module of each public name. A module is imported when one of its names is first used, so that
a command that needs one of the `operations` does not load the Kafka clients."""

if not TYPE_CHECKING:  # Type checkers understand only a list that is written out.
    __all__ = list(_MODULES)


def __getattr__(name: str) -> Any:
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(importlib.import_module(_MODULES[name]), name)


def __dir__() -> list[str]:
    return sorted(_MODULES)
