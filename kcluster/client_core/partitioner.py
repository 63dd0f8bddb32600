"""Chooses the partition of a record with a key, as Java's producer does.

The murmur2 hash of the key decides, so that all clients write a key to the same partition. For
records without a key, see `producer_partitions.TopicState`.

Source: `org.apache.kafka.common.utils.Utils.murmur2`; MurmurHash2 by Austin Appleby.
"""

from __future__ import annotations

import struct
from typing import Final

KEYS_KEPT: Final = 16_384
KEPT_KEY_BYTES: Final = 256
"""The hashes of this many keys of up to this length are kept, since keys are repeated often."""

_hashes: Final[dict[bytes, int]] = {}
"""The cache starts anew when it is full, which costs less than the order of `lru_cache`."""

_SEED: Final = 0x9747B28C
_MULTIPLIER: Final = 0x5BD1E995
_ROTATION: Final = 24
_WORD: Final = 0xFFFFFFFF


def murmur2(data: bytes) -> int:
    """Return the 32-bit MurmurHash2 of the data as an unsigned number."""
    length = len(data)
    hash = _SEED ^ length
    whole = length & ~3
    for word in struct.unpack_from(f"<{whole >> 2}I", data):
        word = word * _MULTIPLIER & _WORD
        hash = ((hash * _MULTIPLIER) ^ ((word ^ (word >> _ROTATION)) * _MULTIPLIER)) & _WORD
    if whole < length:
        hash = (hash ^ int.from_bytes(data[whole:], "little")) * _MULTIPLIER & _WORD
    hash = (hash ^ (hash >> 13)) * _MULTIPLIER & _WORD
    return hash ^ (hash >> 15)


def partition_of_key(key: bytes, partitions: int) -> int:
    hash = _hashes.get(key)
    if hash is None:
        # Java's hash is signed, and Java's producer clears the sign bit.
        hash = murmur2(key) & 0x7FFFFFFF
        if len(_hashes) >= KEYS_KEPT:
            _hashes.clear()
        if len(key) <= KEPT_KEY_BYTES:
            _hashes[key] = hash
    return hash % partitions
