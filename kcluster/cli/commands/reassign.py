"""`kcluster reassign`: move replicas to other brokers, and show or cancel these moves."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import typer

from kcluster.basics import user_files
from kcluster.basics.command_hints import runnable
from kcluster.basics.partitions import TopicPartition
from kcluster.basics.quantities import parse_size
from kcluster.basics.wording import duration_text, pluralize
from kcluster.cli.framework import output
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    DryRun,
    Format,
    OutputFormat,
    Throttle,
    parse_broker_ids,
    parse_duration_ms,
)
from kcluster.cli.framework.parameters import argument, flag, option
from kcluster.cli.framework.printer import display
from kcluster.cli.framework.traits import traits
from kcluster.errors import InvalidInput

if TYPE_CHECKING:
    from kcluster.cluster.operations.reassigner import (
        MovesCancelled,
        MovesInProgress,
        MovesPlanned,
        Reassigner,
        ReassignmentProgress,
        Step,
    )

app = typer.Typer()

MOVES_SHOWN = 20
"""Number of moves that are printed without `-o wide`."""
BAR_CHARS = 24
"""Width of the progress bar."""

REMOVES_THROTTLE = "kcluster reassign --wait, or --throttle none"


@app.command()
@traits(
    needs_one_of=("to", "from_broker", "replicas", "balance", "file", "cancel", "status"),
    example="--balance --dry-run",
)
def reassign(
    names: list[str] | None = argument(
        "[TOPIC[-P]]...", "Topics or partitions; all if none.", default=None
    ),
    cluster: ClusterName = DEFAULT_CLUSTER,
    to: list[str] | None = option("--to ID", "Move all replicas to these brokers, such as 1,2,3."),
    from_broker: list[str] | None = option(
        "--from-broker ID", "Move replicas away from these brokers."
    ),
    replicas: int | None = option("-r, --replicas N", "Set the replication factor.", min=1),
    balance: bool = flag("--balance", "Distribute replicas and leaders evenly over the brokers."),
    file: Path | None = option(
        "-f, --file FILE",
        "Read the new replicas from a JSON file for Kafka's kafka-reassign-partitions; -"
        " for standard input.",
    ),
    throttle: Throttle = None,
    cancel: bool = flag(
        "--cancel", "Cancel ongoing reassignments and restore the previous replicas."
    ),
    status: bool = flag("--status", "Show ongoing reassignments and their progress."),
    dry_run: DryRun = False,
    wait: bool = flag(
        "--wait", "Wait until all reassignments are complete, then remove the throttle."
    ),
    timeout: str = option("--timeout TIME", "Longest time to wait with --wait.", "10m"),
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Move replicas of partitions to other brokers.

    Clients can continue meanwhile. Except with -f, the replicas of a partition go to different
    racks, and a warning names the partitions for which there are too few racks.

    \b
    kcluster reassign orders --to 1,2,3 --wait
    kcluster reassign --balance --dry-run      # after add-broker
    kcluster reassign --from-broker 2 --throttle 10M
    kcluster reassign --status
    """
    modes = [bool(to or from_broker), balance, file is not None, cancel, status]
    is_plan = any(modes[:3]) or replicas is not None
    if sum(modes) > 1:
        what = "these options of reassign cannot be used together"
        why = "use only one of --to/--from-broker, --balance, -f, --cancel and --status"
        raise InvalidInput(what, why, "kcluster reassign --help")
    if not (is_plan or cancel or status or wait) and throttle is None:
        what = "reassign needs a destination for the replicas"
        why = "none of --to, --from-broker, --replicas, --balance and -f is given"
        raise InvalidInput(what, why, "kcluster reassign --balance --dry-run")
    rate = parse_throttle_rate(throttle)
    timeout_ms = parse_duration_ms(timeout)
    brokers = parse_broker_ids(to), parse_broker_ids(from_broker)
    from kcluster.cluster.operations.reassign import (
        check_assignment,
        choose_moves,
        resolve_partition_names,
    )

    with open_reassigner(cluster, output_format) as reassigner:
        moves = []
        if is_plan:
            assignment = None if file is None else _read_assignment(file)
            if assignment and dry_run:  # Otherwise the controller refuses wrong replicas.
                check_assignment(assignment, reassigner.metadata_image(), cluster)
            moves = choose_moves(reassigner, names or [], *brokers, replicas, assignment=assignment)
            reassigner.start(moves, rate, is_dry_run=dry_run)
            if dry_run:
                return
        elif cancel:
            reassigner.cancel(
                resolve_partition_names(names or [], reassigner.metadata_image(), cluster)
            )
        elif rate:
            reassigner.throttle_ongoing(rate)
            output.success(f"copying is limited to {output.size(rate)}/s to and from each broker")
        elif rate is not None:
            was_set = reassigner.unthrottle()
            output.success("the throttle is removed" if was_set else "no throttle was set")
        if wait:
            reassigner.wait_and_finalize(moves, timeout_ms)
        elif status:
            ongoing = reassigner.progress()
            is_throttled = bool(reassigner.throttle_config_names())
            view = partial(_print_status, ongoing, is_throttled=is_throttled)
            display(output_format, view, throttled=is_throttled, partitions=ongoing)
        elif throttle is not None and reassigner.throttle_config_names():
            output.note(f"the throttle stays set until you run {runnable(REMOVES_THROTTLE)}")


