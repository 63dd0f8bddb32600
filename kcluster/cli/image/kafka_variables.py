"""Turns the KAFKA_* variables of a Compose file into options of `kcluster up`.

The variables are checked here, so that each error names the variable that the user has to change.
"""

from __future__ import annotations

import argparse
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from kcluster.basics.limits import DEFAULT_BROKERS
from kcluster.basics.wording import pluralize
from kcluster.cli.framework.option_defaults import existing_config_files, read_values
from kcluster.cli.image.kafka_listeners import (
    CONTROLLER_NAMES,
    LISTENER_SETTINGS,
    REPLACED_BY,
    SECURE,
    Listener,
    Variable,
    Variables,
    client_listeners,
    parse_port,
    port_conflict,
    port_for_commands,
    security_error,
)
from kcluster.cluster.spec import parse_topic_option
from kcluster.config.brokers import BROKER_SETTINGS
from kcluster.config.removed_settings import RENAMED
from kcluster.config.startup_settings import env_to_kafka_name, merge_settings, parse_settings
from kcluster.errors import InvalidInput
from kcluster.text_formats.toml_keys import value_as_option_text

TOPIC_SETTINGS = ("create.topics", "create.topics.separator")
READ_BY_THE_IMAGE = (*LISTENER_SETTINGS, *TOPIC_SETTINGS)
SET_BY_THE_IMAGE = re.compile(
    r"(node|broker|(kraft\.)?cluster)\.id|broker\.rack|process\.roles"
    r"|(metadata\.|cordoned\.)?log\.dirs?"
    r"|controller\.quorum\.(voters|bootstrap\.servers|auto\.join\.enable)"
)
OF_SECURITY = re.compile(r"\b(ssl|tls|sasl|reauth|principal|authorizer|acl|users?|passwords?)\b")
QUORUM_SETTINGS = (
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
    "initial.controllers",
)
ONE_SERVICE = (
    "This container is a whole cluster, and does not join the brokers of other services."
    " Remove those services, and point all clients to this one."
)


@dataclass(frozen=True)
class Choices:
    """What the user has chosen in kcluster's own ways: arguments, variables and kcluster.toml."""

    brokers: int | None = None
    settings: Mapping[str, str] = field(default_factory=dict)
    web_port: int | None = None


@dataclass(kw_only=True)
class Translation:
    """The start that the variables ask for."""

    listeners: list[Listener]
    options: list[str]
    """The options of `kcluster up`."""
    used: list[str]
    """The names of the variables from which these options come."""
    ignored: dict[str, str]
    """The reason why each of these variables has no effect."""
    warnings: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    """The lines that the log gets once the cluster is up."""


def read_choices(environment: Mapping[str, str], arguments: Sequence[str]) -> Choices:
    """Raises UsageError for an invalid file or variable. `up` checks the arguments."""
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("-n", "--brokers", default=environment.get("KCLUSTER_UP_BROKERS"))
    parser.add_argument("-f", "--file", type=Path)
    parser.add_argument("-X", action="append", default=[], dest="settings")
    typed, _ = parser.parse_known_args(arguments)
    files = read_values([typed.file] if typed.file else existing_config_files())
    in_file = {".".join(keys): value_as_option_text(value) for keys, (value, _) in files.items()}
    settings = {
        key.removeprefix(table): value
        for table in ("brokers.config.", "up.options.")
        for key, value in in_file.items()
        if key.startswith(table)
    }
    for text in typed.settings:
        name, _, value = text.partition("=")
        settings[name] = value
    count = typed.brokers or in_file.get("up.brokers") or in_file.get("brokers.count") or ""
    web_port = Variable("KCLUSTER_WEB_PORT", environment.get("KCLUSTER_WEB_PORT", ""))
    return Choices(
        brokers=int(count) if count.isdecimal() else None,
        settings=settings,
        web_port=parse_port(web_port) if web_port.value else None,
    )


