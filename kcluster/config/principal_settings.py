"""Checks the settings that name users.

A cluster's directory may hold stored values that would be refused as new input. That cluster still
starts, with a warning.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

_EFFECTS: Final = {
    "super.users": "Kafka would not start with it.",
    "ssl.principal.mapping.rules": "Brokers refuse every client that presents a certificate.",
}
"""The consequence of an invalid stored value, by the name of the setting."""


def principal_setting_error(name: str, value: str) -> str:
    """Return why a value of `super.users` or `ssl.principal.mapping.rules` is refused. Return "" if
    it is accepted, and for any other setting."""
    if name == "super.users":
        # As in `SecurityUtils.parseKafkaPrincipal`, any type may come before the colon.
        for principal in map(str.strip, value.split(";")):
            if principal and ":" not in principal:
                return f"The type of {principal} is missing: write User:{principal}."
    elif name == "ssl.principal.mapping.rules":
        from kcluster.config.principal_rules import parse_rules  # noqa: PLC0415 - rarely needed

        try:
            parse_rules(value)
        except ValueError as error:
            return f"{error}."
    return ""


def stored_setting_warnings(options: Mapping[str, str]) -> list[str]:
    """Return a warning for each stored setting that names users and has an invalid value."""
    return [
        f"the stored config {name} needs another value. {why} {effect}"
        for name, effect in _EFFECTS.items()
        if (why := name in options and principal_setting_error(name, options[name]))
    ]
