"""AlterClientQuotas (49): set and remove quotas.

Versions 0-1, flexible from 1. Decided by the controller.

Source: KIP-546.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Int16, Int32, String, versions
from kcluster.wire.messages.alter_client_quotas_request import (
    AlterClientQuotasRequest,
    EntityData,
)

__all__ = ["AlterClientQuotasRequest", "AlterClientQuotasResponse", "EntityData", "EntryData"]


class EntryData(Struct):
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = ""
    entity: Annotated[list[EntityData], versions("0+")] = []


class AlterClientQuotasResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    entries: Annotated[list[EntryData], versions("0+")] = []
