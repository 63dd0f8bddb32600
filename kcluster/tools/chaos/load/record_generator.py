"""The keys and values of a load. Each value is unique.

    value    b"<run> <stream> <sequence> ....."    padded to the requested size

A stream is the sequence of records that one producer sends with one key. All of them go to the same
partition, because the key is chosen so that Kafka's default partitioner selects it. The sequence
number counts from 0 in each stream. So the value of a record that was read says which send it
belongs to, which partition it must be in, and which record comes before it.

A *record id*, or token, is the stream and the sequence number in one integer.
"""

from __future__ import annotations

import re
from typing import Final

from kcluster.client_core.partitioner import partition_of_key

SEQUENCE_BITS: Final = 40

EMPTY: Final = -1
"""Token for an offset without a record."""
OTHER: Final = -2
"""Token of a record that this load did not write."""
FOREIGN: Final = -3
"""Token of a record that begins like this load's records, but was never sent."""

VALUE_BYTES_MIN: Final = 40

VALUE_PATTERN: Final = re.compile(rb"[0-9a-f]{8} [0-9]+ [0-9]+ \.*")
"""The values of all releases so far. If the format changes, this must still match the old ones."""


def is_value_of_any_load(value: bytes | None) -> bool:
    """Whether the value has the format of a load's values, whatever their run."""
    return value is not None and VALUE_PATTERN.fullmatch(value) is not None


def pack_record_id(stream: int, sequence: int) -> int:
    """Pack a record's stream (its producer and key) and its sequence number into one integer, the
    token that identifies the record. It is 0 or higher."""
    return (stream << SEQUENCE_BITS) | sequence


def stream_of_record_id(record_id: int) -> int:
    return record_id >> SEQUENCE_BITS


def sequence_of_record_id(record_id: int) -> int:
    return record_id & (1 << SEQUENCE_BITS) - 1


class RecordGenerator:
    def __init__(self, run: str, topic: str, partitions: int, producers: int, size: int) -> None:
        """Each value begins with the unique string `run`, and is `size` bytes long."""
        self.run = run
        self.topic = topic
        self.partitions = partitions
        self.producers = producers
        self.size = max(size, VALUE_BYTES_MIN)
        self._head = f"{run} ".encode()
        self._keys = [
            key
            for producer in range(producers)
            for key in _key_for_each_partition(f"{run}-{producer}", partitions)
        ]

    @property
    def stream_count(self) -> int:
        return self.producers * self.partitions

    def stream_index(self, producer: int, partition: int) -> int:
        return producer * self.partitions + partition

    def partition(self, stream: int) -> int:
        return stream % self.partitions

    def key(self, stream: int) -> bytes:
        return self._keys[stream]

    def value(self, stream: int, sequence: int) -> bytes:
        return (b"%b%d %d " % (self._head, stream, sequence)).ljust(self.size, b".")

    def parse_record_id(self, value: bytes | None) -> int:
        """Return the integer that identifies the send of this value, or OTHER or FOREIGN if this
        load did not send it."""
        if value is None or not value.startswith(self._head):
            return OTHER
        fields = value.split(b" ", 3)
        if len(fields) < 4 or not (fields[1].isdigit() and fields[2].isdigit()):
            return FOREIGN
        stream = int(fields[1])
        sequence = int(fields[2])
        is_ours = stream < self.stream_count and sequence < (1 << SEQUENCE_BITS)
        if not is_ours or value != self.value(stream, sequence):
            return FOREIGN
        return pack_record_id(stream, sequence)

    def describe_record(self, record_id: int) -> str:
        """Return words for the record with this id, such as "record 7 of key K", for use in
        messages."""
        if record_id >= 0:
            key = self.key(stream_of_record_id(record_id)).decode()
            return f"record {sequence_of_record_id(record_id)} of key {key}"
        special = {EMPTY: "no record", OTHER: "a record of another program"}
        return special.get(record_id, "a record that was never sent")


def _key_for_each_partition(name: str, partitions: int) -> list[bytes]:
    """Return one key for each partition, which Kafka's default partitioner sends there."""
    keys: dict[int, bytes] = {}
    number = 0
    while len(keys) < partitions:
        key = f"{name}-{number}".encode()
        keys.setdefault(partition_of_key(key, partitions), key)
        number += 1
    return [keys[partition] for partition in range(partitions)]
