"""`kcluster status`: print processes, partitions and replicas, once or continuously."""

from __future__ import annotations

import time
from collections.abc import Callable, Container, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, NoReturn

import typer

from kcluster.basics.addresses import format_address
from kcluster.basics.command_hints import runnable
from kcluster.basics.partitions import NO_LEADER
from kcluster.basics.wording import duration_text, format_duration, pluralize
from kcluster.cli.framework import connection_options, output
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    Bootstrap,
    ClusterName,
    Format,
    OutputFormat,
    SaveAs,
    SaveReadOnlyAs,
    optional_seconds,
)
from kcluster.cli.framework.output import styled_line
from kcluster.cli.framework.parameters import flag, option
from kcluster.cli.framework.printer import print_json_or_text
from kcluster.cli.framework.signal_handlers import interrupt_on_termination
from kcluster.cli.framework.traits import traits
from kcluster.errors import EXIT_UNHEALTHY, TimedOut
from kcluster.observe.build_status import request_snapshot
from kcluster.observe.diagnosis.availability import NAMED_MAX, describe_availability
from kcluster.observe.diagnosis.problems import Kind, diagnose
from kcluster.observe.diagnosis.texts import (
    describe_problem,
    describe_warnings,
    describe_way_back,
    explain_problems,
)
from kcluster.observe.held_back_texts import held_back_texts
from kcluster.observe.recovery_deadline import STALLED_S, RecoveryDeadline, distances_from_healthy
from kcluster.observe.snapshot import (
    BrokerStatus,
    ClusterSnapshot,
    CoordinatorStatus,
    PartitionStatus,
    ReplicaStatus,
)
from kcluster.observe.watch import watch as watch_cluster
from kcluster.supervisor_client.control import BusClient
from kcluster.supervisor_client.find import connect

if TYPE_CHECKING:
    from rich.console import Group

    from kcluster.client.transport.connect import ConnectionTarget

app = typer.Typer()

WATCH_MS = 250
HEALTHY_POLL_S = 0.05
HEALTHY_POLL_MAX_S = 1.0

NOTICES_SHOWN = 5
"""The maximum number of notices about repaired logs that are printed without `-o wide`. The list of
transactions that block consumers has the same limit."""

MARKS = {"leader": "L", "in-sync": "F", "behind": "f", "offline": "!", "down": "x"}
LEGEND = (
    "L leader  F follower in sync  f follower not in sync  ! log failed"
    "  x broker down or no response"
)
REASSIGNMENT_LEGEND = "  + being added  - being removed"


@app.command()
@traits(only_reads=True)
def status(
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
    save: SaveAs = None,
    save_read_only: SaveReadOnlyAs = None,
    output_format: OutputFormat = Format.TABLE,
    watch: bool = flag("-w, --watch", "Update the output until Ctrl-C."),
    wait_healthy: bool = flag("--wait-healthy", "Wait until the cluster has no problem."),
    timeout: str | None = option(
        "--timeout TIME",
        "Longest time to wait with --wait-healthy. Without it, the wait ends after"
        f" {STALLED_S:g} s without progress.",
    ),
) -> int:
    """Show brokers, partitions, segments, sizes and lag.

    The exit code is 10 when the cluster has a problem. The command then says what is wrong, which
    requests fail, and the commands that fix it. With --bootstrap, it shows what any Kafka cluster
    tells a client.

    A broker of that cluster is `running`, `no response` (the cluster lists it, but this client
    cannot reach it), `fenced` (registered but not alive; Kafka tells this from 4.0 on), or `gone`
    (it has replicas, but is not listed). The cluster is `unavailable` when a partition has no
    leader or no broker responds, and `degraded` with any other problem.

    In its JSON, figures that are not known are empty or 0, and min_isr is then 1.
    `external.unknown` says why. A broker that does not respond is `running` there, and is listed in
    `external.silent`.

    \b
    kcluster status --watch
    kcluster status --wait-healthy --timeout 1m
    """
    timeout_s = optional_seconds(timeout)
    save_request = connection_options.parse_save_options(save, save_read_only)
    cluster, external = connection_options.resolve_external_cluster(
        cluster, bootstrap, save_request
    )
    if watch:
        with interrupt_on_termination():
            _watch_status(cluster, external, output_format)
    with _open_status_source(cluster, external) as next_snapshot:
        requested_s = time.monotonic()
        snapshot = next_snapshot()
        deadline = RecoveryDeadline(time.monotonic(), timeout_s)
        while wait_healthy and not snapshot.is_healthy:
            if deadline.has_passed(time.monotonic(), distances_from_healthy(snapshot)):
                waited = timeout or f"{STALLED_S:g}s without progress"
                what = f"cluster {cluster} is still {snapshot.health} after {waited}"
                raise TimedOut(what, *explain_problems(snapshot))
            # Large responses cost the brokers time, and the brokers need that time to recover.
            pause_s = max(HEALTHY_POLL_S, time.monotonic() - requested_s)
            time.sleep(min(pause_s, HEALTHY_POLL_MAX_S))
            requested_s = time.monotonic()
            snapshot = next_snapshot()
    _print_status(snapshot, output_format)
    return 0 if snapshot.is_healthy else EXIT_UNHEALTHY


