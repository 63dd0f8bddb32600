"""`kcluster bench`: measure the speed of a kcluster cluster, or of any Kafka cluster."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

import typer

from kcluster.basics.quantities import parse_size
from kcluster.cli.framework import connection_options, output
from kcluster.cli.framework.options import DEFAULT_CLUSTER, ClusterName, Format, OutputFormat
from kcluster.cli.framework.parameters import argument, flag, option
from kcluster.cli.framework.printer import Table, display, print_json_or_text
from kcluster.cli.framework.traits import traits
from kcluster.client.security.local_user import local_security
from kcluster.client.transport.connect import parse_bootstrap
from kcluster.errors import InvalidInput
from kcluster.tools.bench.compare import (
    BenchPlan,
    BenchTarget,
    ClusterResult,
    as_json,
    mb_per_s,
    run_benchmark,
    throughput_ratio,
)
from kcluster.tools.bench.produce import ProduceSettings, RoundResult
from kcluster.tools.bench.warm_up import JVM_WARM_UP_S
from kcluster.tools.bench.workloads import MetricComparison, compare_clusters, standard_workloads

NOT_STEADY = (
    "* not steady: the speed, a leader or an ISR changed, or the warm-up was too short to tell. The"
    f" machine must be idle, and a JVM needs --warm-up {JVM_WARM_UP_S:.0f} or more."
)

BATCH_BYTES_MAX = 100 << 20

app = typer.Typer(name="bench", help="Measure the speed of a cluster.", no_args_is_help=True)


@app.command()
def produce(
    cluster: ClusterName = DEFAULT_CLUSTER,
    bootstrap: str | None = option(
        "-b, --bootstrap HOST:PORT", "Address of a cluster of any kind, instead of -c."
    ),
    versus: str | None = option(
        "--vs HOST:PORT", "A second cluster, measured alternately with the first."
    ),
    batch_size: str = option(
        "--batch-size SIZE", "Size of a record batch: 16k, 64k, 1000000.", "64k"
    ),
    record_size: str = option("--record-size SIZE", "Size of a record's value.", "1k"),
    acks: str = option(
        "--acks all|1|0", "Which replicas must store a record before it is acknowledged.", "all"
    ),
    partitions: int = option("--partitions N", "Partitions of the topic.", 1, min=1, max=1000),
    connections: int = option(
        "--connections N", "Connections for each partition.", 1, min=1, max=100
    ),
    in_flight: int = option(
        "--in-flight N",
        "Requests of a connection that may await their response.",
        5,
        min=1,
        max=1000,
    ),
    replication_factor: int = option(
        "-r N", "Replicas of each partition; -1 for the cluster's default.", -1
    ),
    min_isr: int | None = option("--min-isr N", "min.insync.replicas of the topic."),
    duration: float = option("--duration SECONDS", "Maximum time of a round: 3, 500ms, 1m.", 3.0),
    size: str = option("--bytes SIZE", "Maximum bytes of a round.", "256m"),
    warm_up: float | None = option(
        "--warm-up SECONDS",
        "Longest time of load before the first measured round. The default is 1, or"
        f" {JVM_WARM_UP_S:.0f} with --vs.",
    ),
    rounds: int = option("--rounds N", "Number of rounds; the median is printed.", 5, min=1),
    keep: bool = flag("--keep", "Keep the topic."),
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Measure how many records per second a cluster acknowledges.

    \b
    kcluster bench produce --acks 1 --batch-size 16k
    kcluster bench produce --vs localhost:9092     # compare with another cluster
    """
    output.be_quiet_if(output_format is Format.JSON)
    settings = ProduceSettings(
        batch_bytes=_parse_size(batch_size),
        record_bytes=_parse_size(record_size),
        acks=_parse_acks(acks),
        partitions=partitions,
        connections=connections,
        in_flight=in_flight,
        round_s=duration,
        round_bytes=_parse_size(size),
    )
    if max(settings.batch_bytes, settings.record_bytes) > BATCH_BYTES_MAX:
        why = "Kafka's default for socket.request.max.bytes admits no larger request"
        raise InvalidInput("a record and a batch may have at most 100M", why, "--batch-size 64k")
    if bootstrap is None:
        targets = [_resolve_target(cluster, hint="--cluster dev")]
    else:
        targets = [_target_at_address(bootstrap, hint="--bootstrap localhost:9092")]
    if versus is not None:
        targets.append(_target_at_address(versus, hint="--vs localhost:9092"))
    if warm_up is None:
        warm_up = 1.0 if versus is None else JVM_WARM_UP_S
    if warm_up > 1:
        output.note(f"warming up, for up to {warm_up:.0f} s")
    plan = BenchPlan(
        load=settings,
        replication_factor=replication_factor,
        min_insync_replicas=min_isr,
        warm_up_s=warm_up,
        rounds=rounds,
        keep_topic=keep,
    )

    def print_round(name: str, result: RoundResult) -> None:
        output.note(f"{name}  {result.mb_per_s:9.1f} MB/s  {result.records_per_s:12,.0f} records/s")

    outcomes = run_benchmark(targets, plan, print_round)
    print_json_or_text(output_format, partial(_print_outcomes, outcomes), as_json(plan, outcomes))
    _warn_of_unequal_work([outcome.replication_factor for outcome in outcomes])


