"""Measures how fast a cluster returns records, with one connection that reads one partition.

The partition is read again and again from its start. Only the headers of the record batches are
read, because the client runs on the same machine and must cost little CPU time. The requests have
version 11, the last one before flexible versions, which brokers support since Kafka 2.3.
"""

from __future__ import annotations

import struct
import time
from typing import Final

from kcluster.client.security.settings import ClientSecurity
from kcluster.errors import ApiError, ErrorCode, RemoteProtocolError
from kcluster.tools.bench.connection import CLIENT_ID, RESPONSE_S, Address, open_connection
from kcluster.tools.bench.produce import RoundResult, percentiles_us
from kcluster.wire.codec.frame import request_frame
from kcluster.wire.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from kcluster.wire.records.batches import HEADER_BYTES

VERSION: Final = 11
FETCH_BYTES: Final = 1 << 20
"""The default of `max.partition.fetch.bytes`."""

_BATCH: Final = struct.Struct(">qi11xi")
"""Three fields of a record batch: base offset, length after this field, and last offset delta."""


class FetchBenchmark:
    def __init__(self, topic: str, leader: Address, security: ClientSecurity | None = None) -> None:
        self._topic = topic
        self._socket = open_connection(leader, security, RESPONSE_S)
        self._buffer = bytearray(2 * FETCH_BYTES)
        # The response's fields before the records: correlation id, throttle time, error, session,
        # one topic with its name, one partition with index, error, high watermark, last stable
        # offset, log start offset, aborted transactions, preferred replica, and the size of the
        # records.
        self._error_at = 4 + 4 + 2 + 4 + 4 + 2 + len(topic.encode()) + 4 + 4
        self._records_at = self._error_at + 2 + 8 + 8 + 8 + 4 + 4 + 4

    def close(self) -> None:
        self._socket.close()

    def run(self, seconds: float) -> RoundResult:
        latencies: list[float] = []
        began = now = time.perf_counter()
        offset = read_bytes = records = 0
        while not latencies or now - began < seconds:
            frame = self._fetch(offset)
            position = self._records_at
            next_offset = offset
            while position + HEADER_BYTES <= len(frame):
                base_offset, length, last_delta = _BATCH.unpack_from(frame, position)
                if position + 12 + length > len(frame):
                    break
                next_offset = base_offset + last_delta + 1
                position += 12 + length
            read_bytes += position - self._records_at
            records += next_offset - offset
            # Begin again at the end of the partition.
            offset = next_offset if next_offset > offset else 0
            before = now
            now = time.perf_counter()
            latencies.append(now - before)
        return RoundResult(
            now - began, len(latencies), read_bytes, records, *percentiles_us(latencies)
        )

    def _fetch(self, offset: int) -> memoryview:
        """Fetch the records from `offset` on, and return the response without its length prefix."""
        partition = FetchPartition(fetch_offset=offset, partition_max_bytes=FETCH_BYTES)
        topics = [FetchTopic(topic=self._topic, partitions=[partition])]
        request = FetchRequest(max_wait_ms=0, min_bytes=0, max_bytes=FETCH_BYTES, topics=topics)
        self._socket.sendall(b"".join(request_frame(request, VERSION, 0, CLIENT_ID)))
        size = int.from_bytes(self._receive(4), "big")
        if not self._records_at <= size <= len(self._buffer):
            raise RemoteProtocolError(f"a response to Fetch has {size} bytes")
        frame = self._receive(size)
        error = int.from_bytes(frame[self._error_at : self._error_at + 2], "big", signed=True)
        if error:
            raise ApiError(ErrorCode(error))
        return frame

    def _receive(self, size: int) -> memoryview:
        view = memoryview(self._buffer)[:size]
        have = 0
        while have < size:
            got = self._socket.recv_into(view[have:])
            if not got:
                raise RemoteProtocolError("the broker closed the connection")
            have += got
        return view