def _print_status(snapshot: ClusterSnapshot, output_format: Format) -> None:
    def print_text() -> None:
        output.make_console().print(_render_status(snapshot, is_wide=output_format is Format.WIDE))

    print_json_or_text(output_format, print_text, snapshot)


@contextmanager
def _open_status_source(
    cluster: str, external: ConnectionTarget | None, interval_ms: int | None = None
) -> Iterator[Callable[[], ClusterSnapshot]]:
    """Yield a function that returns the next status snapshot.

    The function returns after `interval_ms`, or at once if `interval_ms` is None.
    """
    if external is not None:
        from kcluster.observe.remote.watch import ExternalWatch

        with ExternalWatch(external, cluster, follows_groups=False) as following:
            yield following.snapshots(interval_ms or 0).__next__
    elif interval_ms is None:
        with connect(cluster) as control, BusClient() as servers:
            yield lambda: request_snapshot(control, servers)
    else:
        with watch_cluster(cluster, interval_ms=interval_ms) as watching:
            yield lambda: watching.next_update().snapshot


def _watch_status(
    cluster: str, external: ConnectionTarget | None, output_format: Format
) -> NoReturn:
    """Print the status until Ctrl-C.

    On a terminal, a table is updated in place. Otherwise a new table is printed every second, or
    with `-o json` a line of JSON.
    """
    console = output.make_console()
    if output_format is Format.JSON or not console.is_terminal:
        with _open_status_source(cluster, external, 1_000) as next_snapshot:
            while True:
                _print_status(next_snapshot(), output_format)
    from rich.live import Live

    with (
        _open_status_source(cluster, external, WATCH_MS) as next_snapshot,
        Live(console=console, auto_refresh=False, screen=True) as live,
    ):
        while True:
            view = _render_status(next_snapshot(), is_wide=output_format is Format.WIDE)
            live.update(view, refresh=True)


def _render_status(snapshot: ClusterSnapshot, *, is_wide: bool) -> Group:
    from rich.console import Group
    from rich.text import Text

    silent = {broker.id for broker in snapshot.brokers if broker.is_silent}
    silent.update(snapshot.external.silent if snapshot.external else ())
    running = sum(node.state == "running" and node.id not in silent for node in snapshot.brokers)
    style = {"ok": "bold green", "degraded": "bold yellow"}.get(snapshot.health, "bold red")
    head = Text.assemble((snapshot.name, "bold"), "  ", (snapshot.health.upper(), style))
    head.append(f"  brokers {running}/{len(snapshot.brokers)}{_controller_text(snapshot)}")
    if snapshot.like_kafka:
        head.append(f"  like Kafka {snapshot.like_kafka}")
    if snapshot.clock_ahead_ms:
        head.append(f"  clock {format_duration(snapshot.clock_ahead_ms)} ahead")
    parts: list[Any] = [head, styled_line(f"bootstrap {snapshot.bootstrap}")]
    if snapshot.security.text:
        parts.append(styled_line(f"security  {snapshot.security.text}"))
    if (registry := snapshot.schema_registry) is not None:
        process = f"  pid {registry.pid}  {output.size(registry.rss)}" if registry.pid else ""
        parts.append(styled_line(f"registry  {registry.url}  {registry.state}{process}"))
    parts += [
        styled_line(text, style) for text, style in _diagnosis_lines(snapshot, is_wide=is_wide)
    ]
    notices = snapshot.notices if is_wide else snapshot.notices[:NOTICES_SHOWN]
    parts += [styled_line(f"· {notice}", "dim") for notice in notices]
    if more := len(snapshot.notices) - len(notices):
        hint = runnable("kcluster status -o wide")
        parts.append(styled_line(f"· {more} more: {hint}", "dim"))
    waits = held_back_texts(snapshot)
    if len(waits) > NOTICES_SHOWN:
        others = pluralize(len(waits) - NOTICES_SHOWN, "other transaction")
        waits[NOTICES_SHOWN:] = [f"{others}: {runnable('kcluster transaction ls')}"]
    parts += [styled_line(f"· {text}") for text in waits]
    if snapshot.external is None:
        parts += [styled_line(""), _coordinator_table(snapshot, is_wide=is_wide)]
        parts += [styled_line(""), _broker_table(snapshot, is_wide=is_wide)]
    else:
        for why, names in snapshot.external.unknown_by_reason().items():
            parts.append(styled_line(f"· not known: {names}, because {why}", "dim"))
        if snapshot.brokers:
            parts += [styled_line(""), _external_broker_table(snapshot, silent, is_wide=is_wide)]
    if snapshot.partitions:
        moving = sum(partition.is_reassigning for partition in snapshot.partitions)
        legend = LEGEND + (REASSIGNMENT_LEGEND if moving else "")
        table = _partition_table(snapshot, is_wide=is_wide)
        parts += [styled_line(""), table, styled_line(legend, "dim")]
        if moving:
            text = f"{pluralize(moving, 'partition')} being reassigned"
            text += "" if snapshot.external else f": {runnable('kcluster reassign --status')}"
            parts.append(styled_line(text, "dim"))
    elif snapshot.external and snapshot.brokers:
        text = "There are no topics that this user may describe."
        parts += [styled_line(""), styled_line(text, "dim")]
    return Group(*parts)


