"""Splits one direction of a PostgreSQL connection into messages, and builds messages:
postgresql.org/docs/current/protocol-message-formats.html"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

HEADER_BYTES: Final = 5
"""A message begins with its kind and its length. The length counts itself, but not the kind."""
STATEMENT_BYTES_MAX: Final = 64 << 20
"""The relay buffers this much of the body of a Query or a Parse. A redirect refuses a longer
one, and a longer Query gets no SQL error."""


class Piece(NamedTuple):
    """A message, the head of a message, or bytes that the caller has not asked to see."""

    data: bytes
    kind: bytes = b""
    """The kind is empty unless `data` begins with the header of a wanted message."""
    is_whole: bool = False

    @property
    def body(self) -> bytes:
        return self.data[HEADER_BYTES:]


class MessageSplitter:
    """Reads the messages that follow the StartupMessage, wherever the chunks end."""

    def __init__(self, head_bytes: Mapping[bytes, int]) -> None:
        """`head_bytes` has the wanted kinds of messages, each with the most bytes of its body that
        the splitter buffers. It returns all other bytes at once, apart from half a header."""
        self._head_bytes = head_bytes
        self.is_lost = False
        """Whether a message has had a length below 4. All bytes pass from then on."""
        self._unread = bytearray()
        self._passing_bytes = 0
        """How many of the next bytes belong to a message whose header has been read."""

    def split(self, chunk: bytes) -> Iterator[Piece]:
        """Yield the pieces that the chunk completes."""
        unread = self._unread
        unread += chunk
        while True:
            while self._passing_bytes + HEADER_BYTES <= len(unread):
                kind, size = self._header_at(self._passing_bytes)
                if size < 0:
                    self.is_lost = True
                    size = sys.maxsize
                elif kind in self._head_bytes:
                    break
                self._passing_bytes += HEADER_BYTES + size
            if passing := self._take(self._passing_bytes):
                self._passing_bytes -= len(passing)
                yield Piece(passing)
            if len(unread) < HEADER_BYTES:
                return
            kind, size = self._header_at(0)
            head_size = min(size, self._head_bytes[kind])
            if len(unread) < HEADER_BYTES + head_size:
                return
            self._passing_bytes = size - head_size
            yield Piece(self._take(HEADER_BYTES + head_size), kind, is_whole=head_size == size)

    def _header_at(self, start: int) -> tuple[bytes, int]:
        """Return the kind of a message, and the size of its body."""
        size = int.from_bytes(self._unread[start + 1 : start + HEADER_BYTES]) - 4
        return bytes(self._unread[start : start + 1]), size

    def _take(self, size: int) -> bytes:
        data = bytes(self._unread[:size])
        del self._unread[:size]
        return data


def sql_of(message: Piece) -> bytes:
    """Return the SQL of a Query, or of a Parse, in which the name of the statement comes first."""
    body = message.body
    if message.kind == b"P":
        body = body.partition(b"\0")[2]
    return body.partition(b"\0")[0]


def build_message(kind: bytes, body: bytes) -> bytes:
    """Return a message. A StartupMessage has the empty kind."""
    return kind + (len(body) + 4).to_bytes(4) + body


def build_error(*, severity: str, sqlstate: str, text: str) -> bytes:
    """Return an ErrorResponse: postgresql.org/docs/current/protocol-error-fields.html"""
    fields = f"S{severity}\0V{severity}\0C{sqlstate}\0M{text}\0\0"
    return build_message(b"E", fields.encode())
