"""Fills a cluster in two phases. It is stopped after each, and the sweep keeps the files of both.

Between the two stops, records are added and trimmed, leaders change, compaction removes a tombstone
and a marker, and a topic is deleted and created again.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass

from kcluster.wire.messages import alter_partition_reassignments as reassignments
from kcluster.wire.messages import create_topics, delete_records
from kcluster.wire.messages.delete_topics import DeleteTopicsRequest
from kcluster.wire.messages.find_coordinator import FindCoordinatorRequest
from kcluster.wire.records.batches import Record
from tests.support.file_sweep import compaction, groups
from tests.support.file_sweep.client import Producer, SweepClient, WrittenBatch
from tests.support.file_sweep.cluster import (
    BROKERS,
    DAMAGED_BROKER,
    Files,
    Stop,
    SweptCluster,
)
from tests.support.file_sweep.compaction import REPLACED
from tests.support.file_sweep.reading import Reading, describe_transaction, read_topic
from tests.support.file_sweep.topics import (
    COMPACTED,
    ORDERS,
    RECREATED,
    REPLICATED_TOPICS,
    SINGLE,
)

GROUP_KEY = 0
TRANSACTION_KEY = 1

SEGMENT_MS = 10_000
AHEAD_MS = 1_800_000
"""The timestamps of records lie this far in the future. So a segment rolls only where they jump by
`SEGMENT_MS`, and never at a marker, which has the broker's time."""

