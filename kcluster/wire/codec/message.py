"""Encodes and decodes the messages of Kafka's protocol.

    class ProduceRequest(ApiMessage):     messages/<api>.py declares the fields and their versions
        | fields_of                       fields.py reads these declarations
        | build_decoder, build_encoder    generate one function for each class and version, which
        v                                 is made when it is first needed, and then cached
    decode(ProduceRequest, buffer, 9)     encode(message, 9)

Bytes after the body are ignored, as in Kafka's brokers and clients. A newer peer may append fields,
and a client that works with Kafka must work here. `decode_with_end` returns the position after the
body for callers that need it.

Source: "Kafka protocol guide".
"""

from __future__ import annotations

import functools
import struct
from typing import Any

from kcluster.basics.limits import LIMITS
from kcluster.errors import RemoteProtocolError
from kcluster.wire.codec.decoding import Decoder, build_decoder
from kcluster.wire.codec.encoding import Encoder, build_encoder, describe_bad_field, records_size
from kcluster.wire.codec.fields import Message, Struct, valid_versions

__all__ = [
    "Message",
    "Struct",
    "decode",
    "decode_with_end",
    "encode",
    "encode_parts",
    "precompile_codec",
    "records_size",
    "valid_versions",
]


@functools.cache
def _decoder(cls: type[Message], version: int) -> Decoder:
    if version not in valid_versions(cls):
        raise RemoteProtocolError(f"{cls.__name__} has no version {version}")
    return build_decoder(cls, version)


@functools.cache
def _encoder(cls: type[Message], version: int) -> Encoder:
    assert version in valid_versions(cls), f"{cls.__name__} has no version {version}"
    return build_encoder(cls, version)


def decode[M: Message](
    cls: type[M],
    buffer: bytes | bytearray | memoryview,
    version: int,
    position: int = 0,
    *,
    max_objects: int = LIMITS.decode_objects,
) -> M:
    """Decode the message at `position`. `records` in it are views of `buffer`.

    Raises RemoteProtocolError if the bytes are not a `cls` of this version. That is a
    TooManyElementsError if there are more than `max_objects` array elements and tagged fields.
    """
    return decode_with_end(cls, buffer, version, position, max_objects=max_objects)[0]


def decode_with_end[M: Message](
    cls: type[M],
    buffer: bytes | bytearray | memoryview,
    version: int,
    position: int = 0,
    *,
    max_objects: int = LIMITS.decode_objects,
) -> tuple[M, int]:
    """Decode the message at `position` like `decode`, and return it with the position after it."""
    function = _decoder(cls, version)
    view = memoryview(buffer)
    try:
        message, end, _ = function(view, position, len(view), max_objects)
    except struct.error, IndexError:
        raise RemoteProtocolError(f"{cls.__name__} v{version} is cut short") from None
    return message, end


def encode_parts(message: Message, version: int, error_codes: list[int] | None = None) -> list[Any]:
    """Encode a message as a list of parts. Large `records` are not copied: they are parts of their
    own. The other parts are bytes. The message's error codes other than 0 are appended to
    `error_codes`."""
    encoder = _encoder(type(message), version)
    try:
        return encoder(message, error_codes)
    except Exception as error:
        error.add_note(describe_bad_field(message, version))
        raise


def encode(message: Message, version: int) -> bytes:
    """Encode a message as bytes. `records` must be buffers, not spans of files."""
    parts = encode_parts(message, version)
    return parts[0] if len(parts) == 1 else b"".join(parts)


def precompile_codec(cls: type[Message], version: int) -> None:
    """Generate the encoder and the decoder of a message class now, so that the first message of
    this version is not delayed."""
    _decoder(cls, version)
    _encoder(cls, version)
