"""A short run far outside the guarantees: faults destroy records, and the ledger has to tell which.

In each round, producers write to one partition while a random step happens. Then some or all of the
stopped brokers start. The ledger is compared with the facts after each round (INV-27), because a
later fault could hide an earlier mistake.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from typing import Final

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.log.segment import LOG
from kcluster.guarantee_checks.history import ClientHistory
from kcluster.sim.clients import admin
from kcluster.sim.clients.sim_client import SimClient, SimProducer, Task
from kcluster.sim.cluster import SimCluster, seeded_random
from kcluster.sim.disk import SimDisk
from kcluster.sim.random_options import SETTINGS
from kcluster.sim.state_checks.ledger_observer import LedgerObserver
from kcluster.sim.state_machines import make_broker, make_controller

TP: Final = TopicPartition("destroyed", 0)

ROUNDS: Final = 8
STEP_BOUND_MS: Final = 60_000
FAILOVER_MS: Final = 2_000
"""This is longer than a session."""


class DestructionRun:
    """The run, with its settings and steps as drawn from a seed."""

    def __init__(self, seed: int) -> None:
        self._random = random = seeded_random(seed, "destruction")
        settings = SETTINGS | {
            "min.insync.replicas": random.choice(["1", "1", "2"]),
            "unclean.leader.election.enable": random.choice(["true", "false"]),
            "log.segment.bytes": random.choice(["300", "1000"]),
        }
        if random.random() < 0.2:
            settings["log.flush.interval.messages"] = "1"
        self.cluster = SimCluster(
            f"{seed}/destruction",
            make_broker=make_broker,
            make_controller=make_controller,
            settings=settings,
        )
        self._observer = LedgerObserver(self.cluster)
        self._history = ClientHistory()
        self._clients: list[SimClient] = []
        self._all_acks = random.choice([[-1], [1], [-1, 1], [-1, 1, 0]])
        steps: list[Callable[[], None]] = [
            self._lose_power,
            self._wipe_directories,
            self._cut_segments,
            self._remove_first_segments,
            self._isolate_leader,
            self._kill_leader_in_turn,
            self._leave_replica_behind,
            self._trim,
            self._apply_retention,
            self._reassign,
            self._recreate_topic,
        ]
        # With few kinds of steps, each kind often follows itself and the others.
        self._steps = random.sample(steps, random.choice([2, 3, 4, len(steps)]))

    def run(self) -> Counter[str]:
        """Return counts of rare states. Raises InvariantViolated when the ledger is wrong, and
        NotReached when the partition gets no leader in time."""
        cluster = self.cluster
        random = self._random
        cluster.start_all()
        self._create_topic()
        for _ in range(ROUNDS):
            for client in self._clients:
                client.is_stopped = True
            for _ in range(random.choice([0, 1, 1, 2])):
                self._start_producer()
            cluster.run(random.choice([20, 200, 1200]))
            if random.random() < 0.4:
                self._delay_acknowledgements()
            step = random.choice(self._steps)
            cluster.log_fault(step.__name__.replace("_", " ").strip())
            step()
            self._start_brokers(random.choice([cluster.broker_ids, self._some_brokers()]))
            self._observer.check(self._history.sends)
        self._start_brokers(cluster.broker_ids)
        cluster.run_until(self._has_leader, STEP_BOUND_MS, f"{TP} has a leader")
        return self._observer.check(self._history.sends)

    # --- faults ---------------------------------------------------------------------------

    def _delay_acknowledgements(self) -> None:
        """Pause a broker for a moment. So the next step meets batches that are written but not yet
        acknowledged, which idempotent producers will repeat."""
        id = self._random.choice(self.cluster.broker_ids)
        self.cluster.pause(id)
        for _ in range(2):
            self._start_producer()
        self.cluster.run(100)
        self.cluster.resume(id)

    def _lose_power(self) -> None:
        for id in self._victims():
            self.cluster.lose_power(id)

    def _wipe_directories(self) -> None:
        """Delete the partition's directory, or all files of a broker."""
        directory = self._random.choice([f"{TP}/", ""])
        for disk in self._disks_of_killed_victims():
            for path in [path for path in disk.files if path.startswith(directory)]:
                disk.remove_durably(path)

    def _cut_segments(self) -> None:
        for disk in self._disks_of_killed_victims():
            if paths := _segment_paths(disk):
                path = self._random.choice([paths[-1], self._random.choice(paths)])
                size = self._random.randint(0, disk.size(path))
                disk.write_durably(path, disk.read(path, 0, size))

    def _remove_first_segments(self) -> None:
        """Remove some segments. If that includes the last one, it is emptied instead, so that the
        log is empty but does not start at offset 0."""
        for disk in self._disks_of_killed_victims():
            paths = _segment_paths(disk)
            count = self._random.choice([1, 2, len(paths) - 1, len(paths)])
            for path in paths[:count]:
                if path == paths[-1]:
                    disk.write_durably(path, b"")
                else:
                    disk.remove_durably(path)

    def _isolate_leader(self) -> None:
        """Let a leader go on with its producers while another one is elected."""
        cluster = self.cluster
        leader = self._leader()
        self._start_producer()
        for id in cluster.processes:
            cluster.cut_link(leader, id)
            cluster.cut_link(id, leader)
        cluster.run(FAILOVER_MS)
        self._start_producer()
        cluster.run(self._random.choice([100, 1000]))
        self._observer.check(self._history.sends)
        cluster.heal_network()

    def _kill_leader_in_turn(self) -> None:
        """Kill the leader while it handles batches, which idempotent producers then repeat."""
        self._start_producer()
        self.cluster.kill_after_operations(self._leader(), self._random.randint(1, 40))
        self.cluster.run(self._random.choice([100, 1000]))

    def _leave_replica_behind(self) -> None:
        """Stop one broker, and later all others. So it may lead with an old log."""
        self.cluster.kill(self._random.choice(self.cluster.broker_ids))
        self._start_producer()
        self.cluster.run(300)
        self._random.choice([self._trim, self._apply_retention, self._start_producer])()
        self.cluster.run(300)
        for id in self.cluster.broker_ids:
            self.cluster.kill(id)

    # --- administration -------------------------------------------------------------------

    def _trim(self) -> None:
        """Delete some records, or all committed ones. The next step may interrupt that."""
        leader = self._leader()
        replica = self.cluster.processes[leader].replica(TP)
        end = replica.log.high_watermark if replica is not None else 0
        offset = self._random.choice([-1, self._random.randint(0, end)])
        client = self._new_client()
        client.run_task(admin.delete_records(client, leader, TP, offset))

    def _apply_retention(self) -> None:
        name, value = self._random.choice([("retention.bytes", "600"), ("retention.ms", "100")])
        self._administer(lambda client: admin.alter_config(client, TP.topic, name, value))
        self.cluster.run(500)
        if self._random.random() < 0.7:
            self._administer(lambda client: admin.alter_config(client, TP.topic, name, None))

    def _reassign(self) -> None:
        client = self._new_client()
        client.run_task(admin.reassign(client, self._leader(), TP, self._some_brokers()))

    def _recreate_topic(self) -> None:
        self._administer(lambda client: admin.delete_topic(client, TP.topic))
        self._create_topic()

    def _create_topic(self) -> None:
        replicas = self._random.choice([1, 2, 3, 3])
        self._administer(lambda client: admin.create_topic(client, TP.topic, 1, replicas))

    def _administer(self, make_task: Callable[[SimClient], Task]) -> None:
        """Run a task that repeats its request until it succeeds, which needs running brokers."""
        client = self._new_client()
        client.run_task(make_task(client))
        self.cluster.run(200)

        def start_brokers_unless_done() -> bool:
            if client.running:
                self.cluster.start_all()
            return not client.running

        self.cluster.run_until(start_brokers_unless_done, STEP_BOUND_MS, f"{client.name} is done")

    # --- brokers and clients --------------------------------------------------------------

    def _some_brokers(self) -> list[int]:
        ids = self.cluster.broker_ids
        return self._random.sample(ids, self._random.randint(1, len(ids)))

    def _victims(self) -> list[int]:
        return self._random.choice([self.cluster.broker_ids, self._some_brokers()])

    def _disks_of_killed_victims(self) -> Iterator[SimDisk]:
        for id in self._victims():
            self.cluster.kill(id)
            yield self.cluster.processes[id].disk

    def _start_brokers(self, ids: list[int]) -> None:
        for id in ids:
            self.cluster.start(id)
        self.cluster.run(self._random.choice([5, 300, FAILOVER_MS]))

    def _leader(self) -> int:
        """Return the partition's leader, or any broker if it has none."""
        state = self.cluster.processes[COORDINATOR].image.partition(TP)
        return state.leader if state and state.leader != NO_LEADER else self.cluster.broker_ids[0]

    def _has_leader(self) -> bool:
        self.cluster.start_all()
        replica = self.cluster.processes[self._leader()].replica(TP)
        return replica is not None and replica.leader is not None

    def _new_client(self) -> SimClient:
        self._clients.append(SimClient(self.cluster, f"client-{len(self._clients)}", self._history))
        return self._clients[-1]

    def _start_producer(self) -> None:
        client = self._new_client()
        acks = self._random.choice(self._all_acks)
        producer = SimProducer(
            client,
            TP,
            acks=acks,
            is_idempotent=acks == -1 and self._random.random() < 0.8,
            pause_ms=self._random.choice([(0, 30), (20, 300)]),
            limit=self._random.choice([3, 15, 40]),
        )
        client.run_task(producer.produce_loop())


def _segment_paths(disk: SimDisk) -> list[str]:
    return [f"{TP}/{name}" for name in disk.list(str(TP)) if name.endswith(LOG)]
