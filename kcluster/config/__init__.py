"""This package defines the settings of topics, brokers and groups, with their bounds and effects.

Names, types, defaults and rules follow Apache Kafka 4.4.

    values              the types of settings, and how a value is parsed
    definition          the description of one setting
    topics              the settings of topics
    brokers             the settings of brokers; those without an effect in kcluster are in
                        `unsupported`
    groups              the settings of groups and of client metrics
    dead_letters        which topics these settings allow for the dead letters of share groups
    settings            the values in a running server
    dynamic_updates     which settings of a broker a client may change while the cluster runs
    startup_settings    which settings `kcluster up -X` and configuration files may have
    releases            the releases of Apache Kafka that `--like-kafka` accepts
    like_kafka          the settings and defaults that each of them has
    removed_settings    the broker settings of Kafka 3.0 to 4.3 that 4.4 does not have
    principal_settings  the settings that name users; `principal_rules` and `java_patterns` read one
                        of them

Only `values` is imported at once. The other modules are imported when one of their names is used,
so that programs that only read records start faster.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any, Final

from kcluster.config.values import INT_MAX, LONG_MAX, ConfigType

if TYPE_CHECKING:
    from kcluster.config.brokers import BROKER_SETTINGS, LEADER_SELECTOR, RACK_AWARE_SELECTOR
    from kcluster.config.definition import ConfigKey
    from kcluster.config.settings import LogConfig, Settings, throttled_replicas
    from kcluster.config.topics import TOPIC_SETTINGS, check_topic_config

__all__ = [
    "BROKER_SETTINGS",
    "INT_MAX",
    "LEADER_SELECTOR",
    "LONG_MAX",
    "RACK_AWARE_SELECTOR",
    "TOPIC_SETTINGS",
    "ConfigKey",
    "ConfigType",
    "LogConfig",
    "Settings",
    "check_topic_config",
    "throttled_replicas",
]

_MODULES: Final = {
    "BROKER_SETTINGS": "brokers",
    "LEADER_SELECTOR": "brokers",
    "RACK_AWARE_SELECTOR": "brokers",
    "ConfigKey": "definition",
    "LogConfig": "settings",
    "Settings": "settings",
    "throttled_replicas": "settings",
    "TOPIC_SETTINGS": "topics",
    "check_topic_config": "topics",
}

if not TYPE_CHECKING:  # Type checkers would accept any name.

    def __getattr__(name: str) -> Any:
        if name not in _MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(importlib.import_module(f"{__name__}.{_MODULES[name]}"), name)
