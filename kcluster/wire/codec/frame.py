"""The frames and headers of requests and responses.

    request   INT32 size | key, version, correlation id, client id [tagged fields] | body
    response  INT32 size | correlation id                          [tagged fields] | body

Flexible versions (KIP-482) have tagged fields, except in the response to ApiVersions. The client id
is a string with an INT16 length in every version. The size does not include itself. `request_frame`
and `response_frame` write it; the other functions get a frame without it.

Source: "Kafka protocol guide"; KIP-482, KIP-511.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec

from kcluster.basics.limits import LIMITS
from kcluster.errors import InvalidInput, RemoteProtocolError
from kcluster.wire.apis import API_VERSIONS, APIS, Api, api_of
from kcluster.wire.codec import varint
from kcluster.wire.codec.decoding import check_string_size
from kcluster.wire.codec.encoding import describe_unfit_value, records_size
from kcluster.wire.codec.message import Message, encode_parts
from kcluster.wire.codec.types import STRING_BYTES_MAX

SIZE: Final = struct.Struct(">i")
"""The length prefix of a frame."""

KIND: Final = slice(0, 4)
"""Where a request has its API key and version. The correlation id follows."""
CLIENT_ID_AT: Final = 8
"""Where the client id of a request begins, with its length."""

_REQUEST: Final = struct.Struct(">hhih")
_CORRELATION: Final = struct.Struct(">i")
_PLAIN_RESPONSE: Final = struct.Struct(">ii")
_FLEXIBLE_RESPONSE: Final = struct.Struct(">iix")

_JOINED_BYTES: Final = 1 << 16
"""If the first part of a body is not larger than this, it is copied into the part with the header,
so that there is one part less to send."""


class RequestHeader(msgspec.Struct, frozen=True, gc=False):
    api_key: int
    api_version: int
    correlation_id: int
    client_id: str | None = None

    @property
    def api(self) -> Api:
        return APIS[self.api_key]


class UnsupportedRequestError(RemoteProtocolError):
    """A request has a valid header, but an API or a version that is not supported."""

    def __init__(self, what: str, header: RequestHeader) -> None:
        super().__init__(what)
        self.header = header


def parse_request_header(
    frame: memoryview, apis: Mapping[int, Api] = APIS
) -> tuple[RequestHeader, int]:
    """Parse the header of a request, given without its length prefix. Return the header and the
    position of the body.

    Raises RemoteProtocolError for a damaged header, and UnsupportedRequestError for an API or
    version that is not in `apis` (Kafka then closes the connection). ApiVersions is accepted in any
    version, because the client learns the supported ones from the response. The caller has to check
    the version of ApiVersions.
    """
    try:
        key, version, correlation_id, length = _REQUEST.unpack_from(frame)
        position = _REQUEST.size
        client_id = None
        if length >= 0:
            end = position + length
            if end > len(frame):
                raise RemoteProtocolError("the client id is cut short")
            if length > STRING_BYTES_MAX // 3:
                check_string_size("the client id", frame[position:end])
            client_id = str(frame[position:end], "utf-8", "replace")
            position = end
        elif length != -1:
            raise RemoteProtocolError(f"a client id of length {length}")
        header = RequestHeader(key, version, correlation_id, client_id)
        api = apis.get(key)
        if api is None:
            raise UnsupportedRequestError(f"no API has key {key}", header)
        if not api.supports_version(version) and not (key == API_VERSIONS and version >= 0):
            raise UnsupportedRequestError(f"{api.name} v{version} is not supported", header)
        if version >= api.flexible_from:
            position = _skip_header_tags(frame, position)
    except struct.error, IndexError:
        raise RemoteProtocolError("a request header is cut short") from None
    return header, position


def parse_response_header(
    frame: memoryview | bytes, api_key: int, api_version: int
) -> tuple[int, int]:
    """Parse the header of a response, given without its length prefix. Return the correlation id
    and the position of the body."""
    try:
        [correlation_id] = _CORRELATION.unpack_from(frame)
        position = _CORRELATION.size
        if APIS[api_key].has_flexible_response_header(api_version):
            position = _skip_header_tags(memoryview(frame), position)
    except struct.error, IndexError:
        raise RemoteProtocolError("a response header is cut short") from None
    return correlation_id, position


def _skip_header_tags(frame: memoryview, position: int) -> int:
    count = frame[position]
    position += 1
    if not count:
        return position
    if count > LIMITS.header_tagged_fields:
        raise RemoteProtocolError("too many tagged fields in a header")
    for _ in range(count):
        _, position = varint.read_unsigned(frame, position)
        size, position = varint.read_unsigned(frame, position)
        position += size
        if position > len(frame):
            raise RemoteProtocolError("a tagged field of a header is cut short")
    return position


def response_frame(
    api_key: int, api_version: int, correlation_id: int, body: Sequence[Any]
) -> list[Any]:
    """Build the frame of a response, with its length prefix, as a list of parts. `body` is the
    result of `encode_parts`."""
    size = sum(map(records_size, body))
    if APIS[api_key].has_flexible_response_header(api_version):
        head = _FLEXIBLE_RESPONSE.pack(size + 5, correlation_id)
    else:
        head = _PLAIN_RESPONSE.pack(size + 4, correlation_id)
    return _prepend_header(head, body)


def encode_request(request: Message, version: int) -> list[Any]:
    """Encode the body of a request. Raises InvalidInput for a number or a string that does not fit
    its field."""
    try:
        return encode_parts(request, version)
    except struct.error, UnicodeEncodeError:
        if why := describe_unfit_value(request, version):
            what = f"a value does not fit into the {api_of(request).name} request"
            raise InvalidInput(what, why) from None
        raise


def request_frame(
    request: Message, version: int, correlation_id: int, client_id: str | None
) -> list[Any]:
    """Encode a request as a frame with its length prefix, and return it as a list of parts.

    Raises InvalidInput as `encode_request` does."""
    api = api_of(request)
    body = encode_request(request, version)
    name = b"" if client_id is None else client_id.encode()
    head = (
        _REQUEST.pack(api.key, version, correlation_id, -1 if client_id is None else len(name))
        + name
        + (b"\0" if api.is_flexible(version) else b"")
    )
    return _prepend_header(SIZE.pack(len(head) + sum(map(records_size, body))) + head, body)


def _prepend_header(head: bytes, body: Sequence[Any]) -> list[Any]:
    if not body:
        return [head]
    first = body[0]
    if isinstance(first, bytes) and len(first) <= _JOINED_BYTES:
        return [head + first, *body[1:]]
    return [head, *body]