def _controller_text(snapshot: ClusterSnapshot) -> str:
    if snapshot.external is None:
        return f"  coordinator {snapshot.coordinator.state}  up {duration_text(snapshot.up_ms)}"
    controller = snapshot.external.controller
    return "" if controller is None else f"  controller {controller}"


def _diagnosis_lines(snapshot: ClusterSnapshot, *, is_wide: bool) -> Iterator[tuple[str, str]]:
    """Yield the problems, what they mean for clients, and the way back, each with its style."""
    problems = diagnose(snapshot)
    for problem in problems:
        if problem.kind is not Kind.FAULT:
            yield f"! {describe_problem(problem)}", "yellow"
    for fault in snapshot.faults:
        left_ms = None if fault.ends_ms is None else max(0, fault.ends_ms - snapshot.at_ms)
        end = "" if left_ms is None else f"; ends in {duration_text(left_ms)}"
        yield f"fault {fault.number}: {fault.text}{end}", "yellow"
    if problems and snapshot.external is None:
        most = len(snapshot.partitions) if is_wide else NAMED_MAX
        yield from ((text, "") for text in describe_availability(snapshot, most))
        yield from ((text, "bold") for text in describe_way_back(problems))
    for text, hint in describe_warnings(snapshot):
        yield f"warning: {text}: {runnable(hint)}", "yellow"


def _process_row(process: CoordinatorStatus | BrokerStatus) -> dict[str, Any]:
    rss = output.size(process.rss) if process.pid else None
    details = {"STARTS": process.starts, "LAST END": process.last_end, "DATA": process.data_dir}
    return {"STATE": process.state, "PID": process.pid, "RSS": rss, **details}


def _coordinator_table(snapshot: ClusterSnapshot, *, is_wide: bool) -> Any:
    """Return a separate table for the coordinator, whose name would widen the brokers' table."""
    row = _process_row(snapshot.coordinator) | {"PROCESS": "coordinator"}
    columns = ["PROCESS", "STATE", "PID", "RSS"]
    if is_wide:
        columns += ["STARTS", "LAST END", "DATA"]
    cells = [[row[column] for column in columns]]
    return output.make_table(columns, cells, numbers=["PID", "RSS", "STARTS"])


def _broker_table(snapshot: ClusterSnapshot, *, is_wide: bool) -> Any:
    rows = []
    for broker in snapshot.brokers:
        row = _process_row(broker) | {"ID": broker.id, "STATE": _broker_state(broker)}
        row |= {"ADDRESS": format_address(broker.host, broker.port), "RACK": broker.rack}
        row |= {"LEADS": broker.leads, "REPLICAS": broker.replicas, "MAX LAG": broker.max_lag}
        rows.append(row | {"SIZE": output.size(broker.size), "SEGMENTS": broker.segments})
    figures = ["RSS", "LEADS", "REPLICAS", "SIZE", "SEGMENTS", "MAX LAG"]
    columns = ["ID", "STATE", "PID", "ADDRESS", *figures]
    if any(broker.rack for broker in snapshot.brokers):
        columns.append("RACK")
    if is_wide:
        columns += ["STARTS", "LAST END", "DATA"]
    cells = [[row.get(column) for column in columns] for row in rows]
    return output.make_table(columns, cells, numbers=["PID", *figures, "STARTS"])