DELETED_KEY = b"deleted"
"""The earlier version has a value for this key. Compaction then removes it with its tombstone."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FilledCluster:
    """A stopped cluster, and what its clients got before the stop."""

    stop: Stop
    files: Files
    earlier_files: Files
    readings: dict[str, Reading]
    last_batches: dict[str, list[WrittenBatch]]
    """For each topic, the last batches of idempotent producers, which they may send again."""


def fill(cluster: SweptCluster, stop: Stop) -> FilledCluster:
    cluster.start({})
    writer = _Writer(SweepClient(cluster))
    writer.write_first_phase()
    earlier_files = cluster.stop("clean")
    cluster.start(earlier_files)
    writer.write_second_phase()
    readings = {topic: read_topic(writer.client, topic) for topic in (*REPLICATED_TOPICS, SINGLE)}
    return FilledCluster(
        stop=stop,
        files=cluster.stop(stop),
        earlier_files=earlier_files,
        readings=readings,
        last_batches=writer.last_batches,
    )


class _Writer:
    def __init__(self, client: SweepClient) -> None:
        self.client = client
        self.last_batches: dict[str, list[WrittenBatch]] = {}
        first_timestamp = client.cluster.wall_ms() + AHEAD_MS
        self._timestamps: dict[str, int] = defaultdict(lambda: first_timestamp)
        self._producers: dict[tuple[str, bool], Producer] = {}

    def write_first_phase(self) -> None:
        self._create_topics()
        groups.create_groups(self.client)
        groups.store_offsets(self.client, 1)
        self._move_leaders(DAMAGED_BROKER)
        for topic in (ORDERS, SINGLE):
            self._write_last_batch_of_new_producer(topic)
            self._write_transaction(topic, b"trimmed", commits=False)
            self._trim(topic, self._write(topic, b"trimmed"))
            self._roll(topic)
            self._write_transaction(topic, b"first", commits=False)
        self._write(COMPACTED, REPLACED, DELETED_KEY)
        self._write_transaction(COMPACTED, b"first", commits=True)
        # This transaction is open in the earlier version, and its marker is gone in the later one.
        self._write(COMPACTED, b"aborted", b"first", is_transactional=True)
        for _ in range(6):
            last_offset = self._write(RECREATED, b"first topic")
        self._trim(RECREATED, last_offset)

    def write_second_phase(self) -> None:
        self._move_leaders(2)
        self._recreate_topic()
        self._remove_tombstone_and_marker()
        log_starts = {topic: self._write_closed_segments(topic) for topic in (ORDERS, SINGLE)}
        # The restart gives the topic with one replica another leader epoch.
        self.client.cluster.restart_broker(DAMAGED_BROKER)
        self._move_leaders(DAMAGED_BROKER)
        self._write_segments_to_compact()
        for topic, log_start in log_starts.items():
            self._write_transaction(topic, b"active", commits=True)
            self._write_transaction(topic, b"active", commits=False)
            self._trim(topic, log_start)
            self._write_last_batch_of_new_producer(topic)
        groups.store_offsets(self.client, log_starts[ORDERS] + 2)

    def _write_closed_segments(self, topic: str) -> int:
        """Write two segments and begin a third. Return an offset in the middle of the first."""
        self._roll(topic)
        self._write(topic, b"trimmed")
        log_start = self._write(topic, b"kept")
        self._write(topic, b"aborted", b"spanning", is_transactional=True)
        self._roll(topic)
        self._write(topic, b"aborted", b"spanning", is_transactional=True)
        self._end_transaction(topic, commits=False)
        self._write_transaction(topic, b"closed", commits=True)
        self._write_transaction(topic, b"closed", commits=False)
        self._write_last_batch_of_new_producer(topic)
        self._roll(topic)
        return log_start

    def _recreate_topic(self) -> None:
        """The new topic has a lower log start offset than the deleted one, and a higher end."""
        request = DeleteTopicsRequest(topic_names=[RECREATED], timeout_ms=5000)
        self.client.ask(None, request, 5, lambda response: response.responses[0])
        del self._producers[RECREATED, False]
        self._create_topic(RECREATED, BROKERS)
        offsets = [self._write(RECREATED, b"second topic") for _ in range(7)]
        self._trim(RECREATED, offsets[2])
        self._write(RECREATED, b"open", is_transactional=True)

    def _remove_tombstone_and_marker(self) -> None:
        self._end_transaction(COMPACTED, commits=False)
        self._write(COMPACTED, None, DELETED_KEY)
        self._write_transaction(COMPACTED, b"second", commits=True)
        self._write_last_batch_of_new_producer(COMPACTED)
        # One compaction gives tombstones and markers their deadline, and a later one removes them.
        for _ in range(3):
            self._write(COMPACTED, REPLACED)
            self._write(COMPACTED, b"last")
            self._roll(COMPACTED)
            compaction.compact(self.client)

    def _write_segments_to_compact(self) -> None:
        """A compaction that does not know the aborted transaction keeps the wrong value."""
        self._write(COMPACTED, REPLACED, b"third")
        self._write_transaction(COMPACTED, b"third", commits=True)
        self._write_transaction(COMPACTED, b"third", commits=False)
        self._roll(COMPACTED)
        self._write_transaction(COMPACTED, b"second", commits=False)

    # --- records --------------------------------------------------------------------------

    def _record(self, topic: str, value: bytes | None, key: bytes) -> Record:
        self._timestamps[topic] += 1
        return Record(value, key, timestamp=self._timestamps[topic])

    def _write(
        self,
        topic: str,
        value: bytes | None,
        key: bytes = b"key",
        *,
        is_transactional: bool = False,
    ) -> int:
        """Write one record, and return its offset. The transactional id is the topic's name."""
        if (topic, is_transactional) not in self._producers:
            producer = self.client.new_producer(topic, topic if is_transactional else None)
            self._producers[topic, is_transactional] = producer
        producer = self._producers[topic, is_transactional]
        return self.client.write(producer, self._record(topic, value, key)).base_offset

    def _write_last_batch_of_new_producer(self, topic: str) -> None:
        records = [self._record(topic, b"idempotent", b"key") for _ in range(2)]
        batch = self.client.write(self.client.new_producer(topic), *records)
        self.last_batches.setdefault(topic, []).append(batch)

    def _write_transaction(self, topic: str, key: bytes, *, commits: bool) -> None:
        self._write(topic, b"committed" if commits else b"aborted", key, is_transactional=True)
        self._end_transaction(topic, commits=commits)

    def _end_transaction(self, topic: str, *, commits: bool) -> None:
        self.client.end_transaction(self._producers[topic, True], commits=commits)

        def is_complete() -> bool:
            state, _, _ = describe_transaction(self.client, topic)
            return state.startswith("Complete")

        self.client.wait_until(is_complete, f"the transaction in {topic} has its marker")

    def _roll(self, topic: str) -> None:
        """Write a record that begins a new segment."""
        self._timestamps[topic] += SEGMENT_MS
        self._write(topic, b"first of its segment", b"roll")

    def _trim(self, topic: str, offset: int) -> None:
        partition = delete_records.DeleteRecordsPartition(partition_index=0, offset=offset)
        request = delete_records.DeleteRecordsRequest(
            topics=[delete_records.DeleteRecordsTopic(name=topic, partitions=[partition])],
            timeout_ms=5000,
        )
        self.client.ask(topic, request, 2, lambda response: response.topics[0].partitions[0])

    # --- topics and leaders ---------------------------------------------------------------

    def _create_topics(self) -> None:
        self._create_topic(ORDERS, BROKERS)
        self._create_topic(RECREATED, BROKERS)
        self._create_topic(SINGLE, (DAMAGED_BROKER,), {"min.insync.replicas": "1"})
        compacted = {
            "cleanup.policy": "compact",
            "delete.retention.ms": "0",
            compaction.DIRTY_RATIO: compaction.NEVER,
        }
        self._create_topic(COMPACTED, BROKERS, compacted)
        # The first request for a coordinator creates its topic.
        for key_type in (GROUP_KEY, TRANSACTION_KEY):
            self.client.ask(None, FindCoordinatorRequest(key="any", key_type=key_type), 3)

    def _create_topic(
        self, name: str, replicas: tuple[int, ...], configs: dict[str, str] | None = None
    ) -> None:
        configs = {"segment.ms": str(SEGMENT_MS), **(configs or {})}
        topic = create_topics.CreatableTopic(
            name=name,
            num_partitions=-1,
            replication_factor=-1,
            assignments=[create_topics.CreatableReplicaAssignment(0, list(replicas))],
            configs=[create_topics.CreatableTopicConfig(*item) for item in configs.items()],
        )
        request = create_topics.CreateTopicsRequest(topics=[topic], timeout_ms=5000)
        self.client.ask(None, request, 7, lambda response: response.topics[0])

    def _move_leaders(self, leader: int) -> None:
        """Make a broker the preferred leader of all replicated topics, and let it lead."""
        replicas = sorted(BROKERS, key=lambda broker: broker != leader)
        partition = reassignments.ReassignablePartition(partition_index=0, replicas=replicas)
        request = reassignments.AlterPartitionReassignmentsRequest(
            timeout_ms=5000,
            topics=[
                reassignments.ReassignableTopic(topic, [partition]) for topic in REPLICATED_TOPICS
            ],
        )
        self.client.ask(None, request, 0)
        self.client.wait_until(
            lambda: not self.client.try_to_elect(leader, REPLICATED_TOPICS),
            f"broker {leader} leads",
        )
