"""This package runs a real cluster that belongs to one Python program, such as a test.

    from kcluster import Cluster

    with Cluster(brokers=3) as cluster:
        orders = cluster.topic("orders", num_partitions=3)
        my_service.start(cluster.bootstrap)
        cluster.kill(leader_of="orders-0")
        assert orders.records(count=1, timeout=5)[0].value == b"book"

AsyncCluster has the same methods, as coroutines. The files:

    cluster             Cluster: all methods for users, which call the files below
    asynchronous        AsyncCluster and AsyncTopic
    topic               Topic: writes and reads the records of one topic

    spec                the options, the file and the defaults of a start, merged and checked
    start_configs       merges the broker configs of a start with those of the last start
    starting            starts and fills the cluster of a spec
    project/            the topics, users and so on that kcluster.toml describes
    owned_supervisor    the supervisor of a cluster that this program has started, and ends

    connection          how a Cluster reaches its brokers; `local_connection` also reaches the
                        supervisor and the files of a cluster on this machine
    thread_connections  the Kafka clients of each thread; `process_connections` has its other
                        connections

    process_control     kills, starts and signals processes
    process_selector    decides which processes a command or a method applies to
    process_lookup      finds the broker with a role, such as the leader of a partition
    faults              breaks parts of a cluster whose processes keep running
    chaos               breaks it by a scenario
    reassignments       moves replicas
    operations/         the steps of kills, restarts and reassignments, which the commands use too
    waiting             waits for a state; `timeout_error` has the error of a wait
    security            users, ACLs and certificates
    copying             copies topics from or to another cluster
    reset               makes a used cluster like a new one

    client_options      the arguments of the clients that a Cluster creates, for type checkers
    user_warnings       emits warnings for the line of the user's program
    failure_report      the text about a cluster for a failed test
    program_env         the environment with which a program of the user finds a cluster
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

# Type checkers would accept any name if they saw `__getattr__`.
if not TYPE_CHECKING:
    __all__ = list(_MODULES)

    def __getattr__(name: str) -> Any:
        if name not in _MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(importlib.import_module(_MODULES[name]), name)


def __dir__() -> list[str]:
    return sorted(_MODULES)
