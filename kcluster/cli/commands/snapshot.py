"""`kcluster snapshot ...`: save the state of a cluster, and restore it."""

from __future__ import annotations

from typing import Annotated

import typer

from kcluster.basics.command_hints import runnable
from kcluster.cli.framework import output, project_guard
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    Format,
    IfExists,
    IfNotExists,
    OutputFormat,
    parse_duration_ms,
)
from kcluster.cli.framework.parameters import argument, shared_option
from kcluster.cli.framework.printer import Table, display
from kcluster.cli.framework.traits import traits

app = typer.Typer(
    name="snapshot",
    help="""Save the state of a cluster, and restore it.

A snapshot has all records, topics, groups and settings of one moment. It shares files with the
brokers, so it takes little space at first, and is saved and restored in a fraction of a second.
""",
    no_args_is_help=True,
)

Name = Annotated[str, argument("SNAPSHOT", "Name of the snapshot.")]
Timeout = Annotated[
    str, shared_option("--timeout TIME", "Longest time to wait for starting processes.")
]


@app.command()
def save(
    name: Name,
    cluster: ClusterName = DEFAULT_CLUSTER,
    timeout: Timeout = "30s",
    if_not_exists: IfNotExists = False,
) -> None:
    """Save the state of the whole cluster at one moment.

    The snapshot has everything that was acknowledged before.

    \b
    kcluster snapshot save before-the-test
    """
    from kcluster.supervisor_client.find import connect
    from kcluster.wire.bus import control as c

    timeout_ms = parse_duration_ms(timeout)
    if if_not_exists and _snapshot_exists(name, cluster):
        output.note(f"snapshot {name} already exists, and was not saved again")
        return
    with connect(cluster) as control:
        control.run_command(c.SaveSnapshot(name, timeout_ms))
    output.success(f"snapshot {name} is saved")


def _snapshot_exists(name: str, cluster: str) -> bool:
    from kcluster.processes.datadir.snapshot_files import list_snapshots
    from kcluster.supervisor_client.find import recorded_cluster

    return any(saved.name == name for saved in list_snapshots(recorded_cluster(cluster)[0]))


@app.command()
@traits(deletes=True)
def restore(
    context: typer.Context,
    name: Name,
    cluster: ClusterName = DEFAULT_CLUSTER,
    timeout: Timeout = "30s",
) -> None:
    """Replace the state of the cluster by that of a snapshot.

    Everything that was written since is lost. The snapshot can be used again. Clients lose their
    connections, and continue in the restored cluster. Only producers with a transactional id have
    to be restarted, and transactions that were open in the snapshot are aborted.

    Stop the consumers of groups that are newer than the snapshot first, because they can skip
    records. The command warns of each such group, and still exits with 0.

    All processes restart with the data, the brokers, the settings and the clock of the snapshot;
    only what kcluster up sets stays as it is. Brokers that did not run when it was saved stay down.
    The cluster must be running.

    If records of a topic have passed their retention time since the save, the topic gets
    retention.ms=-1, so that the brokers keep them. The retention time of committed offsets begins
    again at the restore.

    \b
    kcluster snapshot restore before-the-test
    """
    from kcluster.cli.reports.recovery import show_log_recovery
    from kcluster.cluster.operations.restore import restore_snapshot
    from kcluster.supervisor_client.directories import cluster_directory
    from kcluster.supervisor_client.find import connect
    from kcluster.wire.bus import control as c

    directory = cluster_directory(cluster)
    permit = project_guard.permit_for_command(context, "snapshot restore", directory)
    timeout_ms = parse_duration_ms(timeout)
    with connect(cluster) as control, show_log_recovery(control):
        warnings = restore_snapshot(permit, control, c.RestoreSnapshot(name, timeout_ms))
    output.success(f"snapshot {name} is restored")
    for warning in warnings:
        output.warning(warning)


@app.command()
@traits(only_reads=True)
def ls(cluster: ClusterName = DEFAULT_CLUSTER, output_format: OutputFormat = Format.TABLE) -> None:
    """List the snapshots of a cluster, the oldest first.

    The size counts all files, also those that a snapshot shares with brokers or other snapshots.

    \b
    kcluster snapshot ls
    """
    from kcluster.processes.datadir.snapshot_files import list_snapshots, snapshot_size_bytes
    from kcluster.supervisor_client.find import recorded_cluster

    directory, _ = recorded_cluster(cluster)
    rows = [
        (saved.name, saved.saved_ms, len(saved.brokers), snapshot_size_bytes(directory, saved))
        for saved in list_snapshots(directory)
    ]
    cells = [[name, output.format_time(ms), n, output.size(size)] for name, ms, n, size in rows]
    columns = ["NAME", "SAVED", "BROKERS", "SIZE"]
    no_snapshots = f"no snapshots; save one with {runnable('kcluster snapshot save NAME')}"
    table = Table(columns, cells, numbers=columns[2:], if_empty=no_snapshots)
    fields = ("name", "saved_ms", "brokers", "size_bytes")
    display(output_format, table, snapshots=[dict(zip(fields, row, strict=True)) for row in rows])


@app.command()
@traits(deletes=True)
def rm(
    context: typer.Context,
    name: Name,
    cluster: ClusterName = DEFAULT_CLUSTER,
    if_exists: IfExists = False,
) -> None:
    """Delete a snapshot. The cluster keeps its data.

    \b
    kcluster snapshot rm before-the-test
    """
    from kcluster.processes.datadir.snapshot_files import delete_snapshot
    from kcluster.supervisor_client.find import recorded_cluster

    if if_exists and not _snapshot_exists(name, cluster):
        output.note(f"there is no snapshot {name}")
        return
    directory, _ = recorded_cluster(cluster)
    permit = project_guard.permit_for_command(context, "snapshot rm", directory)
    delete_snapshot(permit, name)
    output.success(f"snapshot {name} is deleted")
