"""Remembers which APIs the broker has served for each TCP client, and what it has refused for good.

A request is refused for good when the broker does not have its API or its version, or when its
response has one of the `PERMANENT_ERRORS`. Successful responses are not searched for errors: the
encoder reads every error code anyway, and tells `Call.respond` when one is set. The fast path only
repeats requests that were served, and leaves their refusals to `Call.respond`.

The first refusal of its kind also makes an event, with the cause.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.core.broker.connection import NAME_CHARACTERS
from kcluster.core.event_rate_limit import EventRateLimit
from kcluster.core.traces import RequestRefused, shorten_text
from kcluster.errors import DENIALS, ErrorCode
from kcluster.wire.apis import (
    API_VERSIONS,
    APIS,
    FETCH,
    METADATA,
    PRODUCE,
    SASL_AUTHENTICATE,
    SASL_HANDSHAKE,
)
from kcluster.wire.bus.monitoring import ClientRequests, RefusedRequest, refusal_key
from kcluster.wire.error_responses import errors_in
from kcluster.wire.offered_apis import is_removed_in_kafka_4

if TYPE_CHECKING:
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.turn import Turn
    from kcluster.wire.codec.frame import RequestHeader
    from kcluster.wire.codec.message import Message


PERMANENT_ERRORS: Final = DENIALS | {
    # Records
    ErrorCode.MESSAGE_TOO_LARGE,
    ErrorCode.RECORD_LIST_TOO_LARGE,
    ErrorCode.INVALID_RECORD,
    ErrorCode.INVALID_TIMESTAMP,
    ErrorCode.INVALID_REQUIRED_ACKS,
    ErrorCode.UNSUPPORTED_COMPRESSION_TYPE,
    # Transactions and groups
    ErrorCode.INVALID_TRANSACTION_TIMEOUT,
    ErrorCode.INVALID_SESSION_TIMEOUT,
    ErrorCode.INVALID_GROUP_ID,
    ErrorCode.INCONSISTENT_GROUP_PROTOCOL,
    ErrorCode.UNSUPPORTED_ASSIGNOR,
    ErrorCode.INVALID_REGULAR_EXPRESSION,
    ErrorCode.STREAMS_INVALID_TOPOLOGY,
    ErrorCode.OFFSET_METADATA_TOO_LARGE,
    ErrorCode.INVALID_COMMIT_OFFSET_SIZE,
    # Topics and settings
    ErrorCode.INVALID_TOPIC_EXCEPTION,
    ErrorCode.INVALID_REPLICATION_FACTOR,
    ErrorCode.INVALID_REPLICA_ASSIGNMENT,
    ErrorCode.INVALID_CONFIG,
    ErrorCode.POLICY_VIOLATION,
    ErrorCode.TOPIC_DELETION_DISABLED,
    # Any request
    ErrorCode.INVALID_REQUEST,
    ErrorCode.UNSUPPORTED_VERSION,
}
"""The errors that follow from a request or from the settings of its client, so that the same
request gets them again. None of them is a `RetriableException` in `Errors` of Apache Kafka.

Errors that correct clients meet are not in this set: errors after kills, rebalances and fencing,
and errors that say that something is done already. So the set also lacks GROUP_MAX_SIZE_REACHED,
because a killed member keeps its place for a while, and INVALID_PARTITIONS, which CreatePartitions
gets when the topic has its partitions."""

OPTIONAL_APIS: Final = frozenset(
    {
        API_VERSIONS,
        SASL_HANDSHAKE,
        SASL_AUTHENTICATE,
        71,  # GetTelemetrySubscriptions (KIP-714)
        72,  # PushTelemetry
        93,  # StreamsGroupTopologyDescriptionUpdate
    }
)
"""The keys of handshakes and of telemetry, whose refusals clients expect."""

VERSION_PROBE: Final = b"\x00\x1akafka-python-default-group\x00\x00\x00\x00"
"""The body of the OffsetFetch v0 request with which kafka-python tests for Kafka 0.8.1 (its
`VERSION_CHECKS`). The broker serves its other probes."""

REFUSED_MAX: Final = 200
"""How many different refusals are remembered. The oldest is forgotten first."""

SERVED_MAX: Final = 1_000
"""How many pairs of a client id and an API are remembered. The oldest is forgotten first."""

TOPIC_CHARACTERS: Final = 250
"""How much of a topic's name is kept. A valid name is shorter."""


