"""The bytes that repeat in a connection's Produce requests, and in their responses.

See `repeated_produce.py`.
"""

from __future__ import annotations

import struct
from typing import Final

from kcluster.wire.apis import APIS
from kcluster.wire.codec.frame import CLIENT_ID_AT, KIND, SIZE, RequestHeader, response_frame
from kcluster.wire.codec.message import encode_parts
from kcluster.wire.messages.produce import (
    PartitionProduceResponse,
    ProduceRequest,
    ProduceResponse,
    TopicProduceResponse,
)

_NUMBERS: Final = struct.Struct(">qqq")
"""Base offset, append time and log start offset, which are next to each other in a response."""
_EXAMPLE: Final = 0x0102030405060708, 0x1112131415161718, 0x2122232425262728


class ProduceTemplate:
    """The constant bytes of a repeated Produce request and of its response. Requests differ only in
    their records, so they need no decoding and their responses no encoding."""

    __slots__ = (
        "after_numbers", "before_numbers", "client_id", "data", "head", "head_layout",
        "is_flexible", "kind", "request", "response_layout", "response_size", "size_at", "version",
    )  # fmt: skip

    def __init__(
        self, frame: memoryview, size_at: int, header: RequestHeader, request: ProduceRequest
    ) -> None:
        """Build the template from one request. `size_at` is the position of the records' size in
        the frame."""
        [topic] = request.topic_data
        [data] = topic.partition_data
        version = header.api_version
        self.version = version
        self.client_id = header.client_id
        self.is_flexible = APIS[ProduceRequest.KEY].is_flexible(version)
        self.kind = bytes(frame[KIND])
        self.head = bytes(frame[CLIENT_ID_AT:size_at])
        self.head_layout = struct.Struct(f">4si{len(self.head)}s")
        """Unpacks `kind`, the correlation id and `head` from a frame."""
        self.size_at = size_at
        self.request = request
        self.data = data
        """The only partition of `request`. It has records only until the handler takes them."""
        example = PartitionProduceResponse(data.index, 0, *_EXAMPLE)
        example_topic = TopicProduceResponse(topic.name, topic.topic_id, [example])
        body = encode_parts(ProduceResponse(responses=[example_topic]), version)
        response = b"".join(response_frame(ProduceRequest.KEY, version, 0, body))
        numbers_at = response.index(_NUMBERS.pack(*_EXAMPLE))
        self.response_size = response[: SIZE.size]
        self.before_numbers = response[SIZE.size + 4 : numbers_at]
        self.after_numbers = response[numbers_at + _NUMBERS.size :]
        self.response_layout = struct.Struct(
            f">4si{len(self.before_numbers)}sqqq{len(self.after_numbers)}s"
        )
