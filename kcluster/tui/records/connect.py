"""Shortens the keys and values that Kafka Connect has written, so that a line shows their data.

JsonConverter puts a schema of often several KB before the data, and Debezium wraps each row in a
change event. Both are recognised by their whole shape, so other JSON with a field `payload` or `op`
is not shortened. The data is not parsed: its text is passed on as it was written.

Sources: Kafka's `JsonConverter` and `JsonSchema`, and Debezium's `Envelope`.
"""

from __future__ import annotations

from typing import Final, Literal

import msgspec

NULL: Final = msgspec.Raw(b"null")

OPERATIONS: Final = {
    "c": b"create",
    "u": b"update",
    "d": b"delete",
    "r": b"snapshot",
    "t": b"truncate",
}
"""The word for each `op` of a change event. Debezium reads the existing rows in a snapshot."""


class _Schema(msgspec.Struct):
    type: Literal[
        "boolean", "int8", "int16", "int32", "int64", "float", "double", "bytes", "string",
        "array", "map", "struct",
    ]  # fmt: skip


class _Envelope(msgspec.Struct, forbid_unknown_fields=True):
    """What JsonConverter writes with `schemas.enable=true`. It allows no other fields."""

    schema: _Schema | None
    payload: msgspec.Raw


class _Source(msgspec.Struct):
    """The fields with which each connector of Debezium names itself."""

    version: str
    connector: str
    name: str


class _ChangeEvent(msgspec.Struct):
    op: str
    source: _Source
    before: msgspec.Raw = NULL
    after: msgspec.Raw = NULL


def summarize(content: bytes | None) -> bytes | None:
    """Return the payload of an envelope, or the operation and the row of a change event. Return
    None for any other key or value. `content` must be complete."""
    if content is None or not content.startswith(b"{"):
        return None
    envelope = _parse(content, _Envelope)
    if envelope is None:
        return _summarize_change(content)
    if envelope.payload == NULL:
        return b"null (payload)"
    payload = bytes(envelope.payload)
    return _summarize_change(payload) or payload


def _summarize_change(content: bytes) -> bytes | None:
    event = _parse(content, _ChangeEvent)
    if event is None or event.op not in OPERATIONS:
        return None
    operation = OPERATIONS[event.op]
    row = event.before if event.op == "d" else event.after
    return operation if row == NULL else operation + b" " + bytes(row)


def _parse[T](content: bytes, shape: type[T]) -> T | None:
    try:
        return msgspec.json.decode(content, type=shape)
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        return None
