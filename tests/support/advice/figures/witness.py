"""Measures a cluster with confluent-kafka, its files and /proc. Nothing here uses kcluster."""

from __future__ import annotations

import contextlib
import struct
import time
from concurrent.futures import Future, wait
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

import psutil
from confluent_kafka import (
    ConsumerGroupTopicPartitions,
    IsolationLevel,
    KafkaException,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, OffsetSpec

from tests.support.advice.figures.workload import GROUPS, Workload, topic_partition
from tests.support.waiting import wait_until

REQUEST_S = 2
WRITE_S = 3
"""A partition takes writes if the producer has got an acknowledgement in this time before
its last write."""
RATE_S = 8
"""A rate is measured over at least this time."""
BATCH_HEADER = struct.Struct(">qi9xhi16xq")
"""baseOffset, batchLength, attributes, lastOffsetDelta and producerId (Kafka's "Record Batch")."""
IS_CONTROL = 0x20
BYTES_BEFORE_BATCH = 12
"""batchLength counts neither baseOffset nor itself."""


class Log(NamedTuple):
    start: int
    end: int
    size: int
    segments: int
    leader_epoch: int
    producer_id: int
    """The producer of the last batch."""
    records_end: int
    """The offset after the last record that is no transaction marker."""


class Process(NamedTuple):
    pid: int
    is_paused: bool
    rss: int
    cpu_s: float
    connections: int


class Partition(NamedTuple):
    leader: str | None
    replicas: list[str]
    isr: list[str]


class Group(NamedTuple):
    state: str
    members: int
    coordinator: str
    protocol: str
    assignor: str
    assigned: list[str]


@dataclass(kw_only=True)
class Actions:
    """What the test has done to the cluster. Each action has the times before and after it."""

    started_s: tuple[float, ...]
    broken_s: tuple[float, ...] = ()
    commands: dict[str, str] = field(default_factory=dict)
    """The command line that has hit each process."""
    starts: dict[str, int] = field(default_factory=dict)
    """The number of starts of each process that has had several."""
    lossy: list[str] = field(default_factory=list)
    """The partitions of which no replica has kept all acknowledged records."""
    logs_before: dict[str, dict[str, Log]] = field(default_factory=dict)
    """The logs of a process shortly before a fault that leaves its files as they are."""


@dataclass(kw_only=True)
class Measurement:
    """The cluster at one moment. An entry is missing if its process or its response is."""

    at_s: float
    earlier: Measurement | None
    """The measurement from which rates are computed."""
    actions: Actions
    ports: dict[str, int]
    processes: dict[str, Process]
    logs: dict[str, dict[str, Log]]
    """The logs of each process, by the names of their partitions."""
    writable: set[str]
    received_bytes: dict[str, int]
    transaction_begun_s: tuple[float, ...]
    listed_brokers: list[str] = field(default_factory=list)
    partitions: dict[str, Partition] = field(default_factory=dict)
    high_watermarks: dict[str, int] = field(default_factory=dict)
    last_stable_offsets: dict[str, int] = field(default_factory=dict)
    groups: dict[str, Group] = field(default_factory=dict)
    committed: dict[str, dict[str, int]] = field(default_factory=dict)


class Witness:
    def __init__(
        self,
        config: dict[str, Any],
        directories: dict[str, Path],
        workload: Workload,
        actions: Actions,
    ) -> None:
        self.history: list[Measurement] = []
        self._config = config
        self._directories = directories
        self._workload = workload
        self._deeds = actions
        brokers = AdminClient(config).list_topics(timeout=10 * REQUEST_S).brokers
        self._ports = {str(id): broker.port for id, broker in brokers.items()}

    def measure(self) -> Measurement:
        self.history.append(wait_until(self._try_to_measure, "the metadata and the groups"))
        return self.history[-1]

    def _try_to_measure(self) -> Measurement | None:
        now_s = time.time()
        older = [earlier for earlier in self.history if earlier.at_s <= now_s - RATE_S]
        directories = self._directories.items()
        acknowledged = dict(self._workload.acknowledged_at_s)
        recent_s = self._workload.written_at_s - WRITE_S
        measurement = Measurement(
            at_s=now_s,
            earlier=older[-1] if older else None,
            actions=self._deeds,
            ports=self._ports,
            logs={id: read_logs(path) for id, path in directories},
            processes={id: found for id, path in directories if (found := _read_process(path))},
            writable={name for name, at_s in acknowledged.items() if at_s > recent_s},
            received_bytes=dict(self._workload.received_bytes),
            transaction_begun_s=self._workload.transaction_begun_s,
        )
        # A new client has no old metadata. It asks a broker that the fault has spared.
        spared = min(self._ports, key=self._deeds.commands.__contains__)
        address = f"127.0.0.1:{self._ports[spared]}"
        admin = AdminClient({"bootstrap.servers": address, "logger": self._config["logger"]})
        try:
            _ask_for_groups(admin, measurement)
            _ask_for_metadata(admin, measurement)
        except KafkaException, TimeoutError:
            return None  # The client may have turned to the broker that has the fault.
        partitions = measurement.partitions
        ends = _ask_for_ends(admin, partitions, IsolationLevel.READ_UNCOMMITTED)
        stable_ends = _ask_for_ends(admin, partitions, IsolationLevel.READ_COMMITTED)
        measurement.high_watermarks = _await_offsets(ends)
        measurement.last_stable_offsets = _await_offsets(stable_ends)
        return measurement


def _ask_for_metadata(admin: AdminClient, measurement: Measurement) -> None:
    metadata = admin.list_topics(timeout=REQUEST_S)
    measurement.listed_brokers = list(map(str, metadata.brokers))
    for name, topic in metadata.topics.items():
        for index, partition in topic.partitions.items():
            measurement.partitions[f"{name}-{index}"] = Partition(
                leader=str(partition.leader) if partition.leader >= 0 else None,
                replicas=sorted(map(str, partition.replicas)),
                isr=sorted(map(str, partition.isrs)),
            )


def _ask_for_ends(
    admin: AdminClient, partitions: dict[str, Partition], level: IsolationLevel
) -> dict[TopicPartition, Future[Any]]:
    """Ask each leader separately, so that one which does not respond fails no other."""
    futures = {}
    for leader in {partition.leader for partition in partitions.values()} - {None}:
        led = [name for name in partitions if partitions[name].leader == leader]
        wanted = {topic_partition(name): OffsetSpec.latest() for name in led}
        futures |= admin.list_offsets(wanted, isolation_level=level, request_timeout=REQUEST_S)
    return futures


def _await_offsets(futures: dict[TopicPartition, Future[Any]]) -> dict[str, int]:
    """Leave out the requests that fail. After a timeout, the client gives a negative offset."""
    done, _ = wait(futures.values(), timeout=2 * REQUEST_S)
    return {
        _name(tp): future.result().offset
        for tp, future in futures.items()
        if future in done and not future.exception() and future.result().offset >= 0
    }


def _ask_for_groups(admin: AdminClient, measurement: Measurement) -> None:
    commits = {}
    for group in GROUPS:
        request = [ConsumerGroupTopicPartitions(group)]
        commits |= admin.list_consumer_group_offsets(request, request_timeout=REQUEST_S)
    descriptions = admin.describe_consumer_groups(GROUPS, request_timeout=REQUEST_S)
    wait([*commits.values(), *descriptions.values()], timeout=2 * REQUEST_S)
    for group in GROUPS:
        offsets = commits[group].result(0).topic_partitions
        measurement.committed[group] = {_name(tp): tp.offset for tp in offsets}
        response = descriptions[group].result(0)
        assignments = [member.assignment.topic_partitions for member in response.members]
        measurement.groups[group] = Group(
            state=response.state.name.lower(),
            members=len(response.members),
            coordinator=str(response.coordinator.id),
            protocol=response.type.name.lower(),
            assignor=response.partition_assignor,
            assigned=[_name(tp) for assignment in assignments for tp in assignment],
        )


def _name(tp: TopicPartition) -> str:
    return f"{tp.topic}-{tp.partition}"


def _read_process(directory: Path) -> Process | None:
    with contextlib.suppress(psutil.NoSuchProcess, FileNotFoundError, ValueError):
        process = psutil.Process(int((directory / "lock").read_text()))
        sockets = process.net_connections("tcp")
        return Process(
            pid=process.pid,
            is_paused=process.status() == psutil.STATUS_STOPPED,
            rss=process.memory_info().rss,
            cpu_s=sum(process.cpu_times()[:2]),
            connections=sum(s.status != psutil.CONN_LISTEN for s in sockets),
        )
    return None


def read_logs(directory: Path) -> dict[str, Log]:
    directories = {path.parent for path in directory.glob("*/*.log")}
    return {path.name: _read_log(path) for path in directories}


def _read_log(directory: Path) -> Log:
    segments = sorted(directory.glob("*.log"))
    data = segments[-1].read_bytes()
    end = int(segments[-1].stem)
    records_end = end
    producer_id = -1
    position = 0
    while position + BATCH_HEADER.size <= len(data):
        base_offset, length, flags, last_delta, producer_id = BATCH_HEADER.unpack_from(
            data, position
        )
        position += BYTES_BEFORE_BATCH + length
        if length <= 0 or position > len(data):
            break
        end = base_offset + last_delta + 1
        if not flags & IS_CONTROL:
            records_end = end
    checkpoint = directory / "leader-epoch-checkpoint"
    # The version and the count come first, and the last entry is a checksum.
    entries = checkpoint.read_text().splitlines()[2:-1] if checkpoint.exists() else []
    return Log(
        start=int(segments[0].stem),
        end=end,
        records_end=records_end,
        producer_id=producer_id,
        size=sum(segment.stat().st_size for segment in segments),
        segments=len(segments),
        leader_epoch=int(entries[-1].split()[0]) if entries else 0,
    )
