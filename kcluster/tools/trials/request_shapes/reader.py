"""Finds the protocol of a connection from its first bytes, and lets that protocol's parser read it.

Where no parser can follow, the reader goes by *turns*: all that the program sends between two
responses is one request, and its first word is its shape.
"""

from __future__ import annotations

import re
import zlib
from typing import Final

from kcluster.tools.trials.request_shapes import http, mysql, postgres, redis
from kcluster.tools.trials.request_shapes.byte_stream import (
    ByteStream,
    OpaqueConnectionError,
    Parser,
)
from kcluster.tools.trials.request_shapes.shape import (
    CONNECT,
    UNKNOWN,
    Protocol,
    RequestShape,
    combine_shapes,
)
from kcluster.tools.trials.request_shapes.sql import SQL_VERBS

_OPAQUE_STARTS: Final = (b"\x16\x03", b"PRI * HTTP/2.0")
"""A handshake record of TLS (RFC 8446, 5.1), and the preface of HTTP/2 (RFC 9113, 3.4)."""

_TURN_START_BYTES: Final = 64
_WORD: Final = re.compile(rb"(?<![A-Z0-9])[A-Z]{3,}(?![A-Z0-9])")
"""Letters beside digits are no word, because they are probably a part of an id."""
_MONGODB_HEADER: Final = re.compile(rb".{12}\xdd\x07\0\0.{10}", re.DOTALL)
"""The lengths and the request id before the command of an OP_MSG can look like a word:
mongodb.com/docs/manual/reference/mongodb-wire-protocol"""
_KNOWN_VERBS: Final = SQL_VERBS | {b"ADD", b"FIND", b"GET", b"PING", b"PUBLISH", b"PUT", b"WRITE"}
_ERROR_RESPONSES: Final[dict[Protocol | None, re.Pattern[bytes]]] = {
    Protocol.REDIS: redis.ERROR,
    Protocol.HTTP: http.ERROR,
}


class ShapeReader:
    """Reads all bytes of one connection, in both directions. It accepts any bytes."""

    def __init__(self) -> None:
        self.is_opaque = False
        """Whether the connection has turned out to be TLS, HTTP/2, or compressed by MySQL."""
        self.protocol: Protocol | None = None
        """The protocol of the connection, once it is recognised."""
        self._requests = ByteStream()
        self._responses = ByteStream()
        self._request_parser = self._parse_requests()
        self._response_parser = self._parse_responses()
        self._has_request = False
        self._mysql: mysql.MysqlConnection | None = None
        self._turn_start = b""
        """The first bytes that the program has sent since the last response."""
        self._turn_shape: RequestShape | None = None
        """The last shape since the last response."""

    def read_request(self, chunk: bytes) -> RequestShape | None:
        """Read a chunk from the program, and return a shape if the chunk begins a request that is
        worth failing.

        If a chunk ends too early to tell the shape, the shape is returned for the later chunk that
        tells it. The server cannot execute the request without that later chunk.
        """
        if not chunk:
            return None
        shape = combine_shapes(self._feed(chunk, self._requests, self._request_parser))
        if self.is_opaque:
            return None
        self._turn_start += chunk[: _TURN_START_BYTES - len(self._turn_start)]
        if not (shape or self._requests.is_parsed or self._turn_shape):
            shape = _find_turn_shape(self._turn_start)
        self._turn_shape = shape or self._turn_shape
        return shape

    def read_response(self, chunk: bytes) -> bytes:
        """Read a chunk from the server. If it begins an error response of Redis or HTTP, return the
        text of the error. Errors of a handshake are left out, because clients use the handshake to
        find out what the server supports."""
        if not chunk:
            return b""
        self._feed(chunk, self._responses, self._response_parser)
        answers_request = self._turn_shape not in (None, CONNECT) and not self.is_opaque
        self._turn_start = b""
        self._turn_shape = None
        pattern = _ERROR_RESPONSES.get(self.protocol)
        error = pattern.match(chunk) if pattern and answers_request else None
        return error[1] if error else b""

    def _feed(self, chunk: bytes, stream: ByteStream, parser: Parser[None]) -> list[RequestShape]:
        try:
            return [] if self.is_opaque else stream.feed(chunk, parser)
        except OpaqueConnectionError:
            self.is_opaque = True
            return []

    def _parse_requests(self) -> Parser[None]:
        self._has_request = True
        stream = self._requests
        if self._mysql:
            yield from self._mysql.parse_requests(stream)
            return
        # After a request of HTTP/1, the connection may change its protocol (Upgrade, CONNECT).
        while True:
            while _is_incomplete_start(stream.unread):
                yield None
            if not stream.unread.startswith(http.STARTS):
                break
            self.protocol = Protocol.HTTP
            if not (yield from http.parse_request(stream)):
                return
        if stream.unread.startswith(_OPAQUE_STARTS):
            raise OpaqueConnectionError
        if postgres.START.match(stream.unread):
            self.protocol = Protocol.POSTGRES
            yield from postgres.parse_requests(stream)
        elif redis.START.match(stream.unread):
            self.protocol = Protocol.REDIS
            yield from redis.parse_requests(stream)

    def _parse_responses(self) -> Parser[None]:
        stream = self._responses
        if self.protocol is Protocol.POSTGRES:
            yield from postgres.parse_responses(stream)
        elif not self._has_request:
            while len(stream.unread) < mysql.GREETING_BYTES:
                yield None
            if mysql.GREETING.match(stream.unread):
                self.protocol = Protocol.MYSQL
                self._mysql = mysql.MysqlConnection()
                yield from self._mysql.parse_responses(stream)


def _is_incomplete_start(unread: bytearray) -> bool:
    """Return whether further bytes could turn these bytes into the start of a known protocol."""
    starts = (*_OPAQUE_STARTS, *http.STARTS)
    if any(len(unread) < len(start) and start.startswith(unread) for start in starts):
        return True
    patterns = (postgres.INCOMPLETE_START, redis.INCOMPLETE_START)
    return any(pattern.fullmatch(unread) for pattern in patterns)


def _find_turn_shape(turn_start: bytes) -> RequestShape:
    if header := _MONGODB_HEADER.match(turn_start):
        turn_start = turn_start[header.end() :]
    word = _WORD.search(turn_start.upper())
    if not word:
        return UNKNOWN
    name = word[0].decode() if word[0] in _KNOWN_VERBS else ""
    return RequestShape(name, zlib.crc32(word[0]))
