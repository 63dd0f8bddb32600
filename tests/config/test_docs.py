"""The tables of docs/reference/settings.md agree with the code. `make rewrite` updates them."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from kcluster.config import BROKER_SETTINGS, TOPIC_SETTINGS, ConfigKey
from kcluster.config.brokers import SYNONYMS
from kcluster.config.groups import GROUP_SETTINGS
from tests.support.config.kafka_defaults import DEFAULTS, KAFKA
from tests.support.generated_tables import assert_tables_are_current

PAGE = Path(__file__).parents[2] / "docs" / "reference/settings.md"


def rows(*cells: Iterable[str]) -> str:
    return "".join(f"| {' | '.join(row)} |\n" for row in cells)


def honoured(definitions: dict[str, ConfigKey]) -> list[ConfigKey]:
    effective_definitions = [
        definition
        for definition in definitions.values()
        if not definition.no_effect and not definition.refused
    ]
    return sorted(effective_definitions, key=lambda definition: definition.name)


def default(definition: ConfigKey) -> str:
    return "" if definition.default in (None, "") else f"`{definition.default}`"


def reasons(definitions: dict[str, ConfigKey], field: str) -> dict[str, list[str]]:
    names_by_reason: dict[str, list[str]] = {}
    for definition in sorted(definitions.values(), key=lambda definition: definition.name):
        why = getattr(definition, field)
        if why and definition.is_listed:
            text = why if isinstance(why, str) else why.text()
            names_by_reason.setdefault(text, []).append(f"`{definition.name}`")
    return names_by_reason


def broker_settings() -> str:
    of_topics = {definition.synonym for definition in TOPIC_SETTINGS.values()} | {
        other for others in SYNONYMS.values() for other in others
    }
    return "| setting | default | while running | meaning |\n|---|---|---|---|\n" + rows(
        *(
            (
                f"`{definition.name}`",
                default(definition),
                "yes" if definition.is_dynamic else "",
                definition.doc,
            )
            for definition in honoured(BROKER_SETTINGS)
            if definition.name not in of_topics or definition.name not in BROKER_SETTINGS
        )
    )


def own_settings(definitions: dict[str, ConfigKey], of: str) -> str:
    return f"| setting | default | default of all {of} | meaning |\n|---|---|---|---|\n" + rows(
        *(
            (
                f"`{definition.name}`",
                default(definition),
                f"`{definition.synonym}`" if definition.synonym else "",
                definition.doc,
            )
            for definition in honoured(definitions)
        )
    )


def by_reason(definitions: dict[str, ConfigKey], field: str, head: str) -> str:
    names_by_reason = reasons(definitions, field)
    return f"| {head} | settings |\n|---|---|\n" + rows(
        *((why, ", ".join(names)) for why, names in sorted(names_by_reason.items()))
    )


def other_defaults() -> str:
    of_kafka = {
        line.split()[0]: line.split()[1]
        for line in KAFKA.read_text().partition("[broker]\n")[2].splitlines()
    }
    return "| setting | kcluster | Apache Kafka |\n|---|---|---|\n" + rows(
        *((f"`{name}`", value, of_kafka[name]) for name, value in sorted(DEFAULTS.items()))
    )


def test_the_tables_in_settings_md_agree_with_the_code() -> None:
    assert_tables_are_current(
        PAGE,
        by_reason(BROKER_SETTINGS, "refused", "what to do instead, or why"),
        other_defaults(),
        own_settings(TOPIC_SETTINGS, "topics"),
        by_reason(TOPIC_SETTINGS, "no_effect", "why"),
        own_settings(GROUP_SETTINGS, "groups"),
        by_reason(GROUP_SETTINGS, "no_effect", "why"),
        broker_settings(),
        by_reason(BROKER_SETTINGS, "no_effect", "why"),
    )


def test_every_setting_of_kafka_is_known() -> None:
    lines = KAFKA.read_text().partition("[broker]\n")[2].splitlines()
    assert {line.split()[0] for line in lines} <= BROKER_SETTINGS.keys()
    assert len(lines) == 350
