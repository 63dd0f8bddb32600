"""DescribeCluster (key 60): the brokers of the cluster and their addresses (KIP-700).

Versions 0-2. Version 1 lets the client choose between brokers and controllers (KIP-919); requests
for controllers are refused. Version 2 can include fenced brokers (KIP-1073).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from kcluster.core.broker import permitted_operations
from kcluster.core.broker.advertised_addresses import address_for, broker_for_admin_requests
from kcluster.errors import ErrorCode
from kcluster.wire.messages.describe_cluster import (
    DescribeClusterBroker,
    DescribeClusterRequest,
    DescribeClusterResponse,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.metadata.image import BrokerImage
    from kcluster.core.turn import Turn

BROKERS: Final = 1
CONTROLLERS: Final = 2


def handle(
    broker: BrokerContext, call: Call, request: DescribeClusterRequest, turn: Turn
) -> DescribeClusterResponse:
    image = broker.state.image
    if request.endpoint_type == CONTROLLERS:
        problem = "this is a broker's listener; the coordinator does not accept Kafka clients"
        return _error_response(request, ErrorCode.MISMATCHED_ENDPOINT_TYPE, problem)
    if request.endpoint_type != BROKERS:
        problem = f"endpoint type {request.endpoint_type} is unknown"
        return _error_response(request, ErrorCode.UNSUPPORTED_ENDPOINT_TYPE, problem)
    return DescribeClusterResponse(
        cluster_id=image.cluster_id,
        controller_id=broker_for_admin_requests(broker.state),
        brokers=[
            _describe_broker(call, member)
            for _, member in sorted(image.brokers.items())
            if not member.is_fenced or request.include_fenced_brokers
        ],
        cluster_authorized_operations=permitted_operations.cluster_operations(
            request.include_cluster_authorized_operations
        ),
    )


def _describe_broker(call: Call, broker: BrokerImage) -> DescribeClusterBroker:
    host, port = address_for(call.connection.origin, broker)
    return DescribeClusterBroker(
        broker_id=broker.id, host=host, port=port, rack=broker.rack, is_fenced=broker.is_fenced
    )


def _error_response(
    request: DescribeClusterRequest, code: ErrorCode, message: str
) -> DescribeClusterResponse:
    return DescribeClusterResponse(
        error_code=code, error_message=message, endpoint_type=request.endpoint_type, cluster_id=""
    )
