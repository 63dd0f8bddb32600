"""Compares two clusters with several workloads: `kcluster bench compare`.

    warm-up     all workloads take turns on both clusters (`warm_up.py`)
    workloads   for each: a topic on both clusters, then alternating rounds (A B A B ...)

Other work of the machine affects both clusters in the same way, because their rounds alternate.
"""

from __future__ import annotations

import statistics
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from kcluster.client.admin import connect_admin
from kcluster.errors import ApiError
from kcluster.tools.bench import server_cpu, topic
from kcluster.tools.bench.compare import (
    BenchCluster,
    BenchPlan,
    BenchTarget,
    relative_spread,
)
from kcluster.tools.bench.connection import Address
from kcluster.tools.bench.fetch import FetchBenchmark
from kcluster.tools.bench.produce import ProduceSettings, RoundResult
from kcluster.tools.bench.warm_up import RunRound, WarmUp, run_warm_ups

ROUND_BYTES: Final = 64 << 20
"""How much a round writes at most. When gigabytes wait to be written to the disk, the kernel stops
all writers for seconds (vm.dirty_ratio)."""

READ_BYTES: Final = 32 << 20
FILL_S: Final = 5.0
"""Before a topic is read, `READ_BYTES` are written to it, for at most this time. Both clusters get
the same amount, because a smaller topic fits better into the processor's cache."""

ATTEMPTS: Final = 3
"""How many times a workload is tried if a cluster refuses a request during it."""

Figure = tuple[str, str, Callable[["Measurements"], list[float]]]
"""A metric of a workload: its name, its unit, and a function that returns its value in each
round."""


@dataclass(frozen=True, slots=True)
class BenchWorkload:
    name: str
    load: ProduceSettings
    figures: tuple[Figure, ...]
    is_reading: bool = False


@dataclass(slots=True)
class Measurements:
    """The results of all rounds of one workload on one cluster."""

    rounds: list[RoundResult] = field(default_factory=list)
    leader_us: list[float] = field(default_factory=list)
    """Processor time of the leader for each request. Empty when its process was not found, or when
    there are several leaders."""
    broker_us: list[float] = field(default_factory=list)
    """Processor time of all brokers for each request."""

    def without_first_round(self) -> Measurements:
        return Measurements(self.rounds[1:], self.leader_us[1:], self.broker_us[1:])


THROUGHPUT: Final[Figure] = (
    "throughput",
    "MB/s",
    lambda measurements: [result.mb_per_s for result in measurements.rounds],
)
LATENCY: Final[Figure] = (
    "latency, p50",
    "us",
    lambda measurements: [result.latency_p50_us for result in measurements.rounds],
)
LATENCY_P99: Final[Figure] = (
    "latency, p99",
    "us",
    lambda measurements: [result.latency_p99_us for result in measurements.rounds],
)
LEADER_CPU: Final[Figure] = (
    "CPU of the leader",
    "us/request",
    lambda measurements: measurements.leader_us,
)
BROKERS_CPU: Final[Figure] = (
    "CPU of all brokers",
    "us/request",
    lambda measurements: measurements.broker_us,
)


def standard_workloads(round_s: float) -> list[BenchWorkload]:
    settings = partial(ProduceSettings, round_s=round_s, round_bytes=ROUND_BYTES)
    small = settings(batch_bytes=16 << 10)
    medium = settings(batch_bytes=64 << 10)
    spread = settings(batch_bytes=16 << 10, partitions=12)
    single = settings(batch_bytes=1, in_flight=1)
    stored = settings(batch_bytes=64 << 10, round_bytes=READ_BYTES)
    writing = (THROUGHPUT, LEADER_CPU, BROKERS_CPU)
    latencies = (LATENCY, LATENCY_P99, LEADER_CPU)
    return [
        BenchWorkload("write 16 KiB batches", small, writing),
        BenchWorkload("write 64 KiB batches", medium, writing),
        BenchWorkload("write 1 MB batches", settings(batch_bytes=1_000_000), writing),
        BenchWorkload("write 16 KiB batches to 12 partitions", spread, (THROUGHPUT, BROKERS_CPU)),
        BenchWorkload("write 1 KiB, one request at a time", single, latencies),
        BenchWorkload("read 64 KiB batches", stored, (THROUGHPUT, LEADER_CPU), is_reading=True),
    ]


