"""`kcluster why`: print the changes of partitions or of a group with their causes, from events."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import typer
from msgspec.structs import asdict, replace

from kcluster.basics.command_hints import command_with_name
from kcluster.basics.partitions import (
    NO_LEADER,
    SHARE_STATE_TOPIC,
    TopicPartition,
    parse_partition_name,
)
from kcluster.basics.wording import duration_text, printable, similar_names
from kcluster.cli.framework import output
from kcluster.cli.framework.options import DEFAULT_CLUSTER, ClusterName, parse_since_ms
from kcluster.cli.framework.parameters import argument, option
from kcluster.cli.framework.printer import display
from kcluster.cli.framework.traits import traits
from kcluster.errors import InvalidInput, KclusterError, NotFound
from kcluster.observe.local_time import format_local_time
from kcluster.wire.bus.events import format_isr

if TYPE_CHECKING:
    from kcluster.observe.partition_history import PartitionChange, PartitionHistory
    from kcluster.observe.rebalances import GroupHistory
    from kcluster.observe.redeliveries import ReturnedRecords
    from kcluster.wire.bus.events import ClusterEvent

app = typer.Typer()

STALLS_MAX = 5
"""How many of the last stalls of brokers are printed."""

REQUEST_MS = 2_000
"""How long to wait for a leader, a transaction coordinator or a group coordinator."""

GROUP_PREFIX = "group:"


class WhyFormat(enum.StrEnum):
    TABLE = "table"
    JSON = "json"


@app.command()
@traits(only_reads=True)
def why(
    partition: str = argument(
        "TOPIC[-PARTITION]|group:NAME", "A topic, a partition such as orders-0, or a group."
    ),
    cluster: ClusterName = DEFAULT_CLUSTER,
    since: str | None = option("--since TIME", "Only changes of the last TIME, such as 10m or 2h."),
    output_format: WhyFormat = option("-o, --output", "Output format.", WhyFormat.TABLE),
) -> None:
    """Explain the changes of a topic, a partition or a group.

    For a partition, it prints each change of leader, ISR and epoch, with its cause.
    If the cluster runs, it adds what is wrong now and the way back, and a transaction that holds
    back consumers with read_committed.
    For a topic, it does so for each partition; JSON has them in the list `partitions`.
    For one partition, it also prints what the leader has sent to each follower and heard from it.
    A follower that has all records may be silent.
    The output also names the last times at which a broker waited for its disk, or did not run.

    For a group, it prints who joined, left or was too late, which partitions moved, and for how
    long nobody read them. That time ends with the assignment, before the client's first fetch, and
    begins anew when the group coordinator changes. With the consumer protocol, the generation is
    the group epoch.

    It also prints the records that members of a share group did not accept, those with the
    most deliveries first: who had them, why they came back, and where their dead letters are.

    The changes come from the stored events, so the cluster does not have to run.

    \b
    kcluster why orders-0 --since 10m
    kcluster why group:billing
    """
    from kcluster.observe.partition_history import explain_partitions
    from kcluster.observe.redeliveries import returned_records
    from kcluster.processes.datadir.journal import read_events
    from kcluster.supervisor_client.cluster_file import lock_holder_pid
    from kcluster.supervisor_client.find import recorded_cluster

    since_ms = parse_since_ms(since)
    if partition.startswith(GROUP_PREFIX):
        group = partition.removeprefix(GROUP_PREFIX)
        _explain_group_changes(group, cluster, since_ms, output_format)
        return
    directory, _ = recorded_cluster(cluster)
    events = list(read_events(directory / "logs"))
    partitions = _partitions_named(partition, events, directory, cluster)
    histories = list(explain_partitions(events, partitions, format_local_time).values())
    returned: dict[TopicPartition, list[ReturnedRecords]] = {tp: [] for tp in partitions}
    about_them = (event for event in events if (event.topic, event.partition) in returned)
    for records in _unaccepted_records_since(returned_records(about_them), since_ms):
        returned[TopicPartition(records.topic, records.partition)].append(records)

    def print_text() -> None:
        for history in histories:
            if history is not histories[0]:
                output.print_line("")
            _print_history(history, since_ms)
            _print_unaccepted_records(returned[history.tp])
        _print_stalls(events, since_ms)
        if lock_holder_pid(directory) is None:
            return
        led = _explain_present_state(partitions, cluster)
        if led and partitions[0].topic != partition:
            _explain_followers(led[0], cluster)
        if led:
            _explain_open_transactions(led, cluster)
            if _has_share_state(directory):
                _explain_share_in_flight(cluster, None, led)

    parts = [
        asdict(history)
        | {"changes": _changes_since(history, since_ms), "returned": returned[history.tp]}
        for history in histories
    ]
    whole = {"topic": partition, "partitions": parts}
    display(output_format, print_text, **(whole if partitions[0].topic == partition else parts[0]))


def _print_stalls(events: Sequence[ClusterEvent], since_ms: int) -> None:
    """Print the last stalls of brokers. They delay clients although they change no partition."""
    from kcluster.core.traces import BrokerStalled
    from kcluster.observe.event_traces import is_kind

    stalls = [e for e in events if is_kind(e, BrokerStalled) and e.at_ms >= since_ms]
    for event in stalls[-STALLS_MAX:]:
        output.print_line(
            f"stall until {format_local_time(event.at_ms)}: {event.subject} {event.text}"
        )


def _partitions_named(
    name: str, events: Sequence[ClusterEvent], directory: Path, cluster: str
) -> list[TopicPartition]:
    """Return all partitions of the topic with this name, or else the partition with this name.

    Raises UsageError for no match.
    """
    from kcluster.observe.files import partition_names

    stored_partitions = partition_names.stored_partitions(directory)
    stored_partitions |= partition_names.partitions_in_events(events)
    if partition_names.is_topic_name(name, directory, events):
        return sorted(tp for tp in stored_partitions if tp.topic == name)
    if matches := [tp for tp in stored_partitions if str(tp) == name]:
        return matches
    _refuse_bare_group_name(name, cluster)
    partition = parse_partition_name(name)
    kind = "partition" if partition else "topic"
    topic = partition.topic if partition else name
    if numbers := [tp.partition for tp in stored_partitions if tp.topic == topic]:
        why = f"the last partition of that topic is {topic}-{max(numbers)}"
        hint = command_with_name("why", topic, f" -c {cluster}")
        raise NotFound(f"there is no {kind} {name}", why, hint)
    similar = similar_names(topic, {tp.topic for tp in stored_partitions})
    why = f"similar topics: {', '.join(similar)}" if similar else "no stored event is about it"
    raise NotFound(f"there is no {kind} {name}", why, f"kcluster topic ls -c {cluster}")


def _has_share_state(directory: Path) -> bool:
    from kcluster.observe.files.partition_names import stored_partitions

    return any(tp.topic == SHARE_STATE_TOPIC for tp in stored_partitions(directory))


def _explain_present_state(
    partitions: Sequence[TopicPartition], cluster: str
) -> list[TopicPartition]:
    """Print the problems that these partitions have now, and the way back. Return those of them
    whose leader responds."""
    from kcluster.cluster.process_connections import ProcessConnections
    from kcluster.observe.diagnosis.texts import describe_partitions

    try:
        with ProcessConnections.for_cluster(cluster) as connections:
            snapshot = connections.snapshot()
    except KclusterError as error:
        output.note(f"the present state is unknown: {error}")
        return []
    wanted = set(partitions)
    statuses = [status for status in snapshot.partitions if status.tp in wanted]
    for line in describe_partitions(snapshot, statuses):
        output.print_line(line)
    responding = {b.id for b in snapshot.brokers if b.state == "running" and not b.is_silent}
    return [status.tp for status in statuses if status.leader in responding]


def _explain_followers(tp: TopicPartition, cluster: str) -> None:
    """Print the leader's view of each follower of a partition, and where its log really ends."""
    from kcluster.cluster.process_connections import ProcessConnections
    from kcluster.supervisor_client.control import running_brokers
    from kcluster.wire.bus.monitoring import DescribeReplicas, Replicas

    with ProcessConnections.for_cluster(cluster) as connections:
        brokers = running_brokers(connections.control.process_states())
        request = partial(DescribeReplicas, followers_of=tp)
        responses = connections.bus_client.request_all(brokers, request, REQUEST_MS)
    reports = {id: report for id, (report, _) in responses.items() if isinstance(report, Replicas)}
    log_end_offsets = {
        id: replica.log_end_offset
        for id, report in reports.items()
        for replica in report.replicas
        if (replica.topic, replica.partition) == tp and replica.role == "follower"
    }
    for leader, report in reports.items():
        for follower in report.followers:
            sent = f"sent up to offset {follower.sent_offset}"
            facts = ["no stream is open" if follower.sent_offset is None else sent]
            if follower.silent_ms is None:
                facts.append("not heard in this epoch")
            else:
                facts.append(f"acknowledged up to {follower.acknowledged_offset}")
                facts.append(f"last heard {duration_text(follower.silent_ms)} ago")
            if follower.broker in log_end_offsets:
                facts.append(f"its own log ends at {log_end_offsets[follower.broker]}")
            output.print_line(f"leader {leader} to follower {follower.broker}: {', '.join(facts)}")


