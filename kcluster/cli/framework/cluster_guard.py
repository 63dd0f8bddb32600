"""Decides whether a command may go on if the user has probably meant another cluster.

Every command runs inside `guard_cluster`, after `option_precedence` has chosen its cluster:

- If -b overrides a -c of the same command line, the command warns.
- If the cluster is only the default, and the nearest kcluster.toml names another one, a command
  that changes something warns, and no error suggests starting the default cluster. If both clusters
  are running, a command that deletes records or offsets is refused.

Commands that delete a whole cluster also need a permit; see `supervisor_client/deletion.py`.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Final

from kcluster.cli.framework import connection_options, output, project_guard
from kcluster.cli.framework.parameters import TYPED, value_source
from kcluster.cli.framework.traits import traits_of
from kcluster.errors import UsageError

if TYPE_CHECKING:
    from kcluster.supervisor_client.deletion import ProjectCluster

COUNT_HINT: Final = "--count {} sets the number of records; -c names a cluster"


@contextmanager
def guard_cluster(command: str, context: Any) -> Iterator[None]:
    """Warn or raise UsageError before `command` runs in the `with` block. If the command fails with
    the hint to start a cluster that the user has not meant, replace that hint."""
    _warn_of_overridden_name(context)
    if _changes_named_cluster(command, context):
        _check_default_cluster(command, context)
    try:
        yield
    except UsageError as error:
        if command != "up" and error.suggests_start:
            error.hint = _hint_instead_of_start(command, context) or error.hint
        raise


def _warn_of_overridden_name(context: Any) -> None:
    if value_source(context, "cluster") == value_source(context, "bootstrap") == TYPED:
        cluster = context.params["cluster"]
        text = f"-b {context.params['bootstrap']} overrides -c {cluster}"
        if _is_meant_as_count(context):
            text += f" ({COUNT_HINT.format(cluster)})"
        output.warning(text)


def _changes_named_cluster(command: str, context: Any) -> bool:
    """Whether the command changes the cluster of -c, provided that it uses that option."""
    values = context.params
    if command == "copy":
        return not (values["target"] or values["to_config"])
    return not traits_of(context.command).only_reads_for(values)


def _check_default_cluster(command: str, context: Any) -> None:
    missed = _missed_cluster(command, context)
    if missed is None:
        return
    cluster = context.params["cluster"]
    deletes_records = traits_of(context.command).deletes_records
    if deletes_records and _is_running(cluster) and _is_running(missed.name):
        raise missed.refusal(cluster)
    output.warning(
        f"this command uses the default cluster {cluster},"
        f" although {missed.file} names cluster {missed.name}; -c chooses the cluster"
    )


def _hint_instead_of_start(command: str, context: Any) -> str:
    """Return the hint that replaces `kcluster up`, or "" if that one is right."""
    if value_source(context, "cluster") == TYPED and _is_meant_as_count(context):
        return COUNT_HINT.format(context.params["cluster"])
    missed = _missed_cluster(command, context)
    if missed is None:
        return ""
    if _is_running(missed.name):
        return f"add -c {missed.name} for the cluster that {missed.file} names"
    return f"start cluster {missed.name} in {missed.file.parent}, and then add -c {missed.name}"


def _missed_cluster(command: str, context: Any) -> ProjectCluster | None:
    """Return the project's cluster if the command uses another one, and only by default."""
    missed = project_guard.missed_cluster(context) if "cluster" in context.params else None
    if missed is None or missed.name == context.params["cluster"]:
        return None
    return missed if _uses_default_name(command, context) else None


def _uses_default_name(command: str, context: Any) -> bool:
    """Whether the default of -c counts, because nothing else chooses the command's cluster."""
    values = context.params
    has_own_cluster = command.startswith("chaos ") or values.get("attached")
    has_address = (
        value_source(context, "bootstrap") != "DEFAULT"
        or (command.startswith("schema ") and values["registry"])
        or connection_options.has_address_in_file(context)
    )
    is_for_all = values.get(traits_of(context.command).all_clusters_flag)
    return not (has_own_cluster or has_address or is_for_all)


def _is_meant_as_count(context: Any) -> bool:
    """Whether -c has a number that names no cluster. In kcat, -c is the number of records."""
    from kcluster.supervisor_client.directories import list_recorded_clusters

    name = context.params["cluster"]
    has_count = any("--count" in param.opts for param in context.command.params)
    return has_count and name.isdecimal() and name not in dict(list_recorded_clusters())


def _is_running(name: str) -> bool:
    """Whether this cluster is running. A saved cluster is assumed to be."""
    from kcluster.supervisor_client.cluster_file import lock_holder_pid
    from kcluster.supervisor_client.directories import cluster_directory, is_valid_cluster_name
    from kcluster.supervisor_client.find import is_saved_name

    if not is_valid_cluster_name(name):
        return False
    return is_saved_name(name) or lock_holder_pid(cluster_directory(name)) is not None
