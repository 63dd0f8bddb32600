"""Checks the settings that name users. A directory may have stored values that are refused when
they are newly given. Its cluster starts all the same, with a warning."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

_EFFECTS: Final = {
    "super.users": "Kafka would not start with it.",
    "ssl.principal.mapping.rules": "Brokers refuse every client that shows a certificate.",
}
"""What follows when a stored value has a problem."""


def users_problem(name: str, value: str) -> str:
    """Why this value is refused; empty if it is accepted, or if the setting is another one."""
    if name == "super.users":
        # As in `SecurityUtils.parseKafkaPrincipal`, any type may stand before the colon.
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


def stored_warnings(options: Mapping[str, str]) -> list[str]:
    """A warning for each stored setting that has a problem."""
    return [
        f"the stored config {name} needs another value. {why} {effect}"
        for name, effect in _EFFECTS.items()
        if (why := name in options and users_problem(name, options[name]))
    ]
