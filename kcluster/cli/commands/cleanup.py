"""`kcluster topic cleanup`: delete old segments and compact logs now."""

from __future__ import annotations

import typer

from kcluster.basics.command_hints import runnable
from kcluster.basics.wording import broker_names
from kcluster.cli.framework import admin_access
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    Bootstrap,
    ClusterName,
    Format,
    OutputFormat,
    format_cluster_option,
    parse_duration_ms,
)
from kcluster.cli.framework.parameters import argument, option
from kcluster.cli.framework.printer import Table, display
from kcluster.cli.framework.traits import traits
from kcluster.cli.reports import wait_reasons
from kcluster.errors import InvalidInput, TimedOut

app = typer.Typer()
"""The command of this app belongs to the group `kcluster topic`."""


@app.command()
@traits(deletes_records=True)
def cleanup(
    names: list[str] | None = argument(
        "[NAME]...", "Names of topics; without any, all topics.", default=None
    ),
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
    timeout: str = option("--timeout TIME", "Longest time to wait.", "30s"),
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Delete old segments and compact logs now.

    Brokers do this by themselves, but look for old segments only every 5 minutes. Nothing is
    deleted that the settings of the topic keep; the result says why.

    \b
    kcluster topic cleanup orders
    """
    from kcluster.supervisor_client.cleanup import clean_up_logs
    from kcluster.supervisor_client.control import BusClient
    from kcluster.supervisor_client.find import connect

    if bootstrap is not None:
        raise InvalidInput(
            "--bootstrap cannot be used here",
            "Kafka has no request for this; its brokers look for old segments every"
            " log.retention.check.interval.ms",
            "kcluster topic trim --help",
        )
    timeout_ms = parse_duration_ms(timeout)
    topics = []
    if names:
        with admin_access.open_admin(cluster, None) as admin:
            for name in dict.fromkeys(names):
                what = f"there is no topic {name}"
                with admin_access.explain_errors(what, "kcluster topic ls", admin, name):
                    topics += [topic.name for topic in admin.topics([name])]
    with wait_reasons.explain_waits(cluster), connect(cluster) as control, BusClient() as servers:
        cleanup_result = clean_up_logs(control, servers, topics, timeout_ms)
    partitions = [
        {
            **result.tp._asdict(),
            "log_start": result.log_start_offset if result.log_start_offset >= 0 else None,
            "deleted_segments": result.segments,
            "deleted_bytes": result.size_bytes,
            "compacted": result.compacted,
            "why_kept": result.why,
        }
        for result in cleanup_result.partitions
    ]
    rows = [[str(result.tp), result.text] for result in cleanup_result.partitions]
    no_topics = f"no topics; create one with {runnable('kcluster topic create NAME')}"
    table = Table(["PARTITION", "RESULT"], rows, is_whole=True, if_empty=no_topics)
    display(output_format, table, partitions=partitions, unfinished=cleanup_result.unfinished)
    if cleanup_result.unfinished:
        what = f"not everything that is due was deleted and compacted in {timeout}"
        why = f"{broker_names(cleanup_result.unfinished)} did not finish"
        raise TimedOut(
            what, why, f"kcluster topic cleanup --timeout 2m{format_cluster_option(cluster)}"
        )
