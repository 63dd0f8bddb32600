"""Checks changes of a broker's settings that clients request while the cluster is running."""

from __future__ import annotations

import re
from typing import Final

import msgspec

from kcluster.config.brokers import BROKER_SETTINGS, SYNONYMS
from kcluster.config.definition import ConfigKey
from kcluster.config.removed_settings import why_without_effect
from kcluster.config.values import ConfigType
from kcluster.errors import ApiError, ErrorCode

RETENTION: Final = ("log.retention.ms", *SYNONYMS["log.retention.ms"])
FOR_ALL_LISTENERS: Final = "All listeners of a kcluster broker have the same settings."

_OF_A_LISTENER: Final = re.compile(r"listener\.name\.[^.]*\.(.*)")

# These three follow Kafka's `DynamicBrokerConfig.validateConfigs` (KIP-226).
_NEED_A_LISTENER: Final = ("ssl.keystore.", "ssl.truststore.", "ssl.key.")
_NEED_A_BROKER: Final = ("ssl.", "sasl.", "listener.security.")
_OF_LISTENERS_OF_ALL_BROKERS: Final = (
    "max.connections",
    "max.connection.creation.rate",
    "num.network.threads",
)


def unprefixed_definition(name: str) -> ConfigKey | None:
    """Return the setting that `listener.name.LISTENER.SETTING` or
    `listener.name.LISTENER.MECHANISM.SETTING` stands for, or None for any other name."""
    match = _OF_A_LISTENER.fullmatch(name)
    if match is None:
        return None
    return BROKER_SETTINGS.get(match[1]) or BROKER_SETTINGS.get(match[1].partition(".")[2])


def definition_to_describe(name: str) -> ConfigKey:
    """Return a broker setting's definition as DescribeConfigs shows it.

    As in Kafka, a listener's setting has the type of the plain setting and is shown as read-only,
    and an unknown setting has the type UNKNOWN.
    """
    if name in BROKER_SETTINGS:
        return BROKER_SETTINGS[name]
    plain = unprefixed_definition(name)
    if plain is None:
        return ConfigKey(name, ConfigType.UNKNOWN, None, no_effect=why_without_effect(name))
    no_effect = plain.no_effect or plain.refused or FOR_ALL_LISTENERS
    return msgspec.structs.replace(plain, name=name, is_dynamic=False, no_effect=no_effect)


def check_broker_change(name: str, value: str, *, is_for_all_brokers: bool) -> str:
    """Validate a change of a broker setting, and return the value to store. Raises ApiError
    INVALID_REQUEST, as Kafka's `ConfigAdminManager` does.

    As in Kafka, unknown settings are accepted and stored, because they may belong to a plugin.
    """
    of_listener = _OF_A_LISTENER.fullmatch(name)
    definition = BROKER_SETTINGS.get(of_listener[1] if of_listener else name)
    if definition is not None:
        value = _parse_dynamic_value(name, definition, value)
    if name in BROKER_SETTINGS and name.startswith(_NEED_A_LISTENER):
        raise ApiError(
            ErrorCode.INVALID_REQUEST,
            "These security configs can be dynamically updated only per-listener using the "
            f"listener prefix: [{name}]",
        )
    if of_listener:
        needs_a_broker = of_listener[1] not in _OF_LISTENERS_OF_ALL_BROKERS
    else:
        needs_a_broker = definition is not None and name.startswith(_NEED_A_BROKER)
    if needs_a_broker and is_for_all_brokers:
        raise ApiError(
            ErrorCode.INVALID_REQUEST,
            "Cannot update these configs at default cluster level, broker id must be specified: "
            f"[{name}]",
        )
    return value


def _parse_dynamic_value(name: str, definition: ConfigKey, value: str) -> str:
    if not definition.is_dynamic:
        raise ApiError(
            ErrorCode.INVALID_REQUEST, f"Cannot update these configs dynamically: [{name}]"
        )
    try:
        parsed = definition.parse(value)
    except ApiError as error:
        raise ApiError(ErrorCode.INVALID_REQUEST, error.message) from None
    reject_zero_retention(name, parsed)
    if definition.refused and parsed != (definition.default or ""):
        raise ApiError(
            ErrorCode.INVALID_REQUEST, f"{name} cannot be set: {definition.refused.text()}"
        )
    return parsed


def reject_zero_retention(name: str, value: str) -> None:
    """Raise ApiError INVALID_REQUEST for a retention time of 0.

    Only topics may have this value, and brokers may not
    (`KafkaConfig.getLogRetentionTimeMillis`)."""
    if name in RETENTION and int(value) == 0:
        why = "log.retention.ms must be unlimited (-1) or, greater than or equal to 1"
        raise ApiError(ErrorCode.INVALID_REQUEST, why)
