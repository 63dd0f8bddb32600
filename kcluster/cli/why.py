"""`kcluster why orders-0`: print the changes of a partition with their causes, from the events."""

from __future__ import annotations

import enum
import time
from pathlib import Path
from typing import TYPE_CHECKING

import typer

from kcluster.cli import output
from kcluster.cli.options import DEFAULT_CLUSTER, ClusterName, milliseconds, parse_partition
from kcluster.cli.parameters import argument, option
from kcluster.errors import EXIT_UNKNOWN, KclusterError, UsageError
from kcluster.model import NO_LEADER, TopicPartition
from kcluster.observe.local_time import clock
from kcluster.wire.events import isr_text

if TYPE_CHECKING:
    from kcluster.observe.causes import Change, History

app = typer.Typer()


OPEN_TRANSACTION_MS = 2_000
"""How long to wait for the leader of the partition and the transaction coordinators."""


class WhyFormat(enum.StrEnum):
    TABLE = "table"
    JSON = "json"


@app.command()
def why(
    partition: str = argument("TOPIC-PARTITION", "The partition, for example orders-0."),
    cluster: ClusterName = DEFAULT_CLUSTER,
    since: str | None = option("--since TIME", "Only changes of the last TIME, such as 10m or 2h."),
    output_format: WhyFormat = option("-o, --output", "Output format.", WhyFormat.TABLE),
) -> None:
    """Explain how a partition got its leader and ISR.

    It prints each change of leader, ISR, epoch and high watermark, with its cause. The changes come
    from the stored events, so the cluster does not have to run. If it runs, a transaction that
    holds back consumers with read_committed is shown, too.

    \b
    kcluster why orders-0 --since 10m
    """
    from kcluster.observe.causes import empty_history, explain
    from kcluster.processes.journal import read_events
    from kcluster.supervisor_client.find import holder, recorded_cluster

    tp = parse_partition(partition, "kcluster why orders-0")
    since_ms = 0
    if since is not None:
        since_ms = time.time_ns() // 1_000_000 - milliseconds(since)
    directory, _ = recorded_cluster(cluster)
    events = list(read_events(directory / "logs"))
    history = explain(events, tp, clock)
    if history is None:
        if not _is_on_disk(directory, tp):
            from kcluster.cli.records import near

            similar = near(tp.topic, {event.topic for event in events if event.topic})
            raise UsageError(
                f"there is no partition {tp}",
                f"similar topics: {', '.join(similar)}" if similar else "it never had any events",
                f"kcluster topic ls -c {cluster}",
                EXIT_UNKNOWN,
            )
        history = empty_history(events, tp, clock)
    _print(history, since_ms, output_format)
    last = history.changes[-1] if history.changes else None
    is_led = last is None or (
        last.kind != "deleted" and (last.leader != NO_LEADER or last.leader_epoch < 0)
    )
    if output_format is WhyFormat.TABLE and is_led and holder(directory) is not None:
        _explain_open_transaction(tp, cluster)


def _explain_open_transaction(tp: TopicPartition, cluster: str) -> None:
    """Say for which transaction consumers with read_committed wait, if there is one."""
    from kcluster.cli.transaction import explain
    from kcluster.client.admin import Admin

    try:
        with Admin(cluster=cluster, timeout_ms=OPEN_TRANSACTION_MS) as admin:
            transactions = admin.open_transactions([tp])
            if transactions:
                output.data(explain(tp, transactions, admin.offsets([tp])[tp].offset))
    except KclusterError as error:
        output.note(f"its open transactions are unknown: {error}")


def _is_on_disk(directory: Path, tp: TopicPartition) -> bool:
    """Whether a broker has files of the partition. Its events may have been deleted already."""
    return any(directory.glob(f"broker-*/{tp}"))


def _print(history: History, since_ms: int, output_format: WhyFormat) -> None:
    changes = [change for change in history.changes if change.at_ms >= since_ms]
    if output_format is WhyFormat.JSON:
        fields = {name: getattr(history, name) for name in history.__struct_fields__}
        output.json({"schema": 1, **fields, "changes": changes})
        return
    tp = TopicPartition(history.topic, history.partition)
    if history.changes:
        output.data(f"{tp}: {_state(history.changes[-1])}")
    for end in history.earlier_ends:
        if end.at_ms >= since_ms:
            output.data(f"{clock(end.at_ms)}  {end}")
    if not history.is_whole:
        output.data(
            f"the stored events of partitions begin at {clock(history.journal_begins_ms)};"
            " earlier changes are not known"
        )
    for change in changes:
        output.data(f"{clock(change.at_ms)}  {change}")
    if not changes:
        output.note("no changes in that time" if since_ms else "no changes are stored")


def _state(change: Change) -> str:
    if change.kind == "deleted":
        return "deleted"
    parts = ["no leader" if change.leader == NO_LEADER else f"leader is broker {change.leader}"]
    if change.leader_epoch >= 0:
        parts.append(f"epoch {change.leader_epoch}")
    elif change.leader == NO_LEADER:
        parts = ["the stored events do not name its leader"]
    if change.isr:
        parts.append(f"ISR {isr_text(change.isr)}")
    return ", ".join(parts)
