"""A client sends one request while the controller dies at any point, and comes back."""

from __future__ import annotations

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.traces import TopicCreated, TopicDeleted
from kcluster.errors import ErrorCode
from kcluster.guarantee_checks.history import ClientHistory
from kcluster.sim.clients.sim_client import SimClient, SimRequest, Task
from kcluster.sim.cluster import SimCluster
from kcluster.sim.scheduler import MS
from kcluster.sim.state_machines import make_broker, make_controller
from kcluster.wire.codec.message import Message
from kcluster.wire.messages import create_topics as ct
from kcluster.wire.messages import delete_topics as dt

AWAY_MS = 100
OPERATIONS = 16
"""Disk operations and messages of the controller until the broker has its answer, and some more."""


def test_a_request_is_carried_out_once_wherever_the_controller_dies() -> None:
    cluster = SimCluster(
        "controller dies", make_broker=make_broker, make_controller=make_controller
    )
    cluster.ended_hooks.append(
        lambda process, reason: cluster.scheduler.call_at(
            cluster.scheduler.now_us + AWAY_MS * MS, lambda: cluster.start(process.id)
        )
    )
    changes: list[str] = []
    cluster.listeners.append(
        lambda process, trace: (
            changes.append(f"{type(trace).__name__} {trace.topic}")
            if isinstance(trace, TopicCreated | TopicDeleted)
            else None
        )
    )
    cluster.start_all()
    cluster.run_until(lambda: len(cluster.ready) == 4, 5000, "all processes are ready")
    client = SimClient(cluster, "admin", ClientHistory())
    deaths = 0
    for operation in range(1, OPERATIONS + 1):
        name = f"topic-{operation}"
        creation = ct.CreateTopicsRequest(
            timeout_ms=5000,
            topics=[ct.CreatableTopic(name=name, num_partitions=1, replication_factor=3)],
        )
        deletion = dt.DeleteTopicsRequest(topics=[dt.DeleteTopicState(name=name)], timeout_ms=5000)
        for request, version in ((creation, 7), (deletion, 6)):
            incarnation = cluster.processes[COORDINATOR].incarnation
            cluster.kill_after_operations(COORDINATOR, operation)
            assert answer(cluster, client, request, version) == ErrorCode.NONE, changes
            deaths += cluster.processes[COORDINATOR].incarnation > incarnation
    assert deaths > OPERATIONS


def answer(cluster: SimCluster, client: SimClient, request: Message, version: int) -> int:
    """The error code of the only result in the answer."""
    codes: list[int] = []

    def task() -> Task:
        response = yield SimRequest(1, request, version, 10_000)
        [result] = getattr(response, "topics", None) or response.responses
        codes.append(result.error_code)

    client.run_task(task())
    cluster.run_until(lambda: client.running == 0, 3000, "the request is answered")
    return codes[0]