@contextmanager
def open_reassigner(cluster: str, output_format: Format) -> Iterator[Reassigner]:
    """Connect to the cluster, and yield a `Reassigner` that prints the plan and the progress of its
    replica moves."""
    from kcluster.cluster.operations.reassigner import (
        MovesCancelled,
        MovesCompleted,
        MovesInProgress,
        MovesPlanned,
        RacksShared,
        Reassigner,
    )
    from kcluster.cluster.process_connections import ProcessConnections

    def print_step(step: Step) -> None:
        match step:
            case RacksShared(warning):
                output.warning(warning)
            case MovesPlanned():
                view = partial(_print_plan, step, is_wide=output_format is Format.WIDE)
                display(output_format, view, **_plan_json(step))
            case MovesInProgress():
                bar.draw(step)
            case MovesCompleted(elapsed_s):
                bar.close()
                took = duration_text(elapsed_s * 1000)
                output.success(f"all reassignments are complete after {took}")
            case MovesCancelled():
                view = partial(_print_cancelled_moves, step)
                names = list(map(str, step.partitions))
                display(output_format, view, cancelled=names, refused=step.refused)

    with ProcessConnections.for_cluster(cluster) as connections, closing(_CopyProgressBar()) as bar:
        yield Reassigner(connections, print_step)


def parse_throttle_rate(text: str | None) -> int | None:
    """Return the value of --throttle in bytes per second. "none", which removes the throttle, is
    0."""
    if text is None:
        return None
    if text == "none":
        return 0
    return parse_size(text, "--throttle", "kcluster reassign --balance --throttle 10M")


def _read_assignment(file: Path) -> dict[TopicPartition, list[int]]:
    from kcluster.cluster.operations.reassignment_plan import parse_reassignment_file

    if str(file) == "-":
        name = "standard input"
        content = user_files.read_stream(sys.stdin.buffer, name, user_files.REASSIGNMENT)
        return parse_reassignment_file(content, name)
    try:
        content = user_files.read_file(file, user_files.REASSIGNMENT)
        return parse_reassignment_file(content, str(file))
    except OSError as error:
        why = error.strerror or ""
        raise InvalidInput(f"cannot read {file}", why, "kcluster reassign --help") from None


def _plan_json(plan: MovesPlanned) -> dict[str, object]:
    partitions = [
        {**m.tp._asdict(), "replicas": m.target, "before": m.before, "bytes": m.copy_bytes}
        for m in plan.moves
    ]
    assignment = {"version": 1, "partitions": partitions}  # The option -f reads these fields.
    return {**assignment, "throttle": plan.bytes_per_s, "dry_run": plan.is_dry_run}


def _print_plan(plan: MovesPlanned, *, is_wide: bool) -> None:
    moves = plan.moves
    rate = plan.bytes_per_s
    if not moves:
        output.note("no replica has to be moved")
        return
    shown_moves = moves if is_wide else moves[:MOVES_SHOWN]
    rows = [[str(m.tp), m.before, m.target, output.size(m.copy_bytes)] for m in shown_moves]
    output.table(["PARTITION", "REPLICAS", "NEW REPLICAS", "TO COPY"], rows, numbers=["TO COPY"])
    if hidden := len(moves) - len(shown_moves):
        output.note(f"and {pluralize(hidden, 'more partition')}, which -o wide shows")
    replicas = pluralize(sum(len(move.adding) for move in moves), "replica")
    copied = output.size(sum(move.copy_bytes for move in moves))
    limit = f", at most {output.size(rate)}/s to and from each broker" if rate else ""
    dry = "; nothing was changed (--dry-run)" if plan.is_dry_run else ""
    output.note(f"{pluralize(len(moves), 'partition')}, {replicas} to copy: {copied}{limit}{dry}")


def _print_cancelled_moves(step: MovesCancelled) -> None:
    if step.partitions:
        output.success(f"{len(step.partitions) - len(step.refused)} reassignments are cancelled")
    else:
        output.note("no partition is being reassigned")


def _print_status(reassignments: Sequence[ReassignmentProgress], *, is_throttled: bool) -> None:
    if not reassignments:
        output.note("no partition is being reassigned")
        if is_throttled:
            output.note(f"a throttle is still set; to remove it: {runnable(REMOVES_THROTTLE)}")
        return
    rows = []
    for p in reassignments:
        copied = f"{output.size(p.copied)} of {output.size(p.size)}"
        percent = 100 * p.copied // p.size if p.size else 0
        rows.append([str(p.tp), p.replicas, p.adding, p.removing, copied, f"{percent} %"])
    columns = ["PARTITION", "REPLICAS", "ADDS", "REMOVES", "COPIED", "DONE"]
    output.table(columns, rows, numbers=["COPIED", "DONE"])


class _CopyProgressBar:
    """Shows on a terminal how many bytes of a reassignment have been copied. Partitions that are
    complete still count in the total."""

    def __init__(self) -> None:
        self._sizes: dict[TopicPartition, int] = {}
        self._is_drawn = False

    def draw(self, step: MovesInProgress) -> None:
        if not sys.stderr.isatty():
            return
        self._is_drawn = True
        self._sizes |= {progress.tp: progress.size for progress in step.ongoing}
        whole = sum(self._sizes.values())
        copied_bytes = whole - sum(progress.size - progress.copied for progress in step.ongoing)
        part = copied_bytes / whole if whole else 0.0
        filled = round(BAR_CHARS * part)
        speed = output.size(int(copied_bytes / step.elapsed_s)) if step.elapsed_s > 1 else "-"
        output.show_progress(
            f"{'█' * filled}{'░' * (BAR_CHARS - filled)} {part:4.0%}  {output.size(copied_bytes)}"
            f" of {output.size(whole)}  partitions left: {len(step.ongoing)}  {speed}/s"
        )

    def close(self) -> None:
        if self._is_drawn:
            output.erase_progress()
            self._is_drawn = False
