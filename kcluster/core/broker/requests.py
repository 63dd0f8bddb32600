"""Decodes requests of clients, and calls their handlers.

    frame -> decode -> record -> authorize -> inject faults -> handler -> response: sent now
                                                                      `-> None: in a later turn

A request that repeats an earlier one skips the stages before the handler: `serve_on_fast_path`.

Malformed bytes close the connection. So does a request in a version that is not supported, except
for ApiVersions, whose response lists the supported versions (KIP-511).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.basics.limits import LIMITS
from kcluster.core.broker import client_usage
from kcluster.core.broker.apis import handler_of
from kcluster.core.broker.connection import NAME_CHARACTERS, OTHER_BROKER
from kcluster.core.broker.connections import NO_BODY, Call
from kcluster.core.broker.fast_path import repeated_fetch, repeated_produce
from kcluster.errors import RemoteProtocolError, TooManyElementsError
from kcluster.wire.apis import APIS, SHARE_ACKNOWLEDGE, SHARE_FETCH
from kcluster.wire.codec.frame import UnsupportedRequestError, parse_request_header
from kcluster.wire.codec.message import Message, decode
from kcluster.wire.messages.fetch import FetchRequest
from kcluster.wire.messages.produce import ProduceRequest

if TYPE_CHECKING:
    from kcluster.core.broker.connection import Connection
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.turn import Turn


def serve_on_fast_path(
    broker: BrokerContext, connection: Connection, frame: memoryview, turn: Turn
) -> bool:
    """Serve a request on the fast path if it repeats an earlier one of its connection. Returns
    whether it was served.

    The fast path is not used while quotas, injected faults or the request log are active, because
    `serve` has to apply them to each request. Any further check of that kind belongs in this
    condition, too. Authorization is an exception: see `authorization/authorizer.py`.
    """
    if broker.quotas.is_active or broker.request_faults is not None:
        return False
    if (request_log := broker.connections.request_log) is not None:
        if turn.now_ms <= request_log.until_ms:
            return False
        broker.connections.request_log = None
    if connection.fetch_templates and repeated_fetch.try_serve(broker, connection, frame, turn):
        return True
    has_templates = bool(connection.produce_templates)
    return has_templates and repeated_produce.try_serve(broker, connection, frame, turn)


def serve(
    broker: BrokerContext, connection: Connection, frame: memoryview, turn: Turn, max_objects: int
) -> bool:
    """Serve one request. Its frame must be writable, and must not change until the turn ends.

    Returns False, without having served it, when the request has more than `max_objects` array
    elements and tagged fields. If the request also exceeds the limit for all requests, the
    connection is closed instead, and the result is True.
    """
    try:
        call, request = _decode(broker, connection, frame, max_objects)
    except _ServeLater:
        return False
    except RemoteProtocolError as error:
        _refuse(broker, connection, frame, error, turn)
        return True
    connection.calls.append(call)
    _record_request(broker, call, request, turn)
    allowed = _authorize(broker, call, request, turn)
    if allowed is None:
        return True
    if type(allowed) is FetchRequest:
        # The handler clears some of the request's fields, so its template is made first.
        if allowed is request:
            repeated_fetch.remember_template(broker, call, frame, allowed, turn)
        _record_first_fetch(broker, call, allowed, turn)
    passed = _inject_faults(broker, call, allowed, frame, turn)
    if passed is None:
        return True
    template = None
    if passed is request and type(request) is ProduceRequest:
        # This handler clears fields, too.
        template = repeated_produce.build_template(call, frame, request)
    _call_handler(broker, call, passed, turn)
    if template is not None and call.parts is None:  # The batch is accepted, and waits.
        connection.produce_templates.append(template)
    return True


class _ServeLater(Exception):
    """A request is too large to be served at once, but within the limit for all requests."""


def _decode(
    broker: BrokerContext, connection: Connection, frame: memoryview, max_objects: int
) -> tuple[Call, Message]:
    """Decode a request, and begin to time it for the client's quota. Raises RemoteProtocolError and
    `_ServeLater`."""
    # Other brokers use the latest versions, also in a cluster that is like an earlier Kafka.
    apis = APIS if connection.number == OTHER_BROKER else broker.state.apis
    header, position = parse_request_header(frame, apis)
    call = Call(broker.connections, connection, header, frame[position:])
    if connection.client_id is None:
        connection.client_id = (header.client_id or "")[:NAME_CHARACTERS]
    if broker.quotas.is_active:
        meter = broker.quotas.meter_for(header.client_id, connection.user)
        if meter is not None:
            call.start_quota_metering(meter, len(frame))
    api = apis[header.api_key]
    if not api.supports_version(header.api_version):
        # An ApiVersions request in an unknown version. Its body cannot be decoded, and the response
        # does not depend on it.
        return call, api.request_class()
    if api.key in (SHARE_FETCH, SHARE_ACKNOWLEDGE):
        max_objects = min(max_objects + LIMITS.acknowledgement_objects, LIMITS.request_objects)
    try:
        version = header.api_version
        return call, decode(api.request_class, frame, version, position, max_objects=max_objects)
    except TooManyElementsError as error:
        if max_objects + error.missing <= LIMITS.request_objects:
            raise _ServeLater from None
        raise


def _refuse(
    broker: BrokerContext,
    connection: Connection,
    frame: memoryview,
    error: RemoteProtocolError,
    turn: Turn,
) -> None:
    """Close the connection of a request that cannot be decoded."""
    connections = broker.connections
    if connection.is_tcp and isinstance(error, UnsupportedRequestError):
        connections.outcomes.record_unsupported(error.header, frame, turn)
        if connections.request_log is not None:
            connections.request_log.refuse(error.header, "UNSUPPORTED_VERSION", turn)
    connections.close(turn, connection, f"its request cannot be decoded: {error}")


def _record_request(broker: BrokerContext, call: Call, request: Message, turn: Turn) -> None:
    """Record what `kcluster logs --requests`, `clients` and `test-app` show of a request."""
    connection = call.connection
    api_key = call.header.api_key
    if broker.connections.request_log is not None:
        broker.connections.request_log.begin(call, call.header, request, turn)
    if not connection.is_tcp:
        return
    if api_key not in connection.served_apis:
        connection.served_apis.add(api_key)
        broker.connections.outcomes.record_served(call.header)
    if api_key in client_usage.NOTED_APIS:
        client_usage.record_request(connection, api_key, request, broker.state.image, turn.now_ms)


def _authorize(broker: BrokerContext, call: Call, request: Message, turn: Turn) -> Message | None:
    """Return the request, or the part of it that ACLs allow. None means that it was refused."""
    if broker.authorization is None or not call.connection.is_tcp:
        return request
    return broker.authorization.authorize(call, request, turn)


def _record_first_fetch(
    broker: BrokerContext, call: Call, request: FetchRequest, turn: Turn
) -> None:
    connection = call.connection
    if connection.has_fetched:
        return
    if connection.is_tcp:
        broker.read_positions.add_reader(connection, turn.now_ms)
    may_read = broker.topic_read_acl(call, turn)
    broker.fetch_events.report_first_fetch(connection, request, may_read, turn)


def _inject_faults(
    broker: BrokerContext, call: Call, request: Message, frame: memoryview, turn: Turn
) -> Message | None:
    """Return the request, or the part of it that no fault fails. None means that a fault has taken
    it over."""
    if broker.request_faults is None or call.connection.number == OTHER_BROKER:
        return request
    return broker.request_faults.inject(call, request, frame, turn)


def _call_handler(broker: BrokerContext, call: Call, request: Message, turn: Turn) -> None:
    response = handler_of(call.header.api_key)(broker, call, request, turn)
    call.body = NO_BODY
    if response is not None:
        call.respond(turn, response)
    if call.metered is not None:
        call.metered.stop_timing(call, turn.now_ms)
