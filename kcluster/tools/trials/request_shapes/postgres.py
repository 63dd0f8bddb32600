"""Parses a connection to PostgreSQL: for the shapes of its requests, for the redirect to a copy,
and for SQL errors.

The messages are those of postgresql.org/docs/current/protocol-message-formats.html, and their order
is that of postgresql.org/docs/current/protocol-flow.html.
"""

from __future__ import annotations

import re
import sys
import zlib
from collections.abc import Callable, Iterator, Mapping
from typing import Final, NamedTuple

from kcluster.tools.trials.request_shapes.byte_stream import (
    HEAD_BYTES,
    ByteStream,
    OpaqueConnectionError,
    Parser,
)
from kcluster.tools.trials.request_shapes.shape import CONNECT, RequestShape, combine_shapes
from kcluster.tools.trials.request_shapes.sql import (
    POSTGRES_TOKEN,
    PreparedStatements,
    find_statement_shapes,
)

START: Final = re.compile(rb"\0\0..(\0\x03\0.|\x04\xd2\x16[\x2f\x30])", re.DOTALL)
"""The length and the code of a StartupMessage, an SSLRequest or a GSSENCRequest."""
INCOMPLETE_START: Final = re.compile(rb"\0(\0.{0,5})?", re.DOTALL)

COPY_DONE: Final = RequestShape("CopyDone", zlib.crc32(b"CopyDone"))

NAME_BYTES: Final = 63
"""The server ignores the rest of the name of a statement or a database (NAMEDATALEN)."""
STATEMENT_BYTES_MAX: Final = 64 << 20
"""The relay buffers this much of the body of a Query or a Parse. A redirect refuses a longer
one, and a longer Query gets no SQL error."""
_STARTUP_BYTES_MAX: Final = 10_000
"""The server accepts no longer StartupMessage (MAX_STARTUP_PACKET_LENGTH in its pqcomm.h)."""
_HEADER_BYTES: Final = 5
"""A message begins with its kind and its length. The length counts itself, but not the kind."""
_KINDS_BY_CODE: Final = {80877102: "cancel", 80877103: "encryption", 80877104: "encryption"}
"""The codes of a CancelRequest, an SSLRequest and a GSSENCRequest."""


class Piece(NamedTuple):
    """A message, the head of a message, or bytes that the caller has not asked to see. The `data`
    of all pieces together are the bytes of the connection."""

    data: bytes
    kind: str = ""
    """The letter of a wanted message. The first messages of a client have no letter, and are
    "encryption", "cancel" or "startup". After "cancel" or "unknown", no piece has a kind."""
    body: bytes = b""
    is_whole: bool = False
    executed: RequestShape | None = None
    """For a Bind, this is the shape of its prepared statement."""

    @property
    def sql(self) -> bytes:
        """The SQL of a Query, or of a Parse, in which the name of the statement comes first."""
        text = self.body.partition(b"\0")[2] if self.kind == "P" else self.body
        return text.partition(b"\0")[0]


class MessageSplitter:
    """Reads the messages of one direction after the StartupMessage, wherever the chunks end."""

    def __init__(self, head_bytes: Mapping[str, int]) -> None:
        """`head_bytes` has the wanted kinds of messages, each with the most bytes of its body that
        the splitter buffers. It returns all other bytes at once, apart from half a header."""
        self._head_bytes = head_bytes
        self._unread = bytearray()
        self._passing_bytes = 0
        """How many of the next bytes belong to a message whose header has been read."""

    def split(self, chunk: bytes) -> Iterator[Piece]:
        """Yield the pieces that the chunk completes."""
        unread = self._unread
        unread += chunk
        while True:
            while self._passing_bytes + _HEADER_BYTES <= len(unread):
                kind, size = self._header_at(self._passing_bytes)
                if size < 0:
                    yield Piece(b"", "unknown")
                    size = sys.maxsize
                elif kind in self._head_bytes:
                    break
                self._passing_bytes += _HEADER_BYTES + size
            if passing := self._take(self._passing_bytes):
                self._passing_bytes -= len(passing)
                yield Piece(passing)
            if len(unread) < _HEADER_BYTES:
                return
            kind, size = self._header_at(0)
            head_size = min(size, self._head_bytes[kind])
            if len(unread) < _HEADER_BYTES + head_size:
                return
            self._passing_bytes = size - head_size
            data = self._take(_HEADER_BYTES + head_size)
            yield Piece(data, kind, body=data[_HEADER_BYTES:], is_whole=head_size == size)

    def _header_at(self, start: int) -> tuple[str, int]:
        """Return the kind of a message, and the size of its body."""
        size = int.from_bytes(self._unread[start + 1 : start + _HEADER_BYTES]) - 4
        return chr(self._unread[start]), size

    def _take(self, size: int) -> bytes:
        data = bytes(memoryview(self._unread)[:size])
        del self._unread[:size]
        return data


