"""StreamsGroupHeartbeat (key 88): join, stay in and leave a streams group (KIP-1071).

Versions 0-1. The response is sent when the state that it describes is committed: see
`core/coordinators/groups/streams/heartbeat.py`. A new target assignment is computed at once,
without Kafka's `group.streams.assignment.interval.ms`.

The broker creates the internal topics that the group lacks, if the member may create them all.
Later responses have the failures in their status. Unlike Kafka, it asks for the next heartbeat
soon while the topics are being created.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from kcluster.config.releases import HAS_STATIC_STREAMS_MEMBERS, is_before
from kcluster.core import traces
from kcluster.core.broker.authorization.required_permissions import (
    CREATES_TOPICS,
    SEES_TOPICS,
    AclCheck,
)
from kcluster.core.broker.topic_creation import create_topics
from kcluster.core.coordinators.groups.streams import heartbeat, topology
from kcluster.core.coordinators.groups.streams.group import StreamsGroup
from kcluster.core.metadata.features import STREAMS_VERSION
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS, topic_name_problem
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.streams_group_heartbeat import (
    StatusCode,
    StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse,
    Subtopology,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.coordinators.groups.shard import GroupShard
    from kcluster.core.turn import Turn
    from kcluster.wire.messages.create_topics import CreatableTopicResult

REQUEST_BYTES: Final = 512 * 1024
"""The largest heartbeat with a topology. The topology must fit into one batch of the log."""
CREATION_MS: Final = 5_000
"""How long the controller has for creating the topics, and the time between two attempts."""
TEXT_MAX: Final = 2_000
"""The maximum length, in characters, of the topic names or failure reasons in an error message."""
SOON_MS: Final = 500
"""The heartbeat interval while the topics are being created."""


def handle(
    broker: BrokerContext, call: Call, request: StreamsGroupHeartbeatRequest, turn: Turn
) -> None:
    def log_group_warning(later_turn: Turn, text: str) -> None:
        """Record a warning that says why the Streams application fails, because no API reports that
        reason to tools."""
        if broker.groups.streams_warnings.try_acquire(later_turn.now_ms):
            warning = traces.shorten_text(f"streams group {request.group_id} {text}")
            later_turn.trace(traces.Warned(warning))

    def refuse(later_turn: Turn, error: ErrorCode, message: str | None = None) -> None:
        if message and request.topology is not None:
            log_group_warning(later_turn, f"has refused a member: {message}")
        call.respond(
            later_turn, StreamsGroupHeartbeatResponse(error_code=error, error_message=message)
        )

    def run_heartbeat(later_turn: Turn, shard: GroupShard) -> None:
        def create_topics_and_respond(
            later_turn: Turn, response: StreamsGroupHeartbeatResponse
        ) -> None:
            group = shard.find_group(request.group_id)
            for status in response.status or ():
                if status.status_code == StatusCode.INCORRECTLY_PARTITIONED_TOPICS:
                    log_group_warning(later_turn, f"is not ready: {status.status_detail}")
                is_missing = status.status_code == StatusCode.MISSING_INTERNAL_TOPICS
                if is_missing and isinstance(group, StreamsGroup):
                    if problem := _create_topics(broker, call, group, later_turn):
                        status.status_detail += f"; {problem}."
                    elif response.heartbeat_interval_ms > SOON_MS:
                        response.heartbeat_interval_ms = SOON_MS
            call.respond(later_turn, response)

        version = call.header.api_version
        client_id = call.header.client_id or ""
        try:
            heartbeat.handle_heartbeat(
                table=shard,
                request=request,
                version=version,
                client_id=client_id,
                client_host=call.client_host,
                turn=later_turn,
                respond=create_topics_and_respond,
            )
        except ApiError as error:
            refuse(later_turn, error.code, error.message)

    try:
        if not broker.state.features.get(STREAMS_VERSION):
            raise ApiError(ErrorCode.UNSUPPORTED_VERSION)
        if request.topology is not None:
            _check_topics(broker, call, request.topology.subtopologies, turn)
        if is_before(broker.state.settings.like_kafka, HAS_STATIC_STREAMS_MEMBERS):
            heartbeat.refuse_kafka_4_4_fields(request)
        heartbeat.validate_request(request)
    except ApiError as error:
        refuse(turn, error.code, error.message or None)
    else:
        broker.groups.serve_group(turn, request.group_id, run_heartbeat, refuse, is_costly=True)


def _check_topics(
    broker: BrokerContext, call: Call, subtopologies: list[Subtopology], turn: Turn
) -> None:
    """Raises ApiError unless the member may use the topics of its topology (`KafkaApis`)."""
    sinks = (name for subtopology in subtopologies for name in subtopology.repartition_sink_topics)
    names = sorted(topology.required_topics(subtopologies).union(sinks))
    problem = ""
    if len(call.body) > REQUEST_BYTES:
        problem = f"The request with the topology has more than {REQUEST_BYTES} bytes."
    elif internal := ",".join(name for name in names if name in INTERNAL_TOPICS):
        problem = (
            f"Use of Kafka internal topics {internal} in a Kafka Streams topology is prohibited."
        )
    elif invalid := [name for name in names if topic_name_problem(name)]:
        problem = f"Topic names {','.join(invalid)[:TEXT_MAX]} are not valid topic names."
    if problem:
        raise ApiError(ErrorCode.STREAMS_INVALID_TOPOLOGY, problem)
    if _denied_topics(broker, call, SEES_TOPICS, names, turn):
        raise ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)


def _denied_topics(
    broker: BrokerContext, call: Call, check: AclCheck, names: list[str], turn: Turn
) -> list[str]:
    may = broker.authorization and broker.authorization.topic_filter(call, turn, check)
    return [name for name in names if may and not may(name)]


def _create_topics(broker: BrokerContext, call: Call, group: StreamsGroup, turn: Turn) -> str:
    """Ask the controller to create the missing internal topics.

    Return the reason why the creation has failed so far, or an empty string."""

    def record_creation_failure(
        later_turn: Turn, error: ErrorCode, results: list[CreatableTopicResult]
    ) -> None:
        failures = [
            f"{topic.name} ({topic.error_message or ErrorCode(topic.error_code).name})"
            for topic in results
            if topic.error_code not in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS)
        ]
        more = f" and {len(failures) - 3} more" if len(failures) > 3 else ""
        text = error.name if error else ", ".join(failures[:3]) + more
        group.creation_failure = text and f"Creation failed: {text[:TEXT_MAX]}"

    missing = group.configured_topology(broker.state.image).missing
    names = [topic.name for topic in missing]
    if denied := _denied_topics(broker, call, CREATES_TOPICS, names, turn):
        return f"Unauthorized to CREATE on topics {', '.join(denied)[:TEXT_MAX]}"
    if missing and turn.now_ms >= group.creates_again_ms:
        group.creates_again_ms = turn.now_ms + CREATION_MS
        create_topics(
            forwards=broker.forwards,
            turn=turn,
            topics=missing,
            timeout_ms=CREATION_MS,
            on_result=record_creation_failure,
            client_id=call.header.client_id,
        )
    return group.creation_failure
