"""`kcluster clock ...`: move the clock of a cluster forward."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterable
from typing import TYPE_CHECKING

import typer

from kcluster.basics.wording import broker_names, format_duration, pluralize
from kcluster.cli.framework import output
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    Format,
    OutputFormat,
    parse_duration_ms,
)
from kcluster.cli.framework.parameters import argument, option
from kcluster.cli.framework.printer import Table, display
from kcluster.cli.framework.traits import traits
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.errors import TimedOut

if TYPE_CHECKING:
    from kcluster.wire.bus.events import ClusterEvent

app = typer.Typer(
    name="clock",
    help="""Move the clock of a cluster forward.

So you need not wait until records, offsets or transactions expire.
""",
    no_args_is_help=True,
)


@app.command()
@traits(deletes_records=True)
def advance(
    by: str = argument("TIME", "How far, such as 15m, 7d or 1w."),
    cluster: ClusterName = DEFAULT_CLUSTER,
    timeout: str = option("--timeout TIME", "Longest time to wait for what is due.", "30s"),
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Move the clock forward, and list what has expired as a result.

    Old segments are deleted, logs are compacted, offsets and groups expire, and transactions that
    are open for too long are aborted. Clients keep the real time, and stay connected. The clock
    never moves back; with 0s, only what is due now happens.

    \b
    kcluster clock advance 7d
    """
    from kcluster.supervisor_client.find import connect
    from kcluster.wire.bus import control as c

    by_ms = parse_duration_ms(by)
    timeout_ms = parse_duration_ms(timeout)
    with connect(cluster) as control:
        result = control.advance_clock(c.AdvanceClock(by_ms, timeout_ms))
    if not by.strip()[-1].isalpha() and by_ms:
        number = by.strip()
        output.note(f"moved by {number} second{'' if number == '1' else 's'}; for days: {number}d")
    now_ms = time.time_ns() // 1_000_000 + result.ahead_ms
    happened = _expiry_rows(result.events)
    rows = [{"what": what, "name": name, "result": text} for what, name, text in happened]
    table = Table(["WHAT", "NAME", "RESULT"], rows) if rows else None
    display(output_format, table, now_ms=now_ms, ahead_ms=result.ahead_ms, happened=rows)
    if result.unfinished:
        what = f"the clock was moved, but not all that is due has happened in {timeout}"
        why = f"{broker_names(result.unfinished)} did not finish"
        raise TimedOut(what, why, f"kcluster clock advance 0s --timeout 2m -c {cluster}")
    nothing = "" if happened else "; nothing was due"
    ahead = f"{format_duration(result.ahead_ms)} ahead of the real time"
    now = (output.format_time(now_ms) or "")[:-4]
    output.success(f"the clock shows {now}, {ahead if result.ahead_ms else 'not moved'}{nothing}")


def _expiry_rows(events: Iterable[ClusterEvent]) -> list[tuple[str, str, str]]:
    """Return a row for each effect of moving the clock: the kind (topic, group or transaction), the
    name, and what happened."""
    from kcluster.core import traces as t
    from kcluster.observe.event_traces import trace_of

    segments: Counter[str] = Counter()
    sizes: Counter[str] = Counter()
    compacted: dict[str, set[int]] = {}
    others = []
    for event in events:
        if event.topic in INTERNAL_TOPICS:
            continue
        match trace_of(event):
            case t.SegmentDeleted(topic, _, _, size, cause) if cause.startswith("retention"):
                # The other replicas delete the same segments, but give another cause than
                # retention.
                segments[topic] += 1
                sizes[topic] += size
            case t.LogCompacted(topic, partition):
                compacted.setdefault(topic, set()).add(partition)
            case t.OffsetsExpired(group, count):
                others.append(("group", group, f"{pluralize(count, 'offset')} expired"))
            case t.GroupDeleted(group):
                others.append(("group", group, "deleted, because it is empty"))
            case t.TransactionTimedOut(id, open_ms):
                age = format_duration(open_ms)
                others.append(("transaction", id, f"aborted, open for over {age}"))
    deleted = [
        ("topic", topic, f"{pluralize(count, 'segment')} deleted, {output.size(sizes[topic])}")
        for topic, count in sorted(segments.items())
    ]
    cleaned = [
        ("topic", topic, f"{pluralize(len(partitions), 'partition')} compacted")
        for topic, partitions in sorted(compacted.items())
    ]
    return [*deleted, *cleaned, *others]
