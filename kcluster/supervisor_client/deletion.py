"""Decides whether the records, topics, snapshots or directory of a cluster may be deleted.

Each function that empties, restores or removes a cluster takes a `DeletionPermit`, and only
`permit_deletion` gives one. The answer is no, unless this table has a reason for the requester:

    UNASKED              The cluster is ephemeral, or the directory has no cluster yet.
    USER_CODE            The user's own code makes the call.
    ATTACHED_USER_CODE   The same, but not for a reset.
    FRESH_START          The starter of this supervisor has had a permit.
    CommandLine          The cluster is not that of another project. And the user has confirmed a
                         purge, or the reset of a cluster that is not ephemeral.

docs/reference/options.md tells users the same.
"""

from __future__ import annotations

import abc
import enum
import os
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Literal, NamedTuple, assert_never

from kcluster.errors import InvalidInput, UsageError
from kcluster.supervisor_client.cluster_file import is_free_for_new_cluster, read_cluster
from kcluster.supervisor_client.ephemeral import is_ephemeral_cluster
from kcluster.supervisor_client.inherited_run import scenario_that_breaks

Deletion = Literal[
    "reset", "purge", "fresh start", "snapshot restore", "snapshot rm", "wipe", "scenario"
]
"""A "scenario" is one from a file of the user, whose steps can be any commands."""


class Caller(enum.Enum):
    """The requester of a deletion, if it is no command."""

    UNASKED = enum.auto()
    """Nobody has named the cluster: a fixture has inherited it, or kcluster cleans up."""
    USER_CODE = enum.auto()
    """The user's code has started the cluster, or has attached to it with `allow_reset`."""
    ATTACHED_USER_CODE = enum.auto()
    """The user's code has attached to the cluster without `allow_reset`."""
    FRESH_START = enum.auto()
    """A supervisor was told to start without the old data; see `ClusterSpec.fresh`."""


class CommandLine(NamedTuple):
    """What a command knows about the cluster that it is about to delete."""

    cluster: str
    is_typed: bool
    """Whether -c is on the command line, and does not come from a variable or a file."""
    project_cluster: str | None
    """The cluster that the file of the command's own project names."""
    other_projects: Sequence[str]
    """The files of other projects that have filled the cluster."""
    confirm: str | None
    """The value of --confirm."""
    ask: Callable[[str], bool]
    """Asks the user a question. The answer is no without a terminal."""


Requester = Caller | CommandLine


class DeletionPermit(abc.ABC):
    """Permits deleting the cluster in `directory`. The class is abstract, so that the type checker
    refuses a permit that does not come from `permit_deletion`."""

    @property
    @abc.abstractmethod
    def directory(self) -> Path: ...


class _GivenPermit(DeletionPermit):
    def __init__(self, directory: Path) -> None:
        self._directory = directory

    @property
    def directory(self) -> Path:
        return self._directory


def permit_deletion(directory: Path, deletion: Deletion, requester: Requester) -> DeletionPermit:
    """Return the permit to delete the cluster in `directory`, or raise UsageError.

    Code that removes a cluster which it has created gets its permit before the creation."""
    match requester:
        case Caller.USER_CODE | Caller.FRESH_START:
            pass
        case Caller.ATTACHED_USER_CODE:
            _require_no_reset(directory, deletion)
        case Caller.UNASKED:
            _require_no_lasting_data(directory, deletion)
            _require_no_scenario(directory, deletion)
        case CommandLine():
            require_own_project(directory, requester)
            _require_no_scenario(directory, deletion)
            _require_confirmation(directory, deletion, requester)
        case _:
            assert_never(requester)
    return _GivenPermit(directory)


def _require_no_reset(directory: Path, deletion: Deletion) -> None:
    if deletion == "reset":
        name = _cluster_name(directory)
        raise UsageError(
            f"reset would delete all topics of cluster {name}",
            "this program has not started that cluster",
            f"Cluster.attach({name!r}, allow_reset=True)",
        )


def _require_no_lasting_data(directory: Path, deletion: Deletion) -> None:
    if is_ephemeral_cluster(directory) or is_free_for_new_cluster(directory):
        return
    raise UsageError(
        f"a {deletion} would delete data of cluster {_cluster_name(directory)}",
        "the cluster is not ephemeral, and this program has not started it; nothing was deleted",
        "run the tests without kcluster chaos run, and call Cluster.chaos in a test",
    )


def _require_no_scenario(directory: Path, deletion: Deletion) -> None:
    """Refuse the reset that fixtures and the helpers for other languages make before each test, if
    `chaos run` has started the tests. They would run without faults, and could pass."""
    scenario = scenario_that_breaks(directory)
    if deletion == "reset" and scenario:
        raise UsageError(
            f"cluster {_cluster_name(directory)} cannot be reset during scenario {scenario}",
            "a reset ends the faults of the scenario, and deletes its topic",
            "run the tests without kcluster chaos run, and let a test inject the faults;"
            " in Python, call Cluster.chaos",
        )


def require_own_project(directory: Path, command: CommandLine) -> None:
    """Refuse the cluster of another project, unless the user has named it.

    A command reaches such a cluster easily: `eval "$(kcluster env)"` chooses a cluster for the
    whole shell, and all projects whose file names no cluster share the default one."""
    cluster = command.cluster
    is_named = command.is_typed or cluster in (command.confirm, command.project_cluster)
    if is_named or not command.other_projects or is_ephemeral_cluster(directory):
        return
    files = " and ".join(command.other_projects)
    hint = f"add -c {cluster} to delete that data anyway"
    if os.environ.get("KCLUSTER_CLUSTER") == cluster:
        hint = f"unset KCLUSTER_CLUSTER, or {hint}"
    if command.project_cluster is not None:
        hint = (
            f"add -c {command.project_cluster} for the cluster of this project,"
            f" or -c {cluster} to delete anyway"
        )
    raise UsageError(
        f"cluster {cluster} has another project's data; nothing was deleted",
        f"it was filled from {files}, and its name is not on the command line",
        hint,
    )


def _require_confirmation(directory: Path, deletion: Deletion, command: CommandLine) -> None:
    cluster = command.cluster
    if command.confirm is not None:
        if command.confirm == cluster:
            return
        what = f"--confirm {command.confirm} is not the name of the cluster"
        why = f"the cluster to {deletion} is {cluster}; -c chooses another one"
        raise InvalidInput(what, why, "kcluster ls")
    match deletion:
        case "fresh start" | "snapshot restore" | "snapshot rm" | "wipe" | "scenario":
            return  # These commands have no --confirm: their option or argument says what is lost.
        case "reset":
            question = f"delete all topics of cluster {cluster}?"
            if is_ephemeral_cluster(directory) or command.ask(question):
                return
        case "purge":
            if command.ask(f"delete cluster {cluster} in {directory}?"):
                return
    why = f"{deletion} deletes data, and has to be confirmed"
    hint = f"kcluster {deletion} -c {cluster} --confirm {cluster}"
    raise UsageError("nothing was deleted", why, hint)


def _cluster_name(directory: Path) -> str:
    cluster_file = read_cluster(directory)
    return cluster_file.name if cluster_file else directory.name
