"""Finds what the brokers can see of a program's mistakes, without knowing what it should do.

    with ProducerConnectionWatcher(cluster) as watch:
        ...                                  # the program runs
    find_hazards(cluster, watch)

Only clients on TCP are checked for hazards, so kcluster's own load and commands cause none.
"""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final, Self

from kcluster.basics import clock
from kcluster.basics.partitions import TopicPartition
from kcluster.client_core.batch_reader import BatchReader, FetchPosition
from kcluster.client_core.operations import EARLIEST
from kcluster.client_core.results import SHARE
from kcluster.core.traces import PartitionsAdded, TopicDeleted
from kcluster.errors import KclusterError
from kcluster.observe.clients import client_text
from kcluster.observe.event_traces import PowerLost, Wiped, is_kind
from kcluster.observe.leaderships import is_unsafe_election
from kcluster.tools.chaos.reports.run_report import Hazard
from kcluster.wire.records.batches import read_records

if TYPE_CHECKING:
    from kcluster.client.admin import Admin
    from kcluster.cluster import Cluster
    from kcluster.wire.bus.monitoring import ClientConnection

POLL_S: Final = 0.25
"""How often a watch asks the brokers, which forget their connections when they are killed."""
CONNECTIONS_MAX: Final = 10_000
"""How many connections a watch keeps: the first ones."""
SINGLE_USES: Final = 10
SINGLE_USES_PER_BROKER: Final = 4
"""This many connections with one record each show that a program creates a new producer for each
record. One producer may have such a connection to each broker."""
RECORDS_MAX: Final = 50_000
"""About how many keys of a topic are compared: the first ones of each partition."""
BATCH_BYTES_MAX: Final = 64 << 20
KEYS_S: Final = 5.0
"""After this time, no further keys are read."""
HAZARDS_MAX: Final = 50


class ProducerConnectionWatcher:
    """Polls the brokers for their producer connections during a `with` block, for `find_hazards`.
    Records and commits that existed when this object was created are ignored."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.since_ms = clock.monotonic_ns() // 1_000_000
        self.connections: dict[tuple[int, int, int], ClientConnection] = {}
        """The producers' connections, by broker id, connection number, and time of the first
        record."""
        self.ends: dict[TopicPartition, int] = {}
        self.commits: set[Hazard] = set()
        with contextlib.suppress(KclusterError):
            admin = cluster._own_admin
            every = _partitions_with_leader(admin, None)
            self.ends = {tp: end.offset for tp, end in admin.offsets(every).items()}
            self.commits = set(_commits_beyond_the_end(admin))
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._poll, name="client watch", daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over.set()
        self._thread.join()

    def _poll(self) -> None:
        while not self._is_over.wait(POLL_S):
            self._ask_brokers()

    def _ask_brokers(self) -> None:
        try:
            connections = self._cluster.producer_connections()
        except KclusterError:
            return
        for key, connection in connections.items():
            has_room = key in self.connections or len(self.connections) < CONNECTIONS_MAX
            if has_room and connection.first_write_ms >= self.since_ms:
                self.connections[key] = connection


def find_hazards(cluster: Cluster, watch: ProducerConnectionWatcher | None = None) -> list[Hazard]:
    """Return the risky client behaviour, such as acks=0, that was seen since `watch` was created.
    Without `watch`, look back to the start of the cluster, as far as its running brokers remember
    their connections."""
    hazards: list[Hazard] = []
    try:
        for hazard in _iter_hazards(cluster, watch):
            hazards.append(hazard)
            if len(hazards) == HAZARDS_MAX:
                break
    except KclusterError as error:
        hazards.append(Hazard("unchecked", "", f"not all of the program was checked: {error}"))
    return hazards


def _iter_hazards(cluster: Cluster, watch: ProducerConnectionWatcher | None) -> Iterator[Hazard]:
    since_ms, connections = (watch.since_ms, dict(watch.connections)) if watch else (0, {})
    writers: dict[str, list[tuple[int, ClientConnection]]] = {}
    for (broker, _, at_ms), connection in (connections | cluster.producer_connections()).items():
        for topic in connection.writes_to:
            if at_ms >= since_ms and topic != "_schemas":  # The schema registry writes to _schemas.
                writers.setdefault(topic, []).append((broker, connection))
    for topic in sorted(writers):
        yield from producer_hazards(topic, writers[topic])

    admin = cluster._own_admin
    events = [event for event in cluster.events() if event.monotonic_ns // 1_000_000 >= since_ms]
    # A log that has lost committed records may end before an offset that was right.
    if not any(is_kind(event, PowerLost, Wiped) for event in events):
        cut = {event.topic for event in events if is_unsafe_election(event)}
        for hazard in _commits_beyond_the_end(admin):
            if hazard.topic not in cut and not (watch and hazard in watch.commits):
                yield hazard
    resized = {event.topic for event in events if is_kind(event, PartitionsAdded, TopicDeleted)}
    deadline = clock.monotonic() + KEYS_S
    for topic in sorted(writers.keys() - resized):
        # Stream processors write a changelog to the partition of the task, whatever its keys are.
        if "changelog" not in topic:
            yield from _find_key_in_two_partitions(
                admin, topic, watch.ends if watch else {}, deadline
            )


def producer_hazards(topic: str, writers: list[tuple[int, ClientConnection]]) -> Iterator[Hazard]:
    """Yield the risky settings and habits of the connections that wrote to a topic. `writers` has
    each connection with its broker's id."""
    risks = {0: "does not learn of refused records", 1: "can lose records when a leader fails"}
    for acks, risk in risks.items():
        if client := next((writer for _, writer in writers if writer.acks == acks), None):
            text = f"{client_text(client)} writes to {topic} with acks={acks}, so it {risk}"
            yield Hazard("acks", topic, text)
    if client := next((writer for _, writer in writers if not writer.is_idempotent), None):
        text = f"{client_text(client)} writes to {topic} without idempotence"
        risk = "a retry can duplicate or reorder records"
        yield Hazard("no-idempotence", topic, f"{text}, so {risk}")
    brokers = [broker for broker, writer in writers if writer.is_single_use]
    if len(brokers) >= max(SINGLE_USES, SINGLE_USES_PER_BROKER * len(set(brokers))):
        text = f"{len(brokers):,} connections wrote one record each to {topic}"
        why = "a new producer for each record is slow, and its records have no order"
        yield Hazard("producer-per-record", topic, f"{text}: {why}")


