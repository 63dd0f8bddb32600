"""Decides which cluster a command uses when several places name one.

`option_defaults` has the order of the places. Click applies it to each option alone, but -c,
--bootstrap and --client-config are three options for one choice. The rules here apply it to them
together:

1. The first place that names a cluster wins, whichever option it uses.
2. The user, the password and the registry in a later place were written for the cluster that the
   command would use without the earlier places. They count only for that cluster.
3. Where the later places name no cluster, or only one of this machine, these values count for any
   address. They do not replace what belongs to a name: the registry of a cluster, and everything
   that was saved.
"""

from __future__ import annotations

import enum
import os
from collections import ChainMap
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from kcluster.basics import command_hints
from kcluster.cli.framework import connection_options, option_defaults, output, project_guard
from kcluster.cli.framework.parameters import TYPED, value_source
from kcluster.cli.framework.traits import traits_of
from kcluster.errors import InvalidInput, UsageError


class OptionSource(enum.IntEnum):
    """Where the value of an option comes from. A source with a higher number takes precedence."""

    USER_FILE = 1
    PROJECT_FILE = 2
    VARIABLE = 3
    COMMAND_LINE = 4


class SourcedValue(NamedTuple):
    value: Any
    place: OptionSource
    origin: str = ""
    """The name of the variable, or the key and the file, as messages show it."""


Options = ChainMap[str, SourcedValue]
"""The option values of each source, by parameter name. Sources with higher precedence come
first."""


class ClusterOptionNames(NamedTuple):
    """The parameters that together choose one cluster or one registry."""

    names: tuple[str, ...]
    """The parameters that hold a name or an address. Within one source, the first of them
    counts."""
    file: str
    """The parameter with a properties file, which may have an address, too."""
    dependents: tuple[str, ...]
    """The parameters, such as credentials, whose values apply only to the cluster for which they
    were written."""


SECURITY: Final = ("tls", "ca", "user", "password_file")
SAVING: Final = ("save", "save_read_only")
REGISTRY: Final = ClusterOptionNames(
    ("registry",), "", ("registry_ca", "registry_user", "registry_password_file")
)
BROKERS: Final = ClusterOptionNames(
    ("bootstrap", "cluster"),
    "client_config",
    (*SECURITY, *SAVING, "allow_changes", *REGISTRY.names, *REGISTRY.dependents),
)
SIDES: Final = (
    ClusterOptionNames(("source",), "from_config", ("from_registry",)),
    ClusterOptionNames(("target",), "to_config", ("to_registry",)),
)
"""The two clusters of `copy`."""

REPLACES: Final = {"client_config": SECURITY, "save": SAVING, "save_read_only": SAVING}
"""For each option, the options that it overrides in a source of lower precedence, because they
cannot be used together."""


_NOTES: Final = "kcluster.unused"
"""Key in Click's `Context.meta` for the values that `note_ignored_settings` lists."""


def overridden_params(command: str, context: Any, typed: Mapping[str, Any]) -> set[str]:
    """Return the parameters of `command` whose values from files and variables must not be used.

    `typed` has the options of the command line. Raises UsageError when its -c could mean either
    side of `copy`.
    """
    connection_options.clear_properties_cache()
    has_bootstrap = any(param.name == "bootstrap" for param in context.command.params)
    all_clusters_flag = traits_of(context.command).all_clusters_flag
    if not (has_bootstrap or all_clusters_flag or command == "copy"):
        return set()
    given_options = _options_by_source(command, context, typed)
    if command == "copy":
        unused = _overridden_copy_params(given_options)
    elif all_clusters_flag:
        unused = _overridden_by(given_options, "cluster", (all_clusters_flag,))
    else:
        unused = _params_of_other_target(given_options, BROKERS) | _params_of_other_target(
            given_options, REGISTRY
        )
        for name, others in REPLACES.items():
            unused |= set() if name in unused else _overridden_by(given_options, name, others)
    # Users expect that one name or address replaces another, so only the other options are listed.
    reported_params = unused - {"cluster", "bootstrap", "source", "target"}
    context.meta[_NOTES] = [
        option.origin for name, option in given_options.items() if name in reported_params
    ]
    return unused


def note_ignored_settings(context: Any) -> None:
    """Record which cluster the command line names, so that hints can repeat it. Then print a note
    about values from config files and variables that the command does not use."""
    target: tuple[str, ...] = ()
    for option, name in (("-c", "cluster"), ("-b", "bootstrap")):
        if value_source(context, name) == TYPED:
            target = option, context.params[name]
    command_hints.remember_cluster_option(
        target, has_file=value_source(context, "client_config") != "DEFAULT"
    )
    project_guard.note_overridden_cluster(context)
    if unused := context.meta.get(_NOTES):
        output.note(f"these settings do not apply to this command line: {', '.join(unused)}")


