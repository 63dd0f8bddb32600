"""Checks the broker configs that `kcluster up -X` and config files set."""

from __future__ import annotations

from collections.abc import Mapping

from kcluster.cli import output


def broker_settings(given: Mapping[str, str]) -> dict[str, str]:
    """The configs by Kafka's names.

    Configs without effect are printed as a note. Raises UsageError when configs are not accepted;
    the error lists all of them.
    """
    from kcluster.supervisor_client.wording import checked_configs

    start = checked_configs(given)
    for reason in dict.fromkeys(start.no_effect.values()):
        names = [name for name, why in start.no_effect.items() if why == reason]
        output.note(f"configs without effect: {', '.join(names)}. {reason}")
    return start.options
