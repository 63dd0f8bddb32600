"""Decides which settings in the body of `PUT /config` the registry refuses, and which it ignores.

The registry follows `compatibility` and `normalize`. It refuses a setting that would change which
schemas are compatible, or what a subject contains. It ignores all other keys, as Confluent's
registry ignores those that it does not know. A value that asks for nothing new is neither refused
nor reported, because clients send the settings that their user has left alone.

Source: `ConfigUpdateRequest.java` and `SchemaRegistryConfig.java` of Confluent's registry.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Final

LOGGED_KEYS_MAX: Final = 20
"""How many ignored keys of one request the log names."""

_READ: Final = (
    "compatibility",
    "normalize",
    # Clients send this key of a response back. `RestRequest.config_from_body` checks its value.
    "compatibilityLevel",
)

_REFUSED: Final = (
    "alias",
    "compatibilityGroup",
    "compatibilityPolicy",
    "defaultMetadata",
    "overrideMetadata",
)

_FIXED_VALUES: Final = {
    "compatibilityPolicy": "STRICT",
    "validateFields": "false",
    "validateNewSchemas": "true",
}
"""The defaults of Confluent's registry, which this registry always applies."""

_log = logging.getLogger("kcluster.registry")


def why_unsupported(name: str, value: object) -> str | None:
    """Return the words that name what the registry does not support about a setting, or None if it
    takes the setting."""
    if name not in _REFUSED or not value or _is_default(name, value):
        return None
    if name in _FIXED_VALUES:
        return f"the setting {name} with another value than {_FIXED_VALUES[name]}"
    return f"the setting {name}"


def log_ignored_settings(settings: Mapping[str, object]) -> None:
    """Log a warning for each setting that has no effect, unless it has its default value."""
    names = [
        name
        for name, value in settings.items()
        if name not in _READ and not _is_default(name, value)
    ]
    for name in names[:LOGGED_KEYS_MAX]:
        # The client chooses the name, so it is escaped and shortened.
        _log.warning("the registry ignores the setting %.100r of PUT /config", name)
    if len(names) > LOGGED_KEYS_MAX:
        _log.warning("the registry ignores %d settings of that request in all", len(names))


def _is_default(name: str, value: object) -> bool:
    return value in (None, "", {}) or str(value).lower() == _FIXED_VALUES.get(name, "").lower()
