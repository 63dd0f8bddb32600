"""UnregisterBroker (64): remove a broker from the cluster for good.

Version 0, flexible from 0.

Source: KIP-631.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.types import Int16, Int32, String, versions


class UnregisterBrokerRequest(ApiMessage):
    broker_id: Annotated[Int32, versions("0+")] = 0


class UnregisterBrokerResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = ""
