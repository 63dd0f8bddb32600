"""`kcluster reassign`: move replicas to other brokers, show the progress of that, or cancel it."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import typer

from kcluster.cli import output
from kcluster.cli.numbers import size
from kcluster.cli.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    DryRun,
    Format,
    OutputFormat,
    Throttle,
    broker_ids,
    milliseconds,
)
from kcluster.cli.parameters import argument, flag, option
from kcluster.errors import (
    InvalidInput,
    NotFound,
    TimedOut,
    UsageError,
)
from kcluster.model import TopicPartition, counted

if TYPE_CHECKING:
    from collections.abc import Iterator

    from kcluster.core.metadata.image import ClusterImage
    from kcluster.reassignment.carry_out import Progress, Reassigner, Refusal
    from kcluster.reassignment.plan import Move

app = typer.Typer()

POLL_S = 0.1
MOVES_SHOWN = 20
"""Number of moves that are printed without `-o wide`."""
BAR_CHARS = 24
"""Width of the progress bar."""

REMOVES_THROTTLE = "kcluster reassign --wait, or --throttle none"


@app.command()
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

    Clients can continue meanwhile.

    \b
    kcluster reassign orders --to 1,2,3 --wait
    kcluster reassign --balance --dry-run      # after add-broker
    kcluster reassign --from-broker 2 --throttle 10M
    kcluster reassign --status
    """
    modes = [bool(to or from_broker), balance, file is not None, cancel, status]
    is_plan = any(modes[:3]) or replicas is not None
    if sum(modes) > 1:
        raise InvalidInput(
            "these options of reassign cannot be used together",
            "use only one of --to/--from-broker, --balance, -f, --cancel and --status",
            "kcluster reassign --help",
        )
    if not (is_plan or cancel or status or wait) and throttle is None:
        raise InvalidInput(
            "reassign needs to know where the replicas shall go",
            "none of --to, --from-broker, --replicas, --balance and -f is given",
            "kcluster reassign --balance --dry-run",
        )
    rate = throttle_rate(throttle)
    with working(cluster) as work:
        plan: list[Move] = []
        if is_plan:
            image = work.image()
            bytes_of = sizes(work)
            plan = _plan(image, bytes_of, names or [], to, from_broker, replicas, file, cluster)
            carry_out(work, plan, bytes_of, rate, output_format, is_dry=dry_run)
            if dry_run:
                return
        elif cancel:
            _cancel(work, names or [], output_format, cluster)
        elif rate is not None:
            _throttle(work, rate)
        if wait:
            follow(work, plan, milliseconds(timeout), cluster)
        elif status:
            _status(work, output_format)
        elif throttle is not None and work.is_throttled():
            output.note(f"the throttle stays set until you run {REMOVES_THROTTLE}")


@contextmanager
def working(cluster: str) -> Iterator[Reassigner]:
    from kcluster.reassignment.carry_out import Reassigner
    from kcluster.supervisor_client.control import BusClient
    from kcluster.supervisor_client.find import connect

    with connect(cluster) as control, BusClient() as servers:
        yield Reassigner(control, servers, cluster)


# --- the plan -----------------------------------------------------------------------------


def _plan(
    image: ClusterImage,
    bytes_of: dict[TopicPartition, int],
    texts: list[str],
    to: list[str] | None,
    away: list[str] | None,
    replicas: int | None,
    file: Path | None,
    cluster: str,
) -> list[Move]:
    from kcluster.reassignment import plan as r

    current = r.assignments(image)
    partitions = _partitions(image, texts, cluster)
    if file is not None:
        target = _read(file)
        for tp in target:
            if tp not in current:
                raise _unknown(str(tp), image, cluster)
        return r.moves(current, {tp: target[tp] for tp in partitions if tp in target})
    running = [broker.id for broker in image.alive() if not broker.is_shutting_down]
    if to or away or replicas is not None:
        targets = _checked_brokers(image, broker_ids(to), cluster) if to else running
        leaving = _checked_brokers(image, broker_ids(away), cluster) if away else []
        if away:
            partitions = [tp for tp in partitions if set(leaving) & set(current[tp])]
        targets = [id for id in targets if id not in leaving]
        return r.moves(current, r.to_brokers(current, partitions, targets, replicas))
    balanced = r.balance({tp: current[tp] for tp in partitions}, running, bytes_of)
    return r.moves(current, balanced)


def _read(file: Path) -> dict[TopicPartition, list[int]]:
    import sys

    from kcluster.reassignment.plan import from_json

    if str(file) == "-":
        return from_json(sys.stdin.buffer.read(), "standard input")
    try:
        return from_json(file.read_bytes(), str(file))
    except OSError as error:
        raise InvalidInput(
            f"cannot read {file}", error.strerror or "", "kcluster reassign --help"
        ) from None


