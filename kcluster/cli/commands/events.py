"""`kcluster events`: print the events of a cluster, past ones and new ones."""

from __future__ import annotations

import enum
import sys
from collections import deque
from collections.abc import Iterator
from itertools import chain
from pathlib import Path
from typing import NamedTuple

import typer

from kcluster.basics.clock import format_time_of_day
from kcluster.basics.command_hints import runnable
from kcluster.cli.framework import output
from kcluster.cli.framework.options import (
    DEFAULT_CLUSTER,
    ClusterName,
    parse_process_ids,
    parse_since_ms,
)
from kcluster.cli.framework.parameters import argument, flag, option
from kcluster.cli.framework.signal_handlers import interrupt_on_termination
from kcluster.cli.framework.traits import traits
from kcluster.core.traces import Warned
from kcluster.errors import InvalidInput, NotRunning
from kcluster.observe.event_traces import trace_of
from kcluster.observe.files.partition_names import is_topic_name
from kcluster.observe.local_time import format_local_time
from kcluster.wire.bus.events import (
    LASTING_TYPES,
    TYPES,
    ClusterEvent,
    first_event_after_gap,
    to_journal_line,
)

app = typer.Typer()

POLL_MS = 1_000
"""How long one request to the supervisor waits for new events."""


class EventFormat(enum.StrEnum):
    TABLE = "table"
    JSONL = "jsonl"


class EventFilter(NamedTuple):
    """The conditions that an event must meet to be printed."""

    types: frozenset[str]
    """The event types to print; empty for all."""
    name: str
    """The topic whose events are printed, or a partition such as orders-2; empty for all."""
    is_topic: bool | None
    """Whether `name` is a topic and not a partition. None if neither has existed yet, so that the
    events of the topic and of the partition are printed."""
    brokers: frozenset[int]
    """The ids of the processes whose events are printed; empty for all."""
    since_ms: int
    """The earliest wall time of an event that is printed, in ms since 1970."""

    def matches(self, event: ClusterEvent) -> bool:
        return (
            (not self.types or event.type in self.types)
            and (not self.name or self._is_about_name(event))
            and (not self.brokers or event.broker in self.brokers or event.process in self.brokers)
            and event.at_ms >= self.since_ms
        )

    def _is_about_name(self, event: ClusterEvent) -> bool:
        topic, partition = _topic_and_partition(event)
        if topic == self.name:
            return self.is_topic is not False
        is_partition = partition >= 0 and f"{topic}-{partition}" == self.name
        return is_partition and not self.is_topic


def _topic_and_partition(event: ClusterEvent) -> tuple[str, int]:
    """Return what an event is about. A warning has that in fields of its own."""
    trace = trace_of(event) if event.type == "warning" else None
    if isinstance(trace, Warned):
        return trace.of_topic, trace.of_partition
    return event.topic, event.partition


@app.command()
@traits(only_reads=True)
@interrupt_on_termination()
def events(
    what: str | None = argument(
        "[TOPIC[-PARTITION]]", "Only events of this topic or partition.", default=None
    ),
    cluster: ClusterName = DEFAULT_CLUSTER,
    follow: bool = flag("-f, --follow", "Keep running, and print new events."),
    lines: int = option("-n, --lines N", "How many of the newest events to print.", 50, min=0),
    types: str | None = option(
        "--type TYPE,...", f"Only events of these types: {', '.join(TYPES)}."
    ),
    broker: list[str] | None = option(
        "--broker ID|coordinator|controller",
        "Only events that this process reported, or that are about it.",
    ),
    since: str | None = option("--since TIME", "Only events of the last TIME, such as 10m or 2h."),
    report: bool = flag(
        "--report",
        "Print the text for a failed test: the state, and the events since the last reset.",
    ),
    output_format: EventFormat = option("-o, --output", "Output format.", EventFormat.TABLE),
) -> None:
    """Show what happened in a cluster.

    Events are process starts and exits, leader elections, ISR changes, new segments and more.

    A name such as orders-2 stands for partition 2 of orders, unless a topic has that name.

    A cluster keeps its newest 8 to 16 MiB of events, and also the newest 1 to 2 MiB of the types
    process, broker and chaos. The command says when older events are gone.

    \b
    kcluster events -f --type election,isr     # watch the brokers react to a failure
    """
    from kcluster.supervisor_client.cluster_file import lock_holder_pid
    from kcluster.supervisor_client.find import recorded_cluster

    if report:
        if what or follow or types or broker or since or output_format is not EventFormat.TABLE:
            why = "the report is a text about the whole cluster"
            raise InvalidInput("--report takes no other options", why, "kcluster events --report")
        _print_failed_test_report(cluster)
        return
    directory, cluster_file = recorded_cluster(cluster)
    if follow and lock_holder_pid(directory) is None:
        why = "there are no new events to wait for"
        raise NotRunning(f"cluster {cluster} is not running", why, f"kcluster events -c {cluster}")
    processes = parse_process_ids(broker, [node.id for node in cluster_file.brokers])
    event_filter = _parse_filter(directory, what or "", types, processes, since)
    if event_filter.name and event_filter.is_topic is None:
        command = runnable("kcluster topic ls")
        output.note(f"no topic or partition {event_filter.name} is known yet; see {command}")
    last = -1
    newest: deque[ClusterEvent] = deque(maxlen=min(lines, sys.maxsize))
    for event in _read_journal(directory):
        last = event.seq
        if event_filter.matches(event):
            newest.append(event)
    if lines:
        since_ms = newest[0].at_ms if len(newest) == lines else event_filter.since_ms
        _warn_of_lost_events(directory, event_filter, since_ms)
    upcoming = filter(event_filter.matches, _follow_events(cluster, last) if follow else ())
    for event in chain(newest, upcoming):
        if output_format is EventFormat.JSONL:
            output.print_document(to_journal_line(event, cluster_file.first_id).decode().rstrip())
        else:
            output.print_line(_format_event(event))