class MeasuredCluster(BenchCluster):
    """A cluster that runs workloads, while the processor time of its brokers is measured."""

    def __init__(self, target: BenchTarget) -> None:
        super().__init__(target)
        with connect_admin(target.connection_target) as admin:
            self.pids = server_cpu.find_broker_pids(topic.broker_addresses(admin))

    @contextmanager
    def open_workload(
        self, workload: BenchWorkload, measurements: Measurements
    ) -> Iterator[RunRound]:
        """Prepare a workload on a new topic, and yield a function that runs one round and adds it
        to `measurements`."""
        load = workload.load
        with ExitStack() as stack:
            writer = stack.enter_context(self.open_produce_benchmark(BenchPlan(load)))
            run: RunRound = writer.run
            if workload.is_reading:
                writer.run(FILL_S)
                reader = FetchBenchmark(writer.topic, writer.leaders[0], self.target.security)
                stack.callback(reader.close)
                run = reader.run
            leader = writer.leaders[0] if load.partitions == 1 else None
            yield partial(self._measure_round, run, leader, measurements)

    def _measure_round(
        self, run: RunRound, leader: Address | None, measurements: Measurements, seconds: float
    ) -> RoundResult:
        before = server_cpu.read_cpu_ms(self.pids)
        result = run(seconds)
        after = server_cpu.read_cpu_ms(self.pids)
        used_us = {
            address: (after[address] - before[address]) * 1000 / result.batches for address in after
        }
        measurements.rounds.append(result)
        if used_us:
            measurements.broker_us.append(sum(used_us.values()))
        if leader in used_us:
            measurements.leader_us.append(used_us[leader])
        return result


@dataclass(frozen=True, slots=True)
class MetricComparison:
    """One metric of one workload on both clusters, as medians over the rounds."""

    workload: str
    figure: str
    unit: str
    values: tuple[float | None, ...]
    """The median of each cluster, or None where it could not be measured."""
    spreads: tuple[float, ...]
    """(highest - lowest) / median, for each cluster."""
    are_steady: tuple[bool, ...]
    """For each cluster, whether the workload had the same throughput as at the end of a long
    warm-up."""
    replication_factors: tuple[int, ...]

    @property
    def ratio(self) -> float | None:
        """The value of the first cluster, divided by the value of the second."""
        first, second = self.values
        return first / second if first and second else None


def compare_clusters(
    targets: tuple[BenchTarget, BenchTarget],
    selected_workloads: list[BenchWorkload],
    rounds: int,
    warm_up_s: float,
    note: Callable[[str], None],
) -> Iterator[MetricComparison]:
    """Compare two clusters, and yield each figure when it is known.

    `warm_up_s` limits the warm-up. `note` gets lines about the progress. Raises UsageError or
    ApiError if a cluster does not respond.
    """
    clusters = [MeasuredCluster(target) for target in targets]
    for cluster in clusters:
        if not cluster.pids:
            note(f"the brokers of {cluster.target.name} are not on this machine: no CPU figures")
    warm_ups = {
        (workload, cluster): WarmUp(partial(cluster.open_workload, workload, Measurements()))
        for workload in selected_workloads
        for cluster in clusters
    }
    if warm_up_s:
        note(f"warming up, for up to {warm_up_s:.0f} s")
        run_warm_ups(list(warm_ups.values()), warm_up_s)
    for workload in selected_workloads:
        note(workload.name)
        for attempt in range(1, ATTEMPTS + 1):
            try:
                measurements = _run_workload(workload, clusters, rounds)
                break
            except ApiError as error:
                # An overloaded cluster may have moved a leader.
                if attempt == ATTEMPTS:
                    raise
                note(f"{workload.name}, again: {error}")
        are_steady = tuple(
            cluster.is_steady(measured.rounds, warm_ups[workload, cluster])
            for cluster, measured in zip(clusters, measurements, strict=True)
        )
        replication_factors = tuple(cluster.replication_factor for cluster in clusters)
        yield from _compare_metrics(workload, measurements, are_steady, replication_factors)


def _run_workload(
    workload: BenchWorkload, clusters: list[MeasuredCluster], rounds: int
) -> list[Measurements]:
    measurements = [Measurements() for _ in clusters]
    with ExitStack() as stack:
        runs = [
            stack.enter_context(cluster.open_workload(workload, measured))
            for cluster, measured in zip(clusters, measurements, strict=True)
        ]
        for _ in range(1 + rounds):
            for run in runs:
                run(workload.load.round_s)
    # The followers of a new topic take a moment until they fetch.
    return [measured.without_first_round() for measured in measurements]


def _compare_metrics(
    workload: BenchWorkload,
    measurements: list[Measurements],
    are_steady: tuple[bool, ...],
    replication_factors: tuple[int, ...],
) -> Iterator[MetricComparison]:
    for name, unit, read in workload.figures:
        values = [read(measured) for measured in measurements]
        medians = tuple(statistics.median(series) if series else None for series in values)
        spreads = tuple(relative_spread(series) if series else 0.0 for series in values)
        yield MetricComparison(
            workload=workload.name,
            figure=name,
            unit=unit,
            values=medians,
            spreads=spreads,
            are_steady=are_steady,
            replication_factors=replication_factors,
        )