def _unaccepted_records_since(
    returned: Iterable[ReturnedRecords], since_ms: int
) -> list[ReturnedRecords]:
    return [records for records in returned if records.last_delivery.at_ms >= since_ms]


def _print_unaccepted_records(returned: Sequence[ReturnedRecords]) -> None:
    from kcluster.observe.redeliveries import redelivery_lines

    if returned:
        output.print_line("")
        output.print_line("records that were not accepted, those with the most deliveries first:")
        _print_timestamped_lines(redelivery_lines(returned))


def _print_timestamped_lines(lines: Iterable[tuple[int | None, str, str]]) -> None:
    for at_ms, kind, text in lines:
        at = " " * len(format_local_time(0)) if at_ms is None else format_local_time(at_ms)
        output.print_buffered_line(f"{at}  {text}" if kind == "head" else f"{at}    {text}")


def _explain_share_in_flight(
    cluster: str, group: str | None, partitions: Sequence[TopicPartition]
) -> None:
    """Print which records block a share group at present. A `group` of None means all groups, and
    an empty `partitions` means all partitions."""
    from kcluster.cli.reports.share_group import request_in_flight_records
    from kcluster.observe.in_flight_records import (
        describe_lock_limit_reached,
        describe_most_redelivered,
    )

    try:
        groups = request_in_flight_records(cluster, group)
    except KclusterError as error:
        output.note(f"the records in flight are unknown: {error}")
        return
    for name, by_partition in sorted(groups.items()):
        states = [state for tp, state in by_partition.items() if not partitions or tp in partitions]
        texts = describe_most_redelivered(states), describe_lock_limit_reached(states)
        for text in filter(None, texts):
            output.print_buffered_line(f"now in group {name}: {text}")