def _partitions(image: ClusterImage, texts: list[str], cluster: str) -> list[TopicPartition]:
    """The partitions that the arguments name; all partitions without arguments."""
    if not texts:
        texts = sorted(image.topics)
    found: dict[TopicPartition, None] = {}
    for text in texts:
        name, _, index = text.rpartition("-")
        if text in image.topics:
            all = sorted(image.topics[text].partitions)
            found |= {TopicPartition(text, each): None for each in all}
        elif (
            name in image.topics
            and index.isdecimal()
            and int(index) in image.topics[name].partitions
        ):
            found[TopicPartition(name, int(index))] = None
        else:
            raise _unknown(text, image, cluster)
    return list(found)


def _unknown(text: str, image: ClusterImage, cluster: str) -> UsageError:
    names = ", ".join(sorted(image.topics)[:10]) or "none"
    return NotFound(
        f"there is no topic or partition {text}",
        f"topics of cluster {cluster}: {names}",
        f"kcluster topic ls -c {cluster}",
    )


def _checked_brokers(image: ClusterImage, ids: list[int], cluster: str) -> list[int]:
    """The ids unchanged. Raises UsageError when the cluster has no such broker."""
    for id in ids:
        if id not in image.brokers:
            raise no_broker(id, image.brokers, cluster)
    return ids


def no_broker(id: int, known: Iterable[int], cluster: str) -> UsageError:
    return NotFound(
        f"no broker {id} in cluster {cluster}",
        f"its brokers are {', '.join(map(str, sorted(known)))}",
        f"kcluster status -c {cluster}",
    )


def carry_out(
    work: Reassigner,
    plan: list[Move],
    bytes_of: dict[TopicPartition, int],
    rate: int | None,
    output_format: Format,
    *,
    is_dry: bool,
) -> None:
    show(plan, bytes_of, rate, output_format, is_dry=is_dry)
    if is_dry or not plan:
        return
    if rate:
        work.throttle(plan, rate)
    refused = work.start(plan)
    if refused:
        raise _refused(refused, len(plan))


def _refused(refused: Sequence[Refusal], asked: int) -> UsageError:
    return UsageError(
        f"{len(refused)} of {counted(asked, 'partition')} refused",
        str(refused[0]),
        "kcluster reassign --status",
    )


def sizes(work: Reassigner) -> dict[TopicPartition, int]:
    """The size of each partition in bytes, which is that of its largest replica."""
    return {
        TopicPartition(each.topic, each.partition): max(
            (replica.size or 0 for replica in each.replicas), default=0
        )
        for each in work.snapshot().partitions
    }


def show(
    plan: Sequence[Move],
    bytes_of: dict[TopicPartition, int],
    rate: int | None,
    output_format: Format,
    *,
    is_dry: bool,
) -> None:
    copied = sum(bytes_of.get(move.tp, 0) * len(move.adding) for move in plan)
    if output_format is Format.JSON:
        output.json(
            {
                "schema": 1,
                "version": 1,
                "partitions": [
                    {"topic": m.topic, "partition": m.partition, "replicas": m.target,
                     "before": m.before, "bytes": bytes_of.get(m.tp, 0) * len(m.adding)}
                    for m in plan
                ],
                "throttle": rate or None,
                "dry_run": is_dry,
            }
        )  # fmt: skip
        return
    if not plan:
        output.note("no replica has to be moved")
        return
    shown = plan if output_format is Format.WIDE else plan[:MOVES_SHOWN]
    rows = [
        [str(m.tp), m.before, m.target, output.size(bytes_of.get(m.tp, 0) * len(m.adding))]
        for m in shown
    ]
    output.table(["PARTITION", "REPLICAS", "NEW REPLICAS", "TO COPY"], rows, numbers=["TO COPY"])
    if len(shown) < len(plan):
        output.note(f"and {counted(len(plan) - len(shown), 'more partition')}, which -o wide shows")
    replicas = sum(len(move.adding) for move in plan)
    at = f", at most {output.size(rate)}/s to and from each broker" if rate else ""
    output.note(
        f"{counted(len(plan), 'partition')}, {counted(replicas, 'replica')} to copy:"
        f" {output.size(copied)}{at}" + ("; nothing was changed (--dry-run)" if is_dry else "")
    )


def throttle_rate(text: str | None) -> int | None:
    """The value of --throttle in bytes per second; 0 for "none", which removes the throttle."""
    if text is None:
        return None
    if text == "none":
        return 0
    return size(text, "--throttle", "kcluster reassign --balance --throttle 10M")


# --- ongoing reassignments ----------------------------------------------------------------


def _throttle(work: Reassigner, rate: int) -> None:
    """Set or remove the throttle of the ongoing reassignments."""
    from kcluster.reassignment.plan import Move

    if not rate:
        was_set = work.unthrottle()
        output.tick("the throttle is removed" if was_set else "no throttle was set")
        return
    ongoing = [
        Move(each.topic, each.partition, [id for id in each.replicas if id not in each.adding],
             [id for id in each.replicas if id not in each.removing])
        for each in work.progress()
    ]  # fmt: skip
    if not ongoing:
        raise UsageError(
            "there is nothing to throttle", "no partition is being reassigned",
            "kcluster reassign --balance --throttle 10M",
        )  # fmt: skip
    work.throttle(ongoing, rate)
    output.tick(f"copying is limited to {output.size(rate)}/s to and from each broker")


