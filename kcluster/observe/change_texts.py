"""Says what a command that ends, pauses or starts processes has changed. No I/O.

new leaders after 21 ms: broker 1 for orders-1; broker 3 for clicks-0
in-sync replicas (ISR) 1,2,3 → 1,3: clicks-0, orders-0, orders-1 and 1 more
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import Final

from kcluster.basics.wording import duration_text
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.observe.diagnosis.availability import partition_names
from kcluster.observe.snapshot import ClusterSnapshot, PartitionStatus

NAMED_MAX: Final = 3
"""How many different changes of ISRs get a line."""


def describe_new_leaders(
    before: ClusterSnapshot, after: ClusterSnapshot, elected_ms: float | None
) -> Iterator[str]:
    """Yield a line if there are any. `elected_ms` is the time until the last election, if known."""
    old = {partition.tp: partition for partition in before.partitions}
    by_leader: dict[int, list[PartitionStatus]] = {}
    for partition in _users_first(after.partitions):
        if partition.leader != old.get(partition.tp, partition).leader and not partition.is_offline:
            by_leader.setdefault(partition.leader, []).append(partition)
    if by_leader:
        time = "" if elected_ms is None else f" after {duration_text(elected_ms)}"
        leaders = (f"broker {id} for {partition_names(by_leader[id])}" for id in sorted(by_leader))
        yield f"new leaders{time}: {'; '.join(leaders)}"


def describe_isr_changes(before: ClusterSnapshot, after: ClusterSnapshot) -> Iterator[str]:
    """Yield a line for each change of ISRs."""
    old = {partition.tp: partition for partition in before.partitions}
    by_isrs: dict[str, list[PartitionStatus]] = {}
    for partition in _users_first(after.partitions):
        previous = old.get(partition.tp, partition)
        if partition.isr != previous.isr:
            change = f"{_format_isr(previous)} → {_format_isr(partition)}"
            by_isrs.setdefault(change, []).append(partition)
    for change in list(by_isrs)[:NAMED_MAX]:
        yield f"in-sync replicas (ISR) {change}: {partition_names(by_isrs[change])}"
    if others := [partition for of in list(by_isrs.values())[NAMED_MAX:] for partition in of]:
        yield f"other changes of the ISR: {partition_names(others)}"


def describe_catching_up(snapshot: ClusterSnapshot, ids: Collection[int]) -> Iterator[str]:
    """Yield a line for each of these brokers that runs, and is not in all its ISRs yet."""
    for broker in snapshot.brokers:
        if broker.id in ids and broker.state == "running" and broker.replicas_outside_isr:
            behind = (
                partition
                for partition in snapshot.partitions
                if broker.id not in partition.isr
                and any(replica.broker == broker.id for replica in partition.replicas)
            )
            yield f"broker {broker.id} is not in the ISR yet: {partition_names(behind)}"


def _users_first(partitions: Sequence[PartitionStatus]) -> list[PartitionStatus]:
    return sorted(partitions, key=lambda partition: partition.topic in INTERNAL_TOPICS)


def _format_isr(partition: PartitionStatus) -> str:
    return ",".join(map(str, partition.isr)) or "none"
