"""Decides UnregisterBroker: removes a broker that will not return.

An unknown broker id is refused with BROKER_ID_NOT_REGISTERED. INVALID_REQUEST means that the broker
is still running, and would register again, or that it still has replicas, and partitions would
refer to a missing broker.
"""

from __future__ import annotations

from kcluster.core.controller.decision import catch_api_error_into, invalid_request
from kcluster.core.controller.topics import DecisionContext
from kcluster.core.metadata import records as r
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.unregister_broker import (
    UnregisterBrokerRequest,
    UnregisterBrokerResponse,
)


def decide(
    context: DecisionContext, request: UnregisterBrokerRequest, version: int
) -> UnregisterBrokerResponse:
    response = UnregisterBrokerResponse(error_message=None)
    with catch_api_error_into(response):
        _unregister(context, request.broker_id)
    return response


def _unregister(context: DecisionContext, id: int) -> None:
    image = context.image
    broker = image.brokers.get(id)
    if broker is None:
        problem = f"Broker ID {id} is not currently registered"
        raise ApiError(ErrorCode.BROKER_ID_NOT_REGISTERED, problem)
    if not broker.is_fenced:
        raise invalid_request(f"Broker {id} is running. Stop it first.")
    states = (state for topic in image.topics.values() for state in topic.partitions.values())
    replicas = sum(id in state.replicas for state in states)
    if replicas:
        raise invalid_request(
            f"Broker {id} has replicas of {replicas} partition(s). Move them to other brokers"
            " first."
        )
    context.decision.add(r.BrokerUnregistered(id, broker.broker_epoch))
    context.brokers.remove_broker(id)
