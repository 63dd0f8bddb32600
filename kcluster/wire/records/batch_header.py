"""The header of a record batch as a tuple, and the names of its fields: `header[Field.LENGTH]`.

Brokers use the plain tuple that `batches.HEADER` unpacks, because an object for each batch would
slow down every append. `batches.BatchHeader` has the same fields as attributes.
"""

from __future__ import annotations

from typing import Final

from kcluster.wire.records.batches import LENGTH_OVERHEAD

Header = tuple[int, int, int, int, int, int, int, int, int, int, int, int, int]


class Field:
    """The index of each field in the tuple that holds a record batch's header."""

    BASE_OFFSET: Final = 0
    LENGTH: Final = 1
    LEADER_EPOCH: Final = 2
    MAGIC_BYTE: Final = 3
    CRC: Final = 4
    ATTRIBUTES: Final = 5
    LAST_OFFSET_DELTA: Final = 6
    BASE_TIMESTAMP: Final = 7
    MAX_TIMESTAMP: Final = 8
    PRODUCER_ID: Final = 9
    PRODUCER_EPOCH: Final = 10
    BASE_SEQUENCE: Final = 11
    RECORD_COUNT: Final = 12


def last_offset_of(header: Header) -> int:
    """Return the offset of the last record of the batch."""
    return header[Field.BASE_OFFSET] + header[Field.LAST_OFFSET_DELTA]


def size_of(header: Header) -> int:
    """Size of the whole batch in bytes."""
    return header[Field.LENGTH] + LENGTH_OVERHEAD
