"""StreamsGroupTopologyDescriptionUpdate (key 93): a member describes its topology (KIP-1331).

Version 0. Kafka stores descriptions only with a plugin, and kcluster has none. So heartbeats never
ask for a description, and this request is refused as by Kafka with its default settings.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.errors import ErrorCode
from kcluster.wire.messages.streams_group_topology_description_update import (
    StreamsGroupTopologyDescriptionUpdateResponse as Response,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.turn import Turn
    from kcluster.wire.codec.message import Message


def handle(broker: BrokerContext, call: Call, request: Message, turn: Turn) -> Response:
    text = "The broker has no streams group topology description plugin configured."
    return Response(error_code=ErrorCode.UNSUPPORTED_VERSION, error_message=text)