class RequestParser:
    """Reads all that a client sends, and accepts any bytes. It withholds none before the end of a
    StartupMessage, because they may belong to another protocol."""

    def __init__(
        self, sql_bytes_max: int, shape_of: Callable[[bytes], RequestShape | None] = lambda _: None
    ) -> None:
        """`shape_of` is called with the SQL of each Parse, and gives `Piece.executed`."""
        self.has_started = False
        """Whether the StartupMessage has been read."""
        self._start: bytes | None = b""
        """The incomplete message without a letter, or None if no such message can follow."""
        self._shape_of = shape_of
        self._prepared = PreparedStatements()
        self._messages = MessageSplitter(
            dict.fromkeys("QP", sql_bytes_max) | dict.fromkeys("BCESc", HEAD_BYTES)
        )

    def parse(self, chunk: bytes) -> Iterator[Piece]:
        while chunk and self._start is not None:
            length = int.from_bytes(self._start[:4]) if len(self._start) >= 4 else 4
            data = chunk[: length - len(self._start)]
            chunk = chunk[len(data) :]
            start = self._start + data
            kind = _kind_of_start(start)
            self._start = {"": start, "encryption": b""}.get(kind)
            self.has_started = kind == "startup"
            yield Piece(data, kind, body=start if kind == "unknown" else start[4:])
        if self.has_started:
            yield from map(self._follow_prepared, self._messages.split(chunk))
        else:
            yield Piece(chunk)

    def _follow_prepared(self, piece: Piece) -> Piece:
        first, _, rest = piece.body.partition(b"\0")
        match piece.kind:
            case "P":
                self._prepared.add(first[:NAME_BYTES], self._shape_of(piece.sql))
            case "B":  # Bind has the names of a portal and a statement.
                name = rest[:NAME_BYTES].partition(b"\0")[0]
                return piece._replace(executed=next(self._prepared.execute(name), None))
            case "C" if first.startswith(b"S"):  # Close has an S, and the name of a statement.
                self._prepared.remove(first[1:][:NAME_BYTES])
        return piece


def _kind_of_start(start: bytes) -> str:
    """Return the kind of a message that has a length and a code, or "" if it is incomplete."""
    length = int.from_bytes(start[:4].ljust(4, b"\0"))
    if length > _STARTUP_BYTES_MAX or (len(start) >= 4 and length < 8):
        return "unknown"
    if len(start) < max(length, 4):
        return ""
    code = int.from_bytes(start[4:8])
    return "startup" if code >> 16 == 3 else _KINDS_BY_CODE.get(code, "unknown")


def parse_requests(stream: ByteStream) -> Parser[None]:
    yield CONNECT
    parser = RequestParser(
        HEAD_BYTES + 1024,  # The name of a statement comes before its text.
        lambda sql: combine_shapes(find_statement_shapes(sql, POSTGRES_TOKEN)),
    )
    while True:
        for piece in parser.parse((yield from stream.read(len(stream.unread)))):
            match piece.kind:
                case "Q":
                    yield from find_statement_shapes(piece.sql, POSTGRES_TOKEN)
                case "B" if piece.executed:  # An Execute only continues its Bind.
                    yield piece.executed
                case "c":  # CopyDone ends the data of a COPY, which takes effect only then.
                    yield COPY_DONE
                case "unknown":
                    return
        yield None


def parse_responses(stream: ByteStream) -> Parser[None]:
    """The server refuses encryption with N, and accepts it with S or G. No response to a
    StartupMessage begins with S or G."""
    while (response := (yield from stream.read(1))) == b"N":
        pass
    if response in (b"S", b"G"):
        raise OpaqueConnectionError


def build_message(kind: bytes, body: bytes) -> bytes:
    """Return a message. A StartupMessage has the empty kind."""
    return kind + (len(body) + 4).to_bytes(4) + body


def read_error(body: bytes) -> tuple[bytes, bytes]:
    """Return the SQLSTATE and the message in the body of an ErrorResponse."""
    fields = {field[:1]: field[1:] for field in body.split(b"\0")}
    return fields.get(b"C", b""), fields.get(b"M", b"")


def build_error(*, severity: str, sqlstate: str, text: str) -> bytes:
    """Return an ErrorResponse: postgresql.org/docs/current/protocol-error-fields.html"""
    fields = f"S{severity}\0V{severity}\0C{sqlstate}\0M{text}\0\0"
    return build_message(b"E", fields.encode())
