"""DescribeClientQuotas (key 48): the quotas whose entities match a filter (KIP-546).

Versions 0-1. Each component of the filter names an entity type, and for that type one name, the
default, or any of them. An entity matches when all components match it. For a strict filter, the
entity must have no further types, so a strict filter without components matches nothing. The type
`ip` is accepted, but has no quotas. Other types are refused with UNSUPPORTED_VERSION, as in Kafka.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from kcluster.core.metadata.quotas import CLIENT_ID, IP, USER, Entity
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.describe_client_quotas import (
    ComponentData,
    DescribeClientQuotasRequest,
    DescribeClientQuotasResponse,
    EntityData,
    EntryData,
    ValueData,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.turn import Turn

EXACT: Final = 0
DEFAULT: Final = 1
SPECIFIED: Final = 2


def handle(
    broker: BrokerContext, call: Call, request: DescribeClientQuotasRequest, turn: Turn
) -> DescribeClientQuotasResponse:
    try:
        _check_filter(request.components)
    except ApiError as error:
        return DescribeClientQuotasResponse(
            error_code=error.code, error_message=error.message, entries=None
        )
    entries = [
        EntryData(
            entity=[EntityData(entity_type=kind, entity_name=name) for kind, name in entity],
            values=[ValueData(key=key, value=value) for key, value in sorted(quotas.items())],
        )
        for entity, quotas in broker.state.image.quotas.items()
        if _matches_filter(entity, request)
    ]
    return DescribeClientQuotasResponse(error_message=None, entries=entries)


def _check_filter(components: Sequence[ComponentData]) -> None:
    """Raises ApiError when the filter is invalid. The messages are Kafka's."""
    kinds = [component.entity_type for component in components]
    for component in components:
        kind = component.entity_type
        if not kind:
            raise ApiError(ErrorCode.INVALID_REQUEST, "Invalid empty entity type.")
        if kinds.count(kind) > 1:
            problem = f"Entity type {kind} cannot appear more than once in the filter."
            raise ApiError(ErrorCode.INVALID_REQUEST, problem)
        if kind not in (USER, CLIENT_ID, IP):
            raise ApiError(ErrorCode.UNSUPPORTED_VERSION, f"Unsupported entity type {kind}")
        if component.match_type not in (EXACT, DEFAULT, SPECIFIED):
            raise ApiError(ErrorCode.INVALID_REQUEST, f"Unknown match type {component.match_type}")
        if (component.match is not None) != (component.match_type == EXACT):
            name = ("EXACT", "DEFAULT", "SPECIFIED")[component.match_type]
            is_null = component.match is None
            mistake = "set match string to null" if is_null else "also specified a match string"
            problem = f"Request specified MATCH_TYPE_{name}, but {mistake}."
            raise ApiError(ErrorCode.INVALID_REQUEST, problem)
    if IP in kinds and len(kinds) > 1:
        raise ApiError(
            ErrorCode.INVALID_REQUEST,
            "Invalid entity filter component combination. IP filter component should not be used "
            "with user or clientId filter component.",
        )


def _matches_filter(entity: Entity, request: DescribeClientQuotasRequest) -> bool:
    names = dict(entity)
    components = request.components
    if request.strict and len(components) != len(names):
        return False
    return all(
        component.entity_type in names
        and (component.match_type == SPECIFIED or names[component.entity_type] == component.match)
        for component in components
    )
