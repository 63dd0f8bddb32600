"""Finds out to which project a command belongs, and which other projects have filled its cluster.

`supervisor_client/deletion.py` decides from these facts whether the command may delete the cluster.
"""

from __future__ import annotations

import contextlib
import os
import re
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kcluster.basics.command_hints import CHOSEN_CLUSTER_VARIABLE, nearest_project_file
from kcluster.basics.paths import is_same_directory
from kcluster.cli.framework import option_defaults, output
from kcluster.cli.framework.parameters import TYPED, value_source
from kcluster.cli.framework.traits import traits_of
from kcluster.errors import UsageError

if TYPE_CHECKING:
    from kcluster.supervisor_client.deletion import (
        CommandLine,
        Deletion,
        DeletionPermit,
        ProjectCluster,
    )

_CLUSTER_LINE = re.compile(r"""^[^\S\n]*["']?cluster["']?\s*=\s*+\W?([\w.-]+)""", re.MULTILINE)


def note_overridden_cluster(context: Any) -> None:
    """Tell the user if a variable makes the command use another cluster than the project's file
    names. A command that deletes something says so even with --quiet."""
    for param in context.command.params:
        is_from_variable = value_source(context, param.name) == "ENVIRONMENT"
        if param.name not in ("cluster", "bootstrap") or not is_from_variable:
            continue
        value = context.params[param.name]
        project_cluster = _cluster_in_project_file(context)
        if project_cluster is not None and value not in (
            project_cluster,
            os.environ.get(CHOSEN_CLUSTER_VARIABLE),
        ):
            tell = output.warning if traits_of(context.command).deletes else output.note
            file = _project_file(context)
            tell(f'{param.envvar}={value} overrides cluster = "{project_cluster}" of {file}')


def describe_command_line(context: Any, cluster: str, directory: Path) -> CommandLine:
    """Return what `permit_deletion` has to know about a command that deletes the cluster of this
    name and directory."""
    from kcluster.cluster.project.start_options import ClusterOrigin
    from kcluster.supervisor_client.deletion import CommandLine

    other_projects = [
        file
        for file, applied_in in ClusterOrigin.load(directory).files_with_data.items()
        if not _is_of_this_project(context, Path(file), applied_in)
    ]
    return CommandLine(
        cluster=cluster,
        is_typed=value_source(context, "cluster") == TYPED,
        project_cluster=_cluster_in_project_file(context),
        missed_cluster=missed_cluster(context),
        other_projects=other_projects,
        confirm=context.params.get("confirm"),
        ask=output.ask_yes_no,
    )


def permit_for_command(context: Any, deletion: Deletion, directory: Path) -> DeletionPermit:
    """Return the permit for a command to delete the cluster of its option -c, which is in
    `directory`. Raises UsageError if it may not."""
    from kcluster.supervisor_client.deletion import permit_deletion

    command = describe_command_line(context, context.params["cluster"], directory)
    return permit_deletion(directory, deletion, command)


def _project_file(context: Any) -> Path:
    """Return the project's file that the command reads. It need not exist."""
    named_file = context.params["file"] if context.info_name == "up" else None
    return Path(named_file or option_defaults.PROJECT_FILE)


def _cluster_in_project_file(context: Any) -> str | None:
    """Return the name of the cluster that the project's file has for this command."""
    file = _project_file(context)
    if not file.is_file():
        return None
    _, _, command = context.command_path.partition(" ")
    return option_defaults.values_in_file(file, command).get(option_defaults.CLUSTER)


def missed_cluster(context: Any) -> ProjectCluster | None:
    """Return the cluster that the nearest project's file names, unless an option or a variable has
    chosen the cluster of the command. The user's config file only gives another default."""
    from kcluster.supervisor_client.deletion import ProjectCluster

    is_chosen = (
        value_source(context, "cluster") in (TYPED, "ENVIRONMENT")
        or value_source(context, "dir") == TYPED
        or _project_file(context) != option_defaults.PROJECT_FILE
    )
    file = None if is_chosen else nearest_project_file()
    name = file and _cluster_in_unused_file(file, context)
    return ProjectCluster(name, file) if file and name else None


def _cluster_in_unused_file(file: Path, context: Any) -> str | None:
    """Return the cluster that a file names for this command, or else for `up`. A mistake in another
    line of the file does not hide the name."""
    _, _, command = context.command_path.partition(" ")
    try:
        values = option_defaults.values_in_file(file, "up")
        values |= option_defaults.values_in_file(file, command)
    except UsageError:
        from kcluster.basics import user_files
        from kcluster.basics.text_decoding import decode_text

        with contextlib.suppress(OSError):
            start = user_files.read_start(file, user_files.TOML.bytes_max)
            text = decode_text(start, str(file), is_strict=False)
            if match := _CLUSTER_LINE.search(text):
                return match[1]
        return None
    return values.get(option_defaults.CLUSTER)


def _is_of_this_project(context: Any, file: Path, applied_in: str) -> bool:
    """Whether `file` belongs to the project in which the command runs.

    `applied_in` is the working directory of the command that has applied `file`. That command may
    have named the file with --file.
    """
    own_file = _project_file(context)
    if own_file != option_defaults.PROJECT_FILE:
        return own_file.resolve() == file.resolve()
    nearest = nearest_project_file()
    if nearest is not None and nearest.resolve() == file.resolve():
        # A repository below the file's directory is a project of its own.
        upwards = (Path.cwd(), *Path.cwd().parents)
        between = upwards[: upwards.index(nearest.parent)]
        return not any((directory / ".git").exists() for directory in between)
    return bool(applied_in) and is_same_directory(Path(applied_in), Path())
