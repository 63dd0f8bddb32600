"""Checks and stores settings of topics, brokers and groups that clients change.

Messages and error codes follow Apache Kafka 4.4 (`ConfigurationControlManager`,
`ConfigAdminManager`), because some programs compare them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any

from kcluster.config import Settings, check_topic_config
from kcluster.config.brokers import synonyms_of
from kcluster.config.definition import ConfigKey
from kcluster.config.dynamic_updates import check_broker_change
from kcluster.config.groups import check_group_bounds, check_group_config
from kcluster.config.releases import STORES_MIN_ISR, is_since
from kcluster.config.topics import CONFLICTING_SETTINGS, MIN_ISR, check_topic_conflicts
from kcluster.core.controller.decision import catch_api_error_into, invalid_request
from kcluster.core.controller.topics import DecisionContext
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import (
    BROKER_LOGGER_RESOURCE,
    BROKER_RESOURCE,
    CLIENT_METRICS_RESOURCE,
    GROUP_RESOURCE,
    TOPIC_RESOURCE,
    broker_id_of_resource,
)
from kcluster.errors import ApiError, ErrorCode

CLUSTER_WIDE_ONLY = (MIN_ISR, "unclean.leader.election.enable")
"""Settings that cannot differ between brokers, because the controller uses them for elections.
With `--like-kafka`, the release decides whether min.insync.replicas may differ: see
`_check_min_isr_change`."""

LONGEST_VALUE = 2**15 - 1
"""How many characters a value may have, as in Kafka."""

_UNCONFIGURED = {
    BROKER_LOGGER_RESOURCE: "The loggers of a broker (8)",
    CLIENT_METRICS_RESOURCE: "Client metrics (16)",
}


def check_resource(context: DecisionContext, resource: int, name: str) -> None:
    """Raise ApiError if a config resource does not exist or has no settings."""
    image = context.image
    if resource == TOPIC_RESOURCE:
        if not name:
            raise invalid_request("Default topic resources are not allowed.")
        if name not in image.topics:
            raise ApiError(
                ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"The topic '{name}' does not exist."
            )
    elif resource == BROKER_RESOURCE:
        if name and broker_id_of_resource(name) not in image.brokers:
            raise ApiError(
                ErrorCode.BROKER_ID_NOT_REGISTERED, f"Broker '{name}' is not registered."
            )
    elif resource == GROUP_RESOURCE and context.settings.definitions.groups:
        if not name:
            raise invalid_request("Default group resources are not allowed.")
    elif resource in _UNCONFIGURED:
        raise invalid_request(
            f"{_UNCONFIGURED[resource]} cannot be configured in kcluster:"
            " only topics (2), brokers (4) and groups (32) can."
        )
    else:
        raise invalid_request(f"Unknown resource type {resource}")


def definition_of(settings: Settings, resource: int, key: str) -> ConfigKey | None:
    setting_definitions = settings.definitions
    definitions = {
        TOPIC_RESOURCE: setting_definitions.topics,
        GROUP_RESOURCE: setting_definitions.groups,
    }
    return definitions.get(resource, setting_definitions.brokers).get(key)


def check_config(settings: Settings, resource: int, name: str, key: str, value: str) -> str:
    """Validate a setting's value, and return it as it is stored. Raises ApiError if it is
    invalid."""
    if len(value) > LONGEST_VALUE:
        raise ApiError(
            ErrorCode.INVALID_CONFIG,
            "The configuration value cannot be added because it exceeds the maximum value size of"
            f" {LONGEST_VALUE} bytes.",
        )
    if resource == TOPIC_RESOURCE:
        return check_topic_config(key, value, settings.definitions.topics)
    if resource == GROUP_RESOURCE:
        return check_group_config(key, value, settings.definitions.groups)
    if name and key in CLUSTER_WIDE_ONLY and not (key == MIN_ISR and settings.like_kafka):
        # Kafka also refuses this for min.insync.replicas, with another message.
        raise ApiError(
            ErrorCode.INVALID_CONFIG,
            f"Broker-level {key} cannot be altered: the coordinator uses it for elections. Set it"
            " for all brokers (with an empty broker name) or for a topic.",
        )
    return check_broker_change(key, value, is_for_all_brokers=not name)


def check_config_conflicts(settings: Settings, resource: int, overrides: Mapping[str, str]) -> None:
    """Check that the settings of a resource do not contradict each other. Raises ApiError."""
    if resource == TOPIC_RESOURCE:
        values = {name: settings.topic_value(name, overrides) for name in CONFLICTING_SETTINGS}
        check_topic_conflicts(values)
    elif resource == GROUP_RESOURCE:
        check_group_bounds(overrides, settings.int)


def alter_resources(
    context: DecisionContext,
    request: Any,
    result_class: type[Any],
    changes_of: Callable[[DecisionContext, Any], dict[str, str | None]],
) -> list[Any]:
    """Change the settings of each resource in an AlterConfigs or IncrementalAlterConfigs request.

    If one setting of a resource is invalid, no setting of that resource is changed. `result_class`
    is the class of a result. `changes_of(context, resource)` checks the request and returns the new
    overrides, with None for the overrides to remove."""
    counts = Counter((entry.resource_type, entry.resource_name) for entry in request.resources)
    results = []
    for entry in request.resources:
        resource = entry.resource_type
        name = entry.resource_name
        result = result_class(resource_type=resource, resource_name=name, error_message=None)
        with catch_api_error_into(result):
            if counts[resource, name] > 1:
                raise invalid_request("Each resource must appear at most once.")
            if len({config.name for config in entry.configs}) < len(entry.configs):
                raise invalid_request("Error due to duplicate config keys")
            check_resource(context, resource, name)
            changes = changes_of(context, entry)
            if resource == BROKER_RESOURCE:
                _check_min_isr_change(context.settings, name, changes)
            after = {**context.image.config_overrides(resource, name), **changes}
            overrides = {key: value for key, value in after.items() if value is not None}
            check_config_conflicts(context.settings, resource, overrides)
            if not request.validate_only:
                change_configs(context, resource, name, changes)
        results.append(result)
    return results


def needs_cluster_min_isr(settings: Settings) -> bool:
    """Whether the imitated Kafka release always has a cluster-level min.insync.replicas."""
    return is_since(settings.like_kafka, STORES_MIN_ISR)


def _check_min_isr_change(
    settings: Settings, broker: str, changes: Mapping[str, str | None]
) -> None:
    """Raise ApiError for a change of min.insync.replicas that eligible leader replicas forbid
    (KIP-966, `ConfigurationControlManager.validateAlterConfig`). `broker` is "" for all brokers."""
    if MIN_ISR not in changes or not needs_cluster_min_isr(settings):
        return
    if broker:
        problem = f"Broker-level {MIN_ISR} cannot be altered"
    elif changes[MIN_ISR] is None:
        problem = f"Cluster-level {MIN_ISR} cannot be removed"
    else:
        return
    raise ApiError(ErrorCode.INVALID_CONFIG, f"{problem} while ELR is enabled.")


def reject_null_values(names: list[str]) -> None:
    """Raise ApiError unless `names` is empty. It lists settings that lack a required value."""
    if names:
        raise invalid_request(f"Null value not supported for : {', '.join(names)}")


def change_configs(
    context: DecisionContext, resource: int, name: str, changes: dict[str, str | None]
) -> None:
    """Add records for these changes, which have been checked. None removes an override."""
    image = context.image
    for key, value in sorted(changes.items()):
        if image.config_overrides(resource, name).get(key) != value:
            context.decision.add(r.ConfigChanged(resource, name, key, value))
    if resource == BROKER_RESOURCE and not name:
        context.settings.dynamic = dict(image.config_overrides(BROKER_RESOURCE, ""))
    if resource != GROUP_RESOURCE and any(key in changes for key in CLUSTER_WIDE_ONLY):
        topics = [name] if resource == TOPIC_RESOURCE else None
        context.partitions.on_configs_changed(context.decision, topics)


# The numbers of config sources in the protocol (KIP-226).
TOPIC_CONFIG = 1
"""The value was set for the topic."""
_DYNAMIC_DEFAULT = 3
"""A client has set the value for all brokers."""
_STATIC = 4
"""The cluster was started with the value."""
_DEFAULT = 5
"""The value is the default of the setting."""


def default_topic_configs(settings: Settings) -> list[tuple[str, str, int]]:
    """Return (name, value, source) for each setting of a topic that overrides none, sorted by
    name."""
    configs = []
    for name, definition in sorted(settings.definitions.topics.items()):
        if not definition.is_listed:
            continue
        source = _DEFAULT
        if definition.synonym in settings.dynamic:
            source = _DYNAMIC_DEFAULT
        elif any(synonym in settings.static for synonym in synonyms_of(definition.synonym)):
            source = _STATIC
        configs.append((name, settings.topic_value(name, {}), source))
    return configs
