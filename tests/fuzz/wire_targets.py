"""What arrives from others: headers, messages, record batches, bus messages, group records.

A target takes any bytes and returns, or fails: an exception other than those that are documented
of what it calls is a crash, and so is an answer that contradicts another.
"""

from __future__ import annotations

from random import Random

import msgspec

from kcluster.config import LogConfig
from kcluster.core.coordinators.groups.sessions import SessionDeadlines
from kcluster.core.coordinators.groups.settings import GroupSettings
from kcluster.core.coordinators.groups.shard import GroupShard
from kcluster.core.log.validation import validate_batch
from kcluster.core.metadata import records as metadata_records
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.turn import Turn
from kcluster.errors import ApiError, CorruptLogError, RemoteProtocolError
from kcluster.wire import consumer_protocol
from kcluster.wire.apis import APIS
from kcluster.wire.bus import control
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.frame import parse_request_header, parse_response_header
from kcluster.wire.codec.message import Message, decode_with_end, encode, valid_versions
from kcluster.wire.records import batch_rewriting, group_records
from kcluster.wire.records.batch_header import Field
from kcluster.wire.records.batches import (
    HEADER,
    Record,
    build_batch,
    iter_batches,
    read_header,
    read_records,
)
from kcluster.wire.records.compression import Compression, decompress
from kcluster.wire.records.record_summaries import skim_records
from kcluster.wire.records.streaming_compression import decompress_pieces
from tests.fuzz.inputs import Reader, mended
from tests.support.core.coordinators.fake_log import FakeShardLog
from tests.support.core.log.harness import TP, WALL_MS

LONG = range(-(1 << 63), 1 << 63)


def request_header(data: bytes) -> None:
    try:
        header, position = parse_request_header(memoryview(data))
    except RemoteProtocolError:
        pass
    else:
        assert 8 < position <= len(data)
        assert header.api.supports_version(header.api_version) or header.api_key == 18
    reader = Reader(data)
    api = _ordered_apis()[reader.number() % len(APIS)]
    try:
        _, position = parse_response_header(reader.rest(), api, api and data[0])
    except RemoteProtocolError:
        return
    assert position <= len(data)


def _ordered_apis() -> list[int]:
    return sorted(APIS)


def messages(data: bytes) -> None:
    """API key, version, and which of request and response, from the input."""
    reader = Reader(data)
    api = APIS[_ordered_apis()[reader.number() % len(APIS)]]
    choice = reader.number()
    cls = api.response_class if choice & 0x80 else api.request_class
    low, high = valid_versions(cls)
    same_again(cls, low + (choice & 0x7F) % (high - low + 1), reader.rest())


def same_again(cls: type[Message], version: int, data: bytes) -> None:
    """What can be decoded can be encoded, and that decodes to the same."""
    try:
        message, end = decode_with_end(cls, data, version)
    except RemoteProtocolError:
        return
    assert end <= len(data)
    written = encode(message, version)
    again, end = decode_with_end(cls, written, version)
    assert end == len(written)
    # By their bytes: NaN is not the same as itself.
    assert encode(again, version) == written


def record_batch(data: bytes) -> None:
    """First number: bit 0 has the CRC mended."""
    reader = Reader(data)
    choice = reader.number()
    batch = reader.rest()
    if choice & 1:
        batch = mended(batch)
    is_valid = False
    turn = Turn()
    turn.wall_ms = WALL_MS
    for config in (LogConfig(), LogConfig(is_compacted=True)):
        # What is wrong in a header is put right in place.
        batch = bytearray(batch)
        try:
            validate_batch(memoryview(batch), config, turn, TP)
            is_valid = True
        except ApiError:
            pass
    try:
        for position, batch_header in iter_batches(batch):
            assert position + batch_header.size <= len(batch)
    except RemoteProtocolError:
        pass
    try:
        read_header(batch)
        records = read_records(batch)
    except RemoteProtocolError:
        records = None
    else:
        _read_again(batch, records)
    _walk(batch, records, is_valid)


def _read_again(batch: bytes, records: list[Record]) -> None:
    header = read_header(batch)
    assert len(records) == header.record_count
    assert all(record.timestamp in LONG for record in records), "no answer could carry it"
    try:
        skimmed = list(skim_records(HEADER.unpack_from(batch), batch))
    except RemoteProtocolError:
        return
    offsets = [record.offset - header.base_offset for record in records]
    assert [delta for delta, _, _ in skimmed] == offsets
    if offsets != list(range(len(records))):
        return
    if records and header.base_offset >= 0:
        assert read_records(build_batch(records, base_offset=header.base_offset)) == records


