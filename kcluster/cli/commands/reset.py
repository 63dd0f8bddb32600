"""`kcluster reset`: bring a running cluster back to the state in which it began."""

from __future__ import annotations

import typer

from kcluster.cli.framework import output
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    Format,
    OutputFormat,
    check_confirmation,
)
from kcluster.cli.framework.parameters import option
from kcluster.supervisor_client.find import running_cluster

app = typer.Typer()


@app.command()
def reset(
    cluster: ClusterName = DEFAULT_CLUSTER,
    confirm: str | None = option(
        "--confirm NAME", "Repeat the cluster's name here, unless the cluster is ephemeral."
    ),
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Empty a running cluster, for the next test.

    All faults end, and all brokers run again. Topics, groups, schemas, users, ACLs, quotas and
    changed configs are deleted. Then the cluster gets again what it was given at its start, by
    kcluster.toml, --topic and --schemas. The file is read again. The addresses, the number of
    brokers, the clock and the passwords of the file's users stay as they are.

    Stop your consumers first: one that runs on keeps its position in a deleted topic. For the
    offsets of one group, use `kcluster group reset`.

    \b
    kcluster reset -c dev --confirm dev
    """
    from kcluster.cluster import Cluster

    if not running_cluster(cluster).is_ephemeral or confirm is not None:
        check_confirmation("reset", cluster, confirm, f"delete all topics of cluster {cluster}?")
    with Cluster.attach(cluster, allow_reset=True) as running:
        running.reset()
        image = running.image()
    topics, ahead_ms = sorted(image.topics), image.clock.ahead_ms
    if output_format is Format.JSON:
        output.json({"schema": 1, "cluster": cluster, "topics": topics, "ahead_ms": ahead_ms})
    else:
        stays = f"; its clock stays {output.duration(ahead_ms)} ahead" if ahead_ms else ""
        output.tick(f"cluster {cluster} is reset{stays}")