def _print_outcomes(cluster_results: list[ClusterResult]) -> None:
    columns = ["CLUSTER", "BATCH", "MB/S", "SPREAD", "RECORDS/S", "ACK P50 US", "ACK P99 US"]
    is_comparison = len(cluster_results) == 2
    rows = [_outcome_row(outcome, is_comparison) for outcome in cluster_results]
    output.table(columns, rows, numbers=columns[1:])
    if is_comparison:
        first, second = (outcome.target.name for outcome in cluster_results)
        ratio = throughput_ratio(cluster_results)
        output.print_line(f"{first} has {ratio:.2f} times the MB/s of {second}")
        output.note("the figures are medians; the ratio differs from machine to machine")
        if not all(outcome.is_steady for outcome in cluster_results):
            output.note(NOT_STEADY)


@app.command()
@traits(cluster_params=("first", "second"))
def compare(
    first: str = argument("A", "Name or HOST:PORT of a cluster."),
    second: str = argument("B", "Name or HOST:PORT of the cluster to compare with."),
    only: list[str] | None = option(
        "--only TEXT", "Only the workloads whose name contains TEXT. May be repeated."
    ),
    rounds: int = option("--rounds N", "Rounds of each workload on each cluster.", 5, min=1),
    duration: float = option("--duration SECONDS", "Time of a round: 3, 500ms, 1m.", 2.0),
    warm_up: float = option(
        "--warm-up SECONDS",
        "Longest time of the warm-up, for both clusters and all workloads together.",
        JVM_WARM_UP_S,
    ),
    output_format: OutputFormat = Format.TABLE,
) -> None:
    """Compare the speed of two clusters of any kind.

    It writes and reads with several workloads, and prints medians, their spread, and the ratio of A
    to B. For brokers on this machine it also prints the processor time that a request costs. It
    creates and deletes topics whose names begin with kcluster-bench, with the default replication
    factor of each cluster.

    The warm-up runs the same workloads on the same leaders and followers, because a JVM needs
    minutes of load to reach its speed. A * beside the spread marks a result that was not steady.

    \b
    kcluster bench compare dev localhost:39092
    kcluster bench compare dev other --only "16 KiB" --rounds 9
    """
    output.be_quiet_if(output_format is Format.JSON)
    workloads = list(standard_workloads(duration))
    filters = [text.lower() for text in only or [""]]
    selected_workloads = [
        load for load in workloads if any(text in load.name.lower() for text in filters)
    ]
    if not selected_workloads:
        workload_names = ", ".join(workload.name for workload in workloads)
        raise InvalidInput(f"no workload has {' or '.join(only or [])} in its name", workload_names)
    for text in filters:
        if not any(text in load.name.lower() for load in workloads):
            output.warning(f"no workload has {text} in its name")
    hint = "kcluster bench compare dev localhost:9092"
    targets = _resolve_target(first, hint), _resolve_target(second, hint)
    results = list(compare_clusters(targets, selected_workloads, rounds, warm_up, output.note))
    columns = ["WORKLOAD", "FIGURE", "UNIT", first, "SPREAD", second, "SPREAD", "RATIO"]
    table = Table(columns, [_comparison_row(result) for result in results], numbers=columns[3:])
    display(output_format, table, results=[_comparison_json(targets, result) for result in results])
    if not all(all(result.are_steady) for result in results):
        output.note(NOT_STEADY)
    _warn_of_unequal_work(results[0].replication_factors)


