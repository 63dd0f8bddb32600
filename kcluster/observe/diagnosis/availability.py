"""Says which reads and writes of clients fail or wait in the state of a snapshot, and why."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from kcluster.basics.wording import duration_text, join_truncated, join_with_and
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.observe.snapshot import ClusterSnapshot, PartitionStatus
from kcluster.observe.write_obstacles import ImpairedBrokers, Obstacle, find_obstacle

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


REFUSED: Final = "writes and reads are refused"
NO_RESPONSE: Final = "writes and reads get no response"
WAIT: Final = "writes with acks=all wait"

EFFECTS: Final = {
    Obstacle.NO_LEADER: Effect(REFUSED, "because there is no leader"),
    Obstacle.LEADER_DOWN: Effect(NO_RESPONSE, "whose leader does not run"),
    Obstacle.LEADER_DROPS_CLIENTS: Effect(NO_RESPONSE, "whose leader is cut off from clients"),
    Obstacle.LEADER_SILENT: Effect(NO_RESPONSE, "whose leader does not respond"),
    Obstacle.LEADER_UNCONFIRMED: Effect(NO_RESPONSE, "whose leader waits for the coordinator"),
    Obstacle.LEADER_LOG_FAILED: Effect(REFUSED, "because the log of the leader has failed"),
    Obstacle.FOLLOWER_DOWN: Effect(WAIT, "whose ISR has a broker that is down"),
    Obstacle.FOLLOWER_SILENT: Effect(WAIT, "whose ISR has a broker that does not respond"),
    Obstacle.FOLLOWER_LOG_FAILED: Effect(WAIT, "whose ISR has a log that has failed"),
    Obstacle.STALLED: Effect(WAIT, "whose high watermark is stalled"),
}


def find_effects(snapshot: ClusterSnapshot) -> dict[Effect, list[PartitionStatus]]:
    """Return the partitions of a cluster on this machine whose requests fail or wait."""
    down = _down_ids(snapshot)
    links = {fault.number for fault in snapshot.faults if fault.kind == "link"}
    cut_off = {b.id for b in snapshot.brokers if links.intersection(b.disabling_faults)} - down
    brokers = ImpairedBrokers(
        down=down,
        dropping={broker.id for broker in snapshot.brokers if broker.drops_clients},
        silent={broker.id for broker in snapshot.brokers if broker.is_silent},
        unconfirmed={broker.id for broker in snapshot.brokers if broker.awaits_confirmation},
    )
    by_effect: dict[Effect, list[PartitionStatus]] = {}
    for partition in snapshot.partitions:
        failed = {replica.broker for replica in partition.replicas if replica.role == "offline"}
        obstacle = find_obstacle(
            leader=partition.leader,
            isr=partition.isr,
            min_isr=partition.min_isr,
            brokers=brokers,
            failed_logs=failed,
            is_stalled=bool(partition.stalled_by),
        )
        if obstacle is not None:
            by_effect.setdefault(_describe(obstacle, partition, cut_off), []).append(partition)
    return by_effect


def _describe(obstacle: Obstacle, partition: PartitionStatus, cut_off: set[int]) -> Effect:
    """`cut_off` are the brokers that run, but do not reach the coordinator."""
    if obstacle is Obstacle.BELOW_MIN_ISR:
        why = f"because the ISR is smaller than min.insync.replicas={partition.min_isr}"
        return Effect("writes with acks=all are refused", why)
    if partition.is_offline and any(replica.broker in cut_off for replica in partition.replicas):
        why = "because there is no leader, but a broker that is cut off may still act as one"
        return Effect("writes and reads may be refused", why)
    return EFFECTS[obstacle]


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
