"""Describes the state and the events of a cluster, for the report of a failed test."""

from __future__ import annotations

import shutil
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from kcluster.basics.addresses import format_address
from kcluster.basics.entry_names import Entry
from kcluster.basics.wording import join_truncated, pluralize
from kcluster.cluster.cluster import Cluster
from kcluster.core.traces import BrokerStalled
from kcluster.errors import KclusterError
from kcluster.observe.event_traces import is_kind
from kcluster.observe.readers import describe_readers
from kcluster.observe.snapshot import ClusterSnapshot
from kcluster.supervisor_client.entries import own_entries
from kcluster.wire.bus.events import ClusterEvent

EVENTS_MAX: Final = 30
"""The maximum number of events in a report.

Kills, faults and stalls are kept first, then the newest of the other events."""

PARTITIONS_MAX: Final = 30
"""The maximum number of partitions in a report."""


def report_lines(cluster: Cluster, since_ns: int, log_copy_dir: Path | None) -> list[str]:
    """Return the state of the cluster, and its events since a monotonic time.

    The log files are copied into the directory `log_copy_dir`, so that they outlast the cluster."""
    try:
        lines = list(_state_lines(cluster.status()))
        lines[:0] = _skipped_lines(cluster, since_ns)
    except KclusterError as error:
        lines = [f"its state is not known: {error}"]
    # Elections and changes of the ISR tell the same as events of the type `role`. The many ISRs of
    # internal topics would displace the other events.
    events = [
        event
        for event in cluster.events()
        if event.monotonic_ns >= since_ns and event.type != "role"
        if not (event.type == "isr" and event.topic.startswith("__"))
    ]
    since_ns = since_ns or min((event.monotonic_ns for event in events), default=0)
    kept = sorted(events, key=_explains_other_events)[-EVENTS_MAX:]
    shown = f", {EVENTS_MAX} of {len(events)}" if len(events) > EVENTS_MAX else ""
    lines += ["", f"events since the start of the test{shown}:" if events else "no events"]
    for event in sorted(kept, key=lambda event: event.seq):
        after_s = (event.monotonic_ns - since_ns) / 1e9
        lines.append(f"{after_s:+8.3f} s  {event.type:<10} {event.subject:<16} {event.text}")
    logs = cluster.directory / "logs"
    if log_copy_dir is not None:
        for log in own_entries(logs, Entry.PROCESS_LOG):
            shutil.copy(log, log_copy_dir)
    return [*lines, "", f"log files of the processes: {log_copy_dir or logs}"]


def _explains_other_events(event: ClusterEvent) -> bool:
    return event.type == "chaos" or is_kind(event, BrokerStalled)


def _skipped_lines(cluster: Cluster, since_ns: int) -> Iterator[str]:
    """Yield lines about members of groups that have skipped records since a monotonic time."""
    responses = describe_readers(cluster._local.control, cluster._local.bus_client)
    since_ms = since_ns // 1_000_000
    members = {
        client_id
        for response in responses
        for client_id, connected_ms in response.members_ms.items()
        if connected_ms >= since_ms
    }
    places: dict[str, set[str]] = defaultdict(set)
    for response in responses:
        for skipped in response.skipped:
            if skipped.client_id in members and skipped.fetched_ms >= since_ms:
                places[skipped.client_id].add(f"{skipped.tp} before offset {skipped.end_offset}")
    for client_id in sorted(places):
        where = join_truncated(sorted(places[client_id]), PARTITIONS_MAX)
        yield f"a group member with the client id {client_id!r} has skipped the records of {where}"
    if places:
        yield (
            "A group without committed offsets begins at the end of the log by default. Set"
            " auto.offset.reset=earliest in the consumer, or send only when it has begun to fetch."
        )


def _state_lines(status: ClusterSnapshot) -> Iterator[str]:
    """Yield lines about the problems, faults, processes and partitions, without internal topics."""
    yield from status.problems or ["the cluster has no problem"]
    yield from (f"fault {fault.number}: {fault.target}: {fault.effect}" for fault in status.faults)
    yield f"coordinator  {status.coordinator.state}"
    for broker in status.brokers:
        address = format_address(broker.host, broker.port)
        yield f"broker {broker.id:<5} {broker.state:<8} {address}"
    partitions = [
        partition for partition in status.partitions if not partition.topic.startswith("__")
    ]
    for partition in partitions[:PARTITIONS_MAX]:
        ends = [
            replica.high_watermark
            for replica in partition.replicas
            if replica.broker == partition.leader
        ]
        yield (
            f"{partition.topic}-{partition.partition}: leader {partition.leader},"
            f" in-sync replicas {partition.isr}, end offset {ends[0] if ends else 'unknown'}"
        )
    if len(partitions) > PARTITIONS_MAX:
        yield f"and {pluralize(len(partitions) - PARTITIONS_MAX, 'more partition')}"
