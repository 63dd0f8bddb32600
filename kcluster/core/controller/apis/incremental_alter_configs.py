"""Decides IncrementalAlterConfigs: changes settings of topics, brokers and groups.

A change can set or delete a value, or add items to a list or remove them. When the request names a
setting of a resource twice, the whole resource is refused.
"""

from __future__ import annotations

from kcluster.config import ConfigKey, ConfigType
from kcluster.config.values import nonempty_items
from kcluster.core.controller.configs import (
    alter_resources,
    check_config,
    definition_of,
    reject_null_values,
)
from kcluster.core.controller.decision import invalid_request
from kcluster.core.controller.topics import DecisionContext
from kcluster.core.metadata.image import GROUP_RESOURCE, TOPIC_RESOURCE
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    AlterConfigsResourceResponse,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)

_SET, _DELETE, _APPEND, _SUBTRACT = range(4)
_VERBS = {_APPEND: "APPEND", _SUBTRACT: "SUBTRACT"}


def decide(
    context: DecisionContext, request: IncrementalAlterConfigsRequest, version: int
) -> IncrementalAlterConfigsResponse:
    results = alter_resources(context, request, AlterConfigsResourceResponse, _config_changes)
    return IncrementalAlterConfigsResponse(responses=results)


def _config_changes(context: DecisionContext, entry: AlterConfigsResource) -> dict[str, str | None]:
    needing_value = [config for config in entry.configs if config.config_operation != _DELETE]
    reject_null_values([config.name for config in needing_value if config.value is None])
    return {
        config.name: _new_value(context, entry.resource_type, entry.resource_name, config)
        for config in entry.configs
    }


def _new_value(
    context: DecisionContext, resource: int, name: str, config: AlterableConfig
) -> str | None:
    """Return the new value of a setting, or None when its override is to be removed."""
    operation = config.config_operation
    value = config.value or ""
    if operation == _SET:
        return check_config(context.settings, resource, name, config.name, value)
    if operation == _DELETE:
        return None
    if operation not in _VERBS:
        raise invalid_request(f"There is no config operation {operation}.")
    definition = definition_of(context.settings, resource, config.name)
    if definition is None or definition.kind is not ConfigType.LIST:
        why = f"Can't {_VERBS[operation]} to key {config.name} because its type is not LIST."
        raise ApiError(ErrorCode.INVALID_CONFIG, why)
    items = nonempty_items(_current_value(context, resource, name, definition))
    change = nonempty_items(value)
    if operation == _APPEND:
        items += [item for item in change if item not in items]
    else:
        items = [item for item in items if item not in change]
    return check_config(context.settings, resource, name, config.name, ",".join(items))


def _current_value(context: DecisionContext, resource: int, name: str, setting: ConfigKey) -> str:
    """Return the current value of a list setting: its override, or else the default."""
    overrides = context.image.config_overrides(resource, name)
    if resource == TOPIC_RESOURCE:
        return context.settings.topic_value(setting.name, overrides)
    if setting.name in overrides:
        return overrides[setting.name]
    broker_key = setting.synonym if resource == GROUP_RESOURCE else None
    return context.settings.get_str(broker_key or setting.name)
