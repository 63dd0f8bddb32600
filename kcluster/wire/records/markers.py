"""The marker that ends a transaction in the log of one partition.

A marker is a control batch with one record, which has no sequence number:

    key     version 0 (2), type: 0 abort, 1 commit (2)
    value   version 0 (2), epoch of the transaction coordinator (4)

Sources: KIP-98; Kafka's EndTransactionMarker and ControlRecordType.
"""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from kcluster.errors import RemoteProtocolError
from kcluster.wire.records.batches import (
    CONTROL,
    TRANSACTIONAL,
    Buffer,
    Record,
    build_batch,
    read_records,
)

ABORT: Final = 0
COMMIT: Final = 1

_KEY: Final = struct.Struct(">hh")
_VALUE: Final = struct.Struct(">hi")


class Marker(NamedTuple):
    is_commit: bool
    """True if the marker commits the transaction, and False if it aborts it."""
    coordinator_epoch: int
    """Leader epoch of the coordinator's partition of `__transaction_state`."""


def build_marker(
    marker: Marker, producer_id: int, producer_epoch: int, timestamp: int
) -> bytearray:
    """Encode a marker as a batch. `timestamp` is in ms since 1970."""
    key = _KEY.pack(0, COMMIT if marker.is_commit else ABORT)
    record = Record(_VALUE.pack(0, marker.coordinator_epoch), key, timestamp=timestamp)
    return build_batch(
        [record],
        producer_id=producer_id,
        producer_epoch=producer_epoch,
        attributes=TRANSACTIONAL | CONTROL,
    )


def read_marker(batch: Buffer) -> Marker | None:
    """The marker in a control batch. None for a control batch of another kind, and for one that
    compaction has emptied."""
    try:
        records = read_records(batch)
    except RemoteProtocolError:
        return None
    return decode_marker(records[0]) if records else None


def decode_marker(record: Record) -> Marker | None:
    """The marker in the record of a control batch. None for a record of another kind."""
    try:
        _, kind = _KEY.unpack(record.key or b"")
        _, coordinator_epoch = _VALUE.unpack((record.value or b"")[: _VALUE.size])
    except struct.error:
        return None
    return Marker(kind == COMMIT, coordinator_epoch) if kind in (ABORT, COMMIT) else None