def _cancel(work: Reassigner, texts: list[str], output_format: Format, cluster: str) -> None:
    image = work.image()
    partitions = set(_partitions(image, texts, cluster))
    ongoing = [
        TopicPartition(each.topic, each.partition)
        for each in work.progress()
        if TopicPartition(each.topic, each.partition) in partitions
    ]
    # A reassignment may have become complete since it was listed, which is no error.
    refused = [r for r in work.cancel(ongoing) if r.error != "NO_REASSIGNMENT_IN_PROGRESS"]
    if not work.progress():
        work.unthrottle()
    if output_format is Format.JSON:
        output.json({"schema": 1, "cancelled": [str(tp) for tp in ongoing], "refused": refused})
    elif ongoing:
        output.tick(f"{len(ongoing) - len(refused)} reassignments are cancelled")
    else:
        output.note("no partition is being reassigned")
    if refused:
        raise _refused(refused, len(ongoing))


def _status(work: Reassigner, output_format: Format) -> None:
    ongoing = work.progress()
    is_throttled = work.is_throttled()
    if output_format is Format.JSON:
        output.json({"schema": 1, "throttled": is_throttled, "partitions": ongoing})
        return
    if not ongoing:
        output.note("no partition is being reassigned")
        if is_throttled:
            output.note(f"a throttle is still set; to remove it: {REMOVES_THROTTLE}")
        return
    rows = [
        [f"{each.topic}-{each.partition}", each.replicas, each.adding, each.removing,
         f"{output.size(each.copied)} of {output.size(each.size)}", f"{_percent(each)} %"]
        for each in ongoing
    ]  # fmt: skip
    columns = ["PARTITION", "REPLICAS", "ADDS", "REMOVES", "COPIED", "DONE"]
    output.table(columns, rows, numbers=["COPIED", "DONE"])


def _percent(each: Progress) -> int:
    return 100 * each.copied // each.size if each.size else 0


def follow(
    work: Reassigner,
    plan: Sequence[Move],
    timeout_ms: int,
    cluster: str,
    *,
    is_over: Callable[[list[Progress]], bool] = lambda ongoing: not ongoing,
) -> None:
    """Wait until the reassignments are complete, and show their progress on a terminal.

    Then remove the throttle, and elect the preferred leaders of the partitions in `plan`. `is_over`
    gets the ongoing reassignments, and decides whether the wait is over. Raises UsageError when it
    takes longer than `timeout_ms`.
    """
    begun = time.monotonic()
    bar = _Bar()
    while True:
        ongoing = work.progress()
        if is_over(ongoing):
            break
        bar.draw(ongoing, time.monotonic() - begun)
        if time.monotonic() - begun > timeout_ms / 1000:
            bar.end()
            why = "the brokers have not applied the last changes yet"
            for first in ongoing[:1]:
                brokers = ", ".join(map(str, first.adding or first.replicas))
                why = f"{first.topic}-{first.partition} waits until these are in sync: {brokers}"
            took = output.duration(timeout_ms)
            raise TimedOut(
                f"{counted(len(ongoing), 'partition')} not yet reassigned after {took}", why,
                f"kcluster reassign --wait -c {cluster}, or --cancel",
            )  # fmt: skip
        time.sleep(POLL_S)
    bar.end()
    work.unthrottle()
    work.elect_preferred([move.tp for move in plan])
    elapsed_ms = (time.monotonic() - begun) * 1000
    output.tick(f"all reassignments are complete after {output.duration(elapsed_ms)}")


class _Bar:
    """A progress bar on a terminal. Partitions that are complete still count with their size."""

    def __init__(self) -> None:
        self._sizes: dict[tuple[str, int], int] = {}
        self._was_drawn = False

    def draw(self, ongoing: list[Progress], elapsed_s: float) -> None:
        import sys

        if not sys.stderr.isatty():
            return
        self._was_drawn = True
        copied = {(each.topic, each.partition): each.copied for each in ongoing}
        for each in ongoing:
            self._sizes[each.topic, each.partition] = each.size
        whole = sum(self._sizes.values())
        done = sum(copied.get(key, size) for key, size in self._sizes.items())
        part = done / whole if whole else 0.0
        filled = round(BAR_CHARS * part)
        speed = output.size(int(done / elapsed_s)) if elapsed_s > 1 else "-"
        output.live(
            f"{'█' * filled}{'░' * (BAR_CHARS - filled)} {part:4.0%}  {output.size(done)} of"
            f" {output.size(whole)}  partitions left: {len(ongoing)}  {speed}/s"
        )

    def end(self) -> None:
        if self._was_drawn:
            output.live("")
