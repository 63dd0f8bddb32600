"""Loads and drops a coordinator's state when the leaders of its internal topic change.

    a replica's role changes --> open or close its shard --> read a part of its log in each turn
    requests for an id       --> `run_on_shard` --> its shard, which writes to `ReplicaShardLog`

The broker coordinates the group ids or transactional ids of those partitions that it leads. Each of
these partitions has a *shard* (`core/coordinators/shard.py`).
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from kcluster.basics.partitions import OFFSETS_TOPIC, TopicPartition
from kcluster.core.broker.topic_creation import create_topics
from kcluster.core.coordinators.id_partitioning import partition_of
from kcluster.core.coordinators.shard import OnAppended, Shard, ShardLog, ShardPhase
from kcluster.core.ledger.rows import Acknowledgement, GroupName, Ledger
from kcluster.core.turn import Turn
from kcluster.errors import ApiError, CorruptLogError, ErrorCode
from kcluster.wire.messages.create_topics import (
    CreatableTopic,
    CreatableTopicConfig,
    CreatableTopicResult,
)

if TYPE_CHECKING:
    from kcluster.core.broker.forwarding import RequestForwarder
    from kcluster.core.broker.pending_work import PendingWork
    from kcluster.core.broker.state import BrokerState
    from kcluster.core.coordinators.transactions.transaction import ProducerIdAndEpoch
    from kcluster.core.replication.replica import Replica


LOAD_BYTES: Final = 256 << 10
"""How much of the log is read in one turn. This takes some milliseconds."""

CREATED_MS: Final = 2000
"""How long a response waits until a new topic of a coordinator has leaders."""


class _CommitCallback(msgspec.Struct, eq=False):
    """Calls a shard's callback when the high watermark has reached an offset."""

    _done: OnAppended

    def on_wait_ended(self, turn: Turn, index: int, error: ErrorCode) -> None:
        self._done(turn, error)


class _AcknowledgedWhenCommitted(msgspec.Struct, eq=False):
    """Adds a coordinator's batch to the ledger when it is committed. Responses wait for that."""

    _acknowledgement: Acknowledgement

    def on_wait_ended(self, turn: Turn, index: int, error: ErrorCode) -> None:
        if not error:
            self._acknowledgement.store()


class ReplicaShardLog:
    """The log of a shard: a replica that this broker leads, during one leader epoch.

    It implements `core.coordinators.shard.ShardLog`."""

    def __init__(self, pending_work: PendingWork, replica: Replica, ledger: Ledger) -> None:
        assert replica.leader is not None and replica.log.ledger_row is not None
        self._pending_work = pending_work
        self._ledger = ledger
        self._row = replica.log.ledger_row
        self._replica = replica
        self.leader = replica.leader

    @property
    def tp(self) -> TopicPartition:
        return self._replica.tp

    @property
    def leader_epoch(self) -> int:
        return self.leader.leader_epoch

    @property
    def high_watermark(self) -> int:
        return self._replica.log.high_watermark

    @property
    def log_start_offset(self) -> int:
        return self._replica.log.log_start_offset

    @property
    def log_end_offset(self) -> int:
        return self._replica.log.log_end_offset

    @property
    def max_batch_bytes(self) -> int:
        return self._replica.log.config.max_message_bytes

    def check_producer_epoch(self, producer: ProducerIdAndEpoch) -> None:
        self._replica.log.producers.check_epoch(producer.id, producer.epoch)

    def append(self, turn: Turn, batch: bytearray) -> int:
        replica = self._replica
        leader = self.leader
        if replica.leader is not leader:
            raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        # In a small cluster, the other internal topics have fewer replicas than their own
        # min.insync.replicas (`_define_topic`). They must work in such a cluster even when it
        # imitates Kafka 3.6.
        is_offsets = replica.tp.topic == OFFSETS_TOPIC
        accepts_writes = leader.accepts_acks_all if is_offsets else leader.has_enough_replicas
        if not accepts_writes:
            raise ApiError(ErrorCode.NOT_ENOUGH_REPLICAS)
        if len(batch) > self.max_batch_bytes:
            raise ApiError(
                ErrorCode.MESSAGE_TOO_LARGE,
                f"the broker's batch has {len(batch)} bytes, and max.message.bytes of "
                f"{replica.tp.topic} is {self.max_batch_bytes}",
            )
        appended = replica.log.append_broker_batch(turn, batch, leader.leader_epoch)
        end_offset = appended.last_offset + 1
        self._pending_work.on_leader_append(replica, appended.base_offset, end_offset, batch)
        acknowledgement = Acknowledgement(
            self._row, replica.tp, appended.base_offset, end_offset, is_acks_all=True
        )
        leader.waiting_for_commit.add(end_offset, _AcknowledgedWhenCommitted(acknowledgement), 0)
        return appended.base_offset

    def note_committing_groups(self, ids: Iterable[str]) -> None:
        replica = self._replica
        self._ledger.add_notes(GroupName(replica.topic_id, replica.tp.partition, id) for id in ids)

    def when_committed(self, turn: Turn, offset: int, done: OnAppended) -> None:
        if self._replica.leader is not self.leader:
            done(turn, ErrorCode.NOT_LEADER_OR_FOLLOWER)
        elif offset <= self.high_watermark:
            done(turn, ErrorCode.NONE)
        else:
            self.leader.waiting_for_commit.add(offset, _CommitCallback(done), 0)

    def read(self, offset: int) -> tuple[bytes, int]:
        log = self._replica.log
        return log.read_bytes(offset, LOAD_BYTES, log.written_end)


