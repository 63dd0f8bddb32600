"""Finds the clients that read without being members of a group, and how far behind they are.

Such readers commit no offsets, or only now and then, so their positions come from their fetches.
A position says what the brokers have sent. The program may not have processed it yet.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Sequence
from typing import Final, Literal

import msgspec

from kcluster.observe.clients import POLL_TIMEOUT_MS
from kcluster.supervisor_client.control import BusClient, ControlClient, running_brokers
from kcluster.wire.bus import monitoring
from kcluster.wire.bus import servers as bus
from kcluster.wire.bus.monitoring import FetchingClient, PositionLag, ReadPosition

TITLE: Final = "readers without a group: read, not processed"

LEAVING_MS: Final = 2_000
"""A member may still fetch for this long after it has closed its connection to its coordinator."""

_SPARK_EXECUTOR: Final = re.compile(
    r"consumer-(?P<prefix>.+)-(?P<run>[0-9a-f-]{36})(?:-(?P<source>-?\d+))?-executor-\d+"
)
"""The client id of a consumer of Spark. `run` is new at each start. `source` is the hash of the
checkpoint's path, which a batch query lacks (`KafkaSourceProvider.streamingUniqueGroupId`)."""

_NUMBERED: Final = re.compile(r"(?P<prefix>.+)-\d+")
"""A client id such as Flink's subtasks have."""


class ReaderPartition(msgspec.Struct, frozen=True):
    partition: int
    read_offset: int | None
    """The end (exclusive) of what was sent to the reader. None if that is unknown, because the
    partition's leader has changed and the reader has not fetched from the new one."""
    end_offset: int | None
    """The high watermark, or the last stable offset for read_committed. None without a leader."""
    lag: int | None


class Reader(msgspec.Struct, frozen=True, kw_only=True):
    """What a client, or the clients of one job, have read of one topic."""

    name: str
    topic: str
    client_ids: list[str]
    is_connected: bool
    idle_ms: int
    """The time since one of its positions was last renewed."""
    lag: int | None
    """The sum for `partitions`; None if the lag of one partition is unknown."""
    partitions: list[ReaderPartition]
    topic_partitions: int
    """The number of partitions of the topic, including those that the reader has not fetched."""

    @property
    def state(self) -> Literal["connected", "disconnected"]:
        return "connected" if self.is_connected else "disconnected"

    @property
    def partitions_text(self) -> str:
        """How many of the topic's partitions have a known position, such as "2/3"."""
        partition_count = sum(partition.read_offset is not None for partition in self.partitions)
        return f"{partition_count}/{self.topic_partitions}"


def describe_readers(control: ControlClient, bus_client: BusClient) -> list[monitoring.Readers]:
    """Return what each running broker knows of its readers, if it responds in time."""
    running = running_brokers(control.process_states())
    responses = bus_client.request_all(running, monitoring.DescribeReaders, POLL_TIMEOUT_MS)
    return [
        response for response, _ in responses.values() if isinstance(response, monitoring.Readers)
    ]


def groupless_readers(control: ControlClient, bus_client: BusClient) -> list[Reader]:
    """Return the readers without a group, sorted by name and topic.

    If a broker does not respond in time, the positions that only this broker knows are unknown."""
    running = running_brokers(control.process_states())
    responses = bus_client.request_all(running, monitoring.DescribeReaders, POLL_TIMEOUT_MS)
    responsive = [process for process in running if process.id in responses]

    def request_lags(positions: list[ReadPosition]) -> list[monitoring.Lags]:
        def make_request(number: int) -> bus.Message:
            return monitoring.DescribeLags(number, positions)

        lags = bus_client.request_all(responsive, make_request, POLL_TIMEOUT_MS).values()
        return [response for response, _ in lags if isinstance(response, monitoring.Lags)]

    reader_lists = [
        response for response, _ in responses.values() if isinstance(response, monitoring.Readers)
    ]
    return combine_readers(reader_lists, request_lags)


