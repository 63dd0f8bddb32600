"""The settings for the logs of a topic."""

from __future__ import annotations

import msgspec

from kcluster.config import TOPIC_SETTINGS, ConfigKey, ConfigType, LogConfig, Settings


def other_value(definition: ConfigKey) -> str:
    """A value that differs from the default."""
    if definition.kind is ConfigType.BOOLEAN:
        return "false" if definition.default == "true" else "true"
    if definition.choices:
        return next(choice for choice in definition.choices if choice != definition.default)
    if definition.kind is ConfigType.LIST:
        return "*"
    return "2" if definition.default == "1" else "1"


def test_every_field_of_log_config_follows_a_setting() -> None:
    changed = [
        Settings().log_config({name: other_value(definition)})
        for name, definition in TOPIC_SETTINGS.items()
    ]
    changed.append(Settings({"producer.id.expiration.ms": "1"}).log_config({}))
    changed.append(Settings({"like.kafka": "3.6"}).log_config({}))
    before = msgspec.structs.asdict(Settings().log_config({}))
    follows = {
        field
        for config in changed
        for field, value in msgspec.structs.asdict(config).items()
        if value != before[field]
    }
    assert follows == set(LogConfig.__struct_fields__)
