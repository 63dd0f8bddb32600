"""`kcluster reset`: return a running cluster to its initial state."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import typer

from kcluster.basics.command_hints import nearest_project_file
from kcluster.basics.wording import duration_text
from kcluster.cli.framework import output, project_guard
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    Format,
    OutputFormat,
)
from kcluster.cli.framework.parameters import TYPED, option, value_source
from kcluster.cli.framework.printer import display
from kcluster.cli.framework.traits import traits
from kcluster.cluster.project.initial_content import cluster_named_in
from kcluster.cluster.project.start_options import ClusterOrigin
from kcluster.cluster.reset import consumers_warning
from kcluster.supervisor_client.directories import cluster_directory
from kcluster.supervisor_client.find import running_cluster

app = typer.Typer()


@app.command()
@traits(deletes=True)
def reset(
    context: typer.Context,
    cluster: ClusterName = DEFAULT_CLUSTER,
    confirm: str | None = option(
        "--confirm NAME", "Repeat the cluster's name here, unless the cluster is ephemeral."
    ),
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Empty a running cluster, for the next test.

    All faults end, and all brokers run again. Topics, groups, schemas, users, ACLs, quotas and
    changed configs are deleted. Then the cluster gets again what it was given at its start, by
    kcluster.toml, --topic and --schemas. The command names the files, and checks them first.
    The nearest kcluster.toml is among them if it was written for this cluster after its start. The
    addresses, the clock and the passwords of the file's users stay as they are. A change of the
    table [brokers] needs a new start.

    Stop your consumers first: one that stays running keeps its position in a deleted topic. The
    command warns of such a consumer, and still exits with 0. `kcluster repair` keeps the topics,
    and `kcluster group reset` changes the offsets of one group.

    \b
    kcluster reset -c dev --confirm dev
    """
    from kcluster.cluster import Cluster

    running_cluster(cluster)
    added = _project_file_to_apply(cluster, is_named=value_source(context, "cluster") == TYPED)
    files = ClusterOrigin.load(cluster_directory(cluster)).files_for_reset(added)
    for file in files:
        output.note(f"the reset applies {file}")
    permit = project_guard.permit_for_command(context, "reset", cluster_directory(cluster))
    with Cluster.attach(cluster) as running:
        warning = consumers_warning(running.clients)
        projects = running._reset(permit, added)
        image = running.image()
    if warning:
        output.warning(warning)
    topics = sorted(image.topics)
    ahead_ms = image.clock.ahead_ms
    stays = f"; its clock stays {duration_text(ahead_ms)} ahead" if ahead_ms else ""
    view = partial(output.success, f"cluster {cluster} is reset{stays}")
    state = {"cluster": cluster, "topics": topics, "ahead_ms": ahead_ms}
    inputs = (path for project in projects for path in project.input_paths())
    paths = {"files": list(map(str, files)), "inputs": list(map(str, inputs))}
    display(output_format, view, **state, **paths, warning=warning)


def _project_file_to_apply(cluster: str, *, is_named: bool) -> Path | None:
    """Return the project's file if it is meant for this cluster and is newer than its start.

    `is_named` says whether the command line has chosen the cluster.
    """
    file = nearest_project_file()
    if file is None:
        return None
    file = file.absolute()
    directory = cluster_directory(cluster)
    applied = filter(Path.is_file, ClusterOrigin.load(directory).project_files)
    if any(map(file.samefile, applied)):
        return None
    cluster_name = cluster_named_in(file) or (DEFAULT_CLUSTER if is_named else cluster)
    if (
        cluster_name == cluster
        and file.stat().st_mtime >= (directory / "cluster.json").stat().st_mtime
    ):
        return file
    output.note(f"{file} is not applied, because cluster {cluster} was started without it")
    return None
