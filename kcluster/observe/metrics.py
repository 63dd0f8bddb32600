"""Converts a snapshot to Prometheus metrics.

Most names are the names of Apache Kafka's MBeans in the form of the JMX exporter's example rules
(`kafka_server_brokertopicmetrics_bytesin_total`). Topics and consumer groups have the names of
kafka_exporter (`kafka_consumergroup_lag`). Metrics that only kcluster has begin with `kcluster_`.
Kafka's brokers are scraped one by one. Here one endpoint serves the metrics of all brokers, so each
sample has a label with the broker's id.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import accumulate
from operator import attrgetter

from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
)

from kcluster.client_core.results import Group
from kcluster.observe.readers import Reader
from kcluster.observe.snapshot import (
    BrokerStatus,
    ClusterSnapshot,
    CoordinatorStatus,
    PartitionStatus,
)
from kcluster.wire.apis import APIS
from kcluster.wire.bus.monitoring import REQUEST_BOUNDS_MS, BrokerCounters


class _MetricBuilder[T]:
    """Builds metrics with one labelled sample for each subject, such as each broker or partition. A
    subject for which `value` returns None has no sample."""

    def __init__[LabelValues: tuple[str | int, ...]](
        self, labels: str, subjects: Mapping[LabelValues, T]
    ) -> None:
        """`labels` has the names of the labels, and each key of `subjects` has their values."""
        self._labels = labels.split()
        self._subjects = [(list(map(str, key)), subject) for key, subject in subjects.items()]

    def gauge(self, name: str, text: str, value: Callable[[T], float | None]) -> Metric:
        return self._add_samples(GaugeMetricFamily(name, text, labels=self._labels), value)

    def counter(self, name: str, text: str, value: Callable[[T], float | None]) -> Metric:
        return self._add_samples(CounterMetricFamily(name, text, labels=self._labels), value)

    def _add_samples[Family: (GaugeMetricFamily, CounterMetricFamily)](
        self, family: Family, value: Callable[[T], float | None]
    ) -> Family:
        for labels, subject in self._subjects:
            if (number := value(subject)) is not None:
                family.add_metric(labels, float(number))
        return family


def metric_families(
    snapshot: ClusterSnapshot, groups: Iterable[Group], readers: Sequence[Reader] = ()
) -> Iterator[Metric]:
    yield from _cluster_metrics(snapshot)
    yield from _event_metrics(snapshot.events)
    yield from _process_metrics(snapshot)
    yield from _broker_metrics(snapshot)
    yield from _traffic_metrics({b.id: b.counters for b in snapshot.brokers if b.counters})
    yield from _partition_metrics(snapshot.partitions)
    yield from _replica_metrics(snapshot.partitions)
    yield from _group_metrics(list(groups))
    yield from _reader_metrics(readers)


def _cluster_metrics(snapshot: ClusterSnapshot) -> Iterator[Metric]:
    alive = sum(b.state == "running" and b.is_fenced is False for b in snapshot.brokers)
    yield GaugeMetricFamily("kafka_brokers", "Brokers that run and are not fenced", alive)
    offline = sum(partition.is_offline for partition in snapshot.partitions)
    is_active = snapshot.coordinator.state == "running"
    for name, text, value in (
        ("activecontrollercount", "1 while the coordinator runs", int(is_active)),
        ("offlinepartitionscount", "Partitions without a leader", offline),
        ("globalpartitioncount", "Partitions of all topics", len(snapshot.partitions)),
    ):
        yield GaugeMetricFamily(f"kafka_controller_kafkacontroller_{name}", text, value)
    up_s = snapshot.up_ms / 1000
    yield GaugeMetricFamily("kcluster_up_seconds", "Time since the supervisor started", up_s)
    words = ("ok", "degraded", "unavailable")
    yield _MetricBuilder("health", {(word,): snapshot.health == word for word in words}).gauge(
        "kcluster_health", "1 for the current state of the cluster, 0 for others", float
    )


def _event_metrics(counts: Mapping[str, int]) -> Iterator[Metric]:
    for event, name, text in (
        ("IsrShrunk", "isrshrinks", "Times that a replica was removed from an ISR"),
        ("IsrExpanded", "isrexpands", "Times that a replica was added to an ISR"),
    ):
        yield CounterMetricFamily(f"kafka_server_replicamanager_{name}", text, counts.get(event, 0))
    yield CounterMetricFamily(
        "kafka_controller_controllerstats_leaderelections",
        "Leader elections, including those that found no leader",
        counts.get("Elected", 0),
    )
    events = _MetricBuilder("event", {(event,): counts[event] for event in sorted(counts)})
    yield events.counter("kcluster_events", "Events since the supervisor started, by kind", float)


def _process_metrics(snapshot: ClusterSnapshot) -> Iterator[Metric]:
    supervisor_status = snapshot.supervisor
    supervisor = CoordinatorStatus(
        supervisor_status.pid,
        "running",
        "",
        rss=supervisor_status.rss,
        cpu_ms=supervisor_status.cpu_ms,
        starts=1,
    )
    statuses: dict[tuple[str | int, ...], CoordinatorStatus | BrokerStatus] = {
        ("supervisor",): supervisor,
        ("coordinator",): snapshot.coordinator,
        **{(f"broker-{broker.id}",): broker for broker in snapshot.brokers},
    }
    processes = _MetricBuilder("process", statuses)
    yield processes.gauge(
        "kcluster_process_up", "1 while the process runs", lambda p: p.state == "running"
    )
    yield processes.gauge(
        "kcluster_process_resident_memory_bytes", "Resident memory", lambda p: p.rss or None
    )
    yield processes.counter(
        "kcluster_process_cpu_seconds",
        "User and system CPU time since the last start",
        lambda p: p.cpu_ms / 1000 if p.rss else None,
    )
    yield processes.counter(
        "kcluster_process_starts",
        "Times that the process was started since the supervisor started",
        lambda p: p.starts,
    )


def _broker_metrics(snapshot: ClusterSnapshot) -> Iterator[Metric]:
    gauge = _MetricBuilder("broker", {(broker.id,): broker for broker in snapshot.brokers}).gauge
    under = [partition.leader for partition in snapshot.partitions if partition.is_under_replicated]
    manager = "kafka_server_replicamanager"
    yield gauge(f"{manager}_leadercount", "Partitions that the broker leads", lambda b: b.leads)
    yield gauge(f"{manager}_partitioncount", "Replicas on the broker", lambda b: b.replicas)
    yield gauge(
        f"{manager}_underreplicatedpartitions",
        "Partitions that the broker leads and that have fewer in-sync replicas than assigned",
        lambda b: under.count(b.id),
    )
    # As in Kafka's `Partition.isUnderMinIsr` and `isAtMinIsr`, only the leader counts a partition,
    # and both use the effective minimum (`effectiveMinIsr`).
    below_min = [p.leader for p in snapshot.partitions if p.is_below_min_isr]
    at_min = [p.leader for p in snapshot.partitions if len(p.isr) == p.min_isr]
    minimum = "min.insync.replicas, which Kafka 3.7 and later cap at the number of replicas"
    yield gauge(
        f"{manager}_underminisrpartitioncount",
        f"Partitions that the broker leads and whose ISR is smaller than {minimum}",
        lambda b: below_min.count(b.id),
    )
    yield gauge(
        f"{manager}_atminisrpartitioncount",
        f"Partitions that the broker leads and whose ISR is exactly as large as {minimum}",
        lambda b: at_min.count(b.id),
    )
    yield gauge(
        "kafka_server_replicafetchermanager_maxlag",
        "Largest number of records by which a replica on the broker is behind its leader",
        lambda b: b.max_lag,
    )
    yield gauge(
        "kafka_server_socketservermetrics_connection_count",
        "Open TCP connections of clients",
        lambda b: b.counters.connections if b.counters else None,
    )


def _traffic_metrics(counters: Mapping[int, BrokerCounters]) -> Iterator[Metric]:
    """Yield the byte, record, request and throttle metrics. `counters` has an entry for each broker
    that has responded."""
    totals = {(id, name): c.topics[name] for id, c in counters.items() for name in sorted(c.topics)}
    topics = _MetricBuilder("broker topic", totals)
    for field, name, text in (
        ("bytes_in", "bytesin", "Bytes of record batches that clients wrote"),
        ("bytes_out", "bytesout", "Bytes of record batches that clients read"),
        ("records_in", "messagesin", "Records that clients wrote"),
    ):
        yield topics.counter(f"kafka_server_brokertopicmetrics_{name}", text, attrgetter(field))
    yield _request_time_histogram(counters)
    throttled = _MetricBuilder("broker", {(id,): c.throttled for id, c in counters.items()})
    yield throttled.counter(
        "kcluster_throttled_requests",
        "Responses with a throttle time, because the client was above a quota",
        lambda totals: totals.requests,
    )
    yield throttled.counter(
        "kcluster_throttle_seconds", "Sum of the throttle times", lambda t: t.total_ms / 1000
    )


def _request_time_histogram(counters: Mapping[int, BrokerCounters]) -> Metric:
    family = HistogramMetricFamily(
        "kafka_network_requestmetrics_totaltime_seconds",
        "Time from the last byte of a request over TCP to its response, with the time in purgatory",
        labels=["broker", "request"],
    )
    bounds = [*(str(bound_ms / 1000) for bound_ms in REQUEST_BOUNDS_MS), "+Inf"]
    for id, broker in counters.items():
        for times in broker.requests:
            name = APIS[times.api].name if times.api in APIS else str(times.api)
            buckets = list(zip(bounds, accumulate(times.buckets), strict=True))
            family.add_metric([str(id), name], buckets, times.total_us / 1e6)
    return family


def _partition_metrics(partitions: Sequence[PartitionStatus]) -> Iterator[Metric]:
    topics = _MetricBuilder("topic", Counter((partition.topic,) for partition in partitions))
    yield topics.gauge("kafka_topic_partitions", "Partitions of the topic", float)
    gauge = _MetricBuilder("topic partition", {(p.topic, p.partition): p for p in partitions}).gauge
    prefix = "kafka_topic_partition"
    yield gauge(f"{prefix}_leader", "Broker id of the leader, -1 for none", lambda p: p.leader)
    yield gauge(f"{prefix}_in_sync_replica", "Size of the ISR", lambda p: len(p.isr))
    yield gauge(f"{prefix}_replicas", "Replicas assigned", lambda p: len(p.replicas))
    # kafka_exporter asks the leader for the latest offset, with read_uncommitted.
    yield gauge(
        f"{prefix}_current_offset",
        "High watermark of the leader",
        lambda p: p.leader_replica.high_watermark if p.leader_replica.role == "leader" else None,
    )
    yield gauge(
        "kafka_cluster_partition_laststableoffsetlag",
        "Number of records up to the high watermark that consumers with read_committed cannot read"
        " yet, because of an open transaction",
        _last_stable_offset_lag,
    )


def _last_stable_offset_lag(partition: PartitionStatus) -> int | None:
    leader = partition.leader_replica
    if leader.role != "leader" or partition.last_stable_offset is None:
        return None
    return (leader.high_watermark or 0) - partition.last_stable_offset


def _replica_metrics(partitions: Iterable[PartitionStatus]) -> Iterator[Metric]:
    replicas = {(r.broker, p.topic, p.partition): r for p in partitions for r in p.replicas}
    gauge = _MetricBuilder("broker topic partition", replicas).gauge
    yield gauge("kafka_log_log_size", "Size of the log in bytes", lambda r: r.size)
    yield gauge(
        "kafka_log_log_numlogsegments",
        "Number of segments",
        lambda r: None if r.size is None else len(r.segments),
    )
    yield gauge("kafka_log_log_logstartoffset", "First offset in the log", lambda r: r.log_start)
    yield gauge("kafka_log_log_logendoffset", "Offset of the next record", lambda r: r.log_end)
    yield gauge(
        "kafka_server_fetcherlagmetrics_consumerlag",
        "Number of records by which this replica is behind its leader",
        lambda r: r.lag,
    )


def _group_metrics(groups: Sequence[Group]) -> Iterator[Metric]:
    offsets = {(group.group, p.topic, p.partition): p for group in groups for p in group.partitions}
    gauge = _MetricBuilder("consumergroup topic partition", offsets).gauge
    yield gauge(
        "kafka_consumergroup_lag",
        "Records of the partition after the committed offset; NaN while its end is unknown",
        # Without a sample, the sum for a group would look complete.
        lambda p: math.nan if p.lag is None and p.committed is not None else p.lag,
    )
    yield gauge("kafka_consumergroup_current_offset", "Committed offset", lambda p: p.committed)
    members = _MetricBuilder("consumergroup", {(group.group,): group.members for group in groups})
    yield members.gauge("kafka_consumergroup_members", "Members of each group", len)


def _reader_metrics(readers: Sequence[Reader]) -> Iterator[Metric]:
    partitions = {(r.name, r.topic, p.partition): p for r in readers for p in r.partitions}
    gauge = _MetricBuilder("reader topic partition", partitions).gauge
    yield gauge(
        "kcluster_reader_lag",
        "Lag of a reader without a group (read, not processed); NaN while it is unknown",
        # Without a sample, the sum for a reader would look complete.
        lambda p: math.nan if p.lag is None else p.lag,
    )
    yield gauge(
        "kcluster_reader_read_offset",
        "Offset up to which a reader without a group has fetched (read, not processed)",
        lambda p: p.read_offset,
    )
    yield _MetricBuilder("reader topic", {(r.name, r.topic): r for r in readers}).gauge(
        "kcluster_reader_connected",
        "1 while a reader without a group has a connection on which it has fetched",
        lambda r: r.is_connected,
    )
