"""A short run outside the guarantees: an old copy of a broker leads, and takes writes.

    1  The disk of the leader is copied, and one follower stops.
    2  More records are committed. Then the other brokers stop, the leader last.
    3  The copy is put back. It starts with the follower of step 1, leads, and commits new records.
    4  The complete replicas return, and have the leader deposed. One more fault strikes just then.

Both histories have acknowledged records, so some have to be lost. The checks of a simulation forbid
that. So this run has a cluster of its own, which `LossReportChecker` checks instead.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Final

from kcluster.basics.partitions import NO_LEADER, TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.metadata.records import PartitionChanged
from kcluster.core.traces import LogBehind, Trace
from kcluster.guarantee_checks.history import ClientHistory
from kcluster.sim.clients.admin import create_topic
from kcluster.sim.clients.sim_client import SimClient, SimProducer, Task
from kcluster.sim.cluster import SimCluster, seeded_random
from kcluster.sim.process import SimProcess
from kcluster.sim.random_options import SETTINGS
from kcluster.sim.scheduler import MS
from kcluster.sim.state_checks.ledger_observer import LedgerObserver
from kcluster.sim.state_checks.loss_reports import LossReportChecker
from kcluster.sim.state_machines import make_broker, make_controller

TP: Final = TopicPartition("two-histories", 0)

STEP_BOUND_MS: Final = 30_000
CHECKPOINT_MS: Final = 1_500
"""After this time, all replicas have their high watermark in a checkpoint."""
FAULT_MS: Final = 3_000
"""How long the fault of step 4 lasts. That is longer than a session."""

LAST_FAULTS: Final = (
    "none",
    "kill the reporter",
    "pause the reporter",
    "kill the deposed leader",
    "kill the coordinator",
)


class OldLeaderRun:
    """The run, with its settings and faults as drawn from a seed."""

    def __init__(self, seed: int) -> None:
        self._random = random = seeded_random(seed, "old leader")
        self.allows_unclean = random.random() < 0.4
        self.last_fault = random.choice(LAST_FAULTS)
        self._min_isr = random.choice([1, 2])
        settings = SETTINGS | {
            "min.insync.replicas": str(self._min_isr),
            "unclean.leader.election.enable": str(self.allows_unclean).lower(),
        }
        if random.random() < 0.3:
            settings["log.flush.interval.messages"] = "1"
        self.cluster = SimCluster(
            f"{seed}/old leader",
            make_broker=make_broker,
            make_controller=make_controller,
            brokers=random.choice([3, 3, 4]),
            settings=settings,
        )
        self._replicas = random.sample(self.cluster.broker_ids, len(self.cluster.broker_ids))
        self._history = ClientHistory()
        self._clients = 0
        self.checker = LossReportChecker(self.cluster, TP)
        self._ledger_observer = LedgerObserver(self.cluster)

    def run(self) -> Counter[str]:
        """Return counts of rare states. Raises InvariantViolated for an untrue report, and
        NotReached when the partition does not recover in time."""
        cluster = self.cluster
        old, *others = self._replicas
        behind, *complete = self._random.sample(others, len(others))
        cluster.start_all()
        client = self._new_client()
        replicas = self._replicas
        creation = create_topic(client, TP.topic, 1, len(replicas), assignments=[replicas])
        self._run_task(client, creation)
        self._commit_records(self._random.randint(0, 2))
        process = cluster.processes[old]
        old_files = {path: bytes(file.data) for path, file in process.disk.files.items()}
        self._kill(behind)
        for id in complete:
            self._commit_records(self._random.randint(1, 3))
            self._kill(id)
        self._kill(old)
        cluster.log_fault(f"put back all files of {old}")
        process.disk.replace_all_durably(old_files)
        self._lead_with_old_files(old, behind)
        cluster.listeners.append(self._strike_when_deposed)
        for id in complete:
            cluster.start(id)
        cluster.run(2 * FAULT_MS)
        self._await_isr(replicas)
        self.checker.check(self._history.sends, allows_unclean=self.allows_unclean)
        return self._ledger_observer.check(self._history.sends)

    def _lead_with_old_files(self, old: int, behind: int) -> None:
        """Let the old copy lead. Its follower may take over, so that the new history has several
        leader epochs."""
        self.cluster.start(old)
        self._await_isr([old])
        self.cluster.start(behind)
        self._await_isr([old, behind])
        self._commit_records(self._random.randint(0, 8))
        if self._random.random() < 0.4:
            self._kill(old)
            self.cluster.start(old)
            self._await_isr([old, behind])
            self._commit_records(self._random.randint(0, 2))

    def _strike_when_deposed(self, process: SimProcess, trace: Trace) -> None:
        if isinstance(trace, LogBehind) and trace.is_committed:
            self.cluster.listeners.remove(self._strike_when_deposed)
            # The deposal may or may not be on disk by then.
            delay_us = self._random.choice([1, self._random.randint(1, 10 * MS)])
            self.cluster.scheduler.call_later(delay_us, lambda: self._strike(trace))

    def _strike(self, deposal: LogBehind) -> None:
        cluster = self.cluster
        reporter = deposal.other_broker_id
        match self.last_fault:
            case "kill the reporter":
                cluster.kill(reporter)
            case "pause the reporter":
                cluster.pause(reporter)
                cluster.scheduler.call_later(FAULT_MS * MS, lambda: cluster.resume(reporter))
            case "kill the deposed leader":
                cluster.kill(deposal.broker_id)
            case "kill the coordinator":
                cluster.kill(COORDINATOR)
        cluster.scheduler.call_later(FAULT_MS * MS, cluster.start_all)

    # --- steps ----------------------------------------------------------------------------

    def _new_client(self) -> SimClient:
        self._clients += 1
        return SimClient(self.cluster, f"client-{self._clients}", self._history)

    def _run_task(self, client: SimClient, task: Task) -> None:
        client.run_task(task)
        self.cluster.run_until(lambda: not client.running, STEP_BOUND_MS, f"{client.name} is done")

    def _commit_records(self, count: int) -> None:
        client = self._new_client()
        self._run_task(client, SimProducer(client, TP, limit=count).produce_loop())
        self.cluster.run(CHECKPOINT_MS)

    def _kill(self, id: int) -> None:
        self.cluster.kill(id)
        self.cluster.run_until(lambda: id not in self._state().isr, STEP_BOUND_MS, "it is fenced")

    def _await_isr(self, isr: Iterable[int]) -> None:
        def has_isr() -> bool:
            state = self._state()
            return state.leader != NO_LEADER and sorted(state.isr) == sorted(isr)

        self.cluster.run_until(has_isr, STEP_BOUND_MS, lambda: f"ISR {isr}: {self._state()}")

    def _state(self) -> PartitionChanged:
        state = self.cluster.processes[COORDINATOR].image.partition(TP)
        assert state is not None
        return state
