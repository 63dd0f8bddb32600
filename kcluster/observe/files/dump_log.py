"""Reads the batches and records of a segment file, also if it is damaged.

`checked_batches` reads up to the first invalid batch. That batch is shown with its damage, and the
reading continues after it. If only its offset is out of order, the next batch follows directly.
Otherwise the rest of the file is searched for a batch with a correct CRC.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import msgspec

from kcluster.basics.partitions import (
    OFFSETS_TOPIC,
    SHARE_STATE_TOPIC,
    TRANSACTIONS_TOPIC,
    topic_id_text,
    topic_of_directory,
)
from kcluster.core.coordinators.transactions.transaction import State
from kcluster.core.log import damage
from kcluster.core.log.scan import checked_batches
from kcluster.core.log.segment import LOG
from kcluster.core.metadata import metadata_log, records, segments
from kcluster.errors import CorruptLogError, RemoteProtocolError
from kcluster.observe.files.checked_replica import ReadOnlyFiles
from kcluster.observe.files.verify_log import base_offsets
from kcluster.text_formats.record_json import header_list, text_or_base64_field
from kcluster.wire.records import group_records, transaction_records
from kcluster.wire.records.batches import (
    HEADER_BYTES,
    MAGIC,
    BatchHeader,
    Record,
    has_valid_crc,
    read_header,
    read_records,
)
from kcluster.wire.records.compression import Compression
from kcluster.wire.records.markers import decode_marker

CODECS: Final = {int(codec): codec.name.lower() for codec in Compression}
_OFFSET: Final = re.compile(r"^(\d{20})\.")


class Flaw(msgspec.Struct, frozen=True):
    """A damaged part of the file."""

    position: int
    """Where it begins, in bytes."""
    damage: str
    """What is wrong."""


class Remark(msgspec.Struct, frozen=True):
    """Something unusual that is not damage."""

    remark: str


class DumpedBatch(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    position: int
    base_offset: int
    last_offset: int
    count: int
    leader_epoch: int
    producer_id: int
    producer_epoch: int
    base_sequence: int
    last_sequence: int
    codec: str
    is_transactional: bool
    is_control: bool
    is_log_append_time: bool
    base_timestamp: int
    max_timestamp: int
    size: int
    crc: int
    is_crc_ok: bool
    records: list[dict[str, Any]] | None = None
    """Results of `record_to_json`. None if records were not requested, or cannot be read."""


def offset_in_file_name(path: Path) -> int:
    """The offset in the file's name; -1 if there is none."""
    match = _OFFSET.match(path.name)
    return int(match[1]) if match else -1


def dump_log(path: Path, *, with_records: bool = False) -> Iterator[DumpedBatch | Flaw | Remark]:
    """Yield the batches of a segment file in order, and its damage."""
    files = ReadOnlyFiles(path.parent)
    name = path.name
    size = max(files.size(name), 0)
    later = [base for base in base_offsets(files.list(""), LOG) if base > offset_in_file_name(path)]
    topic = topic_of_directory(path.absolute().parent.name)
    position = 0
    expected = offset_in_file_name(path)
    if expected < 0:
        head = files.read(name, 0, HEADER_BYTES)
        expected = read_header(head).base_offset if len(head) == HEADER_BYTES else 0
    while position < size:
        try:
            span = position, size
            for position, header in checked_batches(files, name, span, expected):
                batch = BatchHeader(*header)
                if with_records:
                    data = files.read(name, position, batch.size)
                    yield from _dump_batch_with_records(position, batch, data, topic)
                else:
                    yield _dump_batch(position, batch, is_crc_ok=True)
                position = position + batch.size
                expected = batch.last_offset + 1
            return
        except CorruptLogError as error:
            what = str(error).removeprefix(f"{name}: ")
        if not later and damage.is_torn_write(files, name, position, size, expected):
            yield Remark(
                f"the {size - position} bytes from byte {position} on are an unfinished write: the"
                " broker was killed, or is writing now"
            )
            return
        bad = _read_plausible_header(files, name, position, size)
        if bad is not None:
            data = files.read(name, position, bad.size)
            is_crc_ok = len(data) == bad.size and has_valid_crc(data, 0, bad.size)
            if is_crc_ok and with_records:
                yield from _dump_batch_with_records(position, bad, data, topic)
            else:
                yield _dump_batch(position, bad, is_crc_ok=is_crc_ok)
            if is_crc_ok and bad.last_offset_delta >= 0:
                yield Flaw(position, what)
                position = position + bad.size
                expected = bad.last_offset + 1
                continue
        following = damage.find_batch_after(files, name, position, size, expected)
        if following < 0:
            yield Flaw(position, f"{what}; no valid batch follows")
            return
        yield Flaw(position, f"{what}; the next valid batch is at byte {following}")
        position = following
        expected = read_header(files.read(name, position, HEADER_BYTES)).base_offset


def _read_plausible_header(
    files: ReadOnlyFiles, name: str, position: int, size: int
) -> BatchHeader | None:
    """The header at `position`, if it looks like the header of a batch that ends within the file;
    None otherwise."""
    head = files.read(name, position, HEADER_BYTES)
    if len(head) < HEADER_BYTES:
        return None
    header = read_header(head)
    is_whole = header.magic == MAGIC and HEADER_BYTES <= header.size <= size - position
    return header if is_whole else None


