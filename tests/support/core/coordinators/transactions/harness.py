"""A transaction coordinator on a fake log. The test takes the part of the partitions' leaders."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from kcluster.basics.partitions import TopicPartition
from kcluster.core.coordinators.transactions import records
from kcluster.core.coordinators.transactions.markers import OnResponse
from kcluster.core.coordinators.transactions.shard import TransactionSettings, TransactionShard
from kcluster.core.coordinators.transactions.transaction import (
    ProducerIdAndEpoch,
    State,
    TransactionMetadata,
)
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.purgatory import Deadlines
from kcluster.core.turn import Turn
from kcluster.errors import ErrorCode
from kcluster.wire.messages.write_txn_markers import (
    WritableTxnMarkerPartitionResult,
    WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult,
    WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
)
from kcluster.wire.records.batches import Record
from kcluster.wire.records.transaction_records import decode_key
from tests.support.core.coordinators.fake_log import FakeShardLog

ID = "pay"
PRODUCER = ProducerIdAndEpoch(7, 3)
TIMEOUT_MS = 60_000
WALL_MS = 1_700_000_000_000
A0 = TopicPartition("a", 0)
A1 = TopicPartition("a", 1)
B0 = TopicPartition("b", 0)
LEADERS = {A0: 1, A1: 2, B0: 1}
TOPIC_IDS = {"a": bytes(15) + b"a", "b": bytes(15) + b"b", FakeShardLog.tp.topic: bytes(15) + b"s"}


def stored(state: State, **more: Any) -> TransactionMetadata:
    """A transaction in this state, with two partitions if it is open."""
    is_open = state in (State.ONGOING, State.PREPARE_COMMIT, State.PREPARE_ABORT)
    fields: dict[str, Any] = {
        "producer": PRODUCER,
        "timeout_ms": TIMEOUT_MS,
        "state": state,
        "updated_ms": WALL_MS - 1_000,
        "partitions": frozenset({A0, A1}) if is_open else frozenset(),
        "started_ms": -1 if state is State.EMPTY else WALL_MS - 2_000,
        **more,
    }
    return TransactionMetadata(**fields)


class Marker:
    """A request with a marker, which has not been answered."""

    def __init__(self, leader: int, request: WriteTxnMarkersRequest, done: OnResponse) -> None:
        self.leader = leader
        [self.marker] = request.markers
        self.done = done
        self.partitions = [
            TopicPartition(topic.name, index)
            for topic in self.marker.topics
            for index in topic.partition_indexes
        ]

    def answer(self, turn: Turn, error: ErrorCode = ErrorCode.NONE) -> None:
        """Answer with this error for all partitions."""
        topics = [
            WritableTxnMarkerTopicResult(
                name=topic.name,
                partitions=[
                    WritableTxnMarkerPartitionResult(partition_index=index, error_code=error)
                    for index in topic.partition_indexes
                ],
            )
            for topic in self.marker.topics
        ]
        result = WritableTxnMarkerResult(producer_id=self.marker.producer_id, topics=topics)
        self.done(turn, WriteTxnMarkersResponse(markers=[result]))


class Coordinator:
    def __init__(
        self,
        *transactions: TransactionMetadata,
        log: FakeShardLog | None = None,
        settings: TransactionSettings | None = None,
        version: int = 2,
        fenced: int = 0,
        election: r.UncleanElection | None = None,
    ) -> None:
        """`transactions` are the records of `ID`, all committed. `version` is the level of the
        feature `transaction.version`. Producers with ids below `fenced` began before a restore.
        `election` is the last unclean election of the coordinator's partition."""
        batch = [records.state_record(ID, transaction) for transaction in transactions]
        self.log = log or FakeShardLog(batch, len(batch))
        self.turn = Turn()
        self.turn.now_ms = 5_000
        self.turn.wall_ms = WALL_MS
        self.deadlines = Deadlines()
        self.image = ClusterImage()
        self.image.replay(r.FeatureChanged("transaction.version", version))
        self.image.replay(r.ProducersFenced(fenced))
        for topic, topic_id in TOPIC_IDS.items():
            self.image.replay(r.TopicCreated(topic, topic_id))
        for tp, leader in LEADERS.items():
            self.lead(tp, leader)
        self.lead(self.log.tp, 1, election=election)
        self.markers: list[Marker] = []
        """The requests to leaders that are not answered."""
        self.next_producer_id: int | ErrorCode = 100
        self.responses: list[Any] = []
        self.ended: list[tuple[str, int, bool]] = []
        """The transactions that producers have ended."""
        self.shard = TransactionShard(
            log=self.log,
            deadlines=self.deadlines,
            settings=settings or TransactionSettings(),
            image=lambda: self.image,
            new_producer_id=self._new_producer_id,
            send=lambda turn, leader, request, done: self.markers.append(
                Marker(leader, request, done)
            ),
            on_end=lambda turn, *end: self.ended.append(end),
        )
        while self.shard.load_next_part(self.turn):
            pass
        self._again = slice(0, 0)
        """Where a decision among `transactions` was stored again."""
        if transactions:
            self._again = slice(len(batch), len(self.log.records))
            self.commit()

    def lead(
        self, tp: TopicPartition, leader: int, *, election: r.UncleanElection | None = None
    ) -> None:
        replicas = [1, 2, 3]
        topic_id = TOPIC_IDS[tp.topic]
        self.image.replay(
            r.PartitionChanged(
                topic_id=topic_id,
                partition=tp.partition,
                replicas=replicas,
                isr=replicas,
                leader=leader,
                leader_epoch=0,
                partition_epoch=0,
                last_unclean_election=election,
            )
        )

    def _new_producer_id(self, turn: Turn, done: Any) -> None:
        if isinstance(self.next_producer_id, ErrorCode):
            done(turn, self.next_producer_id, -1)
        else:
            self.next_producer_id += 1
            done(turn, ErrorCode.NONE, self.next_producer_id - 1)

    # --- requests. Each returns what was answered at once -------------------------------------

    def initialize(
        self, expected: ProducerIdAndEpoch | None = None, timeout_ms: int = TIMEOUT_MS, id: str = ID
    ) -> list[Any]:
        return self._serve(
            lambda turn, shard: shard.init_producer_id(
                turn,
                id,
                expected,
                timeout_ms,
                lambda _, error, producer: self.responses.append(error or producer),
            )
        )

    def add(
        self, *partitions: TopicPartition, producer: ProducerIdAndEpoch = PRODUCER
    ) -> list[Any]:
        return self._serve(
            lambda turn, shard: shard.add_partitions(
                turn, ID, producer, frozenset(partitions), self._done
            )
        )

    def end(self, *, commits: bool, producer: ProducerIdAndEpoch = PRODUCER) -> list[Any]:
        return self._serve(
            lambda turn, shard: shard.end_transaction(
                turn, ID, producer, self._done, commits=commits
            )
        )

    def end_2(self, *, commits: bool, producer: ProducerIdAndEpoch = PRODUCER) -> list[Any]:
        """EndTxn in version 2 of the protocol."""
        return self._serve(
            lambda turn, shard: shard.end_transaction_v2(
                turn,
                ID,
                producer,
                lambda _, error, successor: self.responses.append(error or successor),
                commits=commits,
            )
        )

    def _done(self, turn: Turn, error: ErrorCode) -> None:
        self.responses.append(error)

    def _serve(self, act: Any) -> list[Any]:
        self.shard.serve_when_loaded(self.turn, act, lambda _, error: self.responses.append(error))
        return self.answers()

    def answers(self) -> list[Any]:
        responses = self.responses
        self.responses = []
        return responses

    # --- the rest of the world ------------------------------------------------------------------

    def commit(self) -> list[Any]:
        """Commit all records of the coordinator. Returns what is answered."""
        self.log.reach(self.turn, len(self.log.records))
        return self.answers()

    def answer_markers(self, error: ErrorCode = ErrorCode.NONE) -> None:
        markers = self.markers
        self.markers = []
        for marker in markers:
            marker.answer(self.turn, error)

    def wait(self, ms: int) -> None:
        end_ms = self.turn.now_ms + ms
        timers = self.turn.timers
        while timers:
            first = min(timers, key=lambda timer: timer[0])
            if first[0] > end_ms:
                break
            timers.remove(first)
            self.pass_time(first[0] - self.turn.now_ms)
            self.deadlines.expire_due(first[1], self.turn)  # type: ignore[arg-type]
        self.pass_time(end_ms - self.turn.now_ms)

    def pass_time(self, ms: int) -> None:
        self.turn.now_ms += ms
        self.turn.wall_ms += ms

    @property
    def written(self) -> list[TransactionMetadata | None]:
        """The states of `ID` in the log, without those of `_again`; None for a tombstone."""
        records = list(self.log.records)
        del records[self._again]
        return states(records)

    @property
    def last(self) -> TransactionMetadata:
        last = self.written[-1]
        assert last is not None
        return last


def states(log_records: Sequence[Record]) -> list[TransactionMetadata | None]:
    return [
        records.decode_transaction(record.value) if record.value is not None else None
        for record in log_records
        if decode_key(record.key or b"") == ID
    ]


def successor(coordinator: Coordinator) -> Coordinator:
    """The next coordinator, which finds all records of this one."""
    records = coordinator.log.records
    return Coordinator(log=FakeShardLog(records, len(records)))
