"""Creates topics on the broker's own initiative, by sending CreateTopics to the controller.

Metadata creates the topics that a client wants to use, and FindCoordinator creates
`__consumer_offsets` for the first group.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from kcluster.errors import ErrorCode
from kcluster.wire.codec.message import decode, encode
from kcluster.wire.messages.create_topics import (
    CreatableTopic,
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
)

if TYPE_CHECKING:
    from kcluster.core.broker.forwarding import RequestForwarder
    from kcluster.core.turn import Turn

VERSION: Final = 7

OnCreated = Callable[["Turn", ErrorCode, list[CreatableTopicResult]], None]
"""(turn, error, results). There is a result for each topic only when the error is NONE."""


def create_topics(
    forwards: RequestForwarder,
    turn: Turn,
    topics: list[CreatableTopic],
    timeout_ms: int,
    on_result: OnCreated,
    client_id: str | None = None,
) -> None:
    """Have the controller create topics, and call `on_result` with its response in a later turn.

    A string that does not fit its field is reported at once."""

    def on_response(later_turn: Turn, error: int, body: memoryview | None) -> None:
        results = []
        if body is not None:
            # With all settings of thousands of topics, the response exceeds the usual limit.
            results = decode(CreateTopicsResponse, body, VERSION, max_objects=len(body)).topics
        on_result(later_turn, ErrorCode(error), results)

    try:
        request = encode(CreateTopicsRequest(topics=topics, timeout_ms=timeout_ms), VERSION)
    except struct.error:
        # Earlier releases stored topologies of streams groups with strings of any length.
        on_result(turn, ErrorCode.INVALID_REQUEST, [])
        return
    forwards.send(
        turn=turn,
        api_key=CreateTopicsRequest.KEY,
        api_version=VERSION,
        body=request,
        client_id=client_id,
        timeout_ms=timeout_ms,
        done=on_response,
    )