def _dump_batch_with_records(
    position: int, header: BatchHeader, data: bytes, topic: str
) -> Iterator[DumpedBatch | Flaw]:
    try:
        decoded = read_records(data)
    except RemoteProtocolError as error:
        yield _dump_batch(position, header, is_crc_ok=True)
        yield Flaw(position, f"the CRC is correct, but the records cannot be read: {error}")
        return
    fields = [record_to_json(record, topic, is_control=header.is_control) for record in decoded]
    yield _dump_batch(position, header, fields, is_crc_ok=True)


def _dump_batch(
    position: int,
    header: BatchHeader,
    json_records: list[dict[str, Any]] | None = None,
    *,
    is_crc_ok: bool,
) -> DumpedBatch:
    return DumpedBatch(
        position=position,
        base_offset=header.base_offset,
        last_offset=header.last_offset,
        count=header.record_count,
        leader_epoch=header.leader_epoch,
        producer_id=header.producer_id,
        producer_epoch=header.producer_epoch,
        base_sequence=header.base_sequence,
        last_sequence=header.last_sequence,
        codec=CODECS.get(header.compression, f"codec {header.compression}"),
        is_transactional=header.is_transactional,
        is_control=header.is_control,
        is_log_append_time=header.is_log_append_time,
        base_timestamp=header.base_timestamp,
        max_timestamp=header.max_timestamp,
        size=header.size,
        crc=header.crc,
        is_crc_ok=is_crc_ok,
        records=json_records,
    )


# --- records --------------------------------------------------------------------------------


def record_to_json(record: Record, topic: str, *, is_control: bool = False) -> dict[str, Any]:
    """A record as JSON values. Keys and values are text, or base64 in `key_base64` and
    `value_base64`. The records of the metadata log and of the internal topics are decoded."""
    fields: dict[str, Any] = {"offset": record.offset, "timestamp": record.timestamp}
    may_be_marker = is_control and record.key is not None
    marker = decode_marker(record) if may_be_marker else None
    if marker is not None:
        result = "commit" if marker.is_commit else "abort"
        return fields | {"marker": result, "coordinator_epoch": marker.coordinator_epoch}
    if topic == topic_of_directory(metadata_log.DIRECTORY):
        return fields | _decode_metadata_record(record)
    is_plain = is_control and topic == OFFSETS_TOPIC
    fields |= _decode_if_internal(record, None if is_plain else topic)
    if record.headers:
        fields["headers"] = header_list(record.headers)
    return fields


def metadata_to_json(record: records.Record) -> dict[str, Any]:
    """Convert a metadata record to JSON values, leaving out the SCRAM keys that are derived from
    passwords."""
    fields: dict[str, Any] = msgspec.to_builtins(record)
    if isinstance(record, records.ScramCredentialChanged) and record.credential is not None:
        fields["credential"] = {"iterations": record.credential.iterations}
    return fields


def _decode_metadata_record(record: Record) -> dict[str, Any]:
    try:
        decoded = records.decode(record.value or b"")
    except msgspec.DecodeError as error:
        return {**text_or_base64_field("value", record.value), "problem": str(error)}
    fields: dict[str, Any] = {"metadata": metadata_to_json(decoded)}
    if isinstance(decoded, records.TopicCreated | records.TopicDeleted | records.PartitionChanged):
        fields["metadata"]["topic_id"] = topic_id_text(decoded.topic_id)
    for name, value in record.headers:
        if name == segments.COMMITTED and value is not None:
            fields["committed"] = int.from_bytes(value, "big")
    return fields


def _decode_if_internal(record: Record, topic: str | None) -> dict[str, Any]:
    """Decode a record of an internal topic. Other records, and those that cannot be decoded, are
    shown as they are."""
    plain = text_or_base64_field("key", record.key) | text_or_base64_field("value", record.value)
    if topic not in _DECODERS or record.key is None:
        return plain
    try:
        return _DECODERS[topic](record.key, record.value) or plain
    except (CorruptLogError, ValueError) as error:
        return plain | {"problem": str(error)}


def _decode_transaction_record(key: bytes, value: bytes | None) -> dict[str, Any] | None:
    id = transaction_records.decode_key(key)
    if id is None:
        return None
    if value is None:
        return {"transactional_id": id, "value": None}
    content = transaction_records.decode_value(value)
    state = State(content.transaction_status).kafka_name
    return {"transactional_id": id, "state": state, "value": msgspec.to_builtins(content)}


def _decode_share_state_record(key: bytes, value: bytes | None) -> dict[str, Any] | None:
    from kcluster.wire.records import share_state_records as stored  # noqa: PLC0415 - rarely needed

    decoded = stored.decode_key(key)
    if decoded is None:
        return None
    shown_key = msgspec.to_builtins(decoded) | {"topic_id": topic_id_text(decoded.topic_id)}
    content = None if value is None else msgspec.to_builtins(stored.decode_value(value))
    if content:
        for batch in content["state_batches"]:
            batch["delivery_state"] = stored.DeliveryState(batch["delivery_state"]).name.lower()
    return {"key": shown_key, "value": content}


def _decode_group_record(key: bytes, value: bytes | None) -> dict[str, Any] | None:
    decoded = group_records.decode_key(key)
    if decoded is None:
        return None
    content = None if value is None else group_records.decode_value(decoded, value)
    return {"key": msgspec.to_builtins(decoded), "value": msgspec.to_builtins(content)}


_DECODERS: Final = {
    OFFSETS_TOPIC: _decode_group_record,
    TRANSACTIONS_TOPIC: _decode_transaction_record,
    SHARE_STATE_TOPIC: _decode_share_state_record,
}
"""The decoder of each internal topic. It returns None for a kind of key that it does not know."""
