"""Says how far a cluster will recover without a command, so that a check waits only for that."""

from __future__ import annotations

from dataclasses import dataclass

from kcluster.basics.partitions import NO_LEADER
from kcluster.basics.process_ids import COORDINATOR
from kcluster.observe.diagnosis.availability import partition_names
from kcluster.observe.snapshot import ClusterSnapshot, PartitionStatus
from kcluster.observe.write_obstacles import ImpairedBrokers, find_obstacle
from kcluster.supervisor_client.process_commands import process_names
from kcluster.wire.bus import control as c


@dataclass(frozen=True, slots=True, kw_only=True)
class RecoveryOutlook:
    """The state that a cluster will reach without a command, and what is missing until then."""

    down: list[int]
    """The processes that will not work again without a command."""
    writable: set[int]
    """The partitions of the topic that will take writes with acks=all, now or later."""
    unwritable: list[PartitionStatus]
    awaited: str
    """What is still to come, such as "broker 2 to run again". Empty when the recovery is over."""
    awaiting_restart: set[int]
    """The processes that have ended, and that the supervisor is going to start."""

    @property
    def down_brokers(self) -> list[int]:
        return [id for id in self.down if id != COORDINATOR]


def foresee_recovery(
    description: c.Description, snapshot: ClusterSnapshot, topic: str
) -> RecoveryOutlook:
    """Return the outlook for the partitions of `topic`."""
    lasting_faults = {fault.number for fault in description.faults if fault.ends_ms is None}
    running: set[int] = set()
    working: set[int] = set()
    awaiting_restart: set[int] = set()
    for info in description.processes:
        id = info.state.id
        state = info.state.state
        if info.comes_back and state in ("stopped", "killed"):
            awaiting_restart.add(id)
        if state == "running":
            running.add(id)
        if info.comes_back and lasting_faults.isdisjoint(info.disabling_faults):
            working.add(id)
    if COORDINATOR not in working:
        working &= running  # A broker that starts has to register with the coordinator.

    partitions = [partition for partition in snapshot.partitions if partition.topic == topic]
    unconfirmed = {broker.id for broker in snapshot.brokers if broker.awaits_confirmation}
    writable = [p for p in partitions if _will_take_writes(p, working, unconfirmed)]
    writable_numbers = {partition.partition for partition in writable}
    behind = [partition for partition in writable if _awaits_replica(partition, working)]
    awaited = ""
    if absent := sorted(working - running):
        awaited = f"{process_names(absent)} to run again"
    elif behind:
        awaited = f"the ISR of {partition_names(behind)} to be complete"
    return RecoveryOutlook(
        down=sorted({info.state.id for info in description.processes} - working),
        writable=writable_numbers,
        unwritable=[p for p in partitions if p.partition not in writable_numbers],
        awaited=awaited,
        awaiting_restart=awaiting_restart & working,
    )


def _will_take_writes(partition: PartitionStatus, working: set[int], unconfirmed: set[int]) -> bool:
    if COORDINATOR in working:
        isr = _working_replicas(partition, working)
        brokers = ImpairedBrokers(down=set(), unconfirmed=set())
        return find_obstacle(min(isr, default=NO_LEADER), isr, partition.min_isr, brokers) is None
    # Without the coordinator, no leader is elected or confirmed, and no ISR changes.
    brokers = ImpairedBrokers(
        down={partition.leader, *partition.isr} - working, unconfirmed=unconfirmed
    )
    return find_obstacle(partition.leader, partition.isr, partition.min_isr, brokers) is None


def _awaits_replica(partition: PartitionStatus, working: set[int]) -> bool:
    is_missing = not _working_replicas(partition, working).issubset(partition.isr)
    return is_missing and COORDINATOR in working


def _working_replicas(partition: PartitionStatus, working: set[int]) -> set[int]:
    return working.intersection(replica.broker for replica in partition.replicas)
