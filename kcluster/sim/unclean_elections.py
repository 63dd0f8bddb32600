"""A short run outside the guarantees: unclean elections lose records of a compacted topic.

In each round, brokers fail and start at random while a producer writes, and any replica may lead.
The checks of a simulation forbid the losses that follow, so this run has a cluster of its own. What
still has to hold after each round is that the in-sync replicas are equal (REP-16).
"""

from __future__ import annotations

from collections import Counter
from typing import Final

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.broker.broker import BrokerCore
from kcluster.guarantee_checks.history import ClientHistory
from kcluster.guarantee_checks.observations import require
from kcluster.sim.clients.admin import create_topic
from kcluster.sim.clients.sim_client import SimClient, SimProducer
from kcluster.sim.cluster import SimCluster, StateMachineArguments, seeded_random
from kcluster.sim.network import NetworkConditions
from kcluster.sim.random_options import SETTINGS, SMALL_CREDIT_BYTES
from kcluster.sim.state_checks.final_checks import read_all_records
from kcluster.sim.state_checks.ledger_observer import LedgerObserver
from kcluster.sim.state_machines import make_broker, make_controller

TP: Final = TopicPartition("compacted", 0)

ROUNDS: Final = 3
STEP_BOUND_MS: Final = 60_000

COMPACTING_SETTINGS: Final = SETTINGS | {
    "min.insync.replicas": "1",
    "unclean.leader.election.enable": "true",
    "log.cleanup.policy": "compact",
    "log.segment.bytes": "700",
    "log.cleaner.backoff.ms": "50",
    "log.cleaner.min.cleanable.ratio": "0",
}


class UncleanElectionsRun:
    """The run, with its settings and faults as drawn from a seed."""

    def __init__(self, seed: int) -> None:
        self._random = random = seeded_random(seed, "unclean elections")
        self._keys = random.choice([10, 40])
        tombstones = {"log.cleaner.delete.retention.ms": random.choice(["200", "86400000"])}
        self.cluster = SimCluster(
            f"{seed}/unclean elections",
            make_broker=_make_slowly_copying_broker,
            make_controller=make_controller,
            settings=COMPACTING_SETTINGS | tombstones,
        )
        self.cluster.network.conditions = NetworkConditions(delay_us=(1_000, 5_000))
        self._history = ClientHistory()
        self._clients = 0
        self._ledger_observer = LedgerObserver(self.cluster)

    def run(self) -> Counter[str]:
        """Return counts of rare states. Raises InvariantViolated when replicas differ or the ledger
        is wrong, and NotReached when the partition does not recover in time."""
        cluster = self.cluster
        cluster.start_all()
        admin = self._new_client()
        admin.run_task(create_topic(admin, TP.topic, 1, len(cluster.broker_ids)))
        cluster.run_until(lambda: not admin.running, STEP_BOUND_MS, "the topic is created")
        for _ in range(ROUNDS):
            self._write_records()
            self._lose_records()
            cluster.start_all()
            cluster.run_until(self._is_in_sync, STEP_BOUND_MS, "all replicas are in sync")
            self._check_equal_replicas()
        return self._ledger_observer.check(self._history.sends)

    def _lose_records(self) -> None:
        """Leave one replica behind, and then let replicas lead that have not caught up."""
        cluster = self.cluster
        random = self._random
        first, second, third = random.sample(cluster.broker_ids, 3)
        self._fail(first)
        self._write_records()
        self._fail(second)
        self._write_records()
        if random.random() < 0.7:
            # This replica copies the compacted log, or only a part of it.
            copying = random.choice([first, second])
            cluster.start(copying)
            cluster.run(random.choice([random.randint(20, 150), 1000]))
            self._fail(copying)
        self._fail(third)
        cluster.start(random.choice([first, second]))
        cluster.run(1000)
        if random.random() < 0.5:
            self._write_records()

    def _fail(self, id: int) -> None:
        if self._random.random() < 0.2:
            self.cluster.lose_power(id)
        else:
            self.cluster.kill(id)

    def _write_records(self) -> None:
        client = self._new_client()
        limit = self._random.randint(1, 60)
        producer = SimProducer(client, TP, is_idempotent=False, limit=limit, keys=self._keys)
        client.run_task(producer.produce_loop())
        self.cluster.run_until(lambda: not client.running, STEP_BOUND_MS, "records are written")
        self.cluster.run(self._random.choice([0, 300]))

    def _new_client(self) -> SimClient:
        self._clients += 1
        return SimClient(self.cluster, f"client-{self._clients}", self._history)

    def _is_in_sync(self) -> bool:
        processes = self.cluster.processes
        state = processes[COORDINATOR].controller.image.partition(TP)
        if state is None or state.leader == NO_LEADER or len(state.isr) < len(state.replicas):
            return False
        replicas = [processes[id].replica(TP) for id in state.replicas]
        ends = {
            (replica.log.high_watermark, replica.log.log_end_offset) if replica else (-1, 0)
            for replica in replicas
        }
        return len({offset for pair in ends for offset in pair}) == 1

    def _check_equal_replicas(self) -> None:
        first, *others = self.cluster.broker_ids
        for id in others:
            differences = self._last_values(first) ^ self._last_values(id)
            detail = f"{TP}: only one of the brokers {first} and {id} has {sorted(differences)}"
            require(not differences, "REP-16", "in-sync replicas are equal", detail)

    def _last_values(self, id: int) -> set[tuple[bytes | None, int, bytes]]:
        """Return (key, offset, value) of each key that a broker has and that is not deleted."""
        records = read_all_records(self.cluster.processes[id].broker.replicas[TP].log)
        last_records = {record.key: record for record in records}.values()
        return {(r.key, r.offset, r.value) for r in last_records if r.value is not None}


def _make_slowly_copying_broker(arguments: StateMachineArguments) -> BrokerCore:
    core = make_broker(arguments)
    core.parts.outgoing.credit_bytes = SMALL_CREDIT_BYTES
    return core
