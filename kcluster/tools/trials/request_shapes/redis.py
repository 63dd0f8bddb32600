"""The protocol of Redis: redis.io/docs/latest/develop/reference/protocol-spec. A command is an
array of bulk strings. Its shape is the first, and the prefix of its key, as in order:17."""

from __future__ import annotations

import re
import zlib
from typing import Final

from kcluster.tools.trials.request_shapes.byte_stream import ByteStream, Parser
from kcluster.tools.trials.request_shapes.shape import CONNECT, RequestShape

START: Final = re.compile(rb"\*\d{1,10}\r\n\$")
INCOMPLETE_START: Final = re.compile(rb"\*\d{0,10}\r?\n?")
ERROR: Final = re.compile(rb"(?:[+:*][^\r\n]*\r\n)*+-([^\r\n]+?)(?:, with args|\r|$)")
"""A simple error. In a pipeline or a transaction, responses of one line may come before it. The
error for an unknown command goes on to quote the arguments, which may have secrets."""

_ARRAY: Final = re.compile(rb"\*([1-9]\d{0,9})")
_BULK_STRING: Final = re.compile(rb"\$(\d{1,10})")
_HEAD_BYTES: Final = 32
_COMMAND: Final = re.compile(rb"[A-Z][A-Z._]*")
_KEY_PREFIX: Final = re.compile(rb"[A-Za-z_.-]+:")
_HANDSHAKE_COMMANDS: Final = (b"HELLO", b"AUTH", b"CLIENT", b"SELECT")


def parse_requests(stream: ByteStream) -> Parser[None]:
    is_first = True
    while array := _ARRAY.fullmatch((yield from stream.read_line())):
        count = int(array[1])
        heads = []
        for position in range(count):
            bulk_string = _BULK_STRING.fullmatch((yield from stream.read_line()))
            if not bulk_string:
                return
            size = int(bulk_string[1])
            head = b""
            if position < 2:
                head = yield from stream.read(min(size, _HEAD_BYTES))
                heads.append(head)
            if position == min(count - 1, 1) and (shape := _find_shape(*heads, is_first=is_first)):
                yield shape
            yield from stream.skip(size - len(head) + len(b"\r\n"))
        is_first = False


def _find_shape(command: bytes, key: bytes = b"", *, is_first: bool) -> RequestShape | None:
    command = command.upper()
    if command in _HANDSHAKE_COMMANDS:
        return CONNECT if is_first else None
    if command == b"QUIT":
        return None
    name = command.decode() if _COMMAND.fullmatch(command) else ""
    prefix = _KEY_PREFIX.match(key)
    return RequestShape(name, zlib.crc32(command + (prefix[0] if prefix else b"")))
