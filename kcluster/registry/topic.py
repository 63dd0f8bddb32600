"""Reads and appends the records of `_schemas`, as operations of the admin client.

An append succeeds only if its writer has read all earlier appends. To achieve this, all registries
of kcluster use one producer id, and take the next sequence number from the last batch with that id
in the log. The leader accepts only one batch for each sequence number (KIP-98). So a batch whose
outcome was unknown, also one of a process that was killed, is either read before the next decision,
or is never appended. Compaction keeps the header of a producer's last batch.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from kcluster.client_core import operations as ops
from kcluster.client_core.aborted_batches import AbortedBatches
from kcluster.client_core.admin import Ask, Operation
from kcluster.client_core.exchange import ASK_AGAIN
from kcluster.errors import ApiError, ErrorCode, RemoteProtocolError
from kcluster.model import NO_LEADER, TopicId, TopicPartition
from kcluster.registry.records import Entry
from kcluster.wire.messages import fetch as f
from kcluster.wire.messages import produce as p
from kcluster.wire.records import Record, batches, build_batch, check_crc, read_records
from kcluster.wire.types import ZERO_UUID

TOPIC: Final = "_schemas"
PARTITION: Final = TopicPartition(TOPIC, 0)

PRODUCER_ID: Final = 1 << 52
"""Controllers count producer ids up from 0, and never get this far."""

BATCH_BYTES_MAX: Final = 8 << 20
"""`max.message.bytes` of the topic. The largest schema fits also if JSON escapes all of it."""

FETCH_BYTES: Final = 1 << 20

REQUEST_MS: Final = 3000
"""When a leader has not answered after this time, Metadata is asked whether it still leads."""

NOT_NEXT: Final = (ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode.DUPLICATE_SEQUENCE_NUMBER)


@dataclass(frozen=True, slots=True)
class Position:
    """How far a reader has come."""

    topic_id: TopicId | None = None
    """The id of the topic; None if it does not exist."""
    offset: int = 0
    """The next offset to read."""
    leader_epoch: int = -1
    """The leader epoch of the last batch that was read."""
    sequence: int = 0
    """The sequence number of the next append."""


@dataclass(frozen=True, slots=True)
class Read:
    position: Position
    """The position after these records."""
    records: Sequence[Record] = ()
    damage: Sequence[str] = ()
    """A sentence for each batch that could not be decoded."""
    is_at_end: bool = False
    starts_again: bool = False
    """The records that were read before are gone: the topic was deleted or has lost them."""


class SchemasTopic:
    def __init__(self) -> None:
        self._leader = NO_LEADER
        self._topic_id: TopicId | None = None
        self._end_offset = 0
        """The end of the log when its leader was looked up."""

    def read(self, at: Position) -> Operation[Read]:
        """The next records. While the leader stays the same, this takes one request."""
        with ops.Reason() as reason:
            while True:
                if self._leader == NO_LEADER:
                    yield from self._look_up(reason)
                topic_id, leader = self._topic_id, self._leader
                if topic_id is None:
                    return Read(Position(), is_at_end=True, starts_again=at.topic_id is not None)
                if topic_id != at.topic_id:
                    return (yield from _from_start(topic_id))
                # The leader is looked up again unless it answers, also after a timeout.
                self._leader = NO_LEADER
                response = yield Ask(leader, _fetch(at), _version(topic_id), REQUEST_MS)
                if response is None or not response.responses:
                    continue
                [part] = response.responses[0].partitions
                code = part.error_code
                if code == ErrorCode.OFFSET_OUT_OF_RANGE or part.diverging_epoch.end_offset >= 0:
                    return (yield from _from_start(topic_id))
                if code in ASK_AGAIN:
                    if code not in (ErrorCode.UNKNOWN_TOPIC_ID, ErrorCode.NOT_LEADER_OR_FOLLOWER):
                        yield from reason.wait(code)
                    continue
                ops.refuse(code)
                self._leader = leader
                return _decoded(at, part, max(part.last_stable_offset, self._end_offset))

    def _look_up(self, reason: ops.Reason) -> Operation[None]:
        while True:
            [topic] = (yield from ops.described([TOPIC])).topics
            if topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                self._topic_id = None
                return
            if topic.error_code not in ASK_AGAIN:
                ops.refuse(topic.error_code)
            try:
                # A new leader answers this only when it knows all that is committed (KIP-207).
                ends = yield from ops.offsets([PARTITION], ops.LATEST, "read_committed")
            except ApiError as error:
                if error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                    raise
                yield from reason.wait(error.code)
                continue
            end = ends[PARTITION]
            self._topic_id, self._leader, self._end_offset = topic.topic_id, end.leader, end.offset
            return

    def append(self, at: Position, entries: Sequence[Entry], wall_ms: int) -> Operation[int | None]:
        """Append one batch, and wait for all in-sync replicas. Returns the offset of the batch that
        has the sequence number of `at`, which can be that of another writer. None if the log has
        changed in another way since `at`."""
        records = [Record(value, key, timestamp=wall_ms) for key, value in entries]
        batch = build_batch(
            records, producer_id=PRODUCER_ID, producer_epoch=0, base_sequence=at.sequence
        )
        topic_id = at.topic_id or ZERO_UUID
        data = p.PartitionProduceData(index=0, records=bytes(batch))
        request = p.ProduceRequest(
            acks=-1,
            timeout_ms=REQUEST_MS,
            topic_data=[p.TopicProduceData(name=TOPIC, topic_id=topic_id, partition_data=[data])],
        )
        leader = self._leader
        with ops.Reason() as reason:
            while True:
                code = ErrorCode.REQUEST_TIMED_OUT
                if leader != NO_LEADER:
                    response = yield Ask(leader, request, _version(topic_id), REQUEST_MS + 500)
                    if response is not None:
                        [part] = response.responses[0].partition_responses
                        code = part.error_code
                        if code not in ASK_AGAIN and code not in NOT_NEXT:
                            ops.refuse(code, part.error_message)
                            return int(part.base_offset)
                    yield from reason.wait(code)
                metadata = yield from ops.described([TOPIC])
                if code in NOT_NEXT or metadata.topics[0].topic_id != topic_id:
                    return None
                leader = ops.leaders_in(metadata).get(PARTITION, NO_LEADER)


def create() -> Operation[None]:
    """Create the topic, unless it exists."""
    replicas = min(3, len((yield from ops.cluster()).brokers))
    configs = {
        "cleanup.policy": "compact",
        "min.insync.replicas": "2" if replicas == 3 else "1",
        "max.message.bytes": str(BATCH_BYTES_MAX),
    }
    try:
        yield from ops.create_topic(TOPIC, 1, replicas, configs)
    except ApiError as error:
        if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
            raise


def ensure_compacted() -> Operation[None]:
    """A client may have created the topic by naming it. Retention would then delete schemas."""
    configs = {each.name: each.value for each in (yield from ops.configs(TOPIC))}
    if configs.get("cleanup.policy") != "compact":
        yield from ops.alter_configs(TOPIC, {"cleanup.policy": "compact"})


def _version(topic_id: TopicId) -> int | None:
    """From version 13 on, Fetch and Produce name a topic by its id, which old brokers lack."""
    return 12 if topic_id == ZERO_UUID else None


def _from_start(topic_id: TopicId) -> Operation[Read]:
    starts = yield from ops.offsets([PARTITION], ops.EARLIEST)
    return Read(Position(topic_id, starts[PARTITION].offset), starts_again=True)


def _fetch(at: Position) -> f.FetchRequest:
    partition = f.FetchPartition(
        fetch_offset=at.offset, last_fetched_epoch=at.leader_epoch, partition_max_bytes=FETCH_BYTES
    )
    topic = f.FetchTopic(topic=TOPIC, topic_id=at.topic_id or ZERO_UUID, partitions=[partition])
    return f.FetchRequest(max_bytes=FETCH_BYTES, isolation_level=1, topics=[topic])


def _decoded(at: Position, part: f.PartitionData, end_offset: int) -> Read:
    assert isinstance(part.records, bytes | memoryview | None)
    buffer = part.records or b""
    aborted = AbortedBatches(part.aborted_transactions or ())
    records, damage = [], []
    offset, leader_epoch, sequence = at.offset, at.leader_epoch, at.sequence
    for start, header in batches(buffer):
        if header.producer_id == PRODUCER_ID:
            sequence = (header.last_sequence + 1) % (1 << 31)
        try:
            if not check_crc(buffer, start, header.size):
                raise RemoteProtocolError("its checksum is wrong")
            if not aborted.has(header) and not header.is_control:
                found = read_records(buffer, start, 8 * BATCH_BYTES_MAX)
                records += [each for each in found if each.offset >= at.offset]
        except RemoteProtocolError as error:
            damage.append(f"the batch at offset {header.base_offset}: {error}")
        offset, leader_epoch = header.last_offset + 1, header.leader_epoch
    position = Position(at.topic_id, offset, leader_epoch, sequence)
    return Read(position, records, damage, is_at_end=offset >= end_offset)
