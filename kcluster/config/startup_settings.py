"""Checks the settings that a cluster is started with: `kcluster up -X`, and configuration files.

Users copy them from other clusters. So names are also accepted as container images have them in
their environment (`KAFKA_LOG_RETENTION_HOURS`), and so are the settings of `removed_settings`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from kcluster.basics.command_hints import runnable, with_runnable_commands
from kcluster.basics.wording import similar_spellings
from kcluster.config.brokers import BROKER_SETTINGS, SYNONYMS
from kcluster.config.definition import Refusal, SpellOption, set_by, spell_for_up
from kcluster.config.dynamic_updates import (
    FOR_ALL_LISTENERS,
    reject_zero_retention,
    unprefixed_definition,
)
from kcluster.config.principal_settings import principal_setting_error
from kcluster.config.removed_settings import (
    ONCE_LOOSER,
    RENAMED,
    modernize_value,
    why_without_effect,
)
from kcluster.config.settings import Settings
from kcluster.config.topics import TOPIC_SETTINGS, check_topic_conflicts
from kcluster.errors import ApiError, InvalidInput

ORDERED: Final = (
    ("group.consumer.min.session.timeout.ms", "group.consumer.session.timeout.ms"),
    ("group.consumer.session.timeout.ms", "group.consumer.max.session.timeout.ms"),
    ("group.consumer.min.heartbeat.interval.ms", "group.consumer.heartbeat.interval.ms"),
    ("group.consumer.heartbeat.interval.ms", "group.consumer.max.heartbeat.interval.ms"),
    ("group.consumer.heartbeat.interval.ms", "group.consumer.session.timeout.ms"),
    ("socket.request.max.bytes", "queued.max.request.bytes"),
)
"""Pairs of settings. The value of the first setting must be at most the value of the second
setting, unless the second value is 0 or negative, which means no limit."""

BROKER_ID: Final = ("node.id", "broker.id")
"""Kafka's settings for the id of a broker. `kcluster up` uses them in place of --first-id."""

_SET_ELSEWHERE: Final = ("listeners", "log.dir")
"""Settings that are refused even with Kafka's default, because kcluster uses another value."""

_REMOVED: Final = {
    "advertised.host.name": set_by("--advertise"),
    "advertised.port": set_by("--advertise"),
    "host.name": set_by("--host"),
    "port": set_by("--port"),
    "create.topics": Refusal("`{}` creates topics.", ("--topic",)),
}
"""Settings of older versions and of container images that are refused, with what to use instead.
Ignoring them would change what the cluster does."""

_OF_SECURITY: Final = ("ssl.", "sasl.", "connections.max.reauth.ms")
"""Settings that are refused for one listener, if they have an effect when they are set for all
listeners. A user who relies on one of them must not get a cluster that is less secure."""

_RESTRICTING: Final = (
    "ssl.client.auth",
    "ssl.principal.mapping.rules",
    "connections.max.reauth.ms",
    "sasl.oauthbearer.expected.issuer",
    "sasl.oauthbearer.expected.audience",
    "sasl.oauthbearer.jwks.endpoint.url",
    "sasl.oauthbearer.clock.skew.seconds",
)
"""The security settings whose default can be less strict than another value."""


class RefusedSetting(msgspec.Struct, frozen=True):
    given: str
    """NAME=VALUE, as the user has written it."""
    why: str


class StartupSettings(msgspec.Struct, frozen=True):
    """The result of validating the settings that a cluster is started with."""

    options: dict[str, str]
    """The settings for the servers by Kafka's names, including those in `BROKER_ID`."""
    no_effect: dict[str, str]
    """Settings that were given and have no effect, with the reason."""
    refused: list[RefusedSetting]
    """Settings that are not possible. If there are any, the cluster must not be started."""

    def no_effect_warnings(self) -> list[str]:
        """Return the warnings about the settings without effect, one line for each reason."""
        names: dict[str, list[str]] = {}
        for name, reason in self.no_effect.items():
            names.setdefault(with_runnable_commands(reason), []).append(name)
        return [
            f"configs without effect: {', '.join(group)}. {why}" for why, group in names.items()
        ]


def parse_settings(
    options: Mapping[str, str], spell: SpellOption = spell_for_up
) -> StartupSettings:
    """Sort the settings for a start into accepted ones, those without effect, and refused ones."""
    start = StartupSettings({}, {}, [])
    # An old name comes first, so that today's name replaces its value.
    for typed, value in sorted(
        options.items(), key=lambda item: env_to_kafka_name(item[0]) not in RENAMED
    ):
        name = env_to_kafka_name(typed)
        for current_name in RENAMED.get(name, (name,)):
            try:
                why = _add_setting(start, current_name, modernize_value(name, value), spell)
            except ApiError as error:
                why = error.message or error.code.name
            if why:
                start.refused.append(RefusedSetting(f"{typed}={value}", why))
                break
    if not start.refused:
        start.refused.extend(_find_conflicts(start.options))
    return start


