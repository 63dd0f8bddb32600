"""A made-up cluster with a producer, whose snapshots and events go to a view."""

from __future__ import annotations

from collections.abc import Collection

from msgspec.structs import replace

from kcluster.core import traces as t
from kcluster.observe.diagnosis.problems import with_health
from kcluster.observe.snapshot import PartitionStatus, ReplicaRole, ReplicaStatus, ServerState
from kcluster.observe.watch import ClusterUpdate
from kcluster.tui.view import View
from kcluster.tui.widgets.lines import plain_text
from kcluster.wire.bus.faults import ActiveFault
from tests.support.observe.fake_journal import NOON_MS, FakeJournal
from tests.support.tui import examples
from tests.support.tui.screens import draw

BROKERS = (1, 2, 3)
ALL = range(6)
"""The numbers of the partitions. Broker 1 leads 0 and 3 at first, and broker 2 leads 1 and 4."""
RECORDS = 10
"""The size of one write."""


class WrittenCluster:
    """All replicas of a partition have the same offsets. Tests may change the public fields."""

    def __init__(self, topic: str = "orders", step_ms: int = 250) -> None:
        self.view = View(name="dev")
        self.journal = FakeJournal()
        self.now_ms = 0
        """The time since noon."""
        self.topic = topic
        self.topic_id = "first"
        self.min_isr = 1
        self.states: dict[int, ServerState] = dict.fromkeys(BROKERS, "running")
        self.isr = list(BROKERS)
        self.leaders = [BROKERS[number % 3] for number in ALL]
        self.log_ends = [0 for _ in ALL]
        self.high_watermarks = [0 for _ in ALL]
        self.faults: list[ActiveFault] = []
        self._epochs = [0 for _ in ALL]
        self._step_ms = step_ms

    def run(self, seconds: float, writes: Collection[int] = (), every_ms: int = 0) -> None:
        """Let time pass, in which these partitions commit records in each step or `every_ms`."""
        for _ in range(round(seconds * 1000 / self._step_ms)):
            self.now_ms += self._step_ms
            if self.now_ms % (every_ms or self._step_ms) == 0:
                for number in writes:
                    self.log_ends[number] += RECORDS
                    self.high_watermarks[number] = self.log_ends[number]
            self._publish()

    def pause(self, *ids: int) -> None:
        for id in ids:
            self.states[id] = "paused"
            self.journal.paused(self.now_ms + 1, id)

    def kill(self, *ids: int) -> None:
        for id in ids:
            self.states[id] = "killed"
            self.journal.killed(self.now_ms + 1, id)

    def resume(self, id: int) -> None:
        self.states[id] = "running"
        self.journal.resumed(self.now_ms + 1, id)

    def restart(self, id: int) -> None:
        """Let a broker run again. It does not rejoin the ISRs."""
        self.states[id] = "running"
        self.journal.started(self.now_ms + 10, id)
        self.journal.coordinator(
            self.now_ms + 20, t.BrokerRegistered(id, 9), t.BrokerUnfenced(id, 9)
        )

    def fence(self, id: int, cause: str = "session expired") -> None:
        """Take a broker out of the ISRs, and give its partitions to the first other broker."""
        self.journal.coordinator(self.now_ms + 5, t.BrokerFenced(id, cause))
        self.isr = [other for other in self.isr if other != id]
        for number in ALL:
            if self.leaders[number] == id:
                self.elect(number, self.isr[0] if self.isr else -1, cause)

    def elect(self, number: int, leader: int, cause: str) -> None:
        self._epochs[number] += 1
        elected = t.Elected(
            topic=self.topic,
            partition=number,
            before=self.leaders[number],
            leader=leader,
            leader_epoch=self._epochs[number],
            source="isr",
            cause=cause,
        )
        self.journal.coordinator(self.now_ms + 5, elected)
        self.leaders[number] = leader

    def commit_first_records(self, *numbers: int) -> None:
        """Let the new leaders of these partitions commit one write."""
        for number in numbers:
            self.log_ends[number] += RECORDS
            end = self.log_ends[number]
            self.high_watermarks[number] = end
            trace = t.FirstCommitted(self.topic, number, self._epochs[number], end)
            self.journal.by(self.now_ms + 40, self.leaders[number], trace)

    def overview(self, size: tuple[int, int] = (140, 40)) -> str:
        return "\n".join(map(plain_text, draw(self.view, *size)))

    def _publish(self) -> None:
        at_ms = NOON_MS + self.now_ms
        partitions = [self._status_of(number) for number in ALL]
        snapshot = replace(
            examples.snapshot(is_third_down=False),
            at_ms=at_ms,
            partitions=partitions,
            faults=list(self.faults),
            brokers=[
                examples.broker(id, state=state, at_ms=at_ms, partitions=partitions)
                for id, state in self.states.items()
            ],
        )
        self.view.update(ClusterUpdate(with_health(snapshot), list(self.journal.events)))
        self.journal.events.clear()

    def _status_of(self, number: int) -> PartitionStatus:
        replicas = [
            ReplicaStatus(
                broker=id,
                role=self._role_of(id, number),
                log_start=0,
                log_end=self.log_ends[number],
                high_watermark=self.high_watermarks[number],
                lag=0,
                size=1_000,
                segments=[(0, 1_000)],
            )
            for id in BROKERS
        ]
        return PartitionStatus(
            topic=self.topic,
            partition=number,
            leader=self.leaders[number],
            leader_epoch=self._epochs[number],
            isr=list(self.isr),
            elr=[],
            replicas=replicas,
            topic_id=self.topic_id,
            min_isr=self.min_isr,
        )

    def _role_of(self, id: int, number: int) -> ReplicaRole:
        if self.states[id] != "running":
            return "down"
        if id == self.leaders[number]:
            return "leader"
        return "in-sync" if id in self.isr else "behind"
