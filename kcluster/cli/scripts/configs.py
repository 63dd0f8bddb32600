"""`kafka-configs` for topics and brokers, as Kafka's `ConfigCommand`."""

from __future__ import annotations

import re
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, Literal, TypeAlias

from kcluster.basics.command_hints import with_runnable_commands
from kcluster.cli.framework import output
from kcluster.cli.scripts.clients import (
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    open_admin,
    read_properties_file,
)
from kcluster.cli.scripts.script import Arguments, MissingOption, Option, Script
from kcluster.client.admin import Admin
from kcluster.client_core.results import Config
from kcluster.config import INT_MAX
from kcluster.core.metadata.topic_names import topic_name_problem
from kcluster.errors import ApiError, InvalidInput, NotFound

EntityKind: TypeAlias = Literal["topic", "broker"]

KINDS: Final[dict[str, EntityKind]] = {"topics": "topic", "brokers": "broker"}
"""The entity types, each with its name in `Admin.configs`."""

DEFAULT: Final = ""
"""The name of the entity that has the defaults of all brokers."""

_OTHER_COMMAND: Final = "this script has only the configs of topics and brokers"

OTHER_TYPES: Final = {
    "users": (
        "`kcluster user` sets passwords, and `kcluster quota` sets the quotas of users",
        "kcluster user --help",
    ),
    "clients": (_OTHER_COMMAND, "kcluster quota --help"),
    "groups": (_OTHER_COMMAND, "kcluster group config --help"),
    "ips": (_OTHER_COMMAND, ""),
    "broker-loggers": (_OTHER_COMMAND, ""),
    "client-metrics": (_OTHER_COMMAND, ""),
}
"""For each other entity type of Kafka: why it is refused, and the command that has its configs."""

SOURCES: Final = {
    "topic": "DYNAMIC_TOPIC_CONFIG",
    "broker": "DYNAMIC_BROKER_CONFIG",
    "brokers": "DYNAMIC_DEFAULT_BROKER_CONFIG",
    "start": "STATIC_BROKER_CONFIG",
    "default": "DEFAULT_CONFIG",
}

OUTSIDE_BRACKETS: Final = r"(?=[^\]]*(?:\[|\Z))"
"""Matches where no closing bracket follows before the next opening bracket."""


@dataclass(frozen=True, slots=True)
class _Entity:
    kind: EntityKind
    name: str | None
    """None stands for each topic or each broker."""


def run(arguments: Arguments) -> int:
    entity = _read_entity(arguments)
    if arguments.action == "--alter":
        _alter(arguments, entity)
    else:
        _describe(arguments, entity)
    return 0


def _read_entity(arguments: Arguments) -> _Entity:
    for type in arguments.values("--entity-type"):
        if type in OTHER_TYPES:
            why, hint = OTHER_TYPES[type]
            raise InvalidInput(
                f"--entity-type {type} is not supported", with_runnable_commands(why), hint
            )
        if type not in KINDS:
            raise InvalidInput(f"--entity-type has {type!r}", f"it takes {' or '.join(KINDS)}")
    entities = [_Entity("topic", name) for name in arguments.values("--topic")]
    entities += [_Entity("broker", name) for name in arguments.values("--broker")]
    if arguments.has("--broker-defaults"):
        entities.append(_Entity("broker", DEFAULT))
    names = arguments.values("--entity-name") + arguments.values("--entity-default")
    for type in arguments.values("--entity-type"):
        entities.append(_Entity(KINDS[type], names.pop() if names else None))
    if len(entities) != 1 or names:
        why = "name it with --entity-type and --entity-name, or with --topic or --broker"
        raise InvalidInput(f"{arguments.action} needs exactly one entity", why)
    [entity] = entities
    _check_name(entity)
    return entity


def _check_name(entity: _Entity) -> None:
    name = entity.name
    if entity.kind == "topic":
        if name == DEFAULT:
            why = "the defaults for topics are configs of the brokers, as with --broker-defaults"
            raise InvalidInput("topics have no default entity", why)
        if name and (problem := topic_name_problem(name)):
            raise InvalidInput(problem)
    elif name and (not re.fullmatch(r"-?[0-9]{1,10}", name) or abs(int(name)) > INT_MAX):
        raise InvalidInput(f"{name!r} is not the id of a broker")


def _alter(arguments: Arguments, entity: _Entity) -> None:
    if entity.name is None:
        raise InvalidInput("--alter needs --entity-name, or --entity-default for all brokers")
    if not any(map(arguments.has, ("--add-config", "--add-config-file", "--delete-config"))):
        raise InvalidInput("--alter needs --add-config, --add-config-file or --delete-config")
    changes = _read_changes(arguments)
    lists = arguments.values("--delete-config")
    removed = [name.strip() for text in lists for name in text.split(",") if name]
    with open_admin(arguments) as admin:
        if entity.kind == "broker" and entity.name not in _existing_names(admin, entity.kind):
            raise NotFound(f"no running broker has the id {entity.name}")
        admin.alter_configs(entity.name, changes, removed, entity.kind)
        if entity.name == DEFAULT:
            output.print_line("Completed updating default config for brokers in the cluster.")
        else:
            output.print_line(f"Completed updating config for {entity.kind} {entity.name}.")
        _warn_of_configs_without_effect(admin, entity.name, entity.kind, changes)


def _read_changes(arguments: Arguments) -> dict[str, str]:
    arguments.refuse_together("--add-config", "--add-config-file")
    changes = {}
    if (file := arguments.value("--add-config-file")) is not None:
        changes = read_properties_file(file)
    if (text := arguments.value("--add-config")) is not None:
        changes = parse_configs(text)
    for name in changes:
        if not re.fullmatch(r"[$a-zA-Z0-9._-]*", name):
            raise InvalidInput(f"{name!r} is not a valid name of a config")
    return changes


