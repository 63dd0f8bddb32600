"""Decides which settings in the body of `PUT /config` the registry has to refuse.

The registry follows `compatibility` and `normalize`. It takes any other setting only with a value
that asks for nothing new, because clients send the settings that their user has left alone.

Source: `ConfigUpdateRequest.java` and `SchemaRegistryConfig.java` of Confluent's registry.
"""

from __future__ import annotations

from typing import Final

_ANY_VALUE: Final = (
    "compatibility",
    "normalize",
    # Clients send this key of a response back. `RestRequest.config_from_body` checks its value.
    "compatibilityLevel",
    # The registry refuses all rules, so there are none to validate.
    "validateRules",
)

_FIXED_VALUES: Final = {
    "compatibilityPolicy": "STRICT",
    "validateFields": "false",
    "validateNewSchemas": "true",
}
"""The defaults of Confluent's registry, which this registry always applies."""


def why_unsupported(name: str, value: object) -> str | None:
    """Return the words that name what the registry does not support about a setting, or None if it
    takes the setting."""
    if name in _ANY_VALUE or value in (None, ""):
        return None
    fixed_value = _FIXED_VALUES.get(name)
    if fixed_value is None:
        return f"the setting {name}" if value else None
    if str(value).lower() == fixed_value.lower():
        return None
    return f"the setting {name} with another value than {fixed_value}"