def _explain_open_transactions(partitions: list[TopicPartition], cluster: str) -> None:
    """For each partition with an open transaction, print which transaction blocks consumers with
    read_committed."""
    from kcluster.cli.commands.transaction import explain_stable_offset
    from kcluster.client.admin import Admin

    try:
        with Admin(cluster=cluster, timeout_ms=REQUEST_MS) as admin:
            transactions = admin.open_transactions(partitions)
            for tp in partitions:
                if of_one := [txn for txn in transactions if (txn.topic, txn.partition) == tp]:
                    explain_stable_offset(tp, of_one, admin.offsets([tp])[tp].offset)
    except KclusterError as error:
        output.note(f"its open transactions are unknown: {error}")


def _changes_since(history: PartitionHistory, since_ms: int) -> list[PartitionChange]:
    return [change for change in history.changes if change.at_ms >= since_ms]


def _print_history(history: PartitionHistory, since_ms: int) -> None:
    changes = _changes_since(history, since_ms)
    state = f" {_format_state(history.changes[-1])}" if history.changes else ""
    output.print_line(f"{history.tp}:{state}")
    for end in history.earlier_ends:
        if end.at_ms >= since_ms:
            output.print_line(f"{format_local_time(end.at_ms)}  {end}")
    _note_truncated_history(history, "partitions")
    for change in changes:
        output.print_line(f"{format_local_time(change.at_ms)}  {change}")
    if not changes:
        output.note("no changes in that time" if since_ms else "no changes are stored")


def _note_truncated_history(history: PartitionHistory | GroupHistory, kind: str) -> None:
    """Print when the stored events begin, if earlier ones were deleted."""
    if not history.is_whole:
        begins = format_local_time(history.journal_begins_ms)
        output.print_line(
            f"the stored events of {kind} begin at {begins}; earlier changes are not known"
        )


