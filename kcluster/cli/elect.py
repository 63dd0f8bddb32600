"""`kcluster elect-leaders`: elect the preferred leaders, or with `--unclean` any replica."""

from __future__ import annotations

import typer

from kcluster.cli import kafka, output
from kcluster.cli.options import DEFAULT_CLUSTER, ClusterName, Format, OutputFormat, milliseconds
from kcluster.cli.parameters import argument, flag, option
from kcluster.errors import ErrorCode, UsageError
from kcluster.model import by_topic

app = typer.Typer()

PREFERRED, UNCLEAN = 0, 1
"""Values of `election_type` in an ElectLeaders request."""


@app.command(name="elect-leaders")
def elect_leaders(
    names: list[str] | None = argument(
        "[TOPIC[-P]]...", "Topics or partitions; all if none.", default=None
    ),
    cluster: ClusterName = DEFAULT_CLUSTER,
    unclean: bool = flag(
        "--unclean",
        "For partitions without a leader, elect any replica that is running. Records that"
        " it does not have are lost.",
    ),
    timeout: str = option("--timeout TIME", "Longest time to wait.", "30s"),
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Make the preferred replicas the leaders again.

    The preferred leader of a partition is its first replica. After a failover another replica
    leads.

    \b
    kcluster elect-leaders orders
    """
    from kcluster.wire.messages import elect_leaders as m

    with kafka.any_of(cluster) as (broker, _, _):
        wanted = by_topic(kafka.find_partitions(broker, names)) if names else {}
        topics = [
            m.TopicPartitions(topic=name, partitions=indexes) for name, indexes in wanted.items()
        ]
        response = broker.request(
            m.ElectLeadersRequest(
                election_type=UNCLEAN if unclean else PREFERRED,
                topic_partitions=topics if names else None,
                timeout_ms=milliseconds(timeout),
            )
        )
    kafka.refuse("no leader was elected", response.error_code, None, "kcluster status")
    rows = [
        {
            "topic": topic.topic,
            "partition": part.partition_id,
            "result": _RESULTS.get(part.error_code, ErrorCode(part.error_code).name),
            "why": part.error_message or None,
        }
        for topic in response.replica_election_results
        for part in topic.partition_result
    ]
    failed = [row for row in rows if row["result"] not in _RESULTS.values()]
    if output_format is Format.JSON:
        output.json({"schema": 1, "type": "unclean" if unclean else "preferred", "results": rows})
    elif rows:
        columns = ["TOPIC", "PARTITION", "RESULT", "WHY"]
        output.table(columns, [[*row.values()] for row in rows], numbers=["PARTITION"])
    else:
        output.note("no partition needs an election")
    if failed:
        first = failed[0]
        raise UsageError(
            f"{len(failed)} of {len(rows)} elections failed",
            f"{first['topic']}-{first['partition']}: {first['why'] or first['result']}",
            "kcluster status",
        )


_RESULTS = {ErrorCode.NONE: "elected", ErrorCode.ELECTION_NOT_NEEDED: "not needed"}