def _print_failed_test_report(name: str) -> None:
    """Print the report for a failed test. The log files of an ephemeral cluster are copied, because
    they are deleted when it stops."""
    import tempfile

    from kcluster.cluster import Cluster
    from kcluster.cluster.failure_report import report_lines
    from kcluster.cluster.project.start_options import ClusterOrigin
    from kcluster.supervisor_client.find import running_cluster

    is_ephemeral = running_cluster(name).is_ephemeral
    copies = Path(tempfile.mkdtemp(prefix="kcluster-logs-")) if is_ephemeral else None
    with Cluster.attach(name) as cluster:
        for line in report_lines(cluster, ClusterOrigin.load(cluster.directory).since_ns, copies):
            output.print_line(line)


def _parse_filter(
    directory: Path, name: str, types: str | None, brokers: list[int], since: str | None
) -> EventFilter:
    event_types = frozenset(
        word.strip().lower() for word in (types or "").split(",") if word.strip()
    )
    if unknown := sorted(event_types - TYPES.keys()):
        why = f"types are {', '.join(TYPES)}"
        raise InvalidInput(f"there is no event type {unknown[0]!r}", why, "--type isr")
    is_topic = is_topic_name(name, directory, _read_journal(directory)) if name else None
    return EventFilter(event_types, name, is_topic, frozenset(brokers), parse_since_ms(since))


def _read_journal(directory: Path) -> Iterator[ClusterEvent]:
    from kcluster.processes.datadir.journal import read_events

    return read_events(directory / "logs")


def _warn_of_lost_events(directory: Path, event_filter: EventFilter, since_ms: int) -> None:
    """Print a note if the journal has lost events that may belong to the output.

    The output goes back to the wall time `since_ms`.
    """
    complete = first_event_after_gap(_read_journal(directory))
    if complete is None:
        return
    oldest = next(_read_journal(directory), complete)
    wants_only_lasting_types = event_filter.types and event_filter.types <= LASTING_TYPES
    first = oldest if wants_only_lasting_types else complete
    if first.seq > 1 and since_ms < first.at_ms:
        text = f"the journal is full: events before {format_local_time(first.at_ms)} are gone"
        if oldest.seq < first.seq:
            text += f", except for those of the types {', '.join(sorted(LASTING_TYPES))}"
        output.note(text)


def _follow_events(cluster: str, last_seq: int) -> Iterator[ClusterEvent]:
    """Yield the events after the sequence number `last_seq`, as they happen."""
    from kcluster.supervisor_client.find import connect

    with connect(cluster) as control:
        yield from chain.from_iterable(control.follow_events(last_seq, POLL_MS))


def _format_event(event: ClusterEvent) -> str:
    by = ""
    if event.process >= 0 and event.topic:
        by = f"   [broker {event.process}]"
    at = format_time_of_day(event.at_ms)
    return f"{at}  {event.type.upper():<10} {event.subject:<16} {event.text}{by}"
