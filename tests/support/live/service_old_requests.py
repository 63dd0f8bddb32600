"""Requests in old versions that librdkafka never sends. Kafka 4.0 removed most of them (KIP-896).

The service of `service.py` sends them to the brokers of its run.
"""

from __future__ import annotations

import os
import socket
import struct

LIST_OFFSETS = 2
OFFSET_COMMIT = 8


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def response_to(address: str, api_key: int, version: int, body: bytes) -> bytes:
    """Return the body of the broker's response, which is empty if it closes the connection."""
    host, port = address.rsplit(":", 1)
    correlation_id = 1
    request = struct.pack(">hhi", api_key, version, correlation_id) + string("old-client") + body
    with socket.create_connection((host, int(port))) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        with connection.makefile("rb") as stream:
            size = int.from_bytes(stream.read(4))
            return stream.read(size).removeprefix(struct.pack(">i", correlation_id))


def is_answered(api_key: int, version: int, body: bytes) -> bool:
    """Send a request to the first broker, and return whether a response comes."""
    address = os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(",")[0]
    return bool(response_to(address, api_key, version, body))


def commit_v1(group: str, topic: str, offsets: dict[int, int]) -> bool:
    """Commit the offsets of these partitions, as a consumer that is no member of the group."""
    no_generation = no_timestamp = -1
    body = string(group) + struct.pack(">i", no_generation) + string("")
    body += struct.pack(">i", 1) + string(topic) + struct.pack(">i", len(offsets))
    for partition, offset in offsets.items():
        body += struct.pack(">iqq", partition, offset, no_timestamp) + string("")
    return is_answered(OFFSET_COMMIT, 1, body)


def commit_v2(group: str, topic: str, offsets: dict[int, int]) -> bool:
    """Like `commit_v1`, in the oldest version that the brokers accept."""
    no_generation = default_retention = -1
    body = string(group) + struct.pack(">i", no_generation) + string("")
    body += struct.pack(">qi", default_retention, 1) + string(topic)
    body += struct.pack(">i", len(offsets))
    for partition, offset in offsets.items():
        body += struct.pack(">iq", partition, offset) + string("")
    return is_answered(OFFSET_COMMIT, 2, body)


def list_offsets_v0(topic: str) -> bool:
    """Ask for the first offset of partition 0."""
    no_replica = -1
    earliest = -2
    max_offsets = 1
    body = struct.pack(">ii", no_replica, 1) + string(topic)
    body += struct.pack(">iiqi", 1, 0, earliest, max_offsets)
    return is_answered(LIST_OFFSETS, 0, body)
