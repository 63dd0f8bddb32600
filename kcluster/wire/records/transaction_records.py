"""The records of `__transaction_state`, which store transactions, in Kafka's format.

    key     INT16 version 0 | TransactionLogKey
    value   INT16 version   | TransactionLogValue; null is a tombstone

Both versions of values can be read. They are written in version 1, as Kafka does from
`transaction.version` 1 on.

Sources: `TransactionLogKey`, `TransactionLogValue` of Kafka's transaction coordinator; KIP-915.
"""

from __future__ import annotations

import struct
from typing import Annotated, ClassVar, Final

from kcluster.errors import CorruptLogError, RemoteProtocolError
from kcluster.wire.codec.fields import Message, Struct, valid_versions
from kcluster.wire.codec.message import decode, encode
from kcluster.wire.codec.types import OWN_TAG, Bool, Int8, Int16, Int32, Int64, String, versions

_PREFIX: Final = struct.Struct(">h")
KEY_VERSION: Final = 0
VALUE_VERSION: Final = 1


class TransactionLogKey(Message):
    KEY: ClassVar[int] = 0

    transactional_id: Annotated[String, versions("0")] = ""


class PartitionsSchema(Struct):
    topic: Annotated[String, versions("0+")] = ""
    partition_ids: Annotated[list[Int32], versions("0+")] = []


class TransactionLogValue(Message):
    VERSIONS: ClassVar[str] = "0-1"
    FLEXIBLE: ClassVar[str] = "1+"

    producer_id: Annotated[Int64, versions("0+")] = 0
    previous_producer_id: Annotated[Int64, versions("1+", tag=0, tagged="1+")] = -1
    next_producer_id: Annotated[Int64, versions("1+", tag=1, tagged="1+")] = -1
    producer_epoch: Annotated[Int16, versions("0+")] = 0
    next_producer_epoch: Annotated[Int16, versions("1+", tag=3, tagged="1+")] = -1
    transaction_timeout_ms: Annotated[Int32, versions("0+")] = 0
    transaction_status: Annotated[Int8, versions("0+")] = 0
    transaction_partitions: Annotated[
        list[PartitionsSchema] | None, versions("0+", nullable="0+")
    ] = []
    transaction_last_update_timestamp_ms: Annotated[Int64, versions("0+")] = 0
    transaction_start_timestamp_ms: Annotated[Int64, versions("0+")] = 0
    client_transaction_version: Annotated[Int16, versions("1+", tag=2, tagged="1+")] = 0
    must_abort: Annotated[Bool, versions("1+", tag=OWN_TAG, tagged="1+")] = False
    """Whether the transaction may not commit, because TXN-15 has refused one of its writes."""


def encode_key(transactional_id: str) -> bytes:
    key = TransactionLogKey(transactional_id=transactional_id)
    return _PREFIX.pack(KEY_VERSION) + encode(key, KEY_VERSION)


def encode_value(value: TransactionLogValue) -> bytes:
    return _PREFIX.pack(VALUE_VERSION) + encode(value, VALUE_VERSION)


def decode_key(data: bytes) -> str | None:
    """Decode a key, and return its transactional id, or None for a key of an unknown version. Raise
    CorruptLogError if it is damaged."""
    try:
        [version] = _PREFIX.unpack_from(data)
        if version != KEY_VERSION:
            return None
        return decode(TransactionLogKey, data, version, _PREFIX.size).transactional_id
    except (struct.error, RemoteProtocolError) as error:
        raise CorruptLogError(f"a transaction record's key: {error}") from None


def decode_value(data: bytes) -> TransactionLogValue:
    """Decode the value of a record in `__transaction_state`. Raise CorruptLogError if it is
    damaged."""
    try:
        [version] = _PREFIX.unpack_from(data)
        # Later versions only add tagged fields, which the decoder skips (KIP-915).
        version = min(version, valid_versions(TransactionLogValue).high)
        return decode(TransactionLogValue, data, version, _PREFIX.size)
    except (struct.error, RemoteProtocolError) as error:
        raise CorruptLogError(f"a transaction record's value: {error}") from None
