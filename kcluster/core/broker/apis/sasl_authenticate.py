"""SaslAuthenticate (key 36): a client sends a token of the mechanism with which it authenticates.

Versions 0-2. From version 1 on, the client learns when it has to authenticate again (KIP-368).
Where clients need not authenticate, and after they have done so, the response is
ILLEGAL_SASL_STATE, as in `KafkaApis`. `core/broker/authentication.py` does the work.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.errors import ErrorCode
from kcluster.wire.messages.sasl_authenticate import (
    SaslAuthenticateRequest,
    SaslAuthenticateResponse,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.turn import Turn


def handle(
    broker: BrokerContext, call: Call, request: SaslAuthenticateRequest, turn: Turn
) -> SaslAuthenticateResponse | None:
    gate = call.connection.gate
    if gate is None or not gate.awaits_token:
        return SaslAuthenticateResponse(
            error_code=ErrorCode.ILLEGAL_SASL_STATE,
            error_message="SaslAuthenticate request received after successful authentication",
        )
    gate.authenticate(call, request.auth_bytes, turn)
    return None
