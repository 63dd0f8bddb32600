"""The fast path for Produce requests that a connection repeats with other records.

    first request   --> decoded and handled by `produce.py` --> `ProduceTemplate`: its other bytes
    later requests  --> the same bytes? --> append --> an encoded response with other numbers

Most requests of a producer differ from an earlier one only in the correlation id and the records.
Such a request needs no decoding, and its response no encoding, which is a third of the processor
time of a small request. Only requests with one batch and acks=all are served here, and only if they
succeed. In every other case, `try_serve` returns False without having changed anything, and
`produce.py` serves the request. So the rules for errors are in one place. While quotas, for
example, apply to all requests, `serve_on_fast_path` in `requests.py` does not call `try_serve`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from kcluster.core.broker import replica_lookup
from kcluster.core.broker.apis import produce
from kcluster.core.broker.connections import NO_BODY, Call
from kcluster.core.broker.fast_path.produce_template import ProduceTemplate
from kcluster.core.purgatory import Waiter
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.apis import APIS
from kcluster.wire.codec import varint
from kcluster.wire.codec.frame import KIND, SIZE, RequestHeader
from kcluster.wire.messages.produce import (
    PartitionProduceResponse,
    ProduceRequest,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connection import Connection
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.log.partition_log import LogAppendInfo
    from kcluster.core.turn import ResponsePart, Turn

TEMPLATES_MAX: Final = 8
"""How many templates are remembered for each connection."""

HEAD_BYTES_MAX: Final = 1024
"""Requests with more bytes before their records are not remembered.

Clients with ordinary names send no such requests."""

FIRST_VERSION: Final = 7
"""Before this version, `produce.py` looks into the records: they must not use zstd."""

_NO_TAGS: Final = b"\0\0\0"
"""What follows the records in flexible versions: the partition, the topic and the request have no
tagged fields."""


class DelayedFastProduce(Waiter):
    """A Produce request on the fast path whose batch is appended, and which waits until the batch
    is committed. It takes the place of a `Call` in its connection."""

    when_next = None
    mute_ms = 0

    broker: BrokerContext
    connection: Connection
    template: ProduceTemplate
    correlation_id: int
    appended: LogAppendInfo
    parts: list[ResponsePart] | None = None

    def on_wait_ended(self, turn: Turn, index: int, error: ErrorCode) -> None:
        if self.parts is not None:
            # The request has timed out. Its entry stays in the queue until its offset is reached,
            # which is now.
            return
        broker = self.broker
        broker.deadlines.remove(self)
        if error:
            self._refuse(turn, error)
        else:
            self.parts = [self.template.encode_response(self.correlation_id, self.appended)]
            broker.connections.send_ready_responses(turn, self)

    def expire(self, turn: Turn) -> None:
        self._refuse(turn, ErrorCode.REQUEST_TIMED_OUT)

    def _refuse(self, turn: Turn, error: ErrorCode) -> None:
        """Let `produce.py` respond with an error."""
        self.parts = []
        calls = self.connection.calls
        if self in calls:
            template = self.template
            header = RequestHeader(ProduceRequest.KEY, template.version, self.correlation_id)
            call = Call(self.broker.connections, self.connection, header, NO_BODY)
            calls[calls.index(self)] = call
            part = PartitionProduceResponse(index=template.partition.partition)
            produce.set_error(part, error)
            produce.respond(self.broker, call, template.build_response(part), turn)


def try_serve(broker: BrokerContext, connection: Connection, frame: memoryview, turn: Turn) -> bool:
    """Serve a request if it repeats an earlier one and succeeds. Returns whether it was served."""
    for template in connection.produce_templates:
        records = template.records_of(frame)
        if records is not None:
            break
    else:
        return False
    replica = replica_lookup.replica_of(broker.state, template.partition, template.topic_id)
    if replica is None or replica.leader is None:
        return False
    leader = replica.leader
    deadlines = broker.deadlines
    if not leader.accepts_acks_all or broker.refused_first_batches.refused or deadlines.is_full:
        return False
    log = replica.log
    try:
        appended = log.append_as_leader(turn, records, leader.leader_epoch, False)
    except ApiError:
        return False
    [correlation_id] = SIZE.unpack_from(frame, KIND.stop)
    call = DelayedFastProduce(broker, connection, template, correlation_id, appended)
    connection.calls.append(call)
    connection.has_one_record = False
    required = appended.last_offset + 1
    if not appended.is_duplicate:
        broker.pending_work.on_leader_append(replica, appended.base_offset, required, records)
    if required <= log.high_watermark:
        call.on_wait_ended(turn, 0, ErrorCode.NONE)
    else:
        leader.waiting_for_commit.add(required, call, 0)
        deadlines.add(turn, template.timeout_ms, call)
    return True


def remember_template(call: Call, frame: memoryview, request: ProduceRequest) -> None:
    """Store an accepted Produce request as a template of its connection, so that repetitions of it
    can take the fast path. Do nothing if it already has a template, or is not suitable for the fast
    path."""
    connection = call.connection
    version = call.header.api_version
    is_waiting_for_commit = call.parts is None
    if (
        not is_waiting_for_commit
        or not connection.is_tcp
        or len(connection.produce_templates) >= TEMPLATES_MAX
        or version < FIRST_VERSION
        or request.acks != produce.ALL
        or request.transactional_id is not None
        or len(request.topic_data) != 1
        or len(request.topic_data[0].partition_data) != 1
        or any(template.records_of(frame) is not None for template in connection.produce_templates)
    ):
        return
    records = request.topic_data[0].partition_data[0].records
    is_flexible = APIS[ProduceRequest.KEY].is_flexible(version)
    tail = _NO_TAGS if is_flexible else b""
    start = len(frame) - len(tail) - len(records or b"")
    if start > HEAD_BYTES_MAX:
        return
    if records and frame[start + len(records) :] == tail and _begins_at(frame, start, records):
        size_bytes = len(varint.encode_unsigned(len(records) + 1)) if is_flexible else SIZE.size
        template = ProduceTemplate(frame, start - size_bytes, tail, version, request)
        if template.records_of(frame) == records:
            connection.produce_templates.append(template)


def _begins_at(frame: memoryview, start: int, records: memoryview) -> bool:
    """Whether `records`, which is a part of the frame, begins at `start`. A change of that byte in
    the frame then also changes the records."""
    before = frame[start]
    frame[start] = before ^ 0xFF
    is_same = records[0] == before ^ 0xFF
    frame[start] = before
    return is_same
