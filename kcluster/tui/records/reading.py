"""Reads ranges of offsets from the leaders of a topic's partitions, for the lists of records.

Unlike a consumer, it returns everything that takes an offset: also records of open and aborted
transactions, and the markers that end transactions. It keeps only the beginning of a large record.
With a search, it returns only the matches, and no markers.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final, Literal, NamedTuple, TypeAlias

from kcluster.basics.partitions import TopicPartition
from kcluster.client_core.admin import Operation
from kcluster.client_core.batch_reader import (
    FetchPosition,
    PartitionFetchResult,
    PartitionFetchSpec,
    fetch,
)
from kcluster.errors import ErrorCode
from kcluster.tui.records.connect import summarize
from kcluster.wire.records.batches import BatchHeader, Record, read_sized_chunks
from kcluster.wire.records.markers import decode_marker
from kcluster.wire.records.search import RecordSearch

FETCH_MS: Final = 5_000

KEPT_BYTES: Final = 2_048
"""This number of bytes is kept of each key, value and header."""
KEPT_HEADERS: Final = 32

EXCERPT_BYTES: Final = 300
"""This number of bytes of a value is kept on each side of the place where a match begins."""

DECODED_BYTES: Final = 500
"""The number of bytes that a search counts for each record that it decodes with a schema. Decoding
one takes about as long as searching this many bytes of plain records."""

RecordState: TypeAlias = Literal["", "open", "aborted", "marker"]

OPEN: Final = "open"
"""The state of a record of an open transaction. Consumers with read_committed do not get it yet."""
ABORTED: Final = "aborted"
"""The state of a record of an aborted transaction. Consumers with read_committed skip it."""
MARKER: Final = "marker"
"""The state of a transaction marker, which consumers do not get."""


class FetchRange(NamedTuple):
    partition: int
    leader: int
    offset: int
    """The first offset to read."""
    until: int
    """The end offset, exclusive."""
    stable: int
    """The last stable offset: transactions with records below it have ended."""
    limit: int
    """The reading ends after this number of records."""
    is_oldest: bool = False
    """Whether the partition has no records before this range."""
    keeps_last: bool = False
    """Whether the whole range is read, and the last `limit` records are kept."""


@dataclass(slots=True, kw_only=True)
class RecordRow:
    """A record or a transaction marker, with the details that the TUI shows about it."""

    partition: int
    record: Record
    """The record, whose key, value and headers may be truncated."""
    size: int
    """Bytes of the whole key, value and headers."""
    value_size: int
    epoch: int
    """The leader epoch in which the record was written."""
    producer_id: int
    state: RecordState = ""
    """The state is empty for an ordinary record."""
    is_cut: bool = False
    excerpt: tuple[bytes, bytes] = b"", b""
    """The bytes of the value, or of its JSON, before a match of a search, and from the match on."""
    order_ms: int = 0
    """The time by which the record is ordered among the matches of a search."""
    decoded: dict[str, bytes] = field(default_factory=dict)
    """The JSON of "key" and "value", if they have a schema. It may be cut, too."""
    summaries: dict[str, bytes] = field(default_factory=dict)
    """The short form of "key" and "value", if Kafka Connect has written them. It may be cut, too.
    The matches of a search have none, because the match may be in a part that it leaves out."""
    schemas: tuple[str, ...] = ()
    """A description of each of these schemas."""
    problem: str = ""
    """Why a key or value that names a schema is not decoded."""

    @property
    def offset(self) -> int:
        return self.record.offset


Decode = Callable[[RecordRow], None]
"""Sets `decoded`, `schemas` and `problem` of a record that is not cut."""


@dataclass(slots=True)
class FetchedRange:
    """The result of reading one range of offsets."""

    range: FetchRange
    first: int
    """The first offset of the part for which `rows` is complete."""
    next: int
    """The offset up to which the range was read, exclusive."""
    rows: list[RecordRow] = field(default_factory=list)
    size_bytes: int = 0
    """The size of the batches that were read, and DECODED_BYTES for each record that a search has
    decoded. It limits how long the next range takes."""
    first_ms: int | None = None
    """The largest timestamp in the first batch that was read."""
    error: ErrorCode = ErrorCode.NONE


def read_ranges(
    topic: str,
    ranges: Sequence[FetchRange],
    *,
    is_whole: bool = False,
    search: RecordSearch | None = None,
    decode: Decode | None = None,
) -> Operation[list[FetchedRange]]:
    """Read these ranges. When a leader refuses or does not respond, the reading of its ranges ends
    early. `is_whole`: keep all bytes of the records."""
    parts = [FetchedRange(span, span.offset, span.offset) for span in ranges]
    left = parts
    while left:
        results = yield from fetch([_next_fetch(topic, part) for part in left], FETCH_MS)
        before = sum(part.next for part in left)
        for part, fetched in zip(left, results, strict=True):
            if fetched.error is ErrorCode.NETWORK_EXCEPTION:
                part.error = ErrorCode.BROKER_NOT_AVAILABLE
            elif fetched.error:
                part.error = fetched.error
            else:
                count = search.decoded_count if search else 0
                _add_records(part, fetched, search, decode, is_whole=is_whole)
                if search:
                    part.size_bytes += DECODED_BYTES * (search.decoded_count - count)
        # A partition gets no records when the records of other partitions fill the response
        # (KIP-74).
        if sum(part.next for part in left) == before:
            break
        left = [part for part in left if _needs_more(part)]
    return parts


def _needs_more(fetched: FetchedRange) -> bool:
    has_room = fetched.range.keeps_last or len(fetched.rows) < fetched.range.limit
    return has_room and fetched.next < fetched.range.until and not fetched.error


def _next_fetch(topic: str, fetched: FetchedRange) -> PartitionFetchSpec:
    """Build the next fetch for a range. Below the last stable offset, read_committed returns the
    same records as read_uncommitted, and also says which ones are aborted."""
    position = FetchPosition(TopicPartition(topic, fetched.range.partition), fetched.next)
    return PartitionFetchSpec(fetched.range.leader, position, fetched.next < fetched.range.stable)


def _add_records(
    fetched_range: FetchedRange,
    fetched: PartitionFetchResult,
    search: RecordSearch | None,
    decode: Decode | None,
    *,
    is_whole: bool,
) -> None:
    is_settled = fetched_range.next < fetched_range.range.stable
    read = read_sized_chunks if search is None else search.read_matching_chunks
    for batch in fetched.batches:
        header = batch.header
        if header.base_offset >= fetched_range.range.until:
            fetched_range.next = fetched_range.range.until
            return
        fetched_range.size_bytes += header.size
        if fetched_range.first_ms is None:
            fetched_range.first_ms = header.max_timestamp
        state: RecordState = ""
        if header.is_control:
            state = MARKER
        elif batch.is_aborted:
            state = ABORTED
        elif header.is_transactional and not is_settled:
            state = OPEN
        limit = fetched_range.range.limit
        is_skipped = search and header.is_control
        record_chunks = () if is_skipped else read(batch.data)
        for records, _ in record_chunks:
            records_in_range = [
                r for r in records if fetched_range.next <= r.offset < fetched_range.range.until
            ]
            if fetched_range.range.keeps_last:
                kept_records = records_in_range[-limit - 1 :]
            else:
                kept_records = records_in_range[: limit + 1]
            for record in kept_records:
                row = _make_row(fetched_range.range.partition, header, record, state)
                if decode is not None and state != MARKER:
                    decode(row)
                if search:
                    _add_excerpt(row, search)
                else:
                    _add_summaries(row)
                if not is_whole:
                    _truncate_if_large(row)
                fetched_range.rows.append(row)
            if len(fetched_range.rows) > limit and fetched_range.range.keeps_last:
                fetched_range.first = fetched_range.rows[-limit - 1].offset + 1
                del fetched_range.rows[:-limit]
            elif len(fetched_range.rows) > limit:
                fetched_range.next = fetched_range.rows[limit].offset
                del fetched_range.rows[limit:]
                return
        fetched_range.next = min(fetched_range.range.until, header.last_offset + 1)
    if fetched_range.next < fetched_range.range.until:
        fetched_range.error = fetched.unreadable


def _make_row(partition: int, header: BatchHeader, record: Record, state: RecordState) -> RecordRow:
    key = record.key or b""
    value = record.value or b""
    headers = record.headers
    size = len(key) + len(value)
    if headers:
        size += sum(len(name) + len(content or b"") for name, content in headers)
    return RecordRow(
        partition=partition,
        record=record,
        size=size,
        value_size=len(value),
        epoch=header.leader_epoch,
        producer_id=header.producer_id,
        state=state,
    )


def _add_excerpt(row: RecordRow, search: RecordSearch) -> None:
    value = row.decoded.get("value", row.record.value)
    if not value:
        return
    at = search.match_position(value)
    if at >= 0:
        row.excerpt = value[max(0, at - EXCERPT_BYTES) : at], value[at : at + EXCERPT_BYTES]


def _add_summaries(row: RecordRow) -> None:
    """Summarize the key and the value before they are cut, because the payload comes last."""
    for part, content in (("key", row.record.key), ("value", row.record.value)):
        if summary := summarize(row.decoded.get(part, content)):
            row.summaries[part] = summary[:KEPT_BYTES]


def _truncate_if_large(row: RecordRow) -> None:
    if max([row.size, *map(len, row.decoded.values())]) <= KEPT_BYTES:
        return
    record = row.record
    row.is_cut = True
    row.decoded = {part: text[:KEPT_BYTES] for part, text in row.decoded.items()}
    headers = [(name[:KEPT_BYTES], _truncate(data)) for name, data in record.headers[:KEPT_HEADERS]]
    value = _truncate(record.value)
    key = _truncate(record.key)
    row.record = Record(value, key, headers, record.timestamp, record.offset)


def _truncate(content: bytes | None) -> bytes | None:
    return None if content is None else content[:KEPT_BYTES]


def marker_text(row: RecordRow) -> str:
    """Describe a transaction marker: which producer committed or aborted its transaction."""
    marker = decode_marker(row.record)
    if marker is None:
        return "control record"
    verb = "committed" if marker.is_commit else "aborted"
    return f"producer {row.producer_id} {verb} its transaction"
