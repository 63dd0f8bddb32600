"""FindCoordinator (key 10): which broker coordinates a group, or a transactional id.

Versions 0-6. Version 1 adds the key's type and error messages, 4 several keys in one request
(KIP-699). The coordinator of a group is the leader of the group's partition of
`__consumer_offsets`. The coordinator of a transactional id is the leader of its partition of
`__transaction_state`. The first request creates the topic, and gets a response when its partitions
have leaders, because clients back off after COORDINATOR_NOT_AVAILABLE. For the same reason the
response waits for a short time when the leader may have failed, as the response to Metadata does
(REP-9). With `--like-kafka`, the response does not wait for the topic (KafkaApis.getCoordinator).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from kcluster.basics.partitions import NO_LEADER
from kcluster.core.broker.advertised_addresses import address_for
from kcluster.core.broker.coordinator_topic import CREATED_MS
from kcluster.core.broker.delayed_responses import SendResponse
from kcluster.core.broker.liveness_probes import ELECTION_MS
from kcluster.errors import ErrorCode
from kcluster.wire.messages.find_coordinator import (
    Coordinator,
    FindCoordinatorRequest,
    FindCoordinatorResponse,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.broker.coordinator_topic import CoordinatorTopic
    from kcluster.core.turn import Turn

GROUP: Final = 0
TRANSACTION: Final = 1

BATCHED_VERSION: Final = 4


def handle(broker: BrokerContext, call: Call, request: FindCoordinatorRequest, turn: Turn) -> None:
    is_batched = call.header.api_version >= BATCHED_VERSION
    keys = request.coordinator_keys if is_batched else [request.key]
    topic = _coordinator_topic(broker, request.key_type)

    def respond(later_turn: Turn) -> None:
        coordinators = [_find_coordinator(broker, call, request.key_type, key) for key in keys]
        if is_batched:
            call.respond(later_turn, FindCoordinatorResponse(coordinators=coordinators))
            return
        [coordinator] = coordinators
        response = FindCoordinatorResponse(
            error_code=coordinator.error_code,
            # Before version 4, Kafka sends `Errors.message()` also for a success (`KafkaApis`).
            error_message=coordinator.error_message or ErrorCode.NONE.name,
            node_id=coordinator.node_id,
            host=coordinator.host,
            port=coordinator.port,
        )
        call.respond(later_turn, response)

    if topic is None:
        respond(turn)
    elif topic.partition_count():
        _respond_after_probe(broker, topic, keys, turn, respond)
    elif broker.state.settings.like_kafka:
        topic.create(turn)
        respond(turn)
    else:
        topic.create(turn)
        broker.delayed_responses.add(
            turn, CREATED_MS, lambda: _have_coordinators(broker, topic, keys, set()), respond
        )


def _coordinator_topic(broker: BrokerContext, key_type: int) -> CoordinatorTopic[Any] | None:
    if key_type == GROUP:
        return broker.groups
    return broker.transactions if key_type == TRANSACTION else None


def _find_coordinator(broker: BrokerContext, call: Call, key_type: int, key: str) -> Coordinator:
    topic = _coordinator_topic(broker, key_type)
    if topic is None:
        problem = f"coordinators of type {key_type} are not supported"
        return _coordinator_error(key, ErrorCode.INVALID_REQUEST, problem)
    if not topic.partition_count():
        problem = f"there is no {topic.name}: {topic.creation or 'it is still being created'}"
        return _coordinator_error(key, ErrorCode.COORDINATOR_NOT_AVAILABLE, problem)
    leader = broker.state.image.brokers.get(_coordinator_id(broker, topic, key))
    if leader is None:
        problem = f"the partition of {topic.name} for this id has no leader"
        return _coordinator_error(key, ErrorCode.COORDINATOR_NOT_AVAILABLE, problem)
    host, port = address_for(call.connection.origin, leader)
    return Coordinator(key=key, node_id=leader.id, host=host, port=port)


def _coordinator_error(key: str, code: ErrorCode, message: str) -> Coordinator:
    return Coordinator(
        key=key, node_id=-1, host="", port=-1, error_code=code, error_message=message
    )


def _coordinator_id(broker: BrokerContext, topic: CoordinatorTopic[Any], key: str) -> int:
    """Return the id of the broker that coordinates `key`: the leader of the key's partition. Return
    NO_LEADER if there is none, or if its process is known to have exited."""
    partition = topic.partition_of(key)
    if partition is None:
        return NO_LEADER
    leader, _ = broker.peers.current_leader(topic.name, partition)
    return leader


def _have_coordinators(
    broker: BrokerContext, topic: CoordinatorTopic[Any], keys: list[str], unresponsive: set[int]
) -> bool:
    """Return whether every key has a coordinator, and none of them is among the `unresponsive`
    brokers, which may have failed."""
    if not topic.partition_count():
        return False
    leaders = {_coordinator_id(broker, topic, key) for key in keys}
    return NO_LEADER not in leaders and not leaders & unresponsive


def _respond_after_probe(
    broker: BrokerContext,
    topic: CoordinatorTopic[Any],
    keys: list[str],
    turn: Turn,
    respond: SendResponse,
) -> None:
    others = broker.other_brokers
    leaders = {_coordinator_id(broker, topic, key) for key in keys}
    probe = others.probe(turn, leaders - {broker.state.broker_id, NO_LEADER})

    def has_live_coordinators() -> bool:
        return _have_coordinators(broker, topic, keys, others.unresponsive_brokers(probe))

    def end_probe_and_respond(later_turn: Turn) -> None:
        others.end_probe(probe)
        respond(later_turn)

    broker.delayed_responses.add(turn, ELECTION_MS, has_live_coordinators, end_probe_and_respond)
