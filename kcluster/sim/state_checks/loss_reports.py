"""Checks what brokers say about committed records, in a run in which some may be lost (INV-23).

The other checks forbid any loss. These compare each claim that records were kept or lost with the
log that the partition has in the end.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from kcluster.basics.partitions import TopicPartition
from kcluster.core.traces import Trace, Warned, WarningKind
from kcluster.core.turn import Event
from kcluster.guarantee_checks.history import OK, SentRecord
from kcluster.guarantee_checks.observations import require
from kcluster.sim.cluster import SimCluster
from kcluster.sim.process import SimProcess
from kcluster.sim.state_checks.final_checks import read_all_records

Records = frozenset[tuple[int, bytes | None]]
"""(offset, value) of some records. Values are unique, so a pair names one record."""


@dataclass(frozen=True, slots=True)
class _Claim:
    broker: int
    warning: Warned
    records: Records
    """The records that the broker had at the offsets of `warning`."""


class LossReportChecker:
    """Collects the claims about one partition, and checks them when its replicas have recovered."""

    def __init__(self, cluster: SimCluster, tp: TopicPartition) -> None:
        self._cluster = cluster
        self._tp = tp
        self._logs: dict[int, Records] = {}
        """The records of each broker at the end of its last turn."""
        self.kept: list[_Claim] = []
        self.lost: list[_Claim] = []
        cluster.listeners.append(self._on_trace)
        cluster.watchers.append(self._on_turn_end)

    def _on_turn_end(self, process: SimProcess, events: list[Event]) -> None:
        replica = process.replica(self._tp)
        if replica is not None:
            records = read_all_records(replica.log)
            self._logs[process.id] = frozenset((record.offset, record.value) for record in records)

    def _on_trace(self, process: SimProcess, trace: Trace) -> None:
        match trace:
            case Warned(kind=WarningKind.COMMITTED_KEPT):
                self.kept.append(self._read_claim(process.id, trace))
            case Warned(kind=WarningKind.COMMITTED_TRUNCATED):
                self.lost.append(self._read_claim(process.id, trace))

    def _read_claim(self, broker: int, warning: Warned) -> _Claim:
        offsets = range(warning.first_offset, warning.last_offset + 1)
        log = self._logs[broker]
        records = frozenset((offset, value) for offset, value in log if offset in offsets)
        require(
            len(records) == len(offsets), "INV-23", "a broker reports its own records", warning.text
        )
        return _Claim(broker, warning, records)

    def check(self, sends: Iterable[SentRecord], *, allows_unclean: bool) -> None:
        """Check the claims. All replicas must be in sync, and must have known which of their
        records were committed. With `allows_unclean`, records that were kept may be lost later."""
        logs = set(self._logs.values())
        require(len(logs) == 1, "INV-3", "in-sync replicas are equal", f"{self._logs}")
        [log] = logs
        for claim in self.kept:
            status = self._cluster.processes[claim.broker].broker.parts.replica_set.notices
            is_withdrawn = allows_unclean and claim.warning not in status
            require(
                claim.records <= log or is_withdrawn,
                "INV-23",
                "records that are reported as kept stay in the log",
                f"broker {claim.broker}: {claim.warning.text}; "
                f"gone are {sorted(claim.records - log)}",
            )
        for claim in self.lost:
            require(
                claim.records.isdisjoint(log),
                "INV-23",
                "records that are reported as lost are gone",
                f"broker {claim.broker}: {claim.warning.text}",
            )
        acknowledged = {(sent.offset, sent.value) for sent in sends if sent.outcome == OK}
        unreported = acknowledged.difference(log, *(claim.records for claim in self.lost))
        require(
            not unreported,
            "INV-23",
            "the loss of acknowledged records is reported",
            f"{self._tp}: nobody reports {sorted(unreported)}",
        )
