"""Finds the problems of a cluster in its snapshot, with the steps that end each of them."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import msgspec

from kcluster.basics.addresses import format_address
from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.wording import (
    broker_names,
    join_truncated,
    join_with_and,
    pluralize,
    printable,
    state_phrase,
)
from kcluster.observe.diagnosis.availability import NAMED_MAX, partition_names
from kcluster.observe.diagnosis.steps import Action, Step, merge_steps
from kcluster.observe.resource_shortages import shortage_texts
from kcluster.observe.snapshot import (
    MIN_ISR,
    BrokerStatus,
    ClusterSnapshot,
    CoordinatorStatus,
    PartitionStatus,
)
from kcluster.supervisor_client.process_commands import process_names
from kcluster.wire.bus.monitoring import STALL_MS
from kcluster.wire.bus.servers import ProcessStateName

ENDED: Final[tuple[ProcessStateName, ...]] = ("stopped", "killed", "failed")
"""The states of processes that can be started."""

SILENT: Final = "runs but does not respond"

AFTER_FAULT_MS: Final = 3_000
"""For so long after the end of a fault, a silent broker needs no advice: a watcher takes two probes
to see that it responds again."""


class Kind(enum.Enum):
    NO_LEADER = enum.auto()
    PROCESS = enum.auto()
    SHORTAGE = enum.auto()
    FAILED_LOGS = enum.auto()
    UNDER_REPLICATED = enum.auto()
    TOO_FEW_REPLICAS = enum.auto()
    """A partition has fewer replicas than `min.insync.replicas`, with which Kafka before 3.7
    refuses all writes with acks=all."""
    REGISTRY = enum.auto()
    NO_METADATA = enum.auto()
    MISSING_PACKAGES = enum.auto()
    FAULT = enum.auto()
    """An active fault. It does not make a cluster unhealthy by itself."""
    THROTTLE = enum.auto()
    STALL = enum.auto()
    """A high watermark stands still, and nothing explains that."""
    EXPLAINED_STALL = enum.auto()
    """A high watermark stands still because of a fault or another problem, which decides on the
    health."""
    HANGING_TRANSACTION = enum.auto()


class Problem(msgspec.Struct, frozen=True):
    kind: Kind
    text: str
    """What is wrong."""
    waits_for: str = ""
    """What has to happen before the problem ends, unless the text or the steps say that."""
    steps: Sequence[Step] = ()
    """The steps that end the problem, in the order in which they work. Without steps, the problem
    ends by itself, or with the other problems, unless it `needs_user`."""
    needs_user: bool = False
    """Whether the cause is one that no command of kcluster removes."""
    process_id: int | None = None
    """The process that has a problem of the kind PROCESS."""
    last_resort: Sequence[TopicPartition] = ()
    """The partitions that need an unclean election if the user cannot remove that cause."""
    user_task: str = "remove the cause"
    """What the user has to do if the problem `needs_user`."""


def diagnose(snapshot: ClusterSnapshot) -> list[Problem]:
    """Return the problems of the cluster, the worst first. `snapshot.problems` and
    `snapshot.health` are not read, because `with_health` takes them from here."""
    diagnosis = _Diagnosis(snapshot)
    causes = list(diagnosis.find_problems())
    return [*causes, *diagnosis.find_stalls(causes), *diagnosis.find_hanging_transactions()]


def way_back(problems: Iterable[Problem]) -> list[Step]:
    """Return the steps that end all these problems, in the order in which they work."""
    return merge_steps(step for problem in problems for step in problem.steps)


def without_topic_problems(snapshot: ClusterSnapshot) -> ClusterSnapshot:
    """Return the snapshot for a caller that waits for processes or replicas. A hanging transaction
    holds up neither, nor does a `min.insync.replicas` above the number of replicas."""
    if not any(p.hanging_offsets or len(p.replicas) < p.min_isr for p in snapshot.partitions):
        return snapshot
    partitions = [
        msgspec.structs.replace(p, hanging_offsets=[], min_isr=p.capped_min_isr)
        for p in snapshot.partitions
    ]
    return with_health(msgspec.structs.replace(snapshot, partitions=partitions))


def steps_for_processes(snapshot: ClusterSnapshot, ids: Iterable[int]) -> list[Step]:
    """Return those steps of the way back that these processes need in order to work again."""
    return _Diagnosis(snapshot).steps_for(ids)


def with_health(snapshot: ClusterSnapshot) -> ClusterSnapshot:
    """Return the snapshot with its `problems` and its `health`."""
    problems = [p for p in diagnose(snapshot) if p.kind not in (Kind.FAULT, Kind.EXPLAINED_STALL)]
    silent = snapshot.external.silent if snapshot.external is not None else {}
    has_broker = any(
        broker.state == "running" and broker.id not in silent for broker in snapshot.brokers
    )
    if not has_broker or any(problem.kind is Kind.NO_LEADER for problem in problems):
        health = "unavailable"
    elif problems:
        health = "degraded"
    else:
        health = "ok"
    texts = [problem.text for problem in problems]
    return msgspec.structs.replace(snapshot, health=health, problems=texts)


def _missing_from_isr(partition: PartitionStatus) -> set[int]:
    """Return the brokers that the ISR lacks. Those that a reassignment is still adding count only
    if writes are refused without them."""
    if len(partition.isr) >= len(partition.replicas):
        return set()
    outside = {replica.broker for replica in partition.replicas}.difference(partition.isr)
    return outside if partition.is_below_min_isr else outside.difference(partition.adding)


class _Diagnosis:
    def __init__(self, snapshot: ClusterSnapshot) -> None:
        self._snapshot = snapshot
        self._coordinator = snapshot.coordinator
        self._brokers = {broker.id: broker for broker in snapshot.brokers}
        self._processes: dict[int, CoordinatorStatus | BrokerStatus] = {
            COORDINATOR: snapshot.coordinator,
            **self._brokers,
        }
        self._is_local = snapshot.external is None
        self._has_metadata = snapshot.coordinator.metadata_offset is not None
        self._failed_logs = [
            (partition, replica)
            for partition in snapshot.partitions
            for replica in partition.replicas
            if replica.problem and replica.role == "offline"
        ]
        self._with_failed_logs = {replica.broker for _, replica in self._failed_logs}

    def find_problems(self) -> Iterator[Problem]:
        snapshot = self._snapshot
        if offline := [partition for partition in snapshot.partitions if partition.is_offline]:
            yield self._no_leader(offline)
        yield from self._local_processes() if self._is_local else self._external_brokers()
        for broker in snapshot.brokers:
            yield from self._shortages(broker)
        if self._failed_logs:
            partition, replica = self._failed_logs[0]
            logs = pluralize(len(self._failed_logs), "failed log")
            text = f"{logs}: {partition.tp} on broker {replica.broker}: {replica.problem}"
            yield Problem(Kind.FAILED_LOGS, text, steps=self.steps_for(self._with_failed_logs))
        yield from self._replication()
        yield from self._too_few_replicas()
        if self._is_local:
            yield from self._surroundings()

    # --- processes ------------------------------------------------------------------------

    def _is_stuck(self, id: int) -> bool:
        """Whether a process is down, and would not start after any step."""
        process = self._processes.get(id)
        if process is None:  # The broker has been removed, although it still has a replica.
            return True
        if process.state in ("running", "paused"):
            return False
        if process.start_failure and not process.disabling_faults:
            return True
        return id != COORDINATOR and self._is_stuck(COORDINATOR)

    def steps_for(self, ids: Iterable[int]) -> list[Step]:
        """Return the steps after which these processes work with the others again. A broker needs
        the coordinator for that."""
        if not self._is_local:
            return []
        known_ids = self._processes.keys() & {COORDINATOR, *ids}
        return merge_steps(step for id in known_ids for step in self._own_steps(id))

    def _own_steps(self, id: int) -> Iterator[Step]:
        process = self._processes[id]
        needs_restart = self._needs_restart(id)
        if blocking_faults := self._blocking_faults(id):
            yield Step(Action.HEAL, tuple(blocking_faults))
        if process.disabling_faults:
            is_restarted = id in self._with_failed_logs and not needs_restart
            restarted_ids = (id,) if is_restarted else ()
            yield Step(Action.HEAL, tuple(process.disabling_faults), restarted_ids=restarted_ids)
        if process.state == "paused":
            yield Step(Action.RESUME, (id,))
        elif process.state in ENDED and not self._is_stuck(id):
            yield Step(Action.START, (id,))
        elif needs_restart and not self._is_stuck(COORDINATOR):
            yield Step(Action.RESTART, (id,))

    def _needs_restart(self, id: int) -> bool:
        """Whether a running broker has to be restarted: another program has suspended it, or one of
        its logs has failed (INV-15)."""
        broker = self._brokers.get(id)
        if broker is None or broker.state != "running" or self._is_blocked(id):
            return False
        if id not in self._with_failed_logs:
            return self._has_metadata and broker.is_suspended and not self._snapshot.faults
        # The end of a disk fault restarts the broker, provided that it can register.
        return not self._has_disk_fault(broker) or self._coordinator.state in ENDED

    def _is_blocked(self, id: int) -> bool:
        """Whether a broker is silent although its process is not suspended. It then usually waits
        for its disk, and a restart would wait for that disk too."""
        broker = self._brokers.get(id)
        if broker is None or not self._has_metadata:
            return False
        return broker.is_silent and not broker.is_suspended

    def _blocking_faults(self, id: int) -> list[int]:
        """Return the numbers of the faults of a broker's disk, if that broker is blocked."""
        if not self._is_blocked(id):
            return []
        return [
            fault.number
            for fault in self._snapshot.faults
            if fault.kind == "disk" and (fault.brokers is None or id in fault.brokers)
        ]

    def _has_disk_fault(self, broker: BrokerStatus) -> bool:
        return any(
            fault.kind == "disk" and fault.number in broker.disabling_faults
            for fault in self._snapshot.faults
        )

    def _local_processes(self) -> Iterator[Problem]:
        for id, process in self._processes.items():
            if not (condition := self._describe_condition(id)):
                continue
            problem = Problem(
                kind=Kind.PROCESS,
                text=f"{process_names([id])} {condition}",
                waits_for=self._describe_obstacle(id),
                steps=self.steps_for([id]),
                needs_user=bool(process.start_failure) and self._is_stuck(id),
                process_id=id,
            )
            yield self._blame_disk(problem, self._brokers[id]) if self._is_blocked(id) else problem

    def _blame_disk(self, problem: Problem, broker: BrokerStatus) -> Problem:
        """Return the problem of a blocked broker, with the fault or the disk as its cause."""
        fenced = "is fenced, and " if broker.is_fenced is not False else ""
        text = f"broker {broker.id} {fenced}{SILENT}"
        if faults := self._blocking_faults(broker.id):
            numbers = join_with_and(sorted({*faults, *broker.disabling_faults}))
            waits_for = f"the end of fault {numbers}"
            return msgspec.structs.replace(problem, text=text, waits_for=waits_for)
        if self._snapshot.at_ms - broker.delayed_until_ms < AFTER_FAULT_MS:
            waits_for = "the last delay of a disk fault that has ended"
            return msgspec.structs.replace(problem, text=text, waits_for=waits_for)
        if self._snapshot.at_ms - self._snapshot.fault_ended_ms < AFTER_FAULT_MS:
            return msgspec.structs.replace(problem, text=text)
        return msgspec.structs.replace(
            problem,
            text=f"{text}: the disk of {broker.data_dir} may hang",
            waits_for="",
            needs_user=True,
            user_task=f"check the disk of broker {broker.id}",
        )

    def _describe_condition(self, id: int) -> str:
        """Return what is wrong with a process, such as "was killed", or "" if nothing is."""
        state = self._processes[id].state
        broker = self._brokers.get(id)
        phrase = state_phrase(state)
        if broker is None:
            return "" if state == "running" else phrase
        if state != "running":
            if broker.session_left_ms:
                return f"{phrase}: the coordinator has not noticed its silent exit yet"
            if broker.recovered_percent is not None:
                return f"{phrase}: {broker.recovered_percent} % of its logs are recovered"
            return phrase
        if not self._has_metadata:
            return ""
        if broker.is_fenced is not False:
            return "is fenced"
        if broker.is_silent:
            return f"{SILENT}: see its log"
        if broker.awaits_confirmation:
            return "serves no clients, because it has stalled for longer than its session"
        return ""

    def _describe_obstacle(self, id: int) -> str:
        """Return what keeps a process from working, apart from its own state."""
        process = self._processes[id]
        if process.disabling_faults:
            return f"the end of fault {join_with_and(process.disabling_faults)}"
        if process.start_failure:
            return f"you to remove the reason why it cannot start ({process.start_failure})"
        if id != COORDINATOR and self._coordinator.state != "running":
            return "the coordinator" if process.state in ("starting", "running") else ""
        return ""

    def _shortages(self, broker: BrokerStatus) -> Iterator[Problem]:
        for shortage in broker.counters.shortages if broker.counters is not None else ():
            if shortage.resource == "disk" and self._has_disk_fault(broker):
                text = f"broker {broker.id} has no disk space left"
                waits_for = self._describe_obstacle(broker.id)
                yield Problem(Kind.SHORTAGE, text, waits_for, self.steps_for([broker.id]))
            else:
                [text] = shortage_texts(broker.id, [shortage])
                yield Problem(Kind.SHORTAGE, text, needs_user=True)

    def _external_brokers(self) -> Iterator[Problem]:
        assert self._snapshot.external is not None
        for broker in self._snapshot.brokers:
            if broker.state != "running":
                yield Problem(
                    kind=Kind.PROCESS,
                    text=f"broker {broker.id} {state_phrase(broker.state)}",
                    process_id=broker.id,
                )
        for id, reason in sorted(self._snapshot.external.silent.items()):
            address = format_address(self._brokers[id].host, self._brokers[id].port)
            text = printable(f"broker {id} at {address} does not respond: {reason}")
            yield Problem(Kind.PROCESS, text, process_id=id)

    # --- partitions -----------------------------------------------------------------------

    def _no_leader(self, offline: Sequence[PartitionStatus]) -> Problem:
        text = f"{pluralize(len(offline), 'partition')} without a leader"
        if not self._is_local:
            return Problem(Kind.NO_LEADER, text)
        by_wait: dict[str, list[PartitionStatus]] = {}
        awaited: set[int] = set()
        lossy = []
        for partition in offline:
            candidates = partition.isr or partition.elr or partition.last_known_elr
            by_wait.setdefault(self._describe_election(partition), []).append(partition)
            awaited.update(candidates)
            others = [r.broker for r in partition.replicas if not self._is_stuck(r.broker)]
            if others and self._needs_unclean_election(partition):
                awaited.update(others)
                lossy.append(partition.tp)
        waits = [f"{wait} ({partition_names(same)})" for wait, same in by_wait.items()]
        return Problem(
            Kind.NO_LEADER,
            text,
            waits_for="; ".join(waits),
            steps=self.steps_for(awaited),
            last_resort=lossy,
        )

    def _describe_election(self, partition: PartitionStatus) -> str:
        """Return what a partition without a leader waits for. `core/controller/election.py` has the
        rules: one member of the ISR or else of the ELR is enough. If both are empty, the controller
        compares the logs of all replicas that were in sync."""
        working = {
            replica.broker
            for replica in partition.replicas
            if replica.role not in ("down", "offline")
            and not self._describe_condition(replica.broker)
        }
        if complete := partition.isr or partition.elr:
            if working.isdisjoint(complete):
                replicas = "replica" if len(complete) == 1 else "replicas"
                names = " or ".join(f"broker {id}" for id in complete)
                return f"{names}, the last in-sync {replicas}"
        elif missing := [id for id in partition.last_known_elr if id not in working]:
            return f"{broker_names(missing)}, to compare the logs that may have lost records"
        return "an election" if self._coordinator.state == "running" else "the coordinator"

    def _needs_unclean_election(self, partition: PartitionStatus) -> bool:
        """Whether the brokers that a partition waits for cannot come back. A broker that is
        starting may succeed, although its last start has failed."""
        if self._is_stuck(COORDINATOR):
            return False
        gone = {b.id for b in self._brokers.values() if b.state in ENDED and self._is_stuck(b.id)}
        if complete := partition.isr or partition.elr:
            return gone.issuperset(complete)
        return not gone.isdisjoint(partition.last_known_elr)

    def _replication(self) -> Iterator[Problem]:
        lacking = [(p, ids) for p in self._snapshot.partitions if (ids := _missing_from_isr(p))]
        if not lacking:
            return
        missing = {id for _, ids in lacking for id in ids}
        partitions = pluralize(len(lacking), "partition")
        yield Problem(
            kind=Kind.UNDER_REPLICATED,
            text=f"{partitions} with fewer in-sync replicas than assigned",
            waits_for=f"{broker_names(missing)} to catch up",
            steps=self.steps_for(missing),
        )
        if throttled := {id for p, ids in lacking for id in p.throttled if id in ids}:
            text = f"a replication throttle holds back {broker_names(throttled)}"
            yield Problem(Kind.THROTTLE, text, steps=[Step(Action.UNTHROTTLE)])

    def _too_few_replicas(self) -> Iterator[Problem]:
        if small := [p for p in self._snapshot.partitions if len(p.replicas) < p.min_isr]:
            topics = join_truncated(dict.fromkeys(p.topic for p in small), NAMED_MAX)
            yield Problem(
                kind=Kind.TOO_FEW_REPLICAS,
                text=f"{pluralize(len(small), 'partition')} with fewer replicas than {MIN_ISR}",
                needs_user=True,
                user_task=f"add replicas to {topics}, or lower {MIN_ISR} and risk a loss",
            )

    def find_stalls(self, causes: Sequence[Problem]) -> Iterator[Problem]:
        """Yield the high watermarks that stand still. `causes` are all other problems."""
        snapshot = self._snapshot
        stalled = [partition for partition in snapshot.partitions if partition.stalled_by]
        if not stalled:
            return
        changes_ms = [snapshot.fault_ended_ms, *(p.since_ms for p in self._processes.values())]
        is_explained = (
            any(problem.kind is not Kind.FAULT for problem in causes)
            or any(fault.kind in ("link", "disk") for fault in snapshot.faults)
            # Followers need a moment to continue after the cause has ended.
            or snapshot.at_ms - max(changes_ms) < STALL_MS
        )
        yield Problem(
            kind=Kind.EXPLAINED_STALL if is_explained else Kind.STALL,
            text=f"the high watermark of {partition_names(stalled)} is stalled",
            waits_for=broker_names({id for partition in stalled for id in partition.stalled_by}),
            needs_user=not is_explained,
        )

    def find_hanging_transactions(self) -> Iterator[Problem]:
        blocked = [p for p in self._snapshot.partitions if p.hanging_offsets]
        if blocked:
            count = sum(len(partition.hanging_offsets) for partition in blocked)
            subject = "a hanging transaction blocks" if count == 1 else "hanging transactions block"
            text = f"{subject} consumers with read_committed in {partition_names(blocked)}"
            yield Problem(Kind.HANGING_TRANSACTION, text, steps=[Step(Action.ABORT)])

    # --- the rest -------------------------------------------------------------------------

    def _surroundings(self) -> Iterator[Problem]:
        snapshot = self._snapshot
        registry = snapshot.schema_registry
        if registry is not None and registry.state == "starting":
            yield Problem(Kind.REGISTRY, "the schema registry is starting")
        elif registry is not None and registry.state != "running":
            text = f"the schema registry is down ({registry.last_end})"
            yield Problem(Kind.REGISTRY, text, steps=[Step(Action.START_REGISTRY)])
        if not self._has_metadata:
            text = "leaders and ISRs are unknown: no process has sent the metadata"
            yield Problem(Kind.NO_METADATA, text)
        if snapshot.missing_packages:
            text = (
                f"the files of {', '.join(snapshot.missing_packages)} were deleted since the"
                " cluster started, and a server fails when it needs them: install kcluster again,"
                " and restart the cluster"
            )
            yield Problem(Kind.MISSING_PACKAGES, text, needs_user=True)
        for fault in snapshot.faults:
            text = f"fault {fault.number}: {fault.text}"
            yield Problem(Kind.FAULT, text, steps=[Step(Action.HEAL, (fault.number,))])
