"""The anomalies that the checkers have found, with the places where they are.

An `AnomalyRange` stands for records at neighbouring offsets, so thousands of lost records take
little memory.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, NamedTuple

from kcluster.guarantee_checks.anomalies import Anomalies

RUNS_MAX: Final = 100_000
"""Maximum number of `AnomalyRange` entries. Further anomalies are counted, but their places are not
kept."""


class AnomalyLocation(NamedTuple):
    """Where and when an anomaly is. -1 for what is not known or does not apply."""

    partition: int = -1
    offset: int = -1
    """The offset in the log. For a lost record, it is the offset in the acknowledgement."""
    brokers: tuple[int, ...] = ()
    """The replicas that have the anomaly, if it is about replicas."""
    at_ms: int = -1
    """When the record was acknowledged, in ms since the beginning of the load."""
    first_copy: int = -1
    """For a duplicate: the offset of the first copy."""

    def with_offset(self, offset: int, at_ms: int = -1, first_copy: int = -1) -> AnomalyLocation:
        """Return the location of another offset on the same replicas."""
        return AnomalyLocation(self.partition, offset, self.brokers, at_ms, first_copy)


@dataclass(slots=True)
class AnomalyRange:
    """Records at neighbouring offsets that have the same anomaly."""

    first_offset: int
    last_offset: int
    records: int
    at_ms: int
    """When the first record was acknowledged."""
    last_ms: int
    """When the last record was acknowledged."""
    first_copy: int


Key = tuple[str, int, tuple[int, ...]]
"""Name of the anomaly, partition, and replicas."""


@dataclass(slots=True, kw_only=True)
class CheckResult:
    """The anomalies and record counts of all partitions that have been checked so far."""

    anomalies: Anomalies = field(default_factory=Anomalies)
    runs: dict[Key, list[AnomalyRange]] = field(default_factory=dict)
    lost: int = 0
    """Acknowledged records that at least one in-sync replica lacks. Each counts once."""
    duplicated: int = 0
    reordered: int = 0
    unknown_written: int = 0
    """Records of unknown outcome that are in the log."""
    expired: int = 0
    """Acknowledged records below the log start, which retention has deleted."""
    expired_unread: int = 0
    """Expired records that no reader has received. They may have been lost before they expired."""
    _runs: int = 0

    def add(self, name: str, example: str, location: AnomalyLocation = AnomalyLocation()) -> None:  # noqa: B008 - immutable
        self.anomalies.add(name, example)
        partition, offset, brokers, at_ms, first_copy = location
        runs = self.runs.setdefault((name, partition, brokers), [])
        last = runs[-1] if runs else None
        if last is not None and offset in (last.last_offset + 1, -1):
            last.last_offset = offset
            last.last_ms = at_ms
            last.records += 1
        elif self._runs < RUNS_MAX:
            self._runs += 1
            runs.append(
                AnomalyRange(
                    first_offset=offset,
                    last_offset=offset,
                    records=1,
                    at_ms=at_ms,
                    last_ms=at_ms,
                    first_copy=first_copy,
                )
            )

    def partitions_with_anomaly(self, name: str) -> set[int]:
        """The partitions that have this anomaly."""
        return {partition for anomaly, partition, _ in self.runs if anomaly == name}
