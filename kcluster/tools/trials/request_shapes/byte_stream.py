"""A parser is a generator that reads one direction of a connection from the first byte on, so it
does not matter where the chunks end. It yields the shape of each statement that it finds, and None
when it needs more bytes. It returns when it cannot follow the bytes any further."""

from __future__ import annotations

from collections.abc import Generator
from typing import Final

from kcluster.tools.trials.request_shapes.shape import RequestShape

type Parser[T] = Generator[RequestShape | None, None, T]

HEAD_BYTES: Final = 16 << 10
"""Only this much of a statement or of a line is read. The rest is skipped."""


class OpaqueConnectionError(Exception):
    """A parser raises this when the rest of the connection is encrypted or compressed."""


class ByteStream:
    """The bytes of one direction that its parser has not read yet."""

    def __init__(self) -> None:
        self.unread = bytearray()
        self.is_parsed = True
        """It is False once the parser has returned. No bytes are kept from then on."""

    def feed(self, chunk: bytes, parser: Parser[None]) -> list[RequestShape]:
        """Let the parser read the chunk, and return the shapes that it has found."""
        self.unread += chunk
        shapes: list[RequestShape] = []
        for shape in parser:
            if shape is None:
                return shapes
            shapes.append(shape)
        self.is_parsed = False
        self.unread.clear()
        return shapes

    def read(self, size: int) -> Parser[bytes]:
        while len(self.unread) < size:
            yield None
        data = bytes(self.unread[:size])
        del self.unread[:size]
        return data

    def skip(self, size: int) -> Parser[None]:
        while len(self.unread) < size:
            size -= len(self.unread)
            self.unread.clear()
            yield None
        del self.unread[:size]

    def read_line(self) -> Parser[bytes]:
        """Read a whole line, and return at most HEAD_BYTES of it, without its line break."""
        line = bytearray()
        while (end := self.unread.find(b"\n")) < 0:
            line += self.unread[: HEAD_BYTES - len(line)]
            self.unread.clear()
            yield None
        line += self.unread[: min(end, HEAD_BYTES - len(line))]
        del self.unread[: end + 1]
        return bytes(line.removesuffix(b"\r"))
