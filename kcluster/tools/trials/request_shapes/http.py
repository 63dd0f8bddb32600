"""HTTP/1: RFC 9112, sections 3 (request line), 6 (message body) and 7.1 (chunked coding)."""

from __future__ import annotations

import re
import zlib
from typing import Final

from kcluster.tools.trials.request_shapes.byte_stream import HEAD_BYTES, ByteStream, Parser
from kcluster.tools.trials.request_shapes.shape import RequestShape

_METHODS: Final = (b"GET", b"HEAD", b"POST", b"PUT", b"PATCH", b"DELETE", b"OPTIONS", b"TRACE")
STARTS: Final = (
    *(method + target for method in _METHODS for target in (b" /", b" http")),
    b"CONNECT ",
)
ERROR: Final = re.compile(rb"HTTP/1\.[01] ([45]\d\d[^\r\n]*)")
"""The status line of a client error or a server error (RFC 9110, 15.5 and 15.6)."""

_CONTENT_LENGTH: Final = re.compile(rb"content-length:\s*(\d{1,18})\s*")
_CHUNK_SIZE: Final = re.compile(rb"[0-9A-Fa-f]{1,16}")
_DIGIT: Final = re.compile(rb"\d")


def parse_request(stream: ByteStream) -> Parser[bool]:
    """Read one request that begins with one of STARTS, and return whether it was HTTP/1."""
    line = yield from stream.read_line()
    if not line.endswith((b" HTTP/1.0", b" HTTP/1.1")) and len(line) < HEAD_BYTES:
        return False
    method, target = line.split(b" ")[:2]
    path = target.partition(b"?")[0]
    segments = [segment for segment in path.split(b"/") if not _DIGIT.search(segment)]
    yield RequestShape(method.decode(), zlib.crc32(b"/".join([method, *segments])))
    body_size = 0
    is_chunked = False
    while header := (yield from stream.read_line()).lower():
        if content_length := _CONTENT_LENGTH.fullmatch(header):
            body_size = int(content_length[1])
        is_chunked |= header.startswith(b"transfer-encoding:") and b"chunked" in header
    if is_chunked:
        return (yield from _skip_chunked_body(stream))
    yield from stream.skip(body_size)
    return True


def _skip_chunked_body(stream: ByteStream) -> Parser[bool]:
    """Return whether the body was well-formed."""
    while chunk_size := _CHUNK_SIZE.match((yield from stream.read_line())):
        size = int(chunk_size[0], 16)
        if size == 0:
            while (yield from stream.read_line()):  # Trailer fields may follow.
                pass
            return True
        yield from stream.skip(size + len(b"\r\n"))
    return False
