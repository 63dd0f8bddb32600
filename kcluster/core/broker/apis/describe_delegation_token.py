"""DescribeDelegationToken (key 41): always refused, because there are no delegation tokens.

Versions 1-3. The response is Kafka's on a connection without TLS or SASL.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.errors import ErrorCode
from kcluster.wire.messages.describe_delegation_token import (
    DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.turn import Turn


def handle(
    broker: BrokerContext, call: Call, request: DescribeDelegationTokenRequest, turn: Turn
) -> DescribeDelegationTokenResponse:
    return DescribeDelegationTokenResponse(
        error_code=ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
    )
