"""Metadata (key 3): the brokers, the topics, and the leader of each partition.

Versions 0-13. Version 1 adds the controller and racks, 4 whether topics may be created, 5 offline
replicas, 7 leader epochs, 8 permitted operations, 10 topic ids in responses, 12 topics requested
by id (KIP-516), 13 an error for the whole request (KIP-1102). An empty list of topics means all
topics in version 0, and none in later versions, where null means all.

In two cases the response waits for a short time, because clients back off after a response that
says "not yet":

- The request creates topics automatically. The broker forwards the creation to the controller, and
  responds when it has applied the new topics, or after `CREATION_MS`. With `--like-kafka` it does
  not wait, and the topics are unknown in this response (Kafka's AutoTopicCreationManager).
- The request names topics that other brokers lead. Its client may have just lost its connection to
  a leader, and a new leader will be elected within milliseconds. So the broker checks whether those
  leaders are running (see `liveness_probes.py`), and responds when each of them has replied or has
  a successor, or after `ELECTION_MS`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from kcluster.basics.partitions import NO_LEADER, ZERO_TOPIC_ID, TopicId
from kcluster.core.broker import permitted_operations
from kcluster.core.broker.advertised_addresses import broker_for_admin_requests, build_endpoints
from kcluster.core.broker.liveness_probes import ELECTION_MS
from kcluster.core.broker.topic_creation import OnCreated, create_topics
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS, topic_name_problem
from kcluster.errors import ErrorCode
from kcluster.wire.messages.create_topics import CreatableTopic, CreatableTopicResult
from kcluster.wire.messages.metadata import (
    MetadataRequest,
    MetadataResponse,
    MetadataResponseBroker,
    MetadataResponsePartition,
    MetadataResponseTopic,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.metadata.image import TopicImage
    from kcluster.core.metadata.records import PartitionChanged
    from kcluster.core.turn import Turn

CREATION_MS: Final = 1500
"""How long a response waits for the automatic creation of topics. This is more than the 1 s that
the controller waits for brokers to apply the change (REP-10), and less than any client's request
timeout."""


def handle(
    broker: BrokerContext, call: Call, request: MetadataRequest, turn: Turn
) -> MetadataResponse | None:
    version = call.header.api_version
    if _is_invalid_request(version, request):
        return _error_response(request, ErrorCode.INVALID_REQUEST)
    missing = _topics_to_create(broker, version, request)
    if missing and broker.state.settings.like_kafka:
        _request_creation(broker, call, missing, turn, on_result=lambda *_: None)
    elif missing:
        _auto_create_topics(broker, call, request, missing, turn)
        return None
    leaders = _leaders_to_probe(broker, version, request)
    if leaders:
        _respond_after_probe(broker, call, request, leaders, turn)
        return None
    return build_response(broker, call, request, turn)


def build_response(
    broker: BrokerContext,
    call: Call,
    request: MetadataRequest,
    turn: Turn,
    creation_errors: dict[str, int] | None = None,
) -> MetadataResponse:
    """The response for the current state of the cluster. `creation_errors` has the error codes of
    topics that could not be created, by name."""
    version = call.header.api_version
    image = broker.state.image
    errors = creation_errors or {}
    topics: list[MetadataResponseTopic] = []
    asked_ids = _requested_ids(version, request)
    operations = permitted_operations.topic_operations(request.include_topic_authorized_operations)
    if asked_ids:
        for topic_id in asked_ids:
            topic = image.topic_by_id(topic_id)
            if topic is not None:
                topics.append(_describe_topic(broker, version, topic, operations))
            else:
                topics.append(_topic_with_error(ErrorCode.UNKNOWN_TOPIC_ID, None, topic_id))
    else:
        is_for_all = _requests_all_topics(version, request)
        names = sorted(image.topics) if is_for_all else _requested_names(request)
        for name in names:
            topic = image.topics.get(name)
            if topic is not None:
                topics.append(_describe_topic(broker, version, topic, operations))
            else:
                missing = _topic_with_error(_missing_topic_error(name, errors), name, ZERO_TOPIC_ID)
                missing.topic_authorized_operations = operations
                topics.append(missing)
    names_topics = bool(request.topics)
    listed = broker.other_brokers.listed_brokers(image, turn.now_ms, names_topics=names_topics)
    return MetadataResponse(
        brokers=build_endpoints(call.connection.origin, listed, MetadataResponseBroker),
        cluster_id=image.cluster_id or None,
        controller_id=broker_for_admin_requests(broker.state),
        topics=topics,
        cluster_authorized_operations=permitted_operations.cluster_operations(
            request.include_cluster_authorized_operations
        ),
    )


# --- the request --------------------------------------------------------------------------


def _requests_all_topics(version: int, request: MetadataRequest) -> bool:
    return request.topics is None or (version == 0 and not request.topics)


def _requested_names(request: MetadataRequest) -> list[str]:
    """Return the requested topic names without duplicates, in the order of the request."""
    names = dict.fromkeys(topic.name for topic in request.topics or ())
    return [name for name in names if name is not None]


def _requested_ids(version: int, request: MetadataRequest) -> list[bytes]:
    if version < 12:
        return []
    ids = dict.fromkeys(bytes(topic.topic_id) for topic in request.topics or ())
    return [id for id in ids if id != ZERO_TOPIC_ID]


def _is_invalid_request(version: int, request: MetadataRequest) -> bool:
    """Whether a topic is named in a way that the version does not allow. Before version 12, each
    topic needs a name and may have no id."""
    topics = request.topics or ()
    if version >= 12:
        # A topic needs a name or an id.
        return any(topic.name is None and topic.topic_id == ZERO_TOPIC_ID for topic in topics)
    return any(topic.name is None or topic.topic_id != ZERO_TOPIC_ID for topic in topics)


def _error_response(request: MetadataRequest, code: ErrorCode) -> MetadataResponse:
    topics = [
        _topic_with_error(code, topic.name or "", topic.topic_id) for topic in request.topics or ()
    ]
    return MetadataResponse(topics=topics, error_code=code)


# --- topics -------------------------------------------------------------------------------


def _describe_topic(
    broker: BrokerContext, version: int, topic: TopicImage, authorized_operations: int
) -> MetadataResponseTopic:
    partitions = [
        _describe_partition(broker, state) for _, state in sorted(topic.partitions.items())
    ]
    if version == 0:
        for partition in partitions:
            _remove_offline_replicas(broker, partition)
    return MetadataResponseTopic(
        name=topic.name,
        topic_id=TopicId(topic.id),
        is_internal=topic.name in INTERNAL_TOPICS,
        partitions=partitions,
        topic_authorized_operations=authorized_operations,
    )


def _describe_partition(
    broker: BrokerContext, state: PartitionChanged
) -> MetadataResponsePartition:
    image = broker.state.image
    leader = state.leader if not broker.peers.is_dead(state.leader) else NO_LEADER
    return MetadataResponsePartition(
        error_code=ErrorCode.NONE if leader != NO_LEADER else ErrorCode.LEADER_NOT_AVAILABLE,
        partition_index=state.partition,
        leader_id=leader,
        leader_epoch=state.leader_epoch,
        replica_nodes=state.replicas,
        isr_nodes=state.isr,
        offline_replicas=[id for id in state.replicas if not image.is_alive(id)],
    )


def _remove_offline_replicas(broker: BrokerContext, partition: MetadataResponsePartition) -> None:
    """Remove replicas whose brokers are not running, because version 0 has no field for offline
    replicas. The partition then has REPLICA_NOT_AVAILABLE, which clients of that version treat as
    information, not as an error (Kafka's KRaftMetadataCache)."""
    is_alive = broker.state.image.is_alive
    alive = [id for id in partition.replica_nodes if is_alive(id)]
    isr = [id for id in partition.isr_nodes if is_alive(id)]
    has_offline = len(alive) < len(partition.replica_nodes) or len(isr) < len(partition.isr_nodes)
    if has_offline and not partition.error_code:
        partition.error_code = ErrorCode.REPLICA_NOT_AVAILABLE
    partition.replica_nodes = alive
    partition.isr_nodes = isr


def _topic_with_error(code: int, name: str | None, topic_id: bytes) -> MetadataResponseTopic:
    return MetadataResponseTopic(
        error_code=code, name=name, topic_id=TopicId(topic_id), is_internal=name in INTERNAL_TOPICS
    )


def _missing_topic_error(name: str, creation_errors: dict[str, int]) -> int:
    if topic_name_problem(name) is not None:
        return ErrorCode.INVALID_TOPIC_EXCEPTION
    return creation_errors.get(name, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)


# --- responses that wait --------------------------------------------------------------------


def _leaders_to_probe(broker: BrokerContext, version: int, request: MetadataRequest) -> set[int]:
    """Other brokers that lead partitions of the requested topics, and may have failed.

    Clients request all topics regularly, not only when they have lost a leader. So for such a
    request, a broker is returned only if its process is known to have exited."""
    if _requests_all_topics(version, request) and not broker.peers.has_dead_brokers():
        return set()
    leaders = _requested_leaders(broker, version, request) - {broker.state.broker_id, NO_LEADER}
    if _requests_all_topics(version, request):
        return {id for id in leaders if broker.peers.is_dead(id)}
    return leaders


def _respond_after_probe(
    broker: BrokerContext, call: Call, request: MetadataRequest, leaders: set[int], turn: Turn
) -> None:
    version = call.header.api_version
    others = broker.other_brokers
    probe = others.probe(turn, leaders)

    def has_live_leaders() -> bool:
        silent = others.unresponsive_brokers(probe)
        return not silent or silent.isdisjoint(_requested_leaders(broker, version, request))

    def send_metadata(later_turn: Turn) -> None:
        others.end_probe(probe)
        call.respond(later_turn, build_response(broker, call, request, later_turn))

    broker.delayed_responses.add(turn, ELECTION_MS, has_live_leaders, send_metadata)


def _requested_leaders(broker: BrokerContext, version: int, request: MetadataRequest) -> set[int]:
    """Return the leaders of all partitions of the requested topics, which may include NO_LEADER."""
    image = broker.state.image
    names = image.topics if _requests_all_topics(version, request) else _requested_names(request)
    topics = [image.topics.get(name) for name in names]
    topics += [image.topic_by_id(id) for id in _requested_ids(version, request)]
    return {state.leader for topic in topics if topic for state in topic.partitions.values()}


def _topics_to_create(broker: BrokerContext, version: int, request: MetadataRequest) -> list[str]:
    """The names of topics that this request creates automatically."""
    if _requests_all_topics(version, request) or _requested_ids(version, request):
        return []
    if version >= 4 and not request.allow_auto_topic_creation:
        return []
    missing = [name for name in _requested_names(request) if name not in broker.state.image.topics]
    if not missing or not broker.state.settings.bool("auto.create.topics.enable"):
        return []
    # Internal topics are created by the code that needs them, with special settings.
    return [
        name for name in missing if name not in INTERNAL_TOPICS and topic_name_problem(name) is None
    ]


def _request_creation(
    broker: BrokerContext, call: Call, names: list[str], turn: Turn, on_result: OnCreated
) -> None:
    topics = [CreatableTopic(name=name, num_partitions=-1, replication_factor=-1) for name in names]
    create_topics(
        forwards=broker.forwards,
        turn=turn,
        topics=topics,
        timeout_ms=CREATION_MS,
        on_result=on_result,
        client_id=call.header.client_id,
    )


def _auto_create_topics(
    broker: BrokerContext, call: Call, request: MetadataRequest, names: list[str], turn: Turn
) -> None:
    def on_topics_created(
        later_turn: Turn, error: ErrorCode, results: list[CreatableTopicResult]
    ) -> None:
        errors = dict.fromkeys(names, int(ErrorCode.LEADER_NOT_AVAILABLE))
        for topic in results:
            if topic.error_code not in _SOON:
                errors[topic.name] = topic.error_code
        soon = [name for name in names if errors[name] == ErrorCode.LEADER_NOT_AVAILABLE]
        # The topic may have been created, but this broker has not applied the creation yet.
        broker.delayed_responses.add(
            later_turn,
            ELECTION_MS,
            lambda: all(name in broker.state.image.topics for name in soon),
            lambda later_turn: call.respond(
                later_turn, build_response(broker, call, request, later_turn, errors)
            ),
        )

    _request_creation(broker, call, names, turn, on_result=on_topics_created)


_SOON: Final = frozenset(
    {ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS, ErrorCode.REQUEST_TIMED_OUT}
)
"""Results of a creation after which the topic exists or will exist soon."""
