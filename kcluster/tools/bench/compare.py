"""Measures one cluster in several rounds, or compares two.

Each cluster gets its own topic, and a warm-up that is not measured. With two clusters, the rounds
alternate (A B A B ...), so that other work of the machine affects both in the same way. The results
are medians over the rounds. The spread is (highest - lowest) / median.
"""

from __future__ import annotations

import itertools
import os
import statistics
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import asdict, dataclass, replace
from functools import partial
from typing import Any, Final

from kcluster.basics.addresses import format_address
from kcluster.client.admin import Admin, connect_admin
from kcluster.client.security.settings import ClientSecurity
from kcluster.client.transport import connect
from kcluster.tools.bench import topic
from kcluster.tools.bench.connection import Address
from kcluster.tools.bench.produce import ProduceBenchmark, ProduceSettings, RoundResult
from kcluster.tools.bench.warm_up import ROUND_S, RunRound, WarmUp, run_warm_ups

SCHEMA: Final = 1

FILE_DELETE_DELAY_MS: Final = "1000"
"""Kafka keeps the files of a deleted topic for a minute by default. After a benchmark, these can be
gigabytes."""


_serial = itertools.count(1)
"""Numbers the topics, since two targets may be the same cluster."""


@dataclass(frozen=True, slots=True)
class BenchTarget:
    name: str
    addresses: list[Address]
    security: ClientSecurity | None = None

    @property
    def connection_target(self) -> connect.ConnectionTarget:
        """The address and security settings of this cluster, as the library's clients take them."""
        where = [format_address(*address) for address in self.addresses]
        return connect.ConnectionTarget(where, security=self.security)


@dataclass(frozen=True, slots=True)
class BenchPlan:
    load: ProduceSettings
    replication_factor: int = -1
    min_insync_replicas: int | None = None
    warm_up_s: float = 1.0
    rounds: int = 5
    keep_topic: bool = False


@dataclass(frozen=True, slots=True)
class ClusterResult:
    """The benchmark results of one cluster."""

    target: BenchTarget
    rounds: list[RoundResult]
    batch_bytes: int
    records_in_batch: int
    replication_factor: int
    is_steady: bool = False
    """Whether the rounds had the same throughput as the end of a long warm-up."""

    def median(self, metric: Callable[[RoundResult], float]) -> float:
        return statistics.median(map(metric, self.rounds))

    def spread(self, metric: Callable[[RoundResult], float]) -> float:
        return relative_spread([metric(result) for result in self.rounds])


def relative_spread(values: list[float]) -> float:
    median = statistics.median(values)
    return (max(values) - min(values)) / median if median else 0.0


def mb_per_s(result: RoundResult) -> float:
    return result.mb_per_s


def run_benchmark(
    targets: list[BenchTarget], plan: BenchPlan, progress: Callable[[str, RoundResult], None]
) -> list[ClusterResult]:
    """Measure the targets, and return one result for each.

    `progress` is called after each round. Raises UsageError or ApiError if a cluster does not
    respond or refuses the load.
    """
    clusters = [BenchCluster(target) for target in targets]
    warm_ups = [WarmUp(partial(_open_warm_up_load, cluster, plan)) for cluster in clusters]
    run_warm_ups(warm_ups, plan.warm_up_s)
    with ExitStack() as stack:
        loads = [stack.enter_context(cluster.open_produce_benchmark(plan)) for cluster in clusters]
        outcomes = [
            ClusterResult(
                target=cluster.target,
                rounds=[],
                batch_bytes=round(load.batch_bytes),
                records_in_batch=load.records_in_batch,
                replication_factor=cluster.replication_factor,
            )
            for cluster, load in zip(clusters, loads, strict=True)
        ]
        for load in loads:
            if plan.warm_up_s > 0:
                # The followers of a new topic take a moment until they fetch.
                load.run(min(plan.warm_up_s, ROUND_S))
        for _ in range(plan.rounds):
            for outcome, load in zip(outcomes, loads, strict=True):
                result = load.run()
                outcome.rounds.append(result)
                progress(outcome.target.name, result)
    return [
        replace(outcome, is_steady=cluster.is_steady(outcome.rounds, warm_up))
        for outcome, cluster, warm_up in zip(outcomes, clusters, warm_ups, strict=True)
    ]


@contextmanager
def _open_warm_up_load(cluster: BenchCluster, plan: BenchPlan) -> Iterator[RunRound]:
    with cluster.open_produce_benchmark(replace(plan, keep_topic=False)) as benchmark:
        yield benchmark.run


