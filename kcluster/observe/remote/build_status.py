"""Makes a `ClusterSnapshot` from the collected state of any Kafka cluster."""

from __future__ import annotations

from collections import Counter

from kcluster.basics.partitions import topic_id_text
from kcluster.observe.diagnosis.problems import with_health
from kcluster.observe.remote import offsets
from kcluster.observe.remote.state import ClusterState, PolledPartition
from kcluster.observe.snapshot import (
    SCHEMA,
    BrokerStatus,
    ClusterSnapshot,
    CoordinatorStatus,
    ExternalStatus,
    PartitionStatus,
    ReplicaRole,
    ReplicaStatus,
    ServerState,
    SupervisorStatus,
)

HELD_MS = 1_000
"""A transaction is shown when it has been open for this long."""


def build_remote_snapshot(
    state: ClusterState, name: str, bootstrap: str, unknown: dict[str, str], at_ms: int
) -> ClusterSnapshot:
    """Build a snapshot from the polled state of a Kafka cluster. `at_ms` is the wall-clock time."""
    statuses = []
    rates: dict[str, dict[int, float]] = {}
    responding = {id for id, broker in state.brokers.items() if broker.responds}
    for partition in state.partitions:
        partition.status = partition.status or _partition_status(state, partition, at_ms)
        statuses.append(partition.status)
        if partition.records_per_s is not None and partition.status.leader in responding:
            rates.setdefault(partition.topic, {})[partition.number] = partition.records_per_s
    brokers = _broker_statuses(state, statuses)
    silent = {id: broker.silence for id, broker in state.brokers.items() if broker.silence}
    settings = {name: topic.settings for name, topic in state.topics.items() if topic.settings}
    offsets_every_ms = offsets.rounds_per_full_poll(state) * offsets.ROUND_MS
    snapshot = ClusterSnapshot(
        schema=SCHEMA,
        name=name,
        health="unavailable",  # until `with_health` has looked for problems
        problems=[],
        cluster_id=state.cluster_id or "",
        bootstrap=bootstrap,
        directory="",
        supervisor=SupervisorStatus(0),
        coordinator=CoordinatorStatus(None, "unknown", ""),
        brokers=brokers,
        partitions=statuses,
        at_ms=at_ms,
        events=dict(state.counts),
        topic_settings=settings,
        external=ExternalStatus(
            every_ms=state.metadata_interval_ms,
            controller=state.controller,
            unknown=unknown,
            offsets_every_ms=offsets_every_ms,
            records_per_s=rates,
            silent=silent,
        ),
    )
    return with_health(snapshot)


def _partition_status(
    state: ClusterState, partition: PolledPartition, at_ms: int
) -> PartitionStatus:
    metadata = partition.described
    topic = state.topics[partition.topic]
    held_back = partition.held_back
    is_held_long = held_back is not None and at_ms - held_back.since_ms >= HELD_MS
    return PartitionStatus(
        topic=partition.topic,
        partition=partition.number,
        leader=metadata.leader_id,
        leader_epoch=metadata.leader_epoch,
        isr=metadata.isr_nodes,
        elr=[id for id in partition.elr if id not in metadata.isr_nodes],
        replicas=[_replica_status(state, partition, id) for id in metadata.replica_nodes],
        topic_id=topic_id_text(topic.id) if any(topic.id) else "",
        adding=partition.adding,
        removing=partition.removing,
        last_stable_offset=partition.last_stable_offset,
        held_back=held_back if is_held_long else None,
        min_isr=min(topic.min_isr or 1, len(metadata.replica_nodes)),
    )


def _replica_status(state: ClusterState, partition: PolledPartition, id: int) -> ReplicaStatus:
    metadata = partition.described
    broker = state.brokers.get(id)
    end, _ = partition.ends.get(id, (None, 0))
    size = partition.sizes.get(id)
    if id == metadata.leader_id:
        high_watermark = partition.high_watermark
        if high_watermark is not None:
            end = max(end or 0, high_watermark)
        lag = None if end is None else 0
        return ReplicaStatus(
            broker=id,
            role="leader",
            log_start=partition.log_start,
            log_end=end,
            high_watermark=high_watermark,
            lag=lag,
            size=size,
        )
    role: ReplicaRole
    if broker is None or not broker.is_listed:
        role = "down"
    elif id in metadata.offline_replicas:
        role = "offline"
    else:
        role = "in-sync" if id in metadata.isr_nodes else "behind"
    return ReplicaStatus(id, role, log_end=end, lag=partition.lags.get(id), size=size)


def _broker_statuses(state: ClusterState, partitions: list[PartitionStatus]) -> list[BrokerStatus]:
    leads = Counter(partition.leader for partition in partitions)
    replicas: dict[int, list[ReplicaStatus]] = {id: [] for id in state.brokers}
    for partition in partitions:
        for replica in partition.replicas:
            replicas.setdefault(replica.broker, []).append(replica)
    brokers = []
    for id, broker in sorted(state.brokers.items()):
        sizes = [r.size for r in replicas[id] if r.size is not None]
        lags = [r.lag for r in replicas[id] if r.lag is not None and r.role != "leader"]
        outside_isr = sum(replica.role not in ("leader", "in-sync") for replica in replicas[id])
        status: ServerState
        if broker.is_listed:
            status = "running"
        elif broker.is_fenced:
            status = "fenced"
        else:
            status = "gone"
        brokers.append(
            BrokerStatus(
                id=id,
                pid=None,
                state=status,
                host=broker.host,
                port=broker.port,
                data_dir="",
                is_fenced=None if status == "gone" else broker.is_fenced,
                leads=leads[id],
                replicas=len(replicas[id]),
                size=sum(sizes) if sizes else None,
                max_lag=max(lags, default=None),
                rack=broker.rack,
                disk_used=broker.disk_used,
                disk_free=broker.disk_free,
                replicas_outside_isr=outside_isr,
                total_lag=sum(lags) if lags else None,
            )
        )
    return brokers
