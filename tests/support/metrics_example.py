"""The state of a cluster in which every metric has a sample."""

from __future__ import annotations

from kcluster.client_core.results import Group, GroupOffset
from kcluster.observe.readers import Reader, ReaderPartition
from kcluster.observe.snapshot import (
    BrokerStatus,
    ClusterSnapshot,
    CoordinatorStatus,
    PartitionStatus,
    ReplicaStatus,
    SupervisorStatus,
)
from kcluster.wire.bus import monitoring

FETCH_TIMES = monitoring.RequestTimes(1, 4, 7_000, [1, 2, *[0] * 10, 1])

SNAPSHOT = ClusterSnapshot(
    schema=1,
    name="dev",
    health="degraded",
    problems=["broker 2 was killed"],
    cluster_id="id",
    bootstrap="127.0.0.1:19092",
    directory="/data",
    supervisor=SupervisorStatus(10, 1000, 20),
    coordinator=CoordinatorStatus(
        pid=11,
        state="running",
        data_dir="/data/coordinator",
        metadata_offset=5,
        incarnation=1,
        rss=2000,
        cpu_ms=30,
        starts=1,
    ),
    brokers=[
        BrokerStatus(
            id=1,
            pid=12,
            state="running",
            host="127.0.0.1",
            port=19092,
            data_dir="/data/broker-1",
            is_fenced=False,
            incarnation=2,
            broker_epoch=3,
            rss=3000,
            cpu_ms=4500,
            starts=1,
            leads=1,
            replicas=1,
            max_lag=0,
            counters=monitoring.BrokerCounters(
                monitoring.TrafficCounters(100, 50, 7),
                {"orders": monitoring.TrafficCounters(100, 50, 7)},
                [FETCH_TIMES],
                3,
                monitoring.ThrottleCounters(2, 1500),
            ),
        ),
        BrokerStatus(
            id=2,
            pid=None,
            state="killed",
            host="127.0.0.1",
            port=19093,
            data_dir="/data/broker-2",
            is_fenced=True,
            replicas=1,
        ),
    ],
    partitions=[
        PartitionStatus(
            topic="orders",
            partition=0,
            leader=1,
            leader_epoch=4,
            isr=[1],
            elr=[],
            replicas=[
                ReplicaStatus(
                    broker=1,
                    role="leader",
                    log_start=0,
                    log_end=7,
                    high_watermark=7,
                    lag=0,
                    size=100,
                    segments=[(0, 60), (5, 40)],
                ),
                ReplicaStatus(
                    broker=2,
                    role="down",
                    log_start=0,
                    log_end=5,
                    high_watermark=5,
                    lag=2,
                    size=60,
                    segments=[(0, 60)],
                ),
            ],
            last_stable_offset=4,
        ),
        PartitionStatus(
            topic="orders",
            partition=1,
            leader=-1,
            leader_epoch=2,
            isr=[],
            elr=[2],
            replicas=[ReplicaStatus(2, "down")],
        ),
    ],
    events={"IsrShrunk": 2, "Elected": 3},
)

GROUPS = [
    Group(
        group="billing",
        state="Stable",
        protocol_type="consumer",
        protocol="range",
        coordinator=1,
        members=[],
        partitions=[
            GroupOffset(
                topic="orders",
                partition=0,
                committed=4,
                log_start=0,
                log_end=7,
                lag=3,
                member=None,
                host=None,
                client_id=None,
            ),
            GroupOffset(
                topic="orders",
                partition=1,
                committed=None,
                log_start=None,
                log_end=None,
                lag=None,
                member=None,
                host=None,
                client_id=None,
            ),
        ],
    )
]

READ = [ReaderPartition(0, 4, 7, 3), ReaderPartition(2, None, None, None)]
READER = Reader(
    name="job",
    topic="orders",
    client_ids=["job"],
    is_connected=False,
    idle_ms=0,
    lag=None,
    partitions=READ,
    topic_partitions=3,
)
