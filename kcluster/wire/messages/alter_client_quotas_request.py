"""The request of AlterClientQuotas (49). It is in a file of its own, because some of its classes
have the same names as those of the response."""

from __future__ import annotations

from typing import Annotated

from kcluster.wire.apis import ApiMessage
from kcluster.wire.codec.fields import Struct
from kcluster.wire.codec.types import Bool, Float64, String, versions


class EntityData(Struct):
    entity_type: Annotated[String, versions("0+")] = ""
    entity_name: Annotated[String | None, versions("0+", nullable="0+")] = ""
    """null: the default for all entities of this type."""


class OpData(Struct):
    key: Annotated[String, versions("0+")] = ""
    value: Annotated[Float64, versions("0+")] = 0.0
    remove: Annotated[Bool, versions("0+")] = False


class EntryData(Struct):
    entity: Annotated[list[EntityData], versions("0+")] = []
    ops: Annotated[list[OpData], versions("0+")] = []


class AlterClientQuotasRequest(ApiMessage):
    entries: Annotated[list[EntryData], versions("0+")] = []
    validate_only: Annotated[Bool, versions("0+")] = False