def _commits_beyond_the_end(admin: Admin) -> Iterator[Hazard]:
    for group in admin.describe_groups():
        if group.type == SHARE:
            continue
        for partition in group.partitions:
            if (
                partition.committed is not None
                and partition.log_end is not None
                and partition.committed > partition.log_end
            ):
                text = f"group {group.group} has committed offset {partition.committed:,}"
                where = f"{partition.topic}-{partition.partition}, beyond the end of the log"
                yield Hazard("commit-beyond-end", partition.topic, f"{text} of {where}")


def _partitions_with_leader(admin: Admin, names: list[str] | None) -> list[TopicPartition]:
    """The partitions that have a leader, in the topics `names`, or in all topics for None."""
    topics = admin.topics(names)
    return admin.partitions_with_leader(
        TopicPartition(topic.name, part.index) for topic in topics for part in topic.partitions
    )


def _find_key_in_two_partitions(
    admin: Admin, topic: str, start_offsets: dict[TopicPartition, int], deadline: float
) -> Iterator[Hazard]:
    """Yield a hazard for the first key that is found in two partitions of the topic. Records before
    the offsets in `start_offsets` are skipped."""
    partitions = _partitions_with_leader(admin, [topic])
    if len(partitions) < 2:
        return
    homes: dict[int, TopicPartition] = {}  # by the hash of a key, because keys may be long
    for tp, start in admin.offsets(partitions, EARLIEST).items():
        begin = max(start.offset, start_offsets.get(tp, 0))
        for key in _read_keys(admin, tp, begin, begin + RECORDS_MAX // len(partitions), deadline):
            if (home := homes.setdefault(hash(key), tp)) != tp:
                text = f"the key {key[:60].decode(errors='replace')!r} is in {home} and in {tp}"
                text += ", so its records have no order"
                yield Hazard("key-in-two-partitions", topic, text)
                return


def _read_keys(
    admin: Admin, tp: TopicPartition, offset: int, end: int, deadline: float
) -> Iterator[bytes]:
    """Yield the keys of the records from offset `offset` to `end` (exclusive). Empty keys are
    skipped, because librdkafka gives them a random partition."""
    reader = BatchReader()
    while offset < end and clock.monotonic() < deadline:
        batches = admin.do(reader.read(FetchPosition(tp, offset))).batches
        if not batches:
            return
        for batch in batches:
            if batch.has_records and offset < end:
                for record in read_records(batch.data, limit=BATCH_BYTES_MAX):
                    if record.key and offset <= record.offset < end:
                        yield record.key
            offset = batch.header.last_offset + 1