def _warn_of_unequal_work(replication_factors: Sequence[int]) -> None:
    if len(set(replication_factors)) > 1:
        first, second = replication_factors
        output.warning(
            f"the comparison is unfair: the replication factor was {first} in the first cluster,"
            f" and {second} in the second"
        )


def _resolve_target(text: str, hint: str) -> BenchTarget:
    """Return the cluster with this name, or at this address."""
    if ":" in text:
        return _target_at_address(text, hint)
    if (saved := connection_options.saved_target(text)) is not None:
        assert not isinstance(saved.security, str)
        return BenchTarget(text, parse_bootstrap(str(saved.where)), saved.security)
    bootstrap, security = local_security(text)
    return BenchTarget(text, parse_bootstrap(bootstrap), security)


def _target_at_address(bootstrap: str, hint: str) -> BenchTarget:
    """Return the cluster at this address. The error for an invalid address shows `hint`."""
    try:
        addresses = parse_bootstrap(bootstrap)
    except InvalidInput as error:
        raise error.reworded(hint=hint) from None
    security = connection_options.broker_target("", bootstrap).security
    assert not isinstance(security, str)
    return BenchTarget(bootstrap, addresses, security)


def _comparison_row(comparison: MetricComparison) -> list[str | None]:
    cells: list[str | None] = [comparison.workload, comparison.figure, comparison.unit]
    for value, spread, is_steady in zip(
        comparison.values, comparison.spreads, comparison.are_steady, strict=True
    ):
        spread_cell = _spread_cell(spread, is_marked=not is_steady)
        cells += [None, None] if value is None else [f"{value:,.0f}", spread_cell]
    return [*cells, None if comparison.ratio is None else f"{comparison.ratio:.2f}"]


def _spread_cell(spread: float, *, is_marked: bool) -> str:
    return f"{spread:.0%}*" if is_marked else f"{spread:.0%}"


def _comparison_json(
    targets: Sequence[BenchTarget], comparison: MetricComparison
) -> dict[str, Any]:
    return {
        "workload": comparison.workload,
        "figure": comparison.figure,
        "unit": comparison.unit,
        "clusters": [
            {
                "target": target.name,
                "replication_factor": comparison.replication_factors[index],
                "median": comparison.values[index],
                "spread": round(comparison.spreads[index], 3),
                "steady": comparison.are_steady[index],
            }
            for index, target in enumerate(targets)
        ],
        "ratio": comparison.ratio,
    }


def _outcome_row(cluster_result: ClusterResult, is_comparison: bool) -> list[str]:
    is_marked = is_comparison and not cluster_result.is_steady
    return [
        cluster_result.target.name,
        output.size(cluster_result.batch_bytes),
        f"{cluster_result.median(mb_per_s):.1f}",
        _spread_cell(cluster_result.spread(mb_per_s), is_marked=is_marked),
        f"{cluster_result.median(lambda run: run.records_per_s):,.0f}",
        f"{cluster_result.median(lambda run: run.latency_p50_us):,.0f}",
        f"{cluster_result.median(lambda run: run.latency_p99_us):,.0f}",
    ]


def _parse_acks(text: str) -> int:
    acks_by_text = {"all": -1, "-1": -1, "1": 1, "0": 0}
    if text not in acks_by_text:
        raise InvalidInput(f"acks cannot be {text!r}", "it must be all, 1 or 0", "--acks all")
    return acks_by_text[text]


def _parse_size(text: str) -> int:
    return parse_size(text, "size", "--batch-size 64k")