def _walk(batch: bytes, records: list[Record] | None, is_valid: bool) -> None:
    """Walk through the records as compaction does, which sees only what was appended."""
    if not is_valid:
        return
    header = HEADER.unpack_from(batch)
    try:
        parts = list(batch_rewriting.RecordWalker(header, batch))
    except RemoteProtocolError:
        return
    assert sum(len(walked) for _, walked in parts) == header[Field.RECORD_COUNT]
    if len(parts) != 1:
        return
    [(body, walked)] = parts
    for horizon_ms in (None, 0, WALL_MS):
        kept = walked[::2]
        shorter = batch_rewriting.rebuild_batch(header, [(body, kept)], horizon_ms)
        if records is not None:
            expected = [(record.offset, record.key, record.value) for record in records[::2]]
            kept_records = read_records(shorter)
            assert [(r.offset, r.key, r.value) for r in kept_records] == expected
            assert [r.timestamp for r in kept_records] == [r.timestamp for r in records[::2]]


def compressed(data: bytes) -> None:
    reader = Reader(data)
    codec = Compression(reader.number() % 5)
    packed = reader.rest()
    for limit in (1 << 20, 1000):
        try:
            plain = decompress(packed, codec, limit)
        except RemoteProtocolError:
            plain = None
        else:
            assert len(plain) <= limit
        try:
            pieces = b"".join(decompress_pieces(packed, codec, limit))
        except RemoteProtocolError:
            continue
        assert len(pieces) <= limit
        assert plain is None or plain == pieces


def bus_message(data: bytes) -> None:
    reader = Reader(data)
    choice = reader.number() % 4
    frame = reader.rest()
    match choice:
        case 0 | 1:
            try:
                envelope = bus.decode(frame)
            except msgspec.DecodeError:
                return
            assert bus.decode(bus.encode(envelope)) == envelope
            bus.accepts_envelope(envelope, 1, 1, {1: 1})
        case 2:
            try:
                asked = msgspec.msgpack.decode(frame, type=control.NumberedRequest)
            except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
                return
            assert msgspec.msgpack.decode(
                msgspec.msgpack.encode(asked), type=control.NumberedRequest
            )
        case 3:
            try:
                told = metadata_records.decode_all(frame)
            except msgspec.DecodeError:
                return
            replayed(told)


def replayed(told: list[metadata_records.Record]) -> None:
    """Whatever records there are, they replay, and the image's own records replay to it."""
    image = ClusterImage()
    for record in told:
        image.replay(record)
    short = image.records()
    again = ClusterImage()
    for record in metadata_records.decode_all(metadata_records.encode_all(short)):
        again.replay(record)
    assert again.records() == short


def group_record(data: bytes) -> None:
    """Keys and values of `__consumer_offsets`, replayed into a shard. Every other record belongs to
    an open transaction."""
    reader = Reader(data)
    shard = GroupShard(FakeShardLog(), SessionDeadlines(), Random(1), GroupSettings())
    for offset in range(reader.number() % 8 + 1):
        key = reader.part()
        value = reader.part()
        try:
            shard.replay(key, value, offset, producer_id=offset % 2 - 1)
            decoded = group_records.decode_key(key)
        except CorruptLogError:
            continue
        if decoded is None:
            continue
        assert group_records.decode_key(group_records.encode_key(decoded)) == decoded
        if value:
            told = group_records.decode_value(decoded, value)
            written = group_records.encode_value(told)
            assert group_records.encode_value(group_records.decode_value(decoded, written)) == (
                written
            )


def consumer_metadata(data: bytes) -> None:
    try:
        wanted = consumer_protocol.decode_subscription(data)
    except RemoteProtocolError:
        pass
    else:
        again = consumer_protocol.decode_subscription(consumer_protocol.encode_subscription(wanted))
        assert (again.topics, again.generation) == (wanted.topics, wanted.generation)
        assert sorted(again.owned) == sorted(wanted.owned)
    try:
        assigned = consumer_protocol.decode_assignment(data)
    except RemoteProtocolError:
        return
    written = consumer_protocol.encode_assignment(assigned)
    assert consumer_protocol.decode_assignment(written) == sorted(assigned)