def validate_settings(
    options: Mapping[str, str], hint: str, spell: SpellOption = spell_for_up
) -> StartupSettings:
    """Validate the settings that a cluster is started with. Raises InvalidInput, which lists all
    refused settings. `hint` is an example of a setting that is accepted."""
    start = parse_settings(options, spell)
    if not start.refused:
        return start
    first = start.refused[0]
    if len(start.refused) == 1:
        raise InvalidInput(f"config {first.given} is not accepted", first.why, hint)
    reasons = "\n".join(f"{refusal.given}: {refusal.why}" for refusal in start.refused)
    raise InvalidInput(f"{len(start.refused)} configs are not accepted", reasons, hint)


def _add_setting(settings: StartupSettings, name: str, value: str, spell: SpellOption) -> str:
    """Add a setting to `settings`. Returns why it is refused, or "" if it is accepted. Raises
    ApiError for a value that is not allowed."""
    if name in _REMOVED:
        return with_runnable_commands(_REMOVED[name].text(spell))
    definition = BROKER_SETTINGS.get(name)
    if definition is None:
        return _add_undefined_setting(settings, name, spell)
    try:
        parsed = definition.parse(value)
    except ApiError:
        if name not in ONCE_LOOSER:
            raise
        msgspec.structs.replace(definition, low=None, high=None, choices=()).parse(value)
        settings.no_effect[name] = definition.no_effect
        return ""
    is_default = parsed == (definition.default or "") and name not in _SET_ELSEWHERE
    if definition.refused and name not in BROKER_ID and not is_default:
        return with_runnable_commands(definition.refused.text(spell))
    reject_zero_retention(name, parsed)
    if why := principal_setting_error(name, parsed):
        return why
    settings.options[name] = parsed
    if definition.no_effect:
        settings.no_effect[name] = definition.no_effect
    return ""


def _add_undefined_setting(settings: StartupSettings, name: str, spell: SpellOption) -> str:
    """Add a setting of one listener or of another Kafka release to `settings`.

    Returns why it is refused, or "" if it is accepted. An unknown setting is refused."""
    definition = unprefixed_definition(name)
    if definition is None:
        no_effect = why_without_effect(name)
    elif definition.refused:
        return with_runnable_commands(definition.refused.text(spell))
    elif definition.name.startswith(_OF_SECURITY) and not definition.no_effect:
        return f"{FOR_ALL_LISTENERS} Set it as {definition.name}."
    else:
        no_effect = definition.no_effect or FOR_ALL_LISTENERS
    if not no_effect:
        return _explain_unknown(name)
    settings.no_effect[name] = no_effect
    return ""


def _explain_unknown(name: str) -> str:
    if name in TOPIC_SETTINGS:
        synonym = TOPIC_SETTINGS[name].synonym
        hint = f"; {synonym} is its default for all topics" if synonym else ""
        return f"This is a setting of topics ({runnable('kcluster topic create -X')}){hint}."
    # Unrelated settings share words such as `log` and `bytes`, so the ratio has to be high.
    near = similar_spellings(name, BROKER_SETTINGS, similarity_min=0.8)
    similar = f"; similar names: {', '.join(near)}" if near else ""
    return f"Unknown broker setting{similar}."


def _find_conflicts(options: dict[str, str]) -> list[RefusedSetting]:
    """Return the settings that are refused because they contradict each other."""
    settings = Settings(options)
    refusals = []
    for low, high in ORDERED:
        minimum = settings.int(low)
        maximum = settings.int(high)
        if (low in options or high in options) and minimum > maximum > 0:
            options_text = " ".join(
                f"{name}={options[name]}" for name in (low, high) if name in options
            )
            why = f"{low} must be at most {high}: {minimum} is more than {maximum}."
            refusals.append(RefusedSetting(options_text, why))
    try:
        check_topic_conflicts(settings.topic_values({}))
    except ApiError as error:
        names = ("log.cleaner.min.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms")
        options_text = " ".join(f"{name}={options[name]}" for name in names if name in options)
        refusals.append(RefusedSetting(options_text, error.message or error.code.name))
    return refusals


def merge_settings(base: Mapping[str, str], overrides: Mapping[str, str]) -> dict[str, str]:
    """Merge two sets of settings. A setting in `overrides` replaces the same setting in `base`
    under any of its names, as `log.retention.hours` replaces `log.retention.ms`."""
    replaced = set(map(canonical_name, overrides))
    kept_settings = {
        name: value for name, value in base.items() if canonical_name(name) not in replaced
    }
    return {**kept_settings, **overrides}


def canonical_name(given_name: str) -> str:
    """Return the one name that stands for a setting and all its synonyms."""
    name = env_to_kafka_name(given_name)
    return next((main for main, others in SYNONYMS.items() if name in others), name)


def reset_weakens_security(name: str, old: str) -> bool:
    """Whether a cluster may admit more clients when this setting returns to its default."""
    return name in _RESTRICTING and old != (BROKER_SETTINGS[name].default or "")


def env_to_kafka_name(given_name: str) -> str:
    """Return Kafka's name of a setting that may have the form of an environment variable.

    These have the prefix `KAFKA_` or `KAFKA_CFG_`, and `_` for `.`, `__` for `_`, `___` for `-`."""
    given_name = given_name.strip()
    if not given_name.startswith("KAFKA_"):
        return given_name
    rest = given_name.removeprefix("KAFKA_").removeprefix("CFG_").lower()
    return rest.replace("___", "-").replace("__", "\0").replace("_", ".").replace("\0", "_")
