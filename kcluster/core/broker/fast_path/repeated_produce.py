"""The fast path for Produce requests that a connection repeats with other records.

    first request   --> decoded         --> `produce.handle` --> encoded; its template is kept
    later requests  --> the same bytes? --> `produce.handle` --> the same bytes with other numbers

Most requests of a producer differ from an earlier one only in the correlation id and the records.
Such a request needs no decoding, and its response no encoding, which is a third of the processor
time of a small request. The handler does everything else, as for any other request. Only requests
with one batch and acks=all get a template. While quotas, for example, apply to all requests,
`serve_on_fast_path` in `requests.py` does not call `try_serve`.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from kcluster.core.broker.apis import produce
from kcluster.core.broker.connections import NO_BODY, Call
from kcluster.core.broker.fast_path.produce_template import ProduceTemplate
from kcluster.core.log.partition_log import LogAppendInfo
from kcluster.errors import RemoteProtocolError
from kcluster.wire.apis import APIS, PRODUCE
from kcluster.wire.codec import varint
from kcluster.wire.codec.frame import CLIENT_ID_AT, KIND, SIZE, RequestHeader
from kcluster.wire.messages.produce import ProduceRequest
from kcluster.wire.records.batches import HEADER_BYTES

if TYPE_CHECKING:
    from kcluster.core.broker.connection import Connection
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.turn import Turn

TEMPLATES_MAX: Final = 8
"""How many templates are remembered for each connection."""

HEAD_BYTES_MAX: Final = 1024
"""Requests with more bytes before their records are not remembered.

Clients with ordinary names send no such requests."""

FIRST_VERSION: Final = 5
"""Responses have no log start offset before this version."""

_NO_TAGS: Final[bytes] = b"\0\0\0"
"""What follows the records in flexible versions: the partition, the topic and the request have no
tagged fields."""


def try_serve(broker: BrokerContext, connection: Connection, frame: memoryview, turn: Turn) -> bool:
    """Serve a request if it repeats an earlier one. Returns whether it was served."""
    frame_end = len(frame)
    for template in connection.produce_templates:
        if frame_end - template.size_at >= HEADER_BYTES:
            kind, correlation_id, head = template.head_layout.unpack_from(frame)
            if head == template.head and kind == template.kind:
                break
    else:
        return False
    if template.is_flexible:
        try:
            size, start = varint.read_unsigned(frame, template.size_at)
        except RemoteProtocolError:
            return False
        end = start + size - 1
        if frame[end:] != _NO_TAGS:
            return False
    else:
        start = template.size_at + SIZE.size
        end = start + SIZE.unpack_from(frame, template.size_at)[0]
        if end != frame_end:
            return False
    if end <= start:
        return False
    header = RequestHeader(PRODUCE, template.version, correlation_id, template.client_id)
    call = Call(broker.connections, connection, header, NO_BODY)
    connection.calls.append(call)
    connection.acks = produce.ALL
    connection.has_one_record = False
    template.data.records = frame[start:end]
    produce.handle(broker, call, template.request, turn, partial(_respond, template))
    return True


def _respond(template: ProduceTemplate, delayed: produce.DelayedProduce, turn: Turn) -> None:
    """Send a response from the template, or let `produce.py` encode one with an error."""
    appended = delayed.outcomes[0]
    if type(appended) is not LogAppendInfo:
        produce.respond(delayed, turn)
        return
    call = delayed.call
    frame = template.response_layout.pack(
        template.response_size,
        call.header.correlation_id,
        template.before_numbers,
        appended.base_offset,
        appended.log_append_time,
        appended.log_start_offset,
        template.after_numbers,
    )
    call.parts = [frame]
    call.acknowledgements = (delayed.acknowledgements[0],)
    delayed.broker.connections.send_ready_responses(turn, call)


def build_template(
    call: Call, frame: memoryview, request: ProduceRequest
) -> ProduceTemplate | None:
    """Return a template that lets repetitions of a Produce request take the fast path, or None if
    its connection already has one, or the request is not suitable for the fast path."""
    connection = call.connection
    version = call.header.api_version
    if (
        not connection.is_tcp
        or len(connection.produce_templates) >= TEMPLATES_MAX
        or version < FIRST_VERSION
        or request.acks != produce.ALL
        or request.transactional_id is not None
        or len(request.topic_data) != 1
        or len(request.topic_data[0].partition_data) != 1
        or any(
            frame[KIND] == template.kind and frame[CLIENT_ID_AT : template.size_at] == template.head
            for template in connection.produce_templates
        )
    ):
        return None
    records = request.topic_data[0].partition_data[0].records
    if not records:
        return None
    is_flexible = APIS[PRODUCE].is_flexible(version)
    tail = _NO_TAGS if is_flexible else b""
    size = varint.encode_unsigned(len(records) + 1) if is_flexible else SIZE.pack(len(records))
    start = len(frame) - len(tail) - len(records)
    size_at = start - len(size)
    if (
        start > HEAD_BYTES_MAX
        or frame[size_at:start] != size
        or frame[start + len(records) :] != tail
        or not _begins_at(frame, start, records)
    ):
        return None
    return ProduceTemplate(frame, size_at, call.header, request)


def _begins_at(frame: memoryview, start: int, records: memoryview) -> bool:
    """Whether `records`, which is a part of the frame, begins at `start`. A change of that byte in
    the frame then also changes the records."""
    before = frame[start]
    frame[start] = before ^ 0xFF
    is_same = records[0] == before ^ 0xFF
    frame[start] = before
    return is_same