class RequestOutcomes:
    """The requests of TCP clients since this incarnation started, without repetitions."""

    def __init__(self, state: BrokerState) -> None:
        self._state = state
        self._served: dict[tuple[str, int], None] = {}
        """Pairs of a client id and an API key, the oldest first."""
        self._refused: dict[RefusedRequest, str] = {}
        """The refusals without their causes, each with the cause of its last occurrence."""
        self._reported: dict[tuple[str, str], None] = {}
        """The `refusal_key` of each refusal that has made an event."""
        self._rate_limit = EventRateLimit()
        self._unknown_topics: dict[str, None] = {}
        self._out_of_range_topics: dict[str, None] = {}

    def record_served(self, header: RequestHeader) -> None:
        """Record a request in a version that the broker has."""
        _add_bounded(self._served, (_client_id(header), header.api_key), None, SERVED_MAX)

    def record_unsupported(self, header: RequestHeader, frame: memoryview, turn: Turn) -> None:
        """Record a request whose API or version the broker does not have."""
        key = header.api_key
        version = header.api_version
        if key in OPTIONAL_APIS or bytes(frame[-len(VERSION_PROBE) :]) == VERSION_PROBE:
            return
        api = APIS.get(key)
        release = self._state.settings.like_kafka
        name = f"API key {key}" if api is None else api.name
        if api is None:
            description = f"{name}, which kcluster does not have"
        elif is_removed_in_kafka_4(api, version):
            description = f"{name} v{version}, which Kafka 4.0 removed"
        elif release is not None and api.supports_version(version):
            major, minor = release
            description = f"{name} v{version}, which Kafka {major}.{minor} does not have"
        else:
            description = f"{name} v{version}, which kcluster does not have"
        refused = RefusedRequest(
            client_id=_client_id(header),
            api=name,
            version=version,
            error="",
            topic="",
            description=description,
        )
        _add_bounded(self._refused, refused, "", REFUSED_MAX)
        self._report_once(refused, turn)

    def record_errors(
        self,
        header: RequestHeader,
        response: Message,
        turn: Turn,
        *,
        injected_error: int,
        cause: str,
    ) -> None:
        """Record the permanent errors in a response, except for `injected_error`, which a fault
        injects. Without a `cause`, the error messages of the response are the causes."""
        if header.api_key in OPTIONAL_APIS:
            return
        name = header.api.name
        preposition = "to" if header.api_key == PRODUCE else "for"
        for code, topic, message in dict.fromkeys(
            errors_in(response, self._state.image.topic_names)
        ):
            if header.api_key == METADATA and code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                _add_bounded(self._unknown_topics, topic[:TOPIC_CHARACTERS], None, REFUSED_MAX)
            if header.api_key == FETCH and code == ErrorCode.OFFSET_OUT_OF_RANGE:
                _add_bounded(self._out_of_range_topics, topic[:TOPIC_CHARACTERS], None, REFUSED_MAX)
            if code not in PERMANENT_ERRORS or code == injected_error:
                continue
            error = ErrorCode(code).name
            topic = topic[:TOPIC_CHARACTERS]
            subject = f"{name} {preposition} {topic}" if topic else name
            refused = RefusedRequest(
                client_id=_client_id(header),
                api=name,
                version=header.api_version,
                error=error,
                topic=topic,
                description=f"{subject}, with {error}",
            )
            _add_bounded(self._refused, refused, shorten_text(cause or message), REFUSED_MAX)
            if code not in DENIALS:  # The authorizer reports denials, with the ACL.
                self._report_once(refused, turn)

    def _report_once(self, refused: RefusedRequest, turn: Turn) -> None:
        key = refusal_key(refused.client_id, refused.description)
        if key not in self._reported and self._rate_limit.try_acquire(turn.now_ms):
            _add_bounded(self._reported, key, None, REFUSED_MAX)
            event = RequestRefused(
                client_id=refused.client_id,
                api=refused.api,
                error=refused.error,
                description=refused.description,
                cause=self._refused[refused],
            )
            turn.trace(event)

    def describe(self) -> ClientRequests:
        served = [(client_id, APIS[key].name) for client_id, key in self._served]
        return ClientRequests(
            refused=[
                msgspec.structs.replace(refused, cause=cause)
                for refused, cause in self._refused.items()
            ],
            served=served,
            unknown_topics=list(self._unknown_topics),
            out_of_range_topics=list(self._out_of_range_topics),
        )


def _client_id(header: RequestHeader) -> str:
    return (header.client_id or "")[:NAME_CHARACTERS]


def _add_bounded[K, V](entries: dict[K, V], key: K, value: V, limit: int) -> None:
    entries[key] = value
    if len(entries) > limit:
        del entries[next(iter(entries))]
