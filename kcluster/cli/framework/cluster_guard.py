"""Decides whether a command may go on if the user has probably meant another cluster.

Every command runs inside `guard_cluster`, after `option_precedence` has chosen its cluster:

- If -b overrides a -c of the same command line, the command warns.
- If KCLUSTER_CLUSTER has chosen the cluster of another project, a command that deletes something is
  refused.

Commands that delete a whole cluster also need a permit; see `supervisor_client/deletion.py`.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

from kcluster.cli.framework import connection_options, output, project_guard
from kcluster.cli.framework.parameters import TYPED, value_source
from kcluster.cli.framework.traits import traits_of
from kcluster.errors import UsageError

COUNT_HINT: Final = "--count {} sets the number of records; -c names a cluster"


@contextmanager
def guard_cluster(command: str, context: Any) -> Iterator[None]:
    """Warn or raise UsageError before `command` runs in the `with` block. If the command fails with
    the hint to start a cluster that the user has not meant, replace that hint."""
    _warn_of_overridden_name(context)
    if project_guard.may_be_leftover_variable(context) and _deletes_in_named_cluster(
        command, context
    ):
        project_guard.refuse_other_project(context)
    try:
        yield
    except UsageError as error:
        is_typed = value_source(context, "cluster") == TYPED
        if error.suggests_start and is_typed and _is_meant_as_count(context):
            error.hint = COUNT_HINT.format(context.params["cluster"])
        raise


def _warn_of_overridden_name(context: Any) -> None:
    if value_source(context, "cluster") == value_source(context, "bootstrap") == TYPED:
        cluster = context.params["cluster"]
        text = f"-b {context.params['bootstrap']} overrides -c {cluster}"
        if _is_meant_as_count(context):
            text += f" ({COUNT_HINT.format(cluster)})"
        output.warning(text)


def _deletes_in_named_cluster(command: str, context: Any) -> bool:
    """Whether the command deletes something, and no address takes the place of its option -c."""
    values = context.params
    traits = traits_of(context.command)
    if traits.only_reads_for(values) or (
        value_source(context, "bootstrap") != "DEFAULT"
        or (command.startswith("schema ") and values.get("registry"))
        or connection_options.has_address_in_file(context)
    ):
        return False
    if traits.deletes or traits.deletes_records:
        return True
    return traits.question is not None and bool(traits.question(**values))


def _is_meant_as_count(context: Any) -> bool:
    """Whether -c has a number that names no cluster. In kcat, -c is the number of records."""
    from kcluster.supervisor_client.directories import list_recorded_clusters

    name = context.params["cluster"]
    has_count = any("--count" in param.opts for param in context.command.params)
    return has_count and name.isdecimal() and name not in dict(list_recorded_clusters())