def _external_broker_table(
    snapshot: ClusterSnapshot, unresponsive_ids: Container[int], *, is_wide: bool
) -> Any:
    columns = ["ID", "STATE", "ADDRESS", "LEADS", "REPLICAS", "SIZE", "MAX LAG", "RACK",
               "DISK USED", "DISK FREE"]  # fmt: skip
    rows = []
    for node in snapshot.brokers:
        state = "no response" if node.id in unresponsive_ids else node.state
        address = format_address(node.host, node.port) if node.host else None
        figures = node.leads, node.replicas, _format_size(node.size), node.max_lag
        disk = (node.disk_used, node.disk_free) if is_wide else (None, None)
        rows.append([node.id, state, address, *figures, node.rack, *map(_format_size, disk)])
    numbers = ["LEADS", "REPLICAS", "SIZE", "MAX LAG", "DISK USED", "DISK FREE"]
    return _table_without_empty_columns(columns, rows, numbers)


def _format_size(count: int | None) -> str | None:
    return None if count is None else output.size(count)


def _table_without_empty_columns(
    columns: list[str], rows: list[list[Any]], numbers: list[str]
) -> Any:
    """Return a table without the columns whose values are all None."""
    kept = [at for at in range(len(columns)) if any(row[at] is not None for row in rows)]
    cells = [[row[at] for at in kept] for row in rows]
    return output.make_table([columns[at] for at in kept], cells, numbers=numbers)


def _broker_state(broker: BrokerStatus) -> str:
    if broker.state == "running" and broker.is_fenced:
        return "fenced"
    return "no response" if broker.is_silent else broker.state


def _partition_table(snapshot: ClusterSnapshot, *, is_wide: bool) -> Any:
    """Return a table with a row for each partition and a column for each broker.

    A cell shows the role, segments, size and lag of the broker's replica.
    """
    columns = ["PARTITION", "LEADER", "EPOCH", "ISR", "HIGH WATERMARK"]
    columns += [f"BROKER {broker.id}" for broker in snapshot.brokers]
    cell = _replica_cell if snapshot.external is None else _external_replica_cell
    has_isr = snapshot.external is None or "ISR" not in snapshot.external.unknown
    rows = []
    for partition in snapshot.partitions:
        leader = next((r for r in partition.replicas if r.role == "leader"), None)
        replicas = {replica.broker: replica for replica in partition.replicas}
        row: list[Any] = [
            f"{partition.topic}-{partition.partition}",
            partition.leader if partition.leader != NO_LEADER else "none",
            partition.leader_epoch if partition.leader_epoch >= 0 else None,
            partition.isr if has_isr else None,
            leader.high_watermark if leader else None,
        ]
        for broker in snapshot.brokers:
            replica = replicas.get(broker.id)
            text = "" if replica is None else cell(replica, is_wide=is_wide)
            row.append(_reassignment_mark(broker.id, partition) + text)
        rows.append(row)
    numbers = ["LEADER", "EPOCH", "HIGH WATERMARK"]
    if snapshot.external is None:
        return output.make_table(columns, rows, numbers=numbers)
    return _table_without_empty_columns(columns, rows, numbers)


def _external_replica_cell(replica: ReplicaStatus, *, is_wide: bool) -> str:
    """Return the table cell for a replica, with those parts of "F 12M lag 17" that are known."""
    words = [MARKS[replica.role], _format_size(replica.size), replica.lag and f"lag {replica.lag}"]
    if is_wide and replica.log_end is not None:
        start = "" if replica.log_start is None else replica.log_start
        words.append(f"[{start}..{replica.log_end})")
    return " ".join(str(word) for word in words if word)


def _replica_cell(replica: ReplicaStatus, *, is_wide: bool) -> str:
    """Return the table cell for a replica, such as "F 3 seg 12M lag 17"."""
    mark = MARKS[replica.role]
    if replica.log_end is None:
        return mark
    text = f"{mark} {len(replica.segments)} seg {output.size(replica.size)}"
    if replica.lag:
        text += f" lag {replica.lag}"
    if is_wide:
        text += f" [{replica.log_start}..{replica.log_end})"
    if replica.problem:
        text += f" {replica.problem}"
    return text


def partition_row(partition: PartitionStatus) -> list[Any]:
    """Return the table row that `kcluster topic describe` prints for a partition."""
    leader = next((r for r in partition.replicas if r.role == "leader"), None)
    return [
        partition.partition,
        partition.leader if partition.leader != NO_LEADER else "none",
        partition.leader_epoch,
        [f"{r.broker}{_reassignment_mark(r.broker, partition)}" for r in partition.replicas],
        partition.isr,
        leader.log_start if leader else None,
        leader.high_watermark if leader else None,
        output.size(leader.size if leader else None),
    ]


def _reassignment_mark(broker: int, partition: PartitionStatus) -> str:
    """Return "+" while the broker's replica is being added, "-" while it is being removed."""
    if broker in partition.adding:
        return "+"
    if broker in partition.removing:
        return "-"
    return ""
