"""Candidates for command completion. The scripts of `kcluster completion` call this.

    kcluster __complete WORD...     the words after `kcluster`; the last one is incomplete or empty

Each candidate is printed in a line of its own, with a tab and a description. Completion has to be
fast, so names and ids come from the directories of a cluster, not from its processes. The metavar
of an argument decides which candidates it has, so that `--help` and completion agree.
"""

from __future__ import annotations

import contextlib
import os
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import combinations, pairwise
from typing import Any

from kcluster.basics.command_hints import COMMANDS, resolve_aliases
from kcluster.basics.process_ids import CONTROLLER_NAMES

Candidates = Iterator[tuple[str, str]]
"""The words that a shell can offer, each with its description. Words that do not begin with the
incomplete word are removed later."""


def print_candidates(words: list[str]) -> int:
    """Print the candidates. Errors are ignored, because a shell would print them at the prompt."""
    # bash passes --cluster=dev as three words.
    words = [word for word in words[:-1] if word != "="] + [words[-1] if words else ""]
    if words[-1] == "=":
        words[-1] = ""
    # bash passes group:billing as three words, too, and replaces only what follows the last colon.
    prefix_length = 0
    while len(words) > 1 and (words[-2] == ":" or words[-1].startswith(":")):
        words[-2:] = [words[-2] + words[-1]]
        prefix_length = words[-1].rindex(":") + 1
    with contextlib.suppress(Exception):
        for word, description in dict(
            _complete_word(resolve_aliases(words[:-1]), words[-1])
        ).items():
            sys.stdout.write(word[prefix_length:] + (f"\t{description}\n" if description else "\n"))
    return 0


def _complete_word(before: Sequence[str], current: str) -> Candidates:
    name, _, value = current.partition("=")
    if current.startswith("--") and "=" in current:
        for word, description in _complete_word([*before, name], value):
            yield f"{name}={word}", description
        return
    command = next((word for word in before if not word.startswith("-")), "")
    if not command:
        options: Candidates = ((name, "") for name in (*COMMANDS, "--help"))
    elif command in COMMANDS:
        options = _command_candidates(command, before, current)
    else:
        return
    yield from ((word, description) for word, description in options if word.startswith(current))


def _command_candidates(name: str, before: Sequence[str], current: str) -> Candidates:
    from kcluster.cli.framework import command_loader

    command = command_loader.cached_commands(name)
    path: list[str] = []
    rest = list(before)
    while hasattr(command, "commands") and rest:
        word = rest.pop(0)
        if word in command.commands:
            command = command.commands[word]
            path.append(word)
    if hasattr(command, "commands"):
        for subcommand, below in command.commands.items():
            if not below.hidden:
                yield subcommand, below.get_short_help_str()
        return
    options = {flag: param for param in command.params for flag in param.opts if flag[:1] == "-"}
    arguments = [param for param in command.params if param.param_type_name == "argument"]
    pending: Any = None
    argument_count = 0
    for word in rest:
        if pending is not None:
            pending = None
        elif word.startswith("-") and word != "-":
            option = options.get(word)
            if option is not None and not option.is_flag:
                pending = option
        else:
            argument_count += 1
    if pending is not None:
        yield from _value_candidates(pending, path, before, current)
    elif current.startswith("-"):
        for flag, option in options.items():
            if not option.hidden:
                yield flag, (option.help or "").rstrip(".")
        yield "--help", "Show this command's help"
    elif arguments:
        argument = arguments[min(argument_count, len(arguments) - 1)]
        if argument_count < len(arguments) or argument.nargs < 0:
            yield from _value_candidates(argument, path, before, current)


def _value_candidates(
    param: Any, path: list[str], before: Sequence[str], current: str
) -> Candidates:
    from kcluster.cli.framework import parameters

    if choices := parameters.enum_choices(param):
        yield from ((choice, "") for choice in choices)
        return
    metavar = (param.metavar or "").strip("[].")
    words = metavar.split("|")
    confirms_cluster = param.name == "confirm" and path == ["purge"]
    if param.name == "cluster" or "CLUSTER" in words or confirms_cluster:
        yield from _cluster_candidates()
        return
    if metavar == "SNAPSHOT" and path != ["snapshot", "save"]:
        yield from _snapshot_candidates(_selected_cluster(before))
        return
    if metavar == "LINK":
        yield from _network_link_candidates(_selected_cluster(before))
        return
    if "group:NAME" in words:
        yield from _group_candidates(_selected_cluster(before), current)
        words.remove("group:NAME")
    if "ID" in words:
        yield from _broker_candidates(_selected_cluster(before))
        words.remove("ID")
    if len(words) > 1 or (words and words[0].islower()):
        yield from ((word, "") for word in words if not word.isupper() or param.name != "mutant")
    takes_topic = "TOPIC" in metavar or param.name in ("topic", "topics")
    if takes_topic or (path[:1] == ["topic"] and metavar.startswith("NAME") and path != CREATE):
        cluster = _selected_cluster(before)
        yield from _topic_candidates(cluster, current, only_partitions="TOPIC-PARTITION" in words)


