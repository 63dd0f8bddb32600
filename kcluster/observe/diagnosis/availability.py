"""Says which reads and writes of clients fail or wait in the state of a snapshot, and why."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from kcluster.basics.wording import duration_text, join_truncated, join_with_and
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.observe.snapshot import ClusterSnapshot, PartitionStatus

NAMED_MAX: Final = 3
"""How many partitions a line names."""


def partition_names(partitions: Iterable[PartitionStatus], most: int = NAMED_MAX) -> str:
    """Name the first partitions, those of users before internal ones, and count the others."""
    ordered = sorted(partitions, key=lambda partition: partition.topic in INTERNAL_TOPICS)
    return join_truncated((str(partition.tp) for partition in ordered), most)


class Effect(NamedTuple):
    """What happens to the requests for a partition, and why."""

    what: str
    why: str


class _ImpairedBrokers(NamedTuple):
    """The ids of the brokers that do not work in full, by the reason."""

    down: set[int]
    cut_off: set[int]
    """They run, but do not reach the coordinator."""
    dropping: set[int]
    """Their responses do not reach clients."""
    silent: set[int]
    """They respond to nobody."""
    unconfirmed: set[int]
    """They hold back requests until the coordinator has confirmed their registration (INV-19)."""


def find_effects(snapshot: ClusterSnapshot) -> dict[Effect, list[PartitionStatus]]:
    """Return the partitions of a cluster on this machine whose requests fail or wait."""
    down = _down_ids(snapshot)
    links = {fault.number for fault in snapshot.faults if fault.kind == "link"}
    brokers = _ImpairedBrokers(
        down=down,
        cut_off={b.id for b in snapshot.brokers if links.intersection(b.disabling_faults)} - down,
        dropping={broker.id for broker in snapshot.brokers if broker.drops_clients},
        silent={broker.id for broker in snapshot.brokers if broker.is_silent},
        unconfirmed={broker.id for broker in snapshot.brokers if broker.awaits_confirmation},
    )
    by_effect: dict[Effect, list[PartitionStatus]] = {}
    for partition in snapshot.partitions:
        if effect := _find_effect(partition, brokers):
            by_effect.setdefault(effect, []).append(partition)
    return by_effect


def _down_ids(snapshot: ClusterSnapshot) -> set[int]:
    return {broker.id for broker in snapshot.brokers if broker.state != "running"}


def describe_availability(snapshot: ClusterSnapshot, most: int = NAMED_MAX) -> Iterator[str]:
    """Yield the lines for a cluster on this machine. A line names at most `most` partitions."""
    down = _down_ids(snapshot)
    if len(down) == len(snapshot.brokers):
        yield "all writes and reads fail, because no broker runs"
        return
    by_effect = find_effects(snapshot)
    for effect, partitions in by_effect.items():
        yield f"{effect.what}: {partition_names(partitions, most)}, {effect.why}"
    unnoticed = [b for b in snapshot.brokers if b.id in down and b.is_fenced is False]
    if snapshot.coordinator.state != "running":
        yield "without the coordinator, no leader is elected and no ISR changes"
        # A broker that has no block of ids asks the controller for one (KIP-730).
        yield "new idempotent producers may wait, because the coordinator gives out producer ids"
    elif unnoticed and by_effect:
        left_ms = max(broker.session_left_ms or snapshot.broker_session_ms for broker in unnoticed)
        yield (
            "the coordinator changes leaders and ISRs when it has missed the heartbeats,"
            f" in at most {duration_text(left_ms)}"
        )
    if snapshot.faults:
        numbers = join_with_and(fault.number for fault in snapshot.faults)
        yield f"requests may also fail because of fault {numbers}"
    elif snapshot.partitions and not by_effect:
        yield "each partition has a leader and enough in-sync replicas for writes with acks=all"


def _find_effect(partition: PartitionStatus, brokers: _ImpairedBrokers) -> Effect | None:
    """Return what happens to the requests for a partition and why, or None if they succeed."""
    failed = {replica.broker for replica in partition.replicas if replica.role == "offline"}
    if partition.is_offline and any(
        replica.broker in brokers.cut_off for replica in partition.replicas
    ):
        why = "because there is no leader, but a broker that is cut off may still act as one"
        return Effect("writes and reads may be refused", why)
    if partition.is_offline:
        return Effect("writes and reads are refused", "because there is no leader")
    if partition.leader in brokers.down:
        return Effect("writes and reads get no response", "whose leader does not run")
    if partition.leader in brokers.dropping:
        return Effect("writes and reads get no response", "whose leader is cut off from clients")
    if partition.leader in brokers.silent:
        return Effect("writes and reads get no response", "whose leader does not respond")
    if partition.leader in brokers.unconfirmed:
        return Effect("writes and reads get no response", "whose leader waits for the coordinator")
    if partition.leader in failed:
        return Effect("writes and reads are refused", "because the log of the leader has failed")
    if partition.is_below_min_isr:
        why = f"because the ISR is smaller than min.insync.replicas={partition.min_isr}"
        return Effect("writes with acks=all are refused", why)
    if brokers.down.intersection(partition.isr):
        return Effect("writes with acks=all wait", "whose ISR has a broker that is down")
    if brokers.silent.intersection(partition.isr):
        return Effect("writes with acks=all wait", "whose ISR has a broker that does not respond")
    if failed.intersection(partition.isr):
        return Effect("writes with acks=all wait", "whose ISR has a log that has failed")
    if partition.stalled_by:
        return Effect("writes with acks=all wait", "whose high watermark is stalled")
    return None