class CoordinatorTopic[S: Shard](ABC):
    """The topic in which a coordinator keeps its state. It may not exist yet."""

    def __init__(
        self, state: BrokerState, pending_work: PendingWork, forwards: RequestForwarder, name: str
    ) -> None:
        self._state = state
        self._pending_work = pending_work
        self._forwards = forwards
        self.name = name
        self.is_like_kafka = state.settings.like_kafka is not None
        self.creation: str | None = None
        """The result of creating the topic: None before the first request for it, "" while there is
        no response, then the error message or the name of the error code, which may be NONE."""
        self.shards: dict[int, S] = {}
        """By partition, for the partitions that this broker leads."""

    @abstractmethod
    def _new_shard(self, log: ShardLog) -> S: ...

    @abstractmethod
    def topic_definition(self) -> CreatableTopic:
        """Return the CreateTopics entry with which the topic is created when its coordinator is
        first needed."""

    def _define_topic(self, partitions: int, factor: int, **configs: str) -> CreatableTopic:
        """Build the CreateTopics entry for this compacted topic. `configs` are settings of the
        topic, with "_" in place of "."."""
        configs |= {"cleanup_policy": "compact", "compression_type": "producer"}
        # Count all registered brokers, also those that are down or still starting: the replication
        # factor is not raised later.
        broker_count = max(len(self._state.image.brokers), 1)
        return CreatableTopic(
            name=self.name,
            num_partitions=partitions,
            replication_factor=min(factor, broker_count),
            configs=[
                CreatableTopicConfig(name=name.replace("_", "."), value=value)
                for name, value in sorted(configs.items())
            ],
        )

    def create(self, turn: Turn) -> None:
        """Ask the controller to create this internal topic, unless such a request is still waiting
        for its response."""
        if self.creation == "":
            return
        self.creation = ""

        def record_creation_result(
            later_turn: Turn, error: ErrorCode, results: list[CreatableTopicResult]
        ) -> None:
            self.creation = error.name
            for result in results:
                self.creation = result.error_message or ErrorCode(result.error_code).name

        create_topics(
            self._forwards, turn, [self.topic_definition()], CREATED_MS, record_creation_result
        )

    def on_role_change(self, replica: Replica, turn: Turn) -> None:
        if replica.tp.topic != self.name:
            return
        partition = replica.tp.partition
        leader = replica.leader
        old = self.shards.get(partition)
        if old is not None:
            assert isinstance(old.log, ReplicaShardLog)
            if old.log.leader is leader:
                return
            del self.shards[partition]
            old.close(turn)
        if leader is not None:
            shard = self._new_shard(
                ReplicaShardLog(self._pending_work, replica, self._state.ledger)
            )
            self.shards[partition] = shard
            # Load in another turn, because appends of this turn may not be on disk yet.
            turn.call_later(0, partial(self._load_next_part, shard, replica))

    def _load_next_part(self, shard: S, replica: Replica, turn: Turn) -> None:
        """A part is a whole portion of work, so this needs no `Portions` to count it."""
        try:
            if shard.load_next_part(turn):
                turn.call_later(0, partial(self._load_next_part, shard, replica))
        except CorruptLogError as error:
            self._pending_work.fail_corrupt_log(replica, error)

    def partition_count(self) -> int:
        """The number of partitions of the topic; 0 while it does not exist."""
        topic = self._state.image.topics.get(self.name)
        return len(topic.partitions) if topic is not None else 0

    def partition_of(self, id: str) -> int | None:
        """Return the partition of this internal topic that a group id or transactional id belongs
        to; None while the topic does not exist."""
        topic = self._state.image.topics.get(self.name)
        if topic is None or not topic.partitions:
            return None
        return partition_of(id, len(topic.partitions), topic.group_placement)

    def shard_of(self, id: str) -> S | None:
        """Return the coordinator shard that holds a group id or transactional id; None when this
        broker does not coordinate it."""
        partition = self.partition_of(id)
        return self.shards.get(partition) if partition is not None else None

    def run_on_shard(
        self,
        turn: Turn,
        id: str,
        handler: Callable[[Turn, S], None],
        refuse: Callable[[Turn, ErrorCode], None],
    ) -> None:
        """Call `handler` with the id's shard when the shard is loaded.

        `refuse` is called with the error instead when this broker does not coordinate the id, or
        when `handler` raises ApiError. With `--like-kafka`, a request does not wait until the shard
        is loaded."""
        shard = self.shard_of(id)
        if shard is None:
            refuse(turn, ErrorCode.NOT_COORDINATOR)
        elif shard.phase is ShardPhase.LOADING and self.is_like_kafka:
            refuse(turn, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
        else:
            shard.serve_when_loaded(turn, handler, refuse)
