"""SaslHandshake (key 17): a client chooses the mechanism with which it authenticates.

Versions 0-1. After version 0, tokens come without headers (KIP-43); after version 1, in
SaslAuthenticate (KIP-152). Where clients need not authenticate, and after they have done so, the
response is ILLEGAL_SASL_STATE, as in `KafkaApis`. `core/broker/authentication.py` does the work.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.errors import ErrorCode
from kcluster.wire.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.turn import Turn


def handle(
    broker: BrokerContext, call: Call, request: SaslHandshakeRequest, turn: Turn
) -> SaslHandshakeResponse | None:
    gate = call.connection.gate
    if gate is None:
        return SaslHandshakeResponse(error_code=ErrorCode.ILLEGAL_SASL_STATE)
    response: SaslHandshakeResponse | None = gate.handshake(call, request.mechanism, turn)
    return response