def combine_readers(
    responses: Sequence[monitoring.Readers],
    request_lags: Callable[[list[ReadPosition]], Iterable[monitoring.Lags]],
) -> list[Reader]:
    """Make readers of the responses of all brokers. `request_lags` sends `DescribeLags` to them."""
    clients = _without_members(responses)
    if not clients:
        return []
    now_ms = max(response.now_ms for response in responses)
    counts = {topic: n for response in responses for topic, n in response.partition_counts.items()}
    names = _reader_names(clients)
    clients_by_reader: dict[tuple[str, str], list[FetchingClient]] = defaultdict(list)
    for client in clients:
        for topic in {position.topic for position in client.positions}:
            clients_by_reader[names[client.client_id], topic].append(client)
    positions_by_reader = {
        (name, topic): _newest_positions(of_reader, topic, counts[topic])
        for (name, topic), of_reader in sorted(clients_by_reader.items())
    }
    all_positions = [
        position for positions in positions_by_reader.values() for position in positions
    ]
    entries = [entry for response in request_lags(all_positions) for entry in response.lags.items()]
    # A broker may not know yet that it was replaced, so the highest leader epoch comes last.
    entries.sort(key=lambda entry: entry[1].leader_epoch)
    lags = {all_positions[index]: lag for index, lag in entries}
    readers = []
    for (name, topic), positions in positions_by_reader.items():
        of_reader = clients_by_reader[name, topic]
        first_ms = min(client.since_ms for client in of_reader)
        candidates = (_partition(position, lags.get(position), first_ms) for position in positions)
        partitions = [partition for partition in candidates if partition is not None]
        known_lags = [partition.lag for partition in partitions if partition.lag is not None]
        reader = Reader(
            name=name,
            topic=topic,
            client_ids=sorted({client.client_id for client in of_reader}),
            is_connected=any(client.is_connected for client in of_reader),
            idle_ms=now_ms - max(position.fetched_ms for position in positions),
            lag=sum(known_lags) if len(known_lags) == len(partitions) else None,
            partitions=partitions,
            topic_partitions=len(positions),
        )
        readers.append(reader)
    return readers


def _without_members(responses: Sequence[monitoring.Readers]) -> list[FetchingClient]:
    """Return the clients with those positions that they have not fetched as members of a group."""
    clients = []
    for client in (client for response in responses for client in response.clients):
        times_ms = [response.members_ms.get(client.client_id) for response in responses]
        left_ms = max((ms + LEAVING_MS for ms in times_ms if ms is not None), default=-1)
        positions = [position for position in client.positions if position.fetched_ms > left_ms]
        if positions:
            clients.append(msgspec.structs.replace(client, positions=positions))
    return clients


def _reader_names(clients: Iterable[FetchingClient]) -> dict[str, str]:
    """Return the name of the reader for each client id. The consumers of a Spark query are one
    reader. So are clients whose ids differ only in a last number, if they divide the partitions
    among themselves, as Flink's subtasks do."""
    partitions: dict[str, set[tuple[str, int]]] = defaultdict(set)
    for client in clients:
        partitions[client.client_id].update((at.topic, at.partition) for at in client.positions)
    names = {client_id: client_id for client_id in partitions}
    ids_by_prefix: dict[str, list[str]] = defaultdict(list)
    for client_id in partitions:
        if spark := _SPARK_EXECUTOR.fullmatch(client_id):
            names[client_id] = f"{spark['prefix']}-{spark['source'] or spark['run']}"
        elif numbered := _NUMBERED.fullmatch(client_id):
            ids_by_prefix[numbered["prefix"]].append(client_id)
    for prefix, ids in ids_by_prefix.items():
        reader_counts = Counter(tp for client_id in ids for tp in partitions[client_id])
        if len(ids) > 1 and max(reader_counts.values()) == 1:
            names |= dict.fromkeys(ids, f"{prefix}-*")
    return names


def _newest_positions(
    clients: Iterable[FetchingClient], topic: str, partition_count: int
) -> list[ReadPosition]:
    """Return the newest position in each partition of the topic.

    A partition without a known position gets a position without an offset."""
    positions = [at for client in clients for at in client.positions if at.topic == topic]
    positions.sort(key=lambda position: (position.leader_epoch, position.fetched_ms))
    newest = {index: ReadPosition(topic, index) for index in range(partition_count)}
    newest |= {position.partition: position for position in positions}
    return list(newest.values())


def _partition(
    position: ReadPosition, leader: PositionLag | None, first_ms: int
) -> ReaderPartition | None:
    """Describe a partition, or return None if the reader, which began at `first_ms`, certainly has
    not fetched it. A position is lost when its broker exits. So it may be outdated or missing if a
    broker other than the present leader has led the partition since."""
    if leader is None:
        offset = position.offset if position.offset >= 0 else None
        return ReaderPartition(position.partition, offset, end_offset=None, lag=None)
    if position.offset < 0:
        if leader.leader_since_ms <= first_ms or not leader.leader_epoch or not leader.end_offset:
            return None
    elif leader.leader_epoch - position.leader_epoch <= 1:
        return ReaderPartition(position.partition, position.offset, leader.end_offset, leader.lag)
    return ReaderPartition(position.partition, None, leader.end_offset, lag=None)
