"""`kcluster load`: write and read records, then check every replica for lost ones."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

import typer

from kcluster.basics.wording import duration_text
from kcluster.cli.framework import connection_options, output
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    Acks,
    AcksOption,
    Bootstrap,
    ClusterName,
    parse_duration_ms,
)
from kcluster.cli.framework.parameters import flag, option, value_source
from kcluster.cli.framework.signal_handlers import catch_interrupts
from kcluster.cli.reports.typed_command import typed_command
from kcluster.cli.reports.verdict import VerdictFormat, VerdictOutput, exit_code, print_verdict
from kcluster.errors import InvalidInput
from kcluster.tools.chaos.load.plan import PRODUCERS, RATE, READERS, LoadPlan, LoadTask, TopicChosen

if TYPE_CHECKING:
    from kcluster.tools.chaos.load.run import Progress
    from kcluster.tools.chaos.reports.report import LoadFigures

app = typer.Typer()

PLAIN_TICKS = 20
"""Without a terminal, one line is printed for this many progress updates of the load. The result is
a line every 5 seconds."""
JSON_TICKS = 2
"""One JSON line is printed for this many progress updates of the load. The result is a line every
half second."""


@app.command()
def load(
    context: typer.Context,
    topic: str = option(
        "-t, --topic NAME",
        "Topic to write to; created if it does not exist. If the default has records of another"
        " program, the load uses kcluster-load.",
        "load",
    ),
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: Bootstrap = None,
    acks: AcksOption = Acks.ALL,
    idempotent: bool = option(
        "--idempotent/--no-idempotent",
        "Whether producers are idempotent; only with --acks all.",
        default=True,
    ),
    transactions: bool = flag(
        "--transactions", "Write in transactions, abort some of them, and read with read_committed."
    ),
    rate: float = option(
        "--rate RATE",
        "Records per second: 500, 10k; 0 for no limit.",
        1000,
        min=RATE.low,
        max=RATE.high,
    ),
    duration: str = option("--duration TIME", "How long to write: 10s, 5m; 0 until Ctrl-C.", "10s"),
    size: int = option("--size BYTES", "Size of each value: 100, 1k.", 100, min=1, max=900_000),
    producers: int = option(
        "--producers N", "Number of producers.", 1, min=PRODUCERS.low, max=PRODUCERS.high
    ),
    readers: int | None = option(
        "--readers N",
        "Number of consumers: 1, or 2 with --group or --share.",
        min=READERS.low,
        max=READERS.high,
    ),
    group: str | None = option("-g, --group GROUP", "Consumer group that the readers join."),
    share: bool = flag(
        "--share", "Read as a queue, in a new share group: accept most records, and release some."
    ),
    partitions: int = option(
        "-p, --partitions N", "Partitions of a new topic.", 6, min=1, max=1000
    ),
    replication_factor: int | None = option(
        "-r N",
        "Replicas of each partition of a new topic; by default 3, or one per broker if"
        " there are fewer.",
        min=1,
    ),
    retention_bytes: int | None = option(
        "--retention-bytes BYTES",
        "Size limit of each partition of a new topic: 4MiB. It gets small segments, and old ones"
        " are deleted while the load runs.",
        min=1,
    ),
    settle: str = option(
        "--settle TIME", "How long to wait at the end until all replicas are in sync.", "60s"
    ),
    progress: bool = flag("--progress", "With -o json: print a line of figures twice a second."),
    output_format: VerdictOutput = VerdictFormat.TABLE,
) -> int:
    """Write and read records, and report lost ones.

    You can kill brokers while it runs. At the end it reads every replica. The exit code is 11 if an
    acknowledged record is missing, also where --acks 1 allows that, or if records are duplicated or
    out of order although Kafka's guarantees exclude that. With --transactions, it is also 11 if a
    transaction is committed only in part, or if a record of an aborted one can be read. With
    --share, it is also 11 if a record is delivered after its acknowledged acceptance or too often,
    or is archived too early.

    To save CPU time, an idempotent producer with --acks all sends its records in rounds. With a
    higher --rate, rounds are shorter, and more faults hit a request in flight.

    --transactions also fences some producers. The report counts the records that fail on purpose
    as ABORTED_ON_PURPOSE and PRODUCER_FENCED, and has no time without service. With --bootstrap,
    the number of faults is not known.

    Each open TUI of the cluster shows the figures of the load. `kcluster chaos report` shows the
    result again, also as a page with a timeline.

    \b
    kcluster load --duration 30s --rate 5000 -g readers
    kcluster load --transactions --producers 3
    kcluster load --share --readers 4 --partitions 2
    """
    from kcluster.cli.reports import wait_reasons
    from kcluster.tools.chaos.load.run import run_load
    from kcluster.tools.chaos.reports.run_report import RunReport

    is_json = output_format is VerdictFormat.JSON
    output.be_quiet_if(is_json)
    duration_ms = parse_duration_ms(duration)
    reads_in_group = share or group is not None
    default_readers = 2 if reads_in_group else 1
    plan = LoadPlan(
        topic=topic,
        partitions=partitions,
        replication_factor=replication_factor,
        acks=acks.wire_value,
        rate=rate or None,
        duration_s=duration_ms / 1000 if duration_ms else None,
        size=size,
        producers=producers,
        readers=default_readers if readers is None else readers,
        group=group,
        is_idempotent=idempotent,
        has_transactions=transactions,
        settle_s=parse_duration_ms(settle) / 1000,
        has_share_group=share,
        retention_bytes=retention_bytes,
    )
    if transactions and (acks is not Acks.ALL or not idempotent):
        what = "--transactions needs --acks all and --idempotent"
        why = "otherwise a committed transaction could lack records, or have them twice"
        raise InvalidInput(what, why, "kcluster load --transactions")
    if share and group is not None:
        what = "--share and --group cannot be used together"
        why = "the load makes a share group of its own, because it has to know all members"
        raise InvalidInput(what, why, "kcluster load --share")
    if (share or group is not None) and not plan.readers:
        name = "--share" if share else "--group"
        raise InvalidInput(f"{name} needs readers", "--readers is 0", "--readers 2")
    brokers = connection_options.broker_target(cluster, bootstrap)
    is_chosen = value_source(context, "topic") != "DEFAULT"
    command = typed_command(context)
    task = LoadTask(plan, command, cluster, bootstrap, brokers, is_topic_chosen=is_chosen)
    printer = _ProgressPrinter(as_json=progress and is_json, has_transactions=transactions)
    with wait_reasons.explain_waits(cluster if bootstrap is None else None):
        report = RunReport.from_load(run_load(task, printer.print, catch_interrupts))
    print_verdict(report, output_format)
    return exit_code(report)


class _ProgressPrinter:
    def __init__(self, *, as_json: bool, has_transactions: bool) -> None:
        self._as_json = as_json
        self._has_transactions = has_transactions
        self._is_live = sys.stderr.isatty()
        self._ticks = 0
        self._recent = 0
        """The number of records acknowledged since the last line, which was printed at
        `_printed_s`."""
        self._printed_s = 0.0

    def print(self, progress: Progress) -> None:
        from kcluster.tools.chaos.load.run import WritingEnded

        if isinstance(progress, str):
            output.note(progress)
        elif isinstance(progress, TopicChosen):
            if progress.note:
                output.note(progress.note)
        elif isinstance(progress, WritingEnded):
            output.erase_progress()
            output.note(self._format_progress(progress.figures, progress.figures.acknowledged, 0.0))
        else:
            self._on_tick(progress)

    def _on_tick(self, figures: LoadFigures) -> None:
        self._ticks += 1
        self._recent += figures.recent
        if self._as_json and not self._ticks % JSON_TICKS:
            output.print_json(figures)
        if self._is_live or not self._ticks % PLAIN_TICKS:
            line = self._format_progress(figures, self._recent, self._printed_s)
            output.show_progress(line)
            self._recent = 0
            self._printed_s = figures.seconds

    def _format_progress(self, figures: LoadFigures, records: int, since_s: float) -> str:
        """Return a progress line.

        The rate in the line is `records` divided by the time since `since_s`.
        """

        def format_ms(value: float | None) -> str:
            return "-" if value is None else duration_text(value)

        parts = [
            f"{figures.seconds:.0f} s",
            f"{records / max(figures.seconds - since_s, 0.001):,.0f}/s",
            f"p50 {format_ms(figures.p50_ms)}",
            f"p99 {format_ms(figures.p99_ms)}",
            f"acknowledged {figures.acknowledged:,}",
            f"in flight {figures.under_way:,}",
            f"{'not committed' if self._has_transactions else 'unknown'} {figures.unknown:,}",
            f"gap {format_ms(figures.longest_partition_gap_ms)}",
        ]
        if figures.failed:
            parts.append(f"failed {figures.failed:,}")
        return "  ".join(parts)
