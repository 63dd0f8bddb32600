"""DescribeClientQuotas (48): which quotas are set.

Versions 0-1, flexible from 1. An entity is a user, a client id, or a pair of both; a name of null
is the default of its type.

Source: KIP-546.
"""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Bool, Float64, Int8, Int16, Int32, String, versions


class ComponentData(Struct):
    entity_type: Annotated[String, versions("0+")] = ""
    match_type: Annotated[Int8, versions("0+")] = 0
    """0: the entity with this name; 1: the default entity; 2: any entity, or the default."""
    match: Annotated[String | None, versions("0+", nullable="0+")] = ""


class DescribeClientQuotasRequest(ApiMessage):
    components: Annotated[list[ComponentData], versions("0+")] = []
    strict: Annotated[Bool, versions("0+")] = False
    """Whether to leave out entities that have other parts than those in `components`."""


class EntityData(Struct):
    entity_type: Annotated[String, versions("0+")] = ""
    entity_name: Annotated[String | None, versions("0+", nullable="0+")] = ""


class ValueData(Struct):
    key: Annotated[String, versions("0+")] = ""
    value: Annotated[Float64, versions("0+")] = 0.0


class EntryData(Struct):
    entity: Annotated[list[EntityData], versions("0+")] = []
    values: Annotated[list[ValueData], versions("0+")] = []


class DescribeClientQuotasResponse(ApiMessage):
    throttle_time_ms: Annotated[Int32, versions("0+")] = 0
    error_code: Annotated[Int16, versions("0+")] = 0
    error_message: Annotated[String | None, versions("0+", nullable="0+")] = ""
    entries: Annotated[list[EntryData] | None, versions("0+", nullable="0+")] = []