def translate(environment: Mapping[str, str], choices: Choices) -> Translation:
    """Raises InvalidInput if the container must not start with these variables."""
    given, ignored = _read_variables(environment)
    _refuse_one_of_several_services(given)
    if environment.get("HOSTNAME_COMMAND") and not given.keys() & LISTENER_SETTINGS:
        why = "Set KAFKA_ADVERTISED_HOST_NAME to the host with which clients reach the container."
        raise InvalidInput("the image does not run HOSTNAME_COMMAND", why)
    listeners = client_listeners(given)
    applied = {}
    for name, variable in given.items():
        if name in READ_BY_THE_IMAGE:
            continue
        if why := _why_without_effect(name, variable.value):
            ignored[variable.name] = why
        else:
            applied[name] = variable
    options = [
        f"--port={port_for_commands(listeners)}",
        *(f"--listen={listener.text}" for listener in listeners),
        *_setting_options(applied, choices),
        *_topic_options(given),
    ]
    used = [variable.name for variable in given.values() if variable.name not in ignored]
    translation = Translation(listeners=listeners, options=options, used=used, ignored=ignored)
    _fit_brokers(translation, given, choices)
    if controller := _separate_controller(given):
        warning = f"{controller.name} allows other broker services. {ONE_SERVICE}"
        translation.warnings.append(warning)
    translation.warnings += [
        f"port {listener.bound.port} can be reached only inside this container, because"
        f" {listener.bound.variable} names {listener.bound.host}. Use 0.0.0.0 there."
        for listener in listeners
        if listener.is_loopback
    ]
    return translation


def _read_variables(environment: Mapping[str, str]) -> tuple[Variables, dict[str, str]]:
    """Return the KAFKA_* variables that set something, and the others with the reasons."""
    given: dict[str, Variable] = {}
    ignored = {}
    for variable in map(Variable._make, sorted(environment.items())):
        if not variable.name.startswith("KAFKA_"):
            continue
        name = env_to_kafka_name(variable.name)
        if not variable.value.strip():
            ignored[variable.name] = "It is empty."
        elif name == "port" and "://" in variable.value:
            ignored[variable.name] = "It is the link to a service with the name kafka."
        elif _asks_for_security(name, variable.value):
            raise security_error(variable.name)
        else:
            first = given.setdefault(name, variable)
            if first.value != variable.value and not _why_without_effect(name, variable.value):
                raise InvalidInput(f"{variable.name} contradicts {first.name}", "Remove one.")
    for old_name, new_names in REPLACED_BY.items():
        newer = [given[name] for name in new_names if name in given]
        if newer and old_name in given:
            ignored[given.pop(old_name).name] = f"{newer[0].name} takes precedence."
    return given, ignored


def _asks_for_security(name: str, value: str) -> bool:
    if name.startswith("security.") and name.endswith(".protocol"):
        return bool(SECURE.search(value.upper()))
    return bool(OF_SECURITY.search(name)) and not name.startswith("zookeeper.")


def _why_without_effect(name: str, value: str) -> str:
    """Return why a setting is left out, or "" if it is applied or refused."""
    if name in (*READ_BY_THE_IMAGE, *RENAMED):
        return ""
    if SET_BY_THE_IMAGE.fullmatch(name) or name == CONTROLLER_NAMES:
        return "The image chooses the ids, roles and directories of its processes."
    if name.endswith(".replication.factor") and value.strip() == "1":
        return "A single replica would be unavailable while its broker is down."
    parsed_settings = parse_settings({name: value})
    if parsed_settings.refused:  # Like Kafka, the image starts in spite of an unknown setting.
        return parsed_settings.refused[0].why if name not in BROKER_SETTINGS else ""
    return parsed_settings.no_effect.get(name, "")


def _refuse_one_of_several_services(given: Variables) -> None:
    """Raises InvalidInput if the variables show that the file has other brokers or controllers.

    Clients would otherwise reach several clusters and take them for a single cluster.
    """
    for name in QUORUM_SETTINGS:
        if name in given and "," in given[name].value.strip(", "):
            raise InvalidInput(
                f"{given[name].name} names several controllers",
                f"{ONE_SERVICE} Then remove this variable.",
            )
    controller = _separate_controller(given)
    if not controller:
        return
    if factors := _replication_factors(given):
        raise InvalidInput(
            f"{next(iter(factors))} and {controller.name} describe several broker services",
            f"{ONE_SERVICE} Then remove {controller.name}.",
        )


