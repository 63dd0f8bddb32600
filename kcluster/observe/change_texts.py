"""Says what a command that ends, pauses or starts processes has changed for clients. No I/O.

new leaders after 21 ms: broker 1 for orders-1; broker 3 for clicks-0
in-sync replicas (ISR) 1,2,3 → 1,3: clicks-0, orders-0, orders-1 and 1 more
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Final

from kcluster.basics.wording import duration_text, join_truncated
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.observe.snapshot import ClusterSnapshot, PartitionStatus

NAMED_MAX: Final = 3
"""How many partitions a line names, and how many different changes of ISRs get a line."""


def describe_change(
    before: ClusterSnapshot, after: ClusterSnapshot, elected_ms: float | None
) -> Iterator[str]:
    """Yield a line for the new leaders, and one for each change of ISRs. `elected_ms` is the
    time until the last election, if that is known."""
    old = {partition.tp: partition for partition in before.partitions}
    by_leader: dict[int, list[PartitionStatus]] = {}
    by_isrs: dict[str, list[PartitionStatus]] = {}
    for partition in _users_first(after.partitions):
        previous = old.get(partition.tp, partition)
        if partition.leader != previous.leader and not partition.is_offline:
            by_leader.setdefault(partition.leader, []).append(partition)
        if partition.isr != previous.isr:
            change = f"{_format_isr(previous)} → {_format_isr(partition)}"
            by_isrs.setdefault(change, []).append(partition)
    if by_leader:
        time = "" if elected_ms is None else f" after {duration_text(elected_ms)}"
        leaders = (f"broker {id} for {_names(by_leader[id])}" for id in sorted(by_leader))
        yield f"new leaders{time}: {'; '.join(leaders)}"
    for change in list(by_isrs)[:NAMED_MAX]:
        yield f"in-sync replicas (ISR) {change}: {_names(by_isrs[change])}"
    if others := [partition for of in list(by_isrs.values())[NAMED_MAX:] for partition in of]:
        yield f"other changes of the ISR: {_names(others)}"


def describe_availability(snapshot: ClusterSnapshot, session_ms: int) -> Iterator[str]:
    """Yield which partitions refuse or delay requests, and why. `session_ms` is the time after
    which the coordinator fences a broker that sends no heartbeats."""
    partitions = _users_first(snapshot.partitions)
    down = {broker.id for broker in snapshot.brokers if broker.state != "running"}
    offline = [partition for partition in partitions if partition.is_offline]
    stalled = [partition for partition in partitions if partition.leader in down]
    led = [partition for partition in partitions if partition.leader in partition.isr]
    led = [partition for partition in led if partition.leader not in down]
    refusing = [partition for partition in led if partition.is_below_min_isr]
    waiting = [partition for partition in led if down.intersection(partition.isr)]
    if offline:
        why = "no replica with all committed records is available"
        yield f"writes and reads are refused: {_names(offline)} without a leader, because {why}"
    if refusing:
        why = f"the ISR is smaller than min.insync.replicas={refusing[0].min_isr}"
        yield f"writes with acks=all are refused: {_names(refusing)}, because {why}"
    if stalled:
        yield f"writes and reads get no response: {_names(stalled)}, whose leader does not run"
    if waiting:
        yield f"writes with acks=all wait: {_names(waiting)}, whose ISR has a broker that is down"
    if snapshot.coordinator.state != "running":
        yield "without the coordinator, no leader is elected and no ISR changes"
    elif stalled or waiting:
        left = _session_left_ms(snapshot, down) or session_ms
        yield (
            "the coordinator changes leaders and ISRs when it has missed the heartbeats,"
            f" in at most {duration_text(left)}"
        )
    for fault in snapshot.faults[-NAMED_MAX:]:
        yield f"requests may also fail because of fault {fault.number}: {fault.text}"
    if partitions and not (offline or refusing or stalled or waiting or snapshot.faults):
        yield "each partition has a leader and enough in-sync replicas for writes with acks=all"


def describe_catching_up(snapshot: ClusterSnapshot, ids: Collection[int]) -> Iterator[str]:
    """Yield a line for each of these brokers that runs, and is not in all its ISRs yet."""
    for broker in snapshot.brokers:
        if broker.id in ids and broker.state == "running" and broker.replicas_outside_isr:
            behind = (
                partition
                for partition in _users_first(snapshot.partitions)
                if broker.id not in partition.isr
                and any(replica.broker == broker.id for replica in partition.replicas)
            )
            yield f"broker {broker.id} is not in the ISR yet: {_names(behind)}"


def _session_left_ms(snapshot: ClusterSnapshot, ids: Collection[int]) -> int:
    """Return how long the sessions of these brokers last, or 0 unless that is known of each."""
    unnoticed = [broker for broker in snapshot.brokers if broker.id in ids and not broker.is_fenced]
    times_ms = [broker.session_left_ms for broker in unnoticed]
    return max(times_ms, default=0) if all(times_ms) else 0


def _users_first(partitions: Sequence[PartitionStatus]) -> list[PartitionStatus]:
    return sorted(partitions, key=lambda partition: partition.topic in INTERNAL_TOPICS)


def _names(partitions: Iterable[PartitionStatus]) -> str:
    return join_truncated((str(partition.tp) for partition in partitions), NAMED_MAX)


def _format_isr(partition: PartitionStatus) -> str:
    return ",".join(map(str, partition.isr)) or "none"