def _options_by_source(command: str, context: Any, typed: Mapping[str, Any]) -> Options:
    options = option_defaults.options_by_key(context.command)
    typed_values = {name: SourcedValue(typed[name], OptionSource.COMMAND_LINE) for name in typed}
    variables = {}
    for param in options.values():
        if value := os.environ.get(param.envvar or ""):
            variables[param.name] = SourcedValue(value, OptionSource.VARIABLE, param.envvar)
    places = [typed_values, variables]
    for file in reversed(option_defaults.existing_config_files() if context.default_map else []):
        is_user_file = file == option_defaults.user_config_file()
        source = OptionSource.USER_FILE if is_user_file else OptionSource.PROJECT_FILE
        in_file = {}
        for key, value in option_defaults.values_in_file(file, command).items():
            if key in options:
                text = option_defaults.with_project_path(options[key], value, file)
                in_file[options[key].name] = SourcedValue(text, source, f"{key} in {file}")
        places.append(in_file)
    return ChainMap(*places)


def _overridden_by(given_options: Options, name: str, others: tuple[str, ...]) -> set[str]:
    """Return the options in `others` whose source ranks below the source of the option `name`."""
    if name not in given_options:
        return set()
    return {
        other
        for other in others
        if other in given_options and given_options[other].place < given_options[name].place
    }


def _params_of_other_target(given_options: Options, target_params: ClusterOptionNames) -> set[str]:
    """Return the parameters of `target_params` to ignore, because a source with higher precedence
    names a different cluster or registry. The module's docstring has the rules."""
    options = {
        n: given_options[n]
        for n in (*target_params.names, target_params.file, *target_params.dependents)
        if n in given_options
    }
    if len({option.place for option in options.values()}) < 2:
        return set()
    named_options = [
        option for place in given_options.maps for option in _named_targets(place, target_params)
    ]
    # A properties file that another one overrides chooses no cluster.
    visible = (
        {n: place[n] for n in place if place[n] is given_options[n]} for place in given_options.maps
    )
    target_option = next(
        (option for place in visible for option in _named_targets(place, target_params)), None
    )
    if target_option is None:
        return set()

    def applies_to_chosen_cluster(name: str, source: OptionSource) -> bool:
        from kcluster.supervisor_client.find import is_saved_name

        intended = next((option.value for option in named_options if option.place <= source), None)
        is_local = intended is not None and ":" not in intended and not is_saved_name(intended)
        if intended is not None and not (is_local and ":" in target_option.value):
            return not set(intended.split(",")).isdisjoint(target_option.value.split(","))
        if ":" in target_option.value:
            return True
        return "registry" not in name and not is_saved_name(target_option.value)

    weaker = {
        name: option.place for name, option in options.items() if option.place < target_option.place
    }
    return {
        n for n in weaker if n in target_params.names or not applies_to_chosen_cluster(n, weaker[n])
    }


def _named_targets(
    values: Mapping[str, SourcedValue], target_params: ClusterOptionNames
) -> Iterator[SourcedValue]:
    """Yield the cluster names and addresses in one source, in order of precedence.

    The address in a properties file overrides -c, unless -c is on the command line.
    """
    names = [name for name in target_params.names if name in values]
    is_weak = "cluster" in names and values["cluster"].place is not OptionSource.COMMAND_LINE
    yield from (values[name] for name in names if name != "cluster" or not is_weak)
    if (file := values.get(target_params.file)) is not None:
        try:
            address = connection_options.bootstrap_from_file(file.value)
        except UsageError:
            address = file.value  # the command reports the error if it uses this file
        if address:
            yield file._replace(value=address)
    if is_weak:
        yield values["cluster"]


def _overridden_copy_params(given_options: Options) -> set[str]:
    """Return the parameters of `copy` that stay unused.

    -c stands for the side that no other option names. If both sides are named, -c replaces the side
    whose source has lower precedence.
    """
    unused = {name for side in SIDES for name in _params_of_other_target(given_options, side)}
    if (cluster := given_options.get("cluster")) is None:
        return unused
    places = {
        side: [
            given_options[n].place
            for n in (*side.names, side.file)
            if n in given_options and n not in unused
        ]
        for side in SIDES
    }
    free = [side for side in SIDES if not places[side]]
    later = free or [side for side in SIDES if max(places[side]) < cluster.place]
    if len(later) == 1:
        [side] = later
        unused |= _params_of_other_target(
            given_options, side._replace(names=(*side.names, "cluster"))
        )
        unused |= _overridden_by(given_options, "cluster", (side.file,))
    elif later and not free and cluster.place is OptionSource.COMMAND_LINE:
        what = f"-c {cluster.value} could be the source or the target"
        why = "config files or variables name both of them"
        raise InvalidInput(what, why, f"--from {cluster.value}, or --to {cluster.value}")
    return unused - {"cluster"}
