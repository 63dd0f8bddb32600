"""PostgreSQL's protocol: postgresql.org/docs/current/protocol-message-formats.html"""

from __future__ import annotations

import re
import zlib
from typing import Final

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

ENCRYPTION_CODES: Final = frozenset([80877103, 80877104])
NAME_BYTES: Final = 63
"""The server ignores the rest of the name of a statement or a database (NAMEDATALEN)."""
_MESSAGE_HEAD_BYTES: Final = HEAD_BYTES + 1024
"""The name of a statement comes before its text."""


def parse_requests(stream: ByteStream) -> Parser[None]:
    yield CONNECT
    while True:
        length = int.from_bytes((yield from stream.read(4)))
        code = int.from_bytes((yield from stream.read(4)))
        if length < 8:
            return
        yield from stream.skip(length - 8)
        if code not in ENCRYPTION_CODES:
            break
    prepared = PreparedStatements()
    while True:
        header = yield from stream.read(5)
        size = int.from_bytes(header[1:]) - 4
        if size < 0:
            return
        head = yield from stream.read(min(size, _MESSAGE_HEAD_BYTES))
        yield from _parse_message(header[:1], head, prepared)
        yield from stream.skip(size - len(head))


def _parse_message(kind: bytes, head: bytes, prepared: PreparedStatements) -> Parser[None]:
    first, _, rest = head.partition(b"\0")
    second = rest.partition(b"\0")[0]
    match kind:
        case b"Q":  # Query has a text.
            yield from find_statement_shapes(first, POSTGRES_TOKEN)
        case b"P":  # Parse has the name of a statement, and its text.
            shape = combine_shapes(find_statement_shapes(second, POSTGRES_TOKEN))
            prepared.add(first[:NAME_BYTES], shape)
        case b"B":  # Bind has the names of a portal and a statement. Execute only continues it.
            yield from prepared.execute(second[:NAME_BYTES])
        case b"c":  # CopyDone ends the data of a COPY, which takes effect only then.
            yield COPY_DONE
        case b"C" if first.startswith(b"S"):  # Close has an S, and the name of a statement.
            prepared.remove(first[1:][:NAME_BYTES])


def parse_responses(stream: ByteStream) -> Parser[None]:
    """The server refuses encryption with N, and accepts it with S or G. No response to a
    StartupMessage begins with S or G."""
    while (response := (yield from stream.read(1))) == b"N":
        pass
    if response in (b"S", b"G"):
        raise OpaqueConnectionError
