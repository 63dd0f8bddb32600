"""Chooses the partition of a record with a key, as Java's producer does.

The murmur2 hash of the key decides, so that all clients write a key to the same partition. For
records without a key, see `producer_partitions.TopicState`.

Source: `org.apache.kafka.common.utils.Utils.murmur2`; MurmurHash2 by Austin Appleby.
"""

from __future__ import annotations

import functools
import struct
from typing import Final

KEYS_KEPT: Final = 16_384
CACHED_KEY_BYTES: Final = 32
"""The hashes of this many keys of up to this length are cached, which takes 0.1 us instead of 1 or
2 us. Short keys are often repeated. Longer ones, such as UUIDs, are mostly unique, and the cache
would make them a third slower."""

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


_cached_murmur2: Final = functools.lru_cache(maxsize=KEYS_KEPT)(murmur2)


def partition_of_key(key: bytes, partitions: int) -> int:
    hash = _cached_murmur2(key) if len(key) <= CACHED_KEY_BYTES else murmur2(key)
    # Java's hash is signed, and Java's producer clears the sign bit.
    return (hash & 0x7FFFFFFF) % partitions