class BenchCluster:
    """Creates the topics of one command on a cluster, so that each broker keeps its roles.

    The cluster places the first topic. Each later topic with the same number of partitions gets
    the same replica assignment, and so the leaders and followers that are warm."""

    def __init__(self, target: BenchTarget) -> None:
        self.target = target
        self._placements: dict[int, topic.Placement] = {}
        """The placement of the first topic with each number of partitions."""
        self._have_roles_changed = False
        self.replication_factor = 0
        """The replication factor of the latest topic."""

    def is_steady(self, rounds: list[RoundResult], warm_up: WarmUp) -> bool:
        """Whether these rounds ran on the same brokers as their warm-up, and at the same speed."""
        return not self._have_roles_changed and warm_up.is_steady(rounds)

    @contextmanager
    def open_produce_benchmark(self, plan: BenchPlan) -> Iterator[ProduceBenchmark]:
        """Create a topic, and yield a `ProduceBenchmark` that is connected to its leaders.

        At the end, close the connections, and delete the topic unless the plan keeps it.
        """
        target = self.target
        name = f"kcluster-bench-{os.getpid()}-{next(_serial)}"
        partitions = plan.load.partitions
        with ExitStack() as stack:
            with connect_admin(target.connection_target) as admin:
                self._create_topic(admin, name, plan)
                if not plan.keep_topic:
                    stack.callback(topic.delete, target.connection_target, name)
                placement = topic.wait_for_leaders(admin, name, partitions)
            self.replication_factor = len(placement.assignment[0])
            if placement != self._placements.setdefault(partitions, placement):
                self._have_roles_changed = True
            benchmark = ProduceBenchmark(plan.load, name, placement.leaders, target.security)
            stack.callback(benchmark.close)
            yield benchmark
            if not topic.has_placement(target.connection_target, name, placement):
                self._have_roles_changed = True

    def _create_topic(self, admin: Admin, name: str, plan: BenchPlan) -> None:
        configs = _topic_configs(plan)
        first = self._placements.get(plan.load.partitions)
        if first and topic.create_with_assignment(admin, name, first.assignment, configs):
            return
        topic.create(admin, name, plan.load.partitions, plan.replication_factor, configs)


def _topic_configs(plan: BenchPlan) -> dict[str, str]:
    configs = {
        "file.delete.delay.ms": FILE_DELETE_DELAY_MS,
        "max.message.bytes": str(max(1_048_588, plan.load.batch_bytes * 2)),
    }
    if plan.min_insync_replicas is not None:
        configs["min.insync.replicas"] = str(plan.min_insync_replicas)
    return configs


def throughput_ratio(cluster_results: list[ClusterResult]) -> float:
    """Return the throughput of the first cluster, divided by the throughput of the second."""
    first, second = cluster_results
    return first.median(mb_per_s) / second.median(mb_per_s)


def as_json(plan: BenchPlan, cluster_results: list[ClusterResult]) -> dict[str, Any]:
    return {
        "schema": SCHEMA,
        "load": asdict(plan.load),
        "replication_factor": plan.replication_factor,
        "min_insync_replicas": plan.min_insync_replicas,
        "results": [
            {
                "target": outcome.target.name,
                "replication_factor": outcome.replication_factor,
                "batch_bytes": outcome.batch_bytes,
                "records_in_batch": outcome.records_in_batch,
                "mb_per_s": round(outcome.median(mb_per_s), 2),
                "spread": round(outcome.spread(mb_per_s), 3),
                "steady": outcome.is_steady,
                "records_per_s": round(outcome.median(lambda result: result.records_per_s)),
                "latency_p50_us": round(outcome.median(lambda result: result.latency_p50_us), 1),
                "latency_p99_us": round(outcome.median(lambda result: result.latency_p99_us), 1),
                "rounds": [
                    {"mb_per_s": round(result.mb_per_s, 2), **_round_floats(asdict(result))}
                    for result in outcome.rounds
                ],
            }
            for outcome in cluster_results
        ],
        **(
            {"ratio": round(throughput_ratio(cluster_results), 3)}
            if len(cluster_results) == 2
            else {}
        ),
    }


def _round_floats(figures: dict[str, Any]) -> dict[str, Any]:
    return {
        name: round(value, 4) if isinstance(value, float) else value
        for name, value in figures.items()
    }
