"""A fake cluster that responds to admin requests, and runs operations against it."""

from __future__ import annotations

from typing import Any

from kcluster.client_core.admin import AdminCore, Operation, PendingOperation
from kcluster.client_core.exchange import BrokerExchange, Timeouts
from kcluster.errors import ErrorCode
from kcluster.wire.messages import create_topics, find_coordinator
from tests.support.client_core.fake_cluster import BROKERS, FakeCluster


class FakeAdminCluster(FakeCluster):
    """A cluster that also creates topics. Its brokers do not forward requests to the controller."""

    controller = 2
    is_slow = 0
    """How many FindCoordinator requests are refused with COORDINATOR_NOT_AVAILABLE."""

    def _MetadataRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        response = super()._MetadataRequest(broker, request)
        response.controller_id = self.controller
        return response

    def _CreateTopicsRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        [topic] = request.topics
        code = ErrorCode.NONE if broker == self.controller else ErrorCode.NOT_CONTROLLER
        if not code:
            self.create(topic.name, topic.num_partitions)
        return create_topics.CreateTopicsResponse(
            topics=[
                create_topics.CreatableTopicResult(
                    name=topic.name, error_code=code, num_partitions=topic.num_partitions
                )
            ]
        )

    def _FindCoordinatorRequest(self, broker: int, request: Any) -> Any:  # noqa: N802
        self.is_slow -= 1
        code = ErrorCode.COORDINATOR_NOT_AVAILABLE if self.is_slow >= 0 else ErrorCode.NONE
        return find_coordinator.FindCoordinatorResponse(
            coordinators=[find_coordinator.Coordinator(node_id=3, error_code=code)]
        )


def run(cluster: FakeCluster, operation: Operation[Any], timeout_ms: int = 5_000) -> Any:
    core = AdminCore(BrokerExchange(list(BROKERS), Timeouts(request_ms=500)))
    running: PendingOperation[Any] = core.start(operation, cluster.now_ms, timeout_ms)
    for _ in range(10_000):
        if running.is_done:
            break
        cluster.step(core)
    assert running.is_done
    if running.error is not None:
        raise running.error
    return running.result