CREATE = ["topic", "create"]


# --- names of clusters, brokers and topics ----------------------------------------------------


def _selected_cluster(before: Sequence[str]) -> str:
    """Return the name of the cluster that the incomplete command line refers to."""
    from kcluster.cli.framework.options import DEFAULT_CLUSTER

    for flag, value in pairwise(before):
        if flag in ("-c", "--cluster"):
            return value
    joined = [word.partition("=")[2] for word in before if word.startswith("--cluster=")]
    if joined or "KCLUSTER_CLUSTER" in os.environ:
        return joined[-1] if joined else os.environ["KCLUSTER_CLUSTER"]
    from kcluster.cli.framework import option_defaults

    values = option_defaults.read_values(option_defaults.existing_config_files())
    value, _ = values.get((option_defaults.CLUSTER,), (DEFAULT_CLUSTER, None))
    return str(value)


def _cluster_candidates() -> Candidates:
    from kcluster.supervisor_client.cluster_file import has_cluster, lock_holder_pid
    from kcluster.supervisor_client.directories import list_recorded_clusters
    from kcluster.supervisor_client.saved_clusters import saved_names

    yield from ((name, "saved") for name in saved_names())
    for name, directory in list_recorded_clusters():
        if not has_cluster(directory):
            yield name, "its directory is missing"
        else:
            yield name, "stopped" if lock_holder_pid(directory) is None else "running"


def _broker_candidates(cluster: str) -> Candidates:
    from kcluster.supervisor_client.cluster_file import read_cluster
    from kcluster.supervisor_client.directories import cluster_directory

    cluster_file = read_cluster(cluster_directory(cluster))
    if cluster_file is None:
        return
    for broker in cluster_file.brokers:
        yield str(broker.id), f"port {broker.port}"


def _network_link_candidates(cluster: str) -> Candidates:
    brokers = [id for id, _ in _broker_candidates(cluster)]
    yield from ((f"{first}-{other}", "") for first, other in combinations(brokers, 2))
    yield from ((f"{id}-{name}", "") for id in brokers for name in CONTROLLER_NAMES)


def _snapshot_candidates(cluster: str) -> Candidates:
    from kcluster.processes.datadir.snapshot_files import list_snapshots
    from kcluster.supervisor_client.directories import cluster_directory

    for snapshot in list_snapshots(cluster_directory(cluster)):
        yield snapshot.name, ""


def _group_candidates(cluster: str, current: str) -> Candidates:
    """Yield the groups that occur in the stored events, each as group:NAME."""
    from kcluster.processes.datadir.journal import groups_in_journal
    from kcluster.supervisor_client.directories import cluster_directory

    if "group:".startswith(current[: len("group:")]):
        names = groups_in_journal(cluster_directory(cluster) / "logs")
        yield from ((f"group:{name}", "") for name in sorted(names) if name.isprintable())


def _topic_candidates(cluster: str, current: str, *, only_partitions: bool) -> Candidates:
    """Yield the topics, which are taken from the names of partition directories.

    Partitions follow when the name of a topic is complete, or with `only_partitions`.
    """
    from kcluster.basics.entry_names import Entry
    from kcluster.supervisor_client.directories import cluster_directory
    from kcluster.supervisor_client.entries import own_entries, partition_of

    replicas = own_entries(cluster_directory(cluster), Entry.BROKER, Entry.PARTITION)
    partitions = sorted(set(map(partition_of, replicas)))
    is_internal = current.startswith("_")
    counts = Counter(topic for topic, _ in partitions if is_internal or not topic.startswith("__"))
    for topic, count in counts.items():
        if not only_partitions:
            yield topic, f"{count} partition{'s' if count > 1 else ''}"
        if only_partitions or current.startswith(f"{topic}-"):
            yield from ((f"{topic}-{number}", "") for name, number in partitions if name == topic)
