"""The records of `__consumer_offsets`, which store consumer groups, in Kafka's format.

    key     INT16 record type | OffsetCommitKey (types 0 and 1) or GroupMetadataKey (type 2)
    value   INT16 version     | OffsetCommitValue or GroupMetadataValue; null is a tombstone

All versions can be read. Groups are written in version 3, which every Kafka since 2.3 can read.
Offsets are written in version 4, which has the topic id. An offset with its own expiry time is
written in version 1, because later versions do not have that field. `consumer_group_records` has
the types 3 to 8 and 16, `share_group_records` those from 10 to 15, and `streams_group_records`
those from 17 to 23.

Sources: `GroupMetadataValue`, `OffsetCommitValue` of Kafka's group coordinator; KIP-848, KIP-915.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable
from importlib import import_module
from typing import Annotated, ClassVar, Final, TypeAlias

from kcluster.errors import ApiError, CorruptLogError, ErrorCode, RemoteProtocolError
from kcluster.wire.codec.fields import Message, Struct, valid_versions
from kcluster.wire.codec.message import decode, encode
from kcluster.wire.codec.types import ZERO_UUID, Bytes, Int32, Int64, String, Uuid, versions
from kcluster.wire.records import consumer_group_records as consumer
from kcluster.wire.records.batches import Record

SHARE_TYPES: Final = range(10, 16)
STREAMS_TYPES: Final = range(17, 24)
_PREFIX: Final = struct.Struct(">h")
_LEGACY_OFFSET_COMMIT: Final = 0
VALUE_VERSION: Final = 3
OFFSET_VERSION: Final = 4
EXPIRING_VERSION: Final = 1


class OffsetCommitKey(Message):
    KEY: ClassVar[int] = 1

    group: Annotated[String, versions("0")] = ""
    topic: Annotated[String, versions("0")] = ""
    partition: Annotated[Int32, versions("0")] = 0


class OffsetCommitValue(Message):
    VERSIONS: ClassVar[str] = "0-4"
    FLEXIBLE: ClassVar[str] = "4+"

    offset: Annotated[Int64, versions("0+")] = 0
    leader_epoch: Annotated[Int32, versions("3+")] = -1
    metadata: Annotated[String, versions("0+")] = ""
    commit_timestamp: Annotated[Int64, versions("0+")] = 0
    """When the offset was committed, in ms since 1970."""
    expire_timestamp: Annotated[Int64, versions("1")] = -1
    topic_id: Annotated[Uuid, versions("4+", tag=0, tagged="4+")] = ZERO_UUID


class GroupMetadataKey(Message):
    KEY: ClassVar[int] = 2

    group: Annotated[String, versions("0")] = ""


class MemberMetadata(Struct):
    member_id: Annotated[String, versions("0+")] = ""
    group_instance_id: Annotated[String | None, versions("3+", nullable="3+")] = None
    client_id: Annotated[String, versions("0+")] = ""
    client_host: Annotated[String, versions("0+")] = ""
    rebalance_timeout: Annotated[Int32, versions("1+")] = -1
    """The member's rebalance timeout. It is in ms, like `session_timeout`."""
    session_timeout: Annotated[Int32, versions("0+")] = 0
    subscription: Annotated[Bytes, versions("0+")] = b""
    assignment: Annotated[Bytes, versions("0+")] = b""


class GroupMetadataValue(Message):
    VERSIONS: ClassVar[str] = "0-4"
    FLEXIBLE: ClassVar[str] = "4+"

    protocol_type: Annotated[String, versions("0+")] = ""
    generation: Annotated[Int32, versions("0+")] = 0
    protocol: Annotated[String | None, versions("0+", nullable="0+")] = ""
    leader: Annotated[String | None, versions("0+", nullable="0+")] = ""
    current_state_timestamp: Annotated[Int64, versions("2+")] = -1
    """Time of the last change of state, in ms since 1970."""
    members: Annotated[list[MemberMetadata], versions("0+")] = []


Key: TypeAlias = OffsetCommitKey | GroupMetadataKey | consumer.GroupKey
Value: TypeAlias = OffsetCommitValue | GroupMetadataValue | consumer.GroupValue

_VALUES: Final[dict[type[Key], type[Value]]] = {
    OffsetCommitKey: OffsetCommitValue,
    GroupMetadataKey: GroupMetadataValue,
    **dict(consumer.KINDS),
}
_KEYS: Final = {key.KEY: key for key in _VALUES} | {_LEGACY_OFFSET_COMMIT: OffsetCommitKey}


def _encode_with_prefix(prefix: int, message: Message, version: int) -> bytes:
    """Encode a message after an INT16 prefix. Raise ApiError with INVALID_REQUEST for a string that
    is allowed in a request, but too long for a record."""
    try:
        return _PREFIX.pack(prefix) + encode(message, version)
    except struct.error:
        raise ApiError(ErrorCode.INVALID_REQUEST, "An id has more than 32767 bytes.") from None


def encode_key(key: Key) -> bytes:
    return _encode_with_prefix(key.KEY, key, 0)


def encode_value(value: Value) -> bytes:
    """Encode a value in version 3 or the highest below it. An offset is encoded in version 4, or in
    version 1 if it has its own expiry time."""
    version = min(VALUE_VERSION, valid_versions(type(value)).high)
    if isinstance(value, OffsetCommitValue):
        version = EXPIRING_VERSION if value.expire_timestamp >= 0 else OFFSET_VERSION
    return _encode_with_prefix(version, value, version)


def encode_records(entries: Iterable[tuple[Key, Value | None]], wall_ms: int) -> list[Record]:
    """Encode pairs of key and value as records of `__consumer_offsets`. A value of None makes a
    tombstone."""
    return [
        Record(None if value is None else encode_value(value), encode_key(key), timestamp=wall_ms)
        for key, value in entries
    ]


def decode_key(data: bytes) -> Key | None:
    """Decode a key. Returns None for an unknown record type. Raises CorruptLogError."""
    try:
        [kind] = _PREFIX.unpack_from(data)
        if kind not in _KEYS and (kind in SHARE_TYPES or kind in STREAMS_TYPES):
            # Few clusters have such groups, so their classes are imported with the first record.
            name = "share" if kind in SHARE_TYPES else "streams"
            kinds = import_module(f"kcluster.wire.records.{name}_group_records").KINDS
            _KEYS.update((key.KEY, key) for key, _ in kinds)
            _VALUES.update(kinds)
        cls = _KEYS.get(kind)
        return None if cls is None else decode(cls, data, 0, _PREFIX.size)
    except (struct.error, RemoteProtocolError) as error:
        raise CorruptLogError(f"a group record's key: {error}") from None


def decode_value(key: Key, data: bytes) -> Value:
    """Decode the value of a record with this key. Raises CorruptLogError."""
    cls = _VALUES[type(key)]
    try:
        [version] = _PREFIX.unpack_from(data)
        # Later versions only add tagged fields, which the decoder skips (KIP-915).
        return decode(cls, data, min(version, valid_versions(cls).high), _PREFIX.size)
    except (struct.error, RemoteProtocolError) as error:
        raise CorruptLogError(f"a group record's value: {error}") from None