def parse_configs(text: str) -> dict[str, str]:
    """Parse a text such as `a=1,b=[2,3]`. As in Kafka, a value loses all of its brackets."""
    configs = {}
    for pair in re.split(f",{OUTSIDE_BRACKETS}", text.rstrip(",")):
        name, *values = re.split(f"={OUTSIDE_BRACKETS}", pair)
        if len(values) != 1:
            # The error does not show the text, because it may have a password.
            why = "a value with ',' or '=' needs brackets, as in cleanup.policy=[compact,delete]"
            raise InvalidInput("--add-config takes NAME=VALUE, separated by commas", why)
        configs[name.strip()] = re.sub(r"[\[\]]", "", values[0]).strip()
    return configs


def _warn_of_configs_without_effect(
    admin: Admin, name: str, kind: EntityKind, changed: Collection[str]
) -> None:
    # The change is done, and a user who may alter configs need not be allowed to describe them.
    with suppress(ApiError):
        for config in admin.configs(name, kind):
            if config.no_effect and config.name in changed:
                output.warning(f"{config.name} has no effect in kcluster. {config.no_effect}")


def _describe(arguments: Arguments, entity: _Entity) -> None:
    with_all = arguments.has("--all")
    with open_admin(arguments) as admin:
        if entity.name is None:
            names = _existing_names(admin, entity.kind)
        elif with_all or entity.name in _existing_names(admin, entity.kind):
            names = [entity.name]
        else:
            missing = f"The {entity.kind} '{entity.name}'"
            output.print_line(f"{missing} doesn't exist and doesn't have dynamic config.")
            return
        for name in names:
            _print_configs(admin, name, entity.kind, with_all=with_all)


def _existing_names(admin: Admin, kind: EntityKind) -> list[str]:
    if kind == "topic":
        return [topic.name for topic in admin.topics(internal=True)]
    return [*map(str, admin.broker_ids()), DEFAULT]


def _print_configs(admin: Admin, name: str, kind: EntityKind, *, with_all: bool) -> None:
    if name == DEFAULT:
        output.print_line("Default configs for brokers in the cluster are:")
    else:
        output.print_line(f"{'All' if with_all else 'Dynamic'} configs for {kind} {name} are:")
    own_source = "brokers" if name == DEFAULT else kind
    configs = admin.configs(name, kind, with_synonyms=True)
    for config in sorted(configs, key=lambda config: config.name):
        if with_all or config.source == own_source:
            output.print_line(_format_config(config))


def _format_config(config: Config) -> str:
    synonyms = ", ".join(
        f"{SOURCES.get(synonym.source, 'UNKNOWN')}:{_format_pair(synonym.name, synonym.value)}"
        for synonym in config.synonyms
    )
    pair = _format_pair(config.name, config.value)
    return f"  {pair} sensitive={str(config.is_sensitive).lower()} synonyms={{{synonyms}}}"


def _format_pair(name: str, value: str | None) -> str:
    return f"{name}={'null' if value is None else value}"


_ALTER: Final = ("--alter",)

SCRIPT: Final = Script(
    name="kafka-configs",
    summary="Describe or change the configs of topics and brokers.",
    run=run,
    actions=("--describe", "--alter"),
    options=(
        BOOTSTRAP_SERVER,
        COMMAND_CONFIG,
        Option("--describe", "Print the configs that are set for the entity itself."),
        Option("--alter", "Set or delete configs. The others stay as they are."),
        Option("--all", "Also print the configs that come from defaults.", ("--describe",)),
        # A line for the quotas of a user's client repeats these options, and gets its hint.
        Option("--entity-type TYPE", "topics or brokers.", is_repeatable=True),
        Option(
            "--entity-name NAME",
            "The name of the topic, or the id of the broker. Without it, --describe prints all.",
            is_repeatable=True,
        ),
        Option("--entity-default", "Take the defaults of all brokers, in place of a name."),
        Option("--topic NAME", "Short for --entity-type topics --entity-name NAME."),
        Option("--broker ID", "Short for --entity-type brokers --entity-name ID."),
        Option("--broker-defaults", "Short for --entity-type brokers --entity-default."),
        Option(
            "--add-config A=1,B=[2,3]",
            "The configs to set. A value with ',' or '=' needs brackets.",
            _ALTER,
        ),
        Option("--add-config-file FILE", "A properties file with the configs to set.", _ALTER),
        Option(
            "--delete-config A,B",
            "The configs that return to their defaults.",
            _ALTER,
            is_repeatable=True,
        ),
    ),
    missing=(
        MissingOption(
            "--bootstrap-controller",
            "the scripts connect to a broker",
            "--bootstrap-server localhost:9092",
        ),
        MissingOption("--user", *OTHER_TYPES["users"]),
        MissingOption("--user-defaults", *OTHER_TYPES["clients"]),
        MissingOption("--client", *OTHER_TYPES["clients"]),
        MissingOption("--client-defaults", *OTHER_TYPES["clients"]),
        MissingOption("--group", *OTHER_TYPES["groups"]),
        MissingOption("--ip", *OTHER_TYPES["ips"]),
        MissingOption("--ip-defaults", *OTHER_TYPES["ips"]),
        MissingOption("--broker-logger", *OTHER_TYPES["broker-loggers"]),
        MissingOption("--client-metrics", *OTHER_TYPES["client-metrics"]),
    ),
)
