"""Computes the traffic and the CPU share of a process in each of the last seconds from counters."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from kcluster.observe.snapshot import BrokerStatus, CoordinatorStatus

SAMPLES_MAX = 150
"""The number of samples that are kept."""
STEP_MS = 1_000
"""The time between two samples. Updates that arrive in between are not used for rates."""

CPU_STEPS = 3
"""The CPU share is an average over this many samples: the supervisor reads CPU times at moments of
its own, which would make a share over one second wrong."""


class _ByteTotals(NamedTuple):
    """The bytes of a broker since its start."""

    clients_in: int = 0
    clients_out: int = 0
    replication_in: int = 0
    replication_out: int = 0


def _totals_of(status: BrokerStatus | CoordinatorStatus) -> _ByteTotals | None:
    counters = status.counters if isinstance(status, BrokerStatus) else None
    if counters is None:
        return None
    return _ByteTotals(
        clients_in=counters.traffic.bytes_in,
        clients_out=counters.traffic.bytes_out,
        replication_in=counters.replication_bytes_in,
        replication_out=counters.replication_bytes_out,
    )


@dataclass(slots=True, kw_only=True)
class TrafficHistory:
    """The traffic of one process in bytes per second: one sample a second, the newest last. It
    includes the replication between brokers."""

    bytes_in: deque[float] = field(default_factory=lambda: deque(maxlen=SAMPLES_MAX))
    bytes_out: deque[float] = field(default_factory=lambda: deque(maxlen=SAMPLES_MAX))
    records_in: deque[float] = field(default_factory=lambda: deque(maxlen=SAMPLES_MAX))
    """Records per second. An external cluster has these in place of the bytes."""
    was_running: deque[bool] = field(default_factory=lambda: deque(maxlen=SAMPLES_MAX))
    """Whether the process was running at each sample. If it was not, the graph shows no bar rather
    than a zero."""
    cpu: float | None = None
    """The share of one core that it uses, 0.06 for 6 %. None when it is not known."""
    clients_in: float | None = None
    """The latest rate of the bytes that clients have written, without the replication."""
    clients_out: float | None = None
    _count: int = 0
    """The number of samples that were ever added."""
    _incarnation: int = -1
    _at_ms: int = 0
    _last_totals: _ByteTotals = field(default_factory=_ByteTotals)
    _cpu: deque[tuple[int, int]] = field(default_factory=lambda: deque(maxlen=CPU_STEPS + 1))

    @property
    def rate_in(self) -> float | None:
        """The latest rate of incoming bytes per second, or None before the first sample."""
        return self.bytes_in[-1] if self.bytes_in else None

    @property
    def rate_out(self) -> float | None:
        return self.bytes_out[-1] if self.bytes_out else None

    @property
    def records_per_s(self) -> float | None:
        return self.records_in[-1] if self.records_in and self.was_running[-1] else None

    def graph_values(self, samples: Sequence[float], columns: int, step: int) -> list[float | None]:
        """Return the averages of `step` samples each for the last columns of a graph, oldest first.
        `samples` is one of this object's series. A value is None if the process did not run."""
        rates = list(samples)
        was_running = list(self.was_running)
        # A column keeps its samples when new ones arrive, so the last column may have fewer.
        first = len(rates) - (self._count - 1) % step - 1 - (columns - 1) * step
        values: list[float | None] = []
        for start in range(first, len(rates), step):
            if start >= 0:
                step_rates = rates[start : start + step]
                total = sum(step_rates)
                values.append(total / len(step_rates) if total or was_running[start] else None)
        return values

    def add_record_rate(self, per_s: float | None, at_ms: int, *, is_running: bool) -> None:
        """Add a sample with a known rate of records. An external cluster uses this instead of
        `update`."""
        if per_s is not None and at_ms - self._at_ms >= STEP_MS:
            self._at_ms = at_ms
            self.records_in.append(per_s)
            self.was_running.append(is_running)
            self._count += 1

    def update(self, status: BrokerStatus | CoordinatorStatus, at_ms: int) -> None:
        totals = _totals_of(status)
        if status.incarnation != self._incarnation:
            self._incarnation = status.incarnation
            is_first = self._at_ms == 0
            self._last_totals = totals if is_first and totals is not None else _ByteTotals()
            self._at_ms = self._at_ms or at_ms
            self._cpu.clear()
            self.cpu = None
        passed_ms = at_ms - self._at_ms
        if passed_ms < STEP_MS:
            return
        self._at_ms = at_ms
        before = self._last_totals
        self._last_totals = totals or before
        clients_in, clients_out, replication_in, replication_out = (
            max(0, total - earlier) * 1000 / passed_ms
            for total, earlier in zip(self._last_totals, before, strict=True)
        )
        self.clients_in = clients_in
        self.clients_out = clients_out
        self.bytes_in.append(clients_in + replication_in)
        self.bytes_out.append(clients_out + replication_out)
        self.was_running.append(status.state == "running")
        self._count += 1
        if not status.pid:
            self._cpu.clear()
            self.cpu = None
            return
        self._cpu.append((at_ms, status.cpu_ms))
        (then_ms, then) = self._cpu[0]
        (now_ms, now) = self._cpu[-1]
        self.cpu = max(0, now - then) / (now_ms - then_ms) if now_ms > then_ms else None
