"""The metrics for Prometheus, and the Grafana dashboard that uses them."""

from __future__ import annotations

import json
import math
import re
from pathlib import Path

import msgspec
import pytest
from prometheus_client.core import CollectorRegistry, Metric
from prometheus_client.exposition import generate_latest
from prometheus_client.parser import text_string_to_metric_families

from kcluster.observe.metrics import metric_families
from kcluster.observe.snapshot import PartitionStatus, ReplicaRole, ReplicaStatus
from tests.support.metrics_example import GROUPS, READER, SNAPSHOT

Samples = dict[tuple[str, tuple[tuple[str, str], ...]], float]
"""By name and labels."""

EXAMPLES = Path(__file__).parents[2] / "examples" / "metrics"


class Fixed:
    def collect(self) -> list[Metric]:
        return list(metric_families(SNAPSHOT, GROUPS, [READER]))


@pytest.fixture(scope="module")
def samples() -> Samples:
    registry = CollectorRegistry()
    registry.register(Fixed())
    text = generate_latest(registry).decode()
    return {
        (sample.name, tuple(sorted(sample.labels.items()))): sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    }


@pytest.mark.parametrize(
    ("name", "labels", "value"),
    [
        ("kafka_brokers", {}, 1),
        ("kafka_controller_kafkacontroller_offlinepartitionscount", {}, 1),
        ("kafka_controller_kafkacontroller_activecontrollercount", {}, 1),
        ("kafka_server_replicamanager_underreplicatedpartitions", {"broker": "1"}, 1),
        ("kafka_server_replicamanager_isrshrinks_total", {}, 2),
        ("kafka_server_replicamanager_isrexpands_total", {}, 0),
        (
            "kafka_server_brokertopicmetrics_messagesin_total",
            {"broker": "1", "topic": "orders"},
            7,
        ),
        ("kafka_log_log_size", {"broker": "2", "topic": "orders", "partition": "0"}, 60),
        (
            "kafka_server_fetcherlagmetrics_consumerlag",
            {"broker": "2", "topic": "orders", "partition": "0"},
            2,
        ),
        ("kafka_topic_partition_leader", {"topic": "orders", "partition": "1"}, -1),
        ("kafka_topic_partitions", {"topic": "orders"}, 2),
        ("kafka_topic_partition_current_offset", {"topic": "orders", "partition": "0"}, 7),
        (
            "kafka_cluster_partition_laststableoffsetlag",
            {"topic": "orders", "partition": "0"},
            3,
        ),
        (
            "kafka_consumergroup_lag",
            {"consumergroup": "billing", "topic": "orders", "partition": "0"},
            3,
        ),
        ("kcluster_reader_lag", {"reader": "job", "topic": "orders", "partition": "0"}, 3),
        ("kcluster_reader_read_offset", {"reader": "job", "topic": "orders", "partition": "0"}, 4),
        ("kcluster_reader_connected", {"reader": "job", "topic": "orders"}, 0),
        ("kcluster_process_up", {"process": "broker-2"}, 0),
        ("kcluster_process_cpu_seconds_total", {"process": "broker-1"}, 4.5),
        ("kcluster_throttled_requests_total", {"broker": "1"}, 2),
        ("kcluster_throttle_seconds_total", {"broker": "1"}, 1.5),
        ("kcluster_health", {"health": "degraded"}, 1),
    ],
)
def test_metrics_have_the_names_of_kafkas_exporters(
    samples: Samples,
    name: str,
    labels: dict[str, str],
    value: float,
) -> None:
    assert samples[name, tuple(sorted(labels.items()))] == value


@pytest.mark.parametrize(
    ("leader", "isr", "min_isr", "under", "at"),
    [
        (1, [1, 2, 3], 2, 0, 0),
        (1, [1, 2], 2, 0, 1),
        (1, [1], 2, 1, 0),
        (1, [1, 2, 3], 3, 0, 1),
        (-1, [], 2, 0, 0),
        (-1, [1], 1, 0, 0),
    ],
)
def test_only_the_leader_counts_a_partition_that_is_under_or_at_min_isr(
    leader: int, isr: list[int], min_isr: int, under: int, at: int
) -> None:
    partition = PartitionStatus(
        topic="orders",
        partition=0,
        leader=leader,
        leader_epoch=0,
        isr=isr,
        elr=[],
        replicas=[ReplicaStatus(id, "down") for id in (1, 2, 3)],
        min_isr=min_isr,
    )
    snapshot = msgspec.structs.replace(SNAPSHOT, partitions=[partition])
    families = {family.name: family.samples for family in metric_families(snapshot, [])}
    for name, count in (("under", under), ("at", at)):
        samples = families[f"kafka_server_replicamanager_{name}minisrpartitioncount"]
        assert {sample.labels["broker"]: sample.value for sample in samples} == {"1": count, "2": 0}


@pytest.mark.parametrize(("role", "offsets"), [("leader", [5]), ("down", [])])
def test_the_current_offset_is_the_high_watermark_of_a_running_leader(
    role: ReplicaRole, offsets: list[int]
) -> None:
    leader = ReplicaStatus(1, role, log_end=7, high_watermark=5)
    partition = msgspec.structs.replace(SNAPSHOT.partitions[0], replicas=[leader])
    snapshot = msgspec.structs.replace(SNAPSHOT, partitions=[partition])
    families = {family.name: family.samples for family in metric_families(snapshot, [])}
    assert [sample.value for sample in families["kafka_topic_partition_current_offset"]] == offsets


def test_request_times_are_a_cumulative_histogram_in_seconds(
    samples: Samples,
) -> None:
    name = "kafka_network_requestmetrics_totaltime_seconds"
    place = (("broker", "1"), ("request", "Fetch"))
    buckets = {
        dict(labels)["le"]: value
        for (sample_name, labels), value in samples.items()
        if sample_name == f"{name}_bucket"
    }
    assert (buckets["0.0005"], buckets["0.001"], buckets["5.0"], buckets["+Inf"]) == (1, 3, 3, 4)
    assert samples[f"{name}_sum", place] == 0.007
    assert samples[f"{name}_count", place] == 4


def test_the_unknown_lag_of_a_reader_is_not_a_number(samples: Samples) -> None:
    labels = (("partition", "2"), ("reader", "job"), ("topic", "orders"))
    assert math.isnan(samples["kcluster_reader_lag", labels])


def test_unknown_values_have_no_sample(
    samples: Samples,
) -> None:
    partition_samples = {(name, labels) for name, labels in samples if ("partition", "1") in labels}
    assert {name for name, _ in partition_samples} == {
        "kafka_topic_partition_leader",
        "kafka_topic_partition_in_sync_replica",
        "kafka_topic_partition_replicas",
    }


def test_the_dashboard_uses_only_metrics_that_exist(
    samples: Samples,
) -> None:
    exported_names = {name for name, _ in samples}
    panels = json.loads((EXAMPLES / "grafana.json").read_text("utf-8"))["panels"]
    queried_names = {
        name
        for panel in panels
        for target in panel["targets"]
        for name in re.findall(r"k(?:afka|cluster)_[a-z_]+", target["expr"])
    }
    assert len(queried_names) > 12
    assert queried_names <= exported_names
