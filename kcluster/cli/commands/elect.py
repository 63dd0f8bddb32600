"""`kcluster elect-leaders`: elect the preferred leaders, or with `--unclean` any replica."""

from __future__ import annotations

import typer

from kcluster.cli.framework.admin_access import find_partitions, open_local_admin
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    Format,
    OutputFormat,
    parse_duration_ms,
)
from kcluster.cli.framework.parameters import argument, flag, option
from kcluster.cli.framework.printer import Table, display
from kcluster.client_core import operations
from kcluster.errors import ErrorCode, UsageError

app = typer.Typer()

RESPONSE_MS = 2_000
"""How long after --timeout the response of the controller may arrive."""

RESULTS = {None: "elected", ErrorCode.ELECTION_NOT_NEEDED.name: "not needed"}
"""The text for each outcome that is not a failure, by the error name of the election."""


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
    timeout_ms = parse_duration_ms(timeout)
    with open_local_admin(cluster, "no leader was elected", "kcluster status") as admin:
        partitions = find_partitions(admin, names) if names else None
        election = operations.elect_leaders(partitions, unclean=unclean, timeout_ms=timeout_ms)
        elections = admin.do(election, timeout_ms + RESPONSE_MS)
    rows = []
    for result in elections:
        outcome = RESULTS.get(result.error, result.error)
        rows.append({**result.tp._asdict(), "result": outcome, "why": result.message})
    columns = ["TOPIC", "PARTITION", "RESULT", "WHY"]
    table = Table(columns, rows, numbers=["PARTITION"], if_empty="no partition needs an election")
    display(output_format, table, type="unclean" if unclean else "preferred", results=rows)
    if failed := [result for result in elections if result.error not in RESULTS]:
        why = f"{failed[0].tp}: {failed[0].message or failed[0].error}"
        raise UsageError(f"{len(failed)} of {len(rows)} elections failed", why, "kcluster status")
