"""Records how the client of a TCP connection produces and fetches, for `ClientConnection`.

Each decoded request is recorded before injected faults apply to it. The fast path only serves
repetitions of decoded requests, so it only sets `acks` and clears `has_one_record`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from kcluster.basics.partitions import READ_COMMITTED
from kcluster.wire.apis import FETCH, LIST_OFFSETS, PRODUCE, SHARE_FETCH
from kcluster.wire.bus.monitoring import ClientConnection
from kcluster.wire.messages.list_offsets import LATEST, ListOffsetsRequest
from kcluster.wire.records.batch_header import Field
from kcluster.wire.records.batches import HEADER, HEADER_BYTES

if TYPE_CHECKING:
    from typing import Any

    from kcluster.core.broker.connection import Connection
    from kcluster.core.metadata.image import ClusterImage
    from kcluster.wire.messages.produce import ProduceRequest

NOTED_APIS: Final = frozenset({PRODUCE, FETCH, SHARE_FETCH, LIST_OFFSETS})

TOPICS_MAX: Final = 50
"""The maximum number of written topics, and of read topics, that are recorded for a connection."""

POLL_REQUESTS_MIN: Final = 3
"""A client counts as polling a partition when it has requested the partition's end this often.

A consumer that is only starting may request the end twice: to print its lag, and to seek to the
end."""

SINGLE_USE_MS: Final = 10_000
"""A connection that ends later than this after its only record may have been closed as idle."""


def record_request(
    connection: Connection, api_key: int, request: Any, image: ClusterImage, now_ms: int
) -> None:
    """Record in the connection what a request of the `NOTED_APIS` shows about its client: acks,
    isolation level and topics."""
    if api_key == LIST_OFFSETS:
        _count_end_offset_requests(connection, request, image)
        return
    if api_key == PRODUCE:
        connection.has_one_record = False
        if connection.acks is None:
            connection.first_write_ms = now_ms
            _inspect_first_batch(connection, request)
        connection.acks = request.acks
        connection.is_transactional = request.transactional_id is not None
        used_topics = connection.writes_to
        topics = request.topic_data
        field = "name"
    else:
        if api_key == FETCH:
            is_committed = request.isolation_level == READ_COMMITTED
            connection.isolation_level = "read_committed" if is_committed else "read_uncommitted"
        used_topics = connection.reads_from
        topics = request.topics
        field = "topic"
    for topic in topics:
        name = getattr(topic, field, "") or image.topic_names.get(topic.topic_id, "")
        if name not in used_topics and name in image.topics and len(used_topics) < TOPICS_MAX:
            used_topics[name] = None


def _count_end_offset_requests(
    connection: Connection, request: ListOffsetsRequest, image: ClusterImage
) -> None:
    """Count requests for the end offset, for at most `TOPICS_MAX` partitions.

    One partition of each topic is enough."""
    counts = connection.end_offset_requests
    for topic in request.topics:
        latest = [part for part in topic.partitions if part.timestamp == LATEST]
        if latest and topic.name in image.topics:
            key = (topic.name, min(part.partition_index for part in latest))
            if key in counts or len(counts) < TOPICS_MAX:
                counts[key] = counts.get(key, 0) + 1


def _inspect_first_batch(connection: Connection, request: ProduceRequest) -> None:
    batches = [data.records for topic in request.topic_data for data in topic.partition_data]
    if batches and batches[0] is not None and len(batches[0]) >= HEADER_BYTES:
        header = HEADER.unpack_from(batches[0])
        connection.is_idempotent = header[Field.PRODUCER_ID] >= 0
        is_first = header[Field.BASE_SEQUENCE] <= 0 or not connection.is_idempotent
        connection.has_one_record = is_first and len(batches) == header[Field.RECORD_COUNT] == 1


def describe_closed(
    connection: Connection, now_ms: int, *, has_client_fault: bool
) -> ClientConnection:
    """Describe a connection that has just closed, and whether it was opened for only one record.

    A connection does not count as opened for one record if the client was still waiting for a
    response, or if an injected fault breaks connections: such a client closes a connection in order
    to retry on another connection."""
    is_retry = has_client_fault or bool(connection.calls or connection.held)
    is_soon = now_ms - connection.first_write_ms < SINGLE_USE_MS
    is_single_use = connection.has_one_record and is_soon and not is_retry
    return describe_connection(connection, is_single_use=is_single_use)


def describe_connection(connection: Connection, *, is_single_use: bool = False) -> ClientConnection:
    counts = connection.end_offset_requests
    polled = {topic for (topic, _), count in counts.items() if count >= POLL_REQUESTS_MIN}
    return ClientConnection(
        number=connection.number,
        address=connection.origin.client,
        client_id=connection.client_id or "",
        software=connection.software,
        software_version=connection.software_version,
        user=connection.user,
        acks=connection.acks,
        is_idempotent=connection.is_idempotent,
        is_transactional=connection.is_transactional,
        isolation_level=connection.isolation_level,
        writes_to=sorted(connection.writes_to),
        reads_from=sorted(connection.reads_from),
        first_write_ms=connection.first_write_ms,
        is_single_use=is_single_use,
        polls_offsets_of=sorted(polled),
    )
