"""Computes from a measurement what the figures about one subject should be.

A method raises LookupError if the witness cannot know, such as the lag in a partition that has no
leader. The figure then has to say that it is not known.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from tests.support.advice.cases import BROKERS
from tests.support.advice.clients import PARTITIONS
from tests.support.advice.figures.witness import Group, Log, Measurement, Partition, Process
from tests.support.advice.figures.workload import PAID, WRITES_PER_S

INTERNAL = "internal topics"
STEADY_PER_S = 30
"""A lag that changes by fewer records a second may be called steady."""
STEADY_BROKER_PER_S = 40
"""The same for a broker, whose trend covers only 3 s."""
KEEPS_UP_S = 4
"""A group keeps up, and a broker is in sync, if it lacks at most the records of this time."""


def topic_of(partition: str) -> str:
    return INTERNAL if partition.startswith("__") else partition.rpartition("-")[0]


@dataclass(frozen=True)
class Facts:
    """The fields after `now` are the subject. Those that are empty do not narrow it."""

    now: Measurement
    broker: str = ""
    topic: str = ""
    partition: str = ""
    group: str = ""

    def per_second(self, total: Callable[[Facts], float]) -> float:
        earlier = self.now.earlier
        if earlier is None:
            raise LookupError
        return (total(self) - total(replace(self, now=earlier))) / (self.now.at_s - earlier.at_s)

    def ages(self, times_s: Sequence[float]) -> list[float]:
        return [self.now.at_s - at_s for at_s in times_s]

    def each_partition(self) -> list[Facts]:
        names = [self.partition] if self.partition else sorted(self.now.partitions)
        if self.group:
            topics = set(map(topic_of, [*self.now.committed[self.group], *self.described.assigned]))
            names = [name for name in names if topic_of(name) in topics]
        return [
            replace(self, partition=name)
            for name in names
            if self.topic in ("", topic_of(name))
            if self.broker in ("", *self.now.partitions[name].replicas)
        ]

    def names(self, is_wanted: Callable[[Facts], object]) -> list[str]:
        return [facts.partition for facts in self.each_partition() if is_wanted(facts)]

    def total(self, figure: Callable[[Facts], float]) -> float:
        return sum(map(figure, self.each_partition()))

    # --- the cluster and its processes ------------------------------------------------------

    def health(self) -> list[str]:
        if self.leaderless():
            return ["UNAVAILABLE"]
        is_whole = sum(not p.is_paused for p in self.now.processes.values()) == len(BROKERS) + 1
        if not is_whole or self.under_replicated():
            return ["DEGRADED"]
        if self.has_fault():  # `status` keeps its word for programs, and has to name the fault.
            return ["OK", "FAULT ACTIVE"]
        return ["DEGRADED"] if self.unwritable() else ["OK", "HEALTHY"]

    def has_fault(self) -> bool:
        commands = self.now.actions.commands
        return any(commands[id].startswith("fault") for id in commands if self.broker in ("", id))

    def fault_kind(self) -> list[str]:
        commands = self.now.actions.commands.values()
        return [command.split()[1] for command in commands if self.has_fault()]

    def running_brokers(self) -> int:
        return sum(id in BROKERS and not p.is_paused for id, p in self.now.processes.items())

    @property
    def process(self) -> Process:
        return self.now.processes[self.broker]

    def state(self) -> list[str]:
        if self.broker not in self.now.processes:
            command = self.now.actions.commands[self.broker]
            is_clean = command.startswith("stop") or "TERM" in command
            return ["stopped"] if is_clean else ["killed", "KILLED"]
        if self.process.is_paused:
            return ["paused", "PAUSED"]
        if self.broker in BROKERS and self.broker not in self.now.listed_brokers:
            return ["fenced"]
        return ["running", "up"]

    def changes(self) -> list[str]:
        return ["killed", "started"] if self.broker in self.now.actions.starts else self.state()

    def last_end(self) -> str:
        return "exit 0" if "stopped" in self.state() else "SIGKILL"

    def bytes_from_clients(self) -> float:
        led = (p for p in self.each_partition() if p.metadata.leader)
        return sum(p.at_leader().bytes_in() for p in led if topic_of(p.partition) != INTERNAL)

    def bytes_to_clients(self) -> float:
        return self.per_second(
            lambda facts: facts.total(lambda p: p.now.received_bytes.get(p.partition, 0))
        )

    def bytes_in(self) -> float:
        return self.per_second(Facts.size)

    def bytes_out(self) -> float:
        led = filter(Facts.is_leader, self.each_partition())
        return sum(p.bytes_to_clients() + p.bytes_in() * (len(p.metadata.isr) - 1) for p in led)

    # --- partitions and replicas --------------------------------------------------------------

    @property
    def metadata(self) -> Partition:
        return self.now.partitions[self.partition]

    @property
    def log(self) -> Log:
        return self.now.logs[self.broker][self.partition]

    def at_leader(self) -> Facts:
        return replace(self, broker=self.metadata.leader or "none")

    def is_leader(self) -> bool:
        return self.metadata.leader == self.broker

    def leaderless(self) -> list[str]:
        return self.names(lambda p: not p.metadata.leader)

    def under_replicated(self) -> list[str]:
        return self.names(lambda p: p.metadata.isr != p.metadata.replicas)

    def outside_isr(self) -> list[str]:
        return [id for p in self.now.partitions.values() for id in p.replicas if id not in p.isr]

    def unwritable(self) -> list[str]:
        """Return the partitions in which the producer gets no acknowledgement, and the others of a
        leader that responds to no client."""
        return self.names(
            lambda p: (
                p.partition
                not in (p.now.writable if p.partition in PARTITIONS else p.now.high_watermarks)
            )
        )

    def high_watermark(self) -> int:
        """Without a response of the leader, return the end of the shortest log in the ISR."""
        if self.partition in self.now.high_watermarks or not self.metadata.leader:
            return self.now.high_watermarks[self.partition]
        return min(replace(self, broker=id).log.end for id in self.metadata.isr)

    def appends_per_s(self) -> float:
        """Return how fast the longest log of the partition grows, also if it has no leader."""
        return self.per_second(
            lambda facts: max(replace(facts, broker=id).log.end for id in self.metadata.replicas)
        )

    def held_back(self) -> list[str]:
        """Return the names of the partitions with an open transaction, and the counts that one
        transaction can have. Without a response for `paid-0`, the workload's transaction counts."""
        stable = {f"{PAID}-0": 0} | self.now.last_stable_offsets
        names = replace(self, topic=PAID).names(
            lambda p: p.partition in stable and stable[p.partition] < p.high_watermark()
        )
        return names + [f"{count} partitions" for count in range(2, len(names) + 1)]

    def transactional_producers(self) -> list[str]:
        paid = replace(self, topic=PAID).each_partition()
        return [str(p.at_leader().log.producer_id) for p in paid if p.partition in self.held_back()]

    def leader_epoch(self) -> int:
        if not self.metadata.leader:  # The loss of the leader has begun an epoch of its own.
            return 1 + replace(self, broker=self.metadata.replicas[0]).log.leader_epoch
        return self.at_leader().log.leader_epoch

    def role(self) -> list[str]:
        if self.broker not in self.now.processes:
            return ["x"]
        if self.process.is_paused:
            return ["p", "x"]
        if self.broker in self.metadata.isr:
            return ["L" if self.is_leader() else "F"]
        return ["!" if "disk" in self.fault_kind() else "f"]

    def size(self) -> float:
        return self.total(lambda p: p.log.size)

    def replica_lags(self) -> list[int]:
        """Return the lags in the partitions that have a leader."""
        led = [p for p in self.each_partition() if p.metadata.leader]
        if not led:
            raise LookupError
        return [max(0, p.at_leader().log.end - p.log.end) for p in led]

    def broker_trend(self) -> list[str]:
        if self.broker not in self.outside_isr():
            return ["in sync"] if max(self.replica_lags()) <= KEEPS_UP_S * WRITES_PER_S else []
        growth = self.per_second(lambda facts: sum(facts.replica_lags()))
        return ["not in ISR", *_trends(growth, STEADY_BROKER_PER_S)]

    # --- groups ---------------------------------------------------------------------------------

    @property
    def described(self) -> Group:
        return self.now.groups[self.group]

    def committed(self) -> int:
        return self.now.committed[self.group][self.partition]

    def has_commit(self) -> bool:
        return self.partition in self.now.committed[self.group]

    def lag(self) -> float:
        """Return the whole lag."""
        if not all(map(Facts.has_known_lag, self.each_partition())):
            raise LookupError
        return self.total(lambda p: p.high_watermark() and p.high_watermark() - p.committed())

    def is_commit_beyond_end(self) -> bool:
        return self.has_commit() and self.committed() > self.high_watermark()

    def has_known_lag(self) -> bool:
        if not self.metadata.leader:
            return False
        end = self.high_watermark()
        return self.committed() <= end if self.has_commit() else end == 0

    def partial_lag(self) -> float:
        """Return the lag where it is known. A whole lag must not be marked as incomplete."""
        if all(map(Facts.has_known_lag, self.each_partition())):
            raise LookupError
        return self.total(lambda p: p.lag() if p.has_known_lag() else 0)

    def records_without_commit(self) -> float:
        unread = [p for p in self.each_partition() if p.metadata.leader and not p.has_commit()]
        return sum(p.high_watermark() - p.at_leader().log.start for p in unread)

    def reads_per_s(self) -> float:
        committed = list(filter(Facts.has_commit, self.each_partition()))
        if not committed:
            raise LookupError
        return sum(p.per_second(Facts.committed) for p in committed)

    def writes_per_s(self) -> float:
        return self.total(lambda p: p.per_second(Facts.high_watermark))

    def has_read_all_records(self) -> bool:
        return not self.names(lambda p: p.lag() and p.committed() < p.at_leader().log.records_end)

    def outlook(self) -> list[str]:
        """Return all words for the trend and for the end of the lag that are true."""
        growth = self.per_second(Facts.lag)
        words = _trends(growth, STEADY_PER_S)
        if self.has_read_all_records():
            words += ["caught up", "has read everything"]
        if self.reads_per_s() and self.lag() <= KEEPS_UP_S * self.writes_per_s():
            words.append("keeps up")
        elif not self.has_read_all_records() and growth >= 0:
            words += ["never", "reads slower" if self.reads_per_s() else "nothing is read"]
        return words

    def catch_up_s(self) -> float:
        growth = self.per_second(Facts.lag)
        if growth >= 0:
            raise LookupError
        return self.lag() / -growth


def _trends(growth_per_s: float, steady_per_s: float) -> list[str]:
    is_true = {
        "rising": growth_per_s > 0,
        "falling": growth_per_s < 0,
        "steady": abs(growth_per_s) < steady_per_s,
    }
    return [word for word in is_true if is_true[word]]