def _separate_controller(given: Variables) -> Variable | None:
    """Return the variable by which the broker depends on ZooKeeper or a separate controller.

    Such a controller runs in another service. Any number of brokers can share ZooKeeper or a
    controller.
    """
    roles = given.get("process.roles")
    if roles is None:
        return given.get("zookeeper.connect")
    return None if "controller" in roles.value.lower() else roles


def _replication_factors(given: Variables) -> dict[str, int]:
    """Return the replication factors above 1 by the names of their variables."""
    return {
        variable.name: int(variable.value)
        for name, variable in given.items()
        if name.endswith(".replication.factor") and variable.value.strip().isdecimal()
        if int(variable.value) > 1
    }


def _setting_options(applied: Variables, choices: Choices) -> list[str]:
    """Return the -X options. Raises InvalidInput if `up` would refuse one of the variables."""
    settings = dict(applied.values())
    # Kafka's queue of requests has no limit by default, so kcluster's queue must not forbid a large
    # request.
    queue = "queued.max.request.bytes"
    request = applied.get("socket.request.max.bytes")
    if request and queue not in {*applied, *choices.settings}:
        size = request.value.strip()
        if size.isdecimal() and int(size) > int(BROKER_SETTINGS[queue].default or 0):
            settings[queue] = size
    for refusal in parse_settings(merge_settings(choices.settings, settings)).refused:
        names = [env_to_kafka_name(name) for name in re.findall(r"([\w.]+)=", refusal.given)]
        if causes := ["=".join(applied[name]) for name in names if name in applied]:
            raise InvalidInput(f"{' with '.join(causes)} is not accepted", refusal.why)
    return [word for name, value in settings.items() for word in ("-X", f"{name}={value}")]


def _topic_options(given: Variables) -> list[str]:
    """Return the --topic options for KAFKA_CREATE_TOPICS, as create-topics.sh of wurstmeister/kafka
    reads it. Raises InvalidInput."""
    variable = given.get("create.topics")
    if variable is None:
        return []
    separator = given.get("create.topics.separator", Variable("", ","))
    options = []
    for text in re.split(rf"[\s{re.escape(separator.value)}]+", variable.value):
        if not text:
            continue
        try:
            name, partitions, replicas = parse_topic_option(text.removesuffix(":delete"))
        except InvalidInput:
            raise InvalidInput(
                f"{variable.name} has {text!r}, which is not NAME:PARTITIONS:REPLICAS",
                "Describe a topic with a cleanup policy in kcluster.toml;"
                " see docs/guides/project.md in kcluster's repository.",
            ) from None
        words = [name]
        if partitions > 0:
            words.append(str(partitions))
        if replicas > 1:  # A single replica would be unavailable while its broker is down.
            words.append(str(replicas))
        options.append(f"--topic={':'.join(words)}")
    return options


def _fit_brokers(translation: Translation, given: Variables, choices: Choices) -> None:
    """Lower the default number of brokers if the ports have no room for it.

    Raises InvalidInput if they have no room for the brokers that the user has asked for."""
    listeners = translation.listeners
    needed = choices.brokers or max(_replication_factors(given).values(), default=1)
    if conflict := port_conflict(listeners, needed):
        raise InvalidInput(
            f"{conflict}, which leaves no room for {pluralize(needed, 'broker')}",
            "Each broker needs its own port on each listener. Use ports such as 9092 and 19092.",
        )
    brokers = choices.brokers or DEFAULT_BROKERS
    if conflict := port_conflict(listeners, brokers):
        translation.options.append(f"--brokers={needed}")
        translation.warnings.append(
            f"{conflict}, so the cluster has only {pluralize(needed, 'broker')}. For {brokers},"
            f" use ports such as 9092 and 19092, and set KCLUSTER_UP_BROKERS={brokers}."
        )
        brokers = needed
    for listener in listeners:
        first = listener.bound.port
        if choices.web_port in range(first, first + brokers):
            raise InvalidInput(
                f"KCLUSTER_WEB_PORT={choices.web_port} is the port of a broker",
                f"The brokers use the ports from {first} to {first + brokers - 1}.",
            )
