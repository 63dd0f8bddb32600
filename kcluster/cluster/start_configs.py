"""Combines the broker configs of a start with those of the cluster's last start.

cluster.json stores the source of each config. A start drops a config only if it reads that source
and the config is no longer there, or if the user removes it with `--unset`. The order of priority
is:

1. what the caller gives explicitly: -X, `Cluster(config=)`, or the variables of the image;
2. the options -X of earlier starts;
3. the defaults of -X, from `[up.options]` or a variable;
4. the table [brokers] of the project's file;
5. the other configs of the last start.

Only a value of the first kind may make the cluster delete more records.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from kcluster.config.brokers import BROKER_SETTINGS
from kcluster.config.deletion import deleting_changes
from kcluster.config.removed_settings import RENAMED
from kcluster.config.startup_settings import (
    canonical_name,
    env_to_kafka_name,
    parse_settings,
    reset_weakens_security,
)
from kcluster.errors import InvalidInput
from kcluster.supervisor_client.cluster_file import ClusterFile
from kcluster.supervisor_client.option_names import check_start_configs

if TYPE_CHECKING:
    from kcluster.cluster.project.file import Project

TYPED: Final = "-X"
IMAGE: Final = "image"
PROGRAM: Final = "program"
DEFAULTS: Final = "defaults"
"""The source of the defaults of -X. If the start has a project's file, its path is appended, so
that a start in another directory does not drop them."""


class StartRequest(NamedTuple):
    """What a start says about broker configs. `ClusterSpec` describes these fields."""

    config: Mapping[str, str]
    typed_configs: Collection[str]
    unset: Sequence[str]
    reader: str
    is_for_image: bool
    is_new: bool
    previous_cluster_file: ClusterFile


class StartConfigs(msgspec.Struct):
    """The broker configs of a start. Create it with `merge_configs`."""

    options: dict[str, str] = {}
    sources: dict[str, str] = {}
    """The source of each config, by its canonical name."""
    notes: list[str] = []
    """A sentence about the given configs that have no effect."""
    warnings: list[str] = []
    """A sentence about each value of the last start that stays in place of another one."""
    typed_earlier: dict[str, str] = {}
    """The options -X of earlier starts that stay, although this start does not name them."""
    differences: list[str] = []
    """A sentence about each change of the table [brokers] that could delete records."""

    def remove(self, names: Iterable[str]) -> None:
        """Remove the configs with these canonical names, under all their synonyms."""
        for name in names:
            self.options = _without(self.options, {name})
            self.sources.pop(name, None)

    def override(self, configs: dict[str, str], source: str) -> None:
        names = canonical_names(configs)
        self.remove(names)
        self.options |= configs
        self.sources |= dict.fromkeys(sorted(names), source)

    def keep(self, name: str, previous: ClusterFile) -> None:
        """Give a config the value and the source that it had at the last start."""
        self.remove([name])
        self.options |= _only(previous.options, {name})
        self.sources |= _only(previous.option_sources, {name})


def merge_configs(spec: StartRequest, project: Project | None) -> StartConfigs:
    """Return the broker configs for this start. Raises UsageError if one is not accepted."""
    previous = spec.previous_cluster_file
    given = dict(spec.config)
    explicit = _only(given, canonical_names(spec.typed_configs))
    explicit_names = canonical_names(explicit)
    unset_names = _check_unset(spec.unset, explicit_names, previous)

    path = str(project.path.resolve()) if project is not None and project.path else ""
    table = project.brokers.config if project is not None else {}
    if spec.reader == "up":
        explicit_source = IMAGE if spec.is_for_image else TYPED
        defaults_source = f"{DEFAULTS} {path}".strip()
        read_sources = {path, explicit_source, defaults_source, DEFAULTS} - {TYPED}
    else:
        explicit_source = defaults_source = PROGRAM
        read_sources = {path, PROGRAM}

    if path:  # The file of a project that was moved counts as this one.
        sources = previous.option_sources.values()
        read_sources |= {old for old in sources if old.startswith("/") and not os.path.lexists(old)}

    configs = StartConfigs(dict(previous.options), dict(previous.option_sources))
    configs.remove(unset_names)
    configs.remove([name for name, source in configs.sources.items() if source in read_sources])
    earlier_typed = [name for name, source in configs.sources.items() if source == TYPED]
    # Earlier releases stored no sources, so a config that protects the cluster may have been typed.
    earlier_typed += [
        name
        for name, value in configs.options.items()
        if name not in configs.sources and reset_weakens_security(name, value)
    ]
    configs.override(table, path)
    configs.override(_without(given, explicit_names), defaults_source)
    for name in earlier_typed:
        if name not in explicit_names:
            _keep_typed_config(configs, name, previous, spec)
    configs.override(explicit, explicit_source)
    for name in explicit_names.intersection(earlier_typed):
        if _only(parse_settings(explicit).options, {name}) == _only(previous.options, {name}):
            configs.sources[name] = TYPED  # A program that repeats the value does not take it over.
    if configs.options != previous.options or table or given:
        _validate(configs, canonical_names([*table, *given]))

    if spec.is_new:
        return configs
    for name, old, new in deleting_changes(previous.options, configs.options):
        if name in explicit_names:
            continue
        source = configs.sources.get(name) or previous.option_sources.get(name)
        if project is not None and source == path:
            place = project.location_of("brokers", "config")
            why = f"the brokers have {name}={old}, and {new} could delete records"
            configs.differences.append(f"{place}: {why}; -X {name}={new} sets it anyway")
        else:
            configs.warnings.append(
                f"{name}={old} of the last start stays, because {new} could delete records;"
                f" {_how_to_change(spec, f'{name}={new}')}"
            )
        configs.keep(name, previous)
    return configs


def canonical_names(names: Iterable[str]) -> set[str]:
    """Return the canonical names of these configs, which may have the names of an older Kafka."""
    kafka_names = map(env_to_kafka_name, names)
    return {canonical_name(new) for name in kafka_names for new in RENAMED.get(name, (name,))}


def _check_unset(unset: Iterable[str], explicit: set[str], previous: ClusterFile) -> set[str]:
    """Return the canonical names of the configs to remove. A config that is not set is accepted,
    so that a command can be repeated. Raises InvalidInput."""
    known = {*BROKER_SETTINGS, *canonical_names(previous.options)}
    for name in unset:
        names = canonical_names([name])
        if not names <= known:
            why = "no broker config has this name"
            if previous.options:
                why += f"; the cluster has {', '.join(previous.options)}"
            hint = f"--unset {name.partition('=')[0]}" if "=" in name else ""
            raise InvalidInput(f"--unset {name} is not valid", why, hint)
        if names & explicit:
            what = f"-X and --unset cannot both name {name}"
            raise InvalidInput(what, "-X alone replaces the earlier value")
    return canonical_names(unset)


def _keep_typed_config(
    configs: StartConfigs, name: str, previous: ClusterFile, spec: StartRequest
) -> None:
    """Keep an option -X of an earlier start, and warn if a file or a variable has another value."""
    typed = _only(previous.options, {name})
    other = _only(configs.options, {name})
    if typed and other and typed not in (other, parse_settings(other).options):
        configs.warnings.append(
            f"-X {_format(typed)} of an earlier start stays, although a file or a variable has"
            f" {_format(other)}; {_how_to_change(spec, _format(other))}"
        )
    else:
        configs.typed_earlier |= typed
    configs.keep(name, previous)


def _validate(configs: StartConfigs, given_names: set[str]) -> None:
    """Check all configs together, because the limits of some depend on others, and bring them into
    their standard form. Raises UsageError."""
    kept = _without(configs.options, given_names)
    for name, value in kept.items():
        # An earlier release may have stored a config that is refused now. Conflicts leave it in.
        if not parse_settings({name: value}).options:
            del configs.options[name]
    checked = check_start_configs(configs.options)
    configs.options = checked.options
    configs.sources = _only(configs.sources, canonical_names(checked.options))
    no_effect = _only(checked.no_effect, given_names)
    configs.notes = msgspec.structs.replace(checked, no_effect=no_effect).no_effect_warnings()


def _how_to_change(spec: StartRequest, config: str) -> str:
    return f"to change it, start with {'-X' if spec.reader == 'up' else 'the config'} {config}"


def _format(configs: dict[str, str]) -> str:
    return " -X ".join(f"{name}={value}" for name, value in configs.items())


def _only(configs: dict[str, str], names: set[str]) -> dict[str, str]:
    return {name: value for name, value in configs.items() if canonical_names([name]) & names}


def _without(configs: dict[str, str], names: set[str]) -> dict[str, str]:
    return {name: value for name, value in configs.items() if not canonical_names([name]) & names}
