"""The shape of a request is what remains of it without its parameters."""

from __future__ import annotations

import enum
import zlib
from collections.abc import Iterable
from typing import Final

import msgspec

VERBS_MAX: Final = 3
"""A name has at most this many verbs."""


class Protocol(enum.StrEnum):
    POSTGRES = "PostgreSQL"
    MYSQL = "MySQL"
    REDIS = "Redis"
    HTTP = "HTTP"


class RequestShape(msgspec.Struct, frozen=True):
    name: str
    """The verbs for the report, such as "BEGIN+INSERT", or "" if they are unknown. It never has a
    parameter, a key, a path, a user name or a password."""
    digest: int
    """The digest is equal for the same statement with other parameters, in every process."""


CONNECT: Final = RequestShape("connect", zlib.crc32(b"connect"))
UNKNOWN: Final = RequestShape("", 0)


def combine_shapes(shapes: Iterable[RequestShape]) -> RequestShape | None:
    """Return the shape of statements that are sent together, or None if there are none. A repeated
    statement counts once, so the size of a batch does not matter. A handshake counts only if it is
    alone, so a statement has the same shape on a new connection."""
    distinct = list(dict.fromkeys(shapes))
    statements = [shape for shape in distinct if shape != CONNECT] or distinct
    if len(statements) <= 1:
        return statements[0] if statements else None
    verbs = list(dict.fromkeys(shape.name for shape in statements if shape.name))
    name = "+".join(verbs[:VERBS_MAX])
    # pgjdbc sends BEGIN sometimes with the first statement, and sometimes ahead of it.
    digests = [shape.digest for shape in statements if shape.name != "BEGIN"]
    if len(digests) == 1:
        return RequestShape(name, digests[0])
    return RequestShape(name, zlib.crc32(b"".join(digest.to_bytes(4) for digest in digests)))
