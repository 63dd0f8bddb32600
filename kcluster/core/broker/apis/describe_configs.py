"""DescribeConfigs (key 32): the settings of a topic, a group or this broker, and where each is set.

Versions 1-4. Version 1 adds sources and synonyms (KIP-226), 3 types and documentation (KIP-569).
The response equals that of Apache Kafka's `ConfigHelper`, except that settings are sorted by name.
The *synonyms* of a setting are all levels at which a value for it is set: topic or group, broker,
cluster, configuration file, default. The first one takes effect.

A broker describes only itself. An empty broker name stands for the settings of the whole cluster.
The documentation of a setting says so when it has no effect in kcluster. Client metrics (resource
type 16) always have Kafka's defaults, because they cannot be set. For the loggers of a broker
(type 8) the list is empty, because their levels cannot be changed while the broker runs.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Final, NamedTuple

from kcluster.config import BROKER_SETTINGS, ConfigKey, ConfigType
from kcluster.config.brokers import synonyms_of
from kcluster.config.dynamic_updates import definition_to_describe
from kcluster.config.groups import CLIENT_METRICS_SETTINGS
from kcluster.config.releases import STORES_MIN_ISR, is_since
from kcluster.config.topics import MIN_ISR
from kcluster.core.metadata.image import (
    BROKER_LOGGER_RESOURCE,
    BROKER_RESOURCE,
    CLIENT_METRICS_RESOURCE,
    GROUP_RESOURCE,
    TOPIC_RESOURCE,
    broker_id_of_resource,
)
from kcluster.core.metadata.topic_names import topic_name_problem
from kcluster.errors import ApiError, ErrorCode
from kcluster.wire.messages.describe_configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
    DescribeConfigsResult,
    DescribeConfigsSynonym,
)

if TYPE_CHECKING:
    from kcluster.core.broker.connections import Call
    from kcluster.core.broker.context import BrokerContext
    from kcluster.core.turn import Turn

# The numbers that the protocol uses for Kafka's `ConfigEntry.ConfigSource`.
TOPIC_OVERRIDE: Final = 1
BROKER_OVERRIDE: Final = 2
CLUSTER_OVERRIDE: Final = 3
STATIC: Final = 4
DEFAULT: Final = 5
GROUP_OVERRIDE: Final = 8

Synonym = tuple[str, str, int]
"""(name, value, source): one level at which a value for a setting is set."""

Descriptions = dict[str, DescribeConfigsResourceResult]
"""The settings of one resource as the response has them, by their names."""


class SettingEntry(NamedTuple):
    """A setting and its current value."""

    definition: ConfigKey
    synonyms: list[Synonym]
    """All levels at which a value is set. The one that takes effect is first."""
    value: str | None
    is_read_only: bool = False


def handle(
    broker: BrokerContext, call: Call, request: DescribeConfigsRequest, turn: Turn
) -> DescribeConfigsResponse:
    # Each resource is described once, as in Kafka. Otherwise a small request that repeats a
    # resource would cause a huge response.
    resources = {(entry.resource_type, entry.resource_name): entry for entry in request.resources}
    describer = _ResourceDescriber(broker, request)
    return DescribeConfigsResponse(results=list(map(describer.describe, resources.values())))


class _ResourceDescriber:
    """Describes the resources of one request. Topics share the descriptions of the settings that
    they do not override, because a request may name thousands of them. So do groups."""

    def __init__(self, broker: BrokerContext, request: DescribeConfigsRequest) -> None:
        self._broker = broker
        self._request = request
        self._defaults: dict[int, Descriptions] = {}
        """The settings of a resource without overrides, by its type."""

    def describe(self, resource: DescribeConfigsResource) -> DescribeConfigsResult:
        kind = resource.resource_type
        name = resource.resource_name
        result = DescribeConfigsResult(resource_type=kind, resource_name=name, error_message=None)
        try:
            described = self._describe_settings(kind, name)
        except ApiError as error:
            result.error_code = error.code
            result.error_message = error.message
            return result
        # An empty list of keys means all keys, like null. Some clients send it.
        requested_keys = resource.configuration_keys
        keys = described.keys() & requested_keys if requested_keys else described
        result.configs = [described[key] for key in sorted(keys)]
        return result

    def _describe_settings(self, kind: int, name: str) -> Descriptions:
        broker = self._broker
        definitions = broker.state.settings.definitions
        if kind == TOPIC_RESOURCE:
            _check_topic(broker, name)
            return self._describe_with_overrides(kind, name, definitions.topics, _topic_entry)
        if kind == GROUP_RESOURCE and definitions.groups:
            if not name:
                raise ApiError(ErrorCode.INVALID_REQUEST, "Group name must not be empty")
            return self._describe_with_overrides(kind, name, definitions.groups, _group_entry)
        return self._describe_entries(_other_entries(broker, kind, name))

    def _describe_with_overrides(
        self,
        kind: int,
        name: str,
        definitions: Mapping[str, ConfigKey],
        entry_of: Callable[[BrokerContext, ConfigKey, str | None], SettingEntry],
    ) -> Descriptions:
        broker = self._broker
        if kind not in self._defaults:
            self._defaults[kind] = self._describe_entries(
                entry_of(broker, definition, None)
                for definition in definitions.values()
                if definition.is_listed
            )
        return self._defaults[kind] | self._describe_entries(
            entry_of(broker, definitions[key], value)
            for key, value in broker.state.image.config_overrides(kind, name).items()
            if key in definitions
        )

    def _describe_entries(self, entries: Iterable[SettingEntry]) -> Descriptions:
        return {entry.definition.name: _describe_setting(self._request, entry) for entry in entries}


def _other_entries(broker: BrokerContext, kind: int, name: str) -> Iterable[SettingEntry]:
    """Return the settings of a resource that is neither a topic nor a group. Raises ApiError."""
    if kind == BROKER_RESOURCE and not name:
        return _cluster_entries(broker)
    if kind == BROKER_RESOURCE:
        _check_broker(broker, name)
        return _broker_entries(broker)
    if kind == BROKER_LOGGER_RESOURCE:
        _check_broker(broker, name)
        return ()
    if kind == CLIENT_METRICS_RESOURCE:
        if not name:
            problem = "Client metrics subscription name must not be empty"
            raise ApiError(ErrorCode.INVALID_REQUEST, problem)
        definitions = CLIENT_METRICS_SETTINGS.values()
        return [SettingEntry(definition, [], definition.default) for definition in definitions]
    raise ApiError(ErrorCode.INVALID_REQUEST, f"Unsupported resource type: {kind}")


def _check_topic(broker: BrokerContext, name: str) -> None:
    if name in broker.state.image.topics:
        return
    problem = topic_name_problem(name)
    if problem is not None:
        raise ApiError(ErrorCode.INVALID_TOPIC_EXCEPTION, problem)
    raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"there is no topic {name}")


def _check_broker(broker: BrokerContext, name: str) -> None:
    broker_id = broker_id_of_resource(name)
    if broker_id is None:
        problem = f"Broker id must be an integer, but it is: {name}"
        raise ApiError(ErrorCode.INVALID_REQUEST, problem)
    own_id = broker.state.broker_id
    if broker_id != own_id:
        problem = f"Unexpected broker id, expected {own_id} or empty string, but received {name}"
        raise ApiError(ErrorCode.INVALID_REQUEST, problem)


def _topic_entry(
    broker: BrokerContext, definition: ConfigKey, override: str | None
) -> SettingEntry:
    name = definition.name
    synonyms = broker_synonyms(broker, definition.synonym) if definition.synonym else []
    if override is None:
        return SettingEntry(definition, synonyms, broker.state.settings.topic_value(name, {}))
    value = _normalize_value(definition, override)
    return SettingEntry(definition, [(name, value, TOPIC_OVERRIDE), *synonyms], value)


def _group_entry(
    broker: BrokerContext, definition: ConfigKey, override: str | None
) -> SettingEntry:
    name = definition.name
    default = definition.default or ""
    synonyms = [(name, default, DEFAULT)]
    if definition.synonym:
        synonyms = broker_synonyms(broker, definition.synonym)
        default = broker.state.settings.get_str(definition.synonym)
    if override is None:
        return SettingEntry(definition, synonyms, default)
    return SettingEntry(definition, [(name, override, GROUP_OVERRIDE), *synonyms], override)


def _cluster_entries(broker: BrokerContext) -> Iterator[SettingEntry]:
    for name, value in _cluster_wide_configs(broker).items():
        definition = definition_to_describe(name)
        synonyms = [(name, value, CLUSTER_OVERRIDE)]
        yield SettingEntry(definition, synonyms, value, is_read_only=not definition.is_dynamic)


def _broker_entries(broker: BrokerContext) -> Iterator[SettingEntry]:
    layers = [layer for layer, _ in _config_layers(broker)]
    names = [name for name, definition in BROKER_SETTINGS.items() if definition.is_listed]
    for name in dict.fromkeys([*names, *(name for layer in layers for name in layer)]):
        definition = definition_to_describe(name)
        synonyms = broker_synonyms(broker, name)
        values = (_normalize_value(definition, text) for key, text, _ in synonyms if key == name)
        is_read_only = not definition.is_dynamic or bool(definition.refused)
        yield SettingEntry(definition, synonyms, next(values, None), is_read_only)


def _config_layers(broker: BrokerContext) -> tuple[tuple[Mapping[str, str], int], ...]:
    """Return (settings, source) for each level at which this broker's settings can be set. A value
    in an earlier level takes precedence."""
    state = broker.state
    identity = {name: value for name, value in state.settings.identity.items() if value}
    return (
        (state.image.config_overrides(BROKER_RESOURCE, str(state.broker_id)), BROKER_OVERRIDE),
        (_cluster_wide_configs(broker), CLUSTER_OVERRIDE),
        ({**state.settings.static, **identity}, STATIC),
    )


def _cluster_wide_configs(broker: BrokerContext) -> Mapping[str, str]:
    """Return the cluster-wide settings, which apply to all brokers."""
    settings = broker.state.settings
    overrides = broker.state.image.config_overrides(BROKER_RESOURCE, "")
    if not is_since(settings.like_kafka, STORES_MIN_ISR):
        return overrides
    return {MIN_ISR: settings.static.get(MIN_ISR) or settings.get_str(MIN_ISR), **overrides}


def broker_synonyms(broker: BrokerContext, name: str) -> list[Synonym]:
    """All levels at which a value for this setting of the broker is set; the first takes effect.

    A setting may have several names, such as `log.retention.ms` and `log.retention.hours`. As in
    Kafka, entries with another name are left out when they come before the first one with `name`.
    """
    names = synonyms_of(name)
    synonyms = [
        (synonym, layer[synonym], source)
        for layer, source in _config_layers(broker)
        for synonym in names
        if synonym in layer
    ]
    definitions = broker.state.settings.definitions.brokers
    for synonym in names:
        default = definitions[synonym].default if synonym in definitions else None
        if default is not None:
            synonyms.append((synonym, default, DEFAULT))
    while synonyms and synonyms[0][0] != name:
        synonyms.pop(0)
    return synonyms


def _normalize_value(definition: ConfigKey, text: str) -> str:
    """Return the value in Kafka's notation. A value that is no longer valid, because an older
    version of kcluster accepted it, is returned unchanged."""
    try:
        return definition.parse(text)
    except ApiError:
        return text


def _describe_setting(
    request: DescribeConfigsRequest, entry: SettingEntry
) -> DescribeConfigsResourceResult:
    definition, synonyms, value, is_read_only = entry
    is_sensitive = definition.kind in (ConfigType.UNKNOWN, ConfigType.PASSWORD)
    shown_synonyms = synonyms if request.include_synonyms else ()
    return DescribeConfigsResourceResult(
        name=definition.name,
        value=None if is_sensitive else value,
        read_only=is_read_only,
        config_source=synonyms[0][2] if synonyms else DEFAULT,
        is_sensitive=is_sensitive,
        synonyms=[
            DescribeConfigsSynonym(name=name, value=None if is_sensitive else text, source=source)
            for name, text, source in shown_synonyms
        ],
        config_type=definition.kind.value,
        documentation=_documentation(definition) if request.include_documentation else None,
    )


def _documentation(definition: ConfigKey) -> str:
    """Return the documentation of a setting, with a note if it has no effect in kcluster or cannot
    be changed."""
    subject = definition.doc or f"{definition.name} is a setting of Apache Kafka."
    if definition.no_effect:
        return f"{subject} Without effect: {definition.no_effect}"
    if definition.refused:
        return f"{subject} Cannot be changed: {definition.refused.text()}"
    return definition.doc