def _format_state(change: PartitionChange) -> str:
    if change.kind == "deleted":
        return "deleted"
    parts = ["no leader" if change.leader == NO_LEADER else f"leader is broker {change.leader}"]
    if change.leader_epoch >= 0:
        parts.append(f"epoch {change.leader_epoch}")
    elif change.leader == NO_LEADER:
        parts = ["the stored events do not name its leader"]
    if change.isr:
        parts.append(f"ISR {format_isr(change.isr)}")
    return ", ".join(parts)


# --- groups -------------------------------------------------------------------------------


def _explain_group_changes(
    group: str, cluster: str, since_ms: int, output_format: WhyFormat
) -> None:
    from kcluster.observe.rebalances import explain_group
    from kcluster.processes.datadir.journal import groups_in_journal, read_events
    from kcluster.supervisor_client.cluster_file import lock_holder_pid
    from kcluster.supervisor_client.find import recorded_cluster

    listing = f"kcluster group ls -c {cluster}"
    if not group:
        why = "write it as in group:billing"
        raise InvalidInput("the name of the group is missing", why, listing)
    directory, _ = recorded_cluster(cluster)
    history = explain_group(list(read_events(directory / "logs")), group, format_local_time)
    if not history.entries and not history.returned:
        # A group may have only offsets, or its events may have been deleted.
        live = _fetch_group_names(cluster) if lock_holder_pid(directory) is not None else None
        group_ids = groups_in_journal(directory / "logs").union(live or ())
        if group not in group_ids:
            similar = printable(", ".join(similar_names(group, group_ids)))
            what = "there is no group" if live is not None else "no stored event is about the group"
            why = f"similar groups: {similar}" if similar else "no group has a similar name"
            hint = listing if live is not None else f"kcluster events --type group -c {cluster}"
            raise NotFound(f"{what} {group}", why, hint)
    ongoing = [entry for entry in history.entries[-1:] if entry.is_unfinished]
    entries = [e for e in history.entries if (e.ended_ms or e.at_ms) >= since_ms or e in ongoing]
    returned = _unaccepted_records_since(history.returned, since_ms)
    recent = replace(history, entries=entries, returned=returned)

    def print_text() -> None:
        _print_group_history(recent, since_ms)
        if lock_holder_pid(directory) is None:
            return
        if history.returned or any(entry.kind == "epoch" for entry in history.entries):
            _explain_share_in_flight(cluster, group, ())
        if ongoing:
            _explain_group_not_ready(cluster, group)

    display(output_format, print_text, **asdict(recent))


def _explain_group_not_ready(cluster: str, group: str) -> None:
    """Print which topics a streams group is waiting for, if any."""
    from kcluster.client.admin import Admin

    try:
        with Admin(cluster=cluster, timeout_ms=REQUEST_MS) as admin:
            reason = admin.describe_group(group).why_not_ready
    except KclusterError as error:
        output.note(f"its present state is unknown: {error}")
        return
    if reason:
        output.print_buffered_line(f"now the group is not ready: {reason}")


def _refuse_bare_group_name(name: str, cluster: str) -> None:
    """Raise UsageError if `name` is the name of a group but lacks the prefix `group:`."""
    from kcluster.processes.datadir.journal import groups_in_journal
    from kcluster.supervisor_client.directories import cluster_directory

    if name in groups_in_journal(cluster_directory(cluster) / "logs"):
        why = "a group is written as group:NAME"
        hint = command_with_name("why", GROUP_PREFIX + name, f" -c {cluster}")
        raise InvalidInput(f"{name!r} names a group, not a topic or partition", why, hint)


def _fetch_group_names(cluster: str) -> list[str] | None:
    """Return the groups of a running cluster, or None when it does not respond."""
    from kcluster.client.admin import Admin

    try:
        with Admin(cluster=cluster, timeout_ms=REQUEST_MS) as admin:
            return [listing.group for listing in admin.groups()]
    except KclusterError:
        return None


def _print_group_history(history: GroupHistory, since_ms: int) -> None:
    from kcluster.observe.rebalances import entry_lines

    _note_truncated_history(history, "groups")
    _print_timestamped_lines(line for entry in history.entries for line in entry_lines(entry))
    if not history.entries:
        output.note("no rebalances in that time" if since_ms else "no rebalances are stored")
    _print_unaccepted_records(history.returned)
