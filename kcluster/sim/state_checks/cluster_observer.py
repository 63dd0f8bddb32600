"""Reads the state machines after every turn, and reports what has changed to the checks.

`kcluster.guarantee_checks` does not know where the state machines keep their data. This module
reads it, and never changes it. Replicas whose main values are unchanged are skipped, so that the
checks stay fast.
"""

from __future__ import annotations

import functools
import zlib
from collections.abc import Callable, Container, Iterator
from dataclasses import replace

from kcluster.basics.partitions import READ_COMMITTED, ZERO_TOPIC_ID, TopicId, TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.restart_kind import RestartKind
from kcluster.core.broker.broker import BrokerCore
from kcluster.core.broker.periodic_tasks import RetentionDue
from kcluster.core.cluster_clock import ClusterClock
from kcluster.core.log.partition_log import PartitionLog
from kcluster.core.log.segment import LOG
from kcluster.core.metadata import records as r
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.replication.leader import LeaderState
from kcluster.core.replication.replica import Replica
from kcluster.core.turn import Buffer, Event, MessageReceived, ProcessStalled
from kcluster.errors import ErrorCode
from kcluster.guarantee_checks.deletions import ANY_SIZE, DeletionChecker, segments_below_start
from kcluster.guarantee_checks.invariants import BatchReader, InvariantChecker
from kcluster.guarantee_checks.observations import (
    ObservedBatch,
    ObservedProducer,
    ObservedRecord,
    ObservedReplica,
    ObservedReplicaPosition,
    require,
)
from kcluster.guarantee_checks.producers import producer_states
from kcluster.guarantee_checks.transaction_rules import aborted_filter_of
from kcluster.sim.clients.sim_client import SimClient
from kcluster.sim.cluster import SimCluster
from kcluster.sim.process import RequestId, SimProcess
from kcluster.sim.state_checks.fetch_sessions import check_fetch_sessions
from kcluster.sim.state_checks.log_peek import intact_batch_headers, peek_batches
from kcluster.sim.state_checks.turn_checks import TurnChecks, partition_states
from kcluster.wire.bus import servers as bus
from kcluster.wire.codec.message import Message
from kcluster.wire.messages.fetch import FetchRequest, FetchResponse
from kcluster.wire.messages.produce import PartitionProduceResponse, ProduceRequest, ProduceResponse
from kcluster.wire.records.batches import Record, iter_batches, read_header, read_records
from kcluster.wire.records.markers import read_marker

COMPACTIONS_PER_CHECK = 4
"""A compacted log is compared again after this many compactions. A record that one of these
compactions has lost is still missing then."""

BATCHES_KEPT = 1024
"""How many decoded batches are cached. All replicas and consumers have the same bytes."""

UNKNOWN_TOPIC = TopicId(b"\xff" * 16)


class ClusterObserver:
    """Reports every change of a simulated cluster to `InvariantChecker`, `TurnChecks` and
    `DeletionChecker`."""

    def __init__(self, cluster: SimCluster) -> None:
        self.cluster = cluster
        self.invariant_checker = InvariantChecker()
        self._turn_checks = TurnChecks(cluster, self.invariant_checker.controller_checker)
        self.deletions = DeletionChecker()
        self.keyed_topics: set[str] = set()
        """Topics that may be compacted later, so their records are compared one by one from the
        start."""
        self.response_hooks: list[Callable[[int, Message, Message], None]] = []
        """Called with (broker, request, response) for every reply that a broker sends."""
        self._replicas: dict[tuple[int, TopicPartition], ObservedReplica] = {}
        self._stamps: dict[int, dict[Replica, object]] = {}
        """The last `replica_fingerprint` of each replica, by process."""
        self._states: dict[TopicPartition, r.PartitionChanged] = {}
        self._topic_ids: Container[bytes] = ()
        self._images: dict[int, int] = {}
        self._controller = 0
        self._alive: frozenset[int] = frozenset()
        """The unfenced brokers after the controller's last turn."""
        self._at = 0
        """The process whose turn is being checked."""
        self._unsure: dict[int, int] = {}
        """By process, the turn in which it got `ProcessStalled`, until the controller has responded
        that the process is still a member."""
        cluster.watchers.append(self._on_turn_end)
        cluster.ended_hooks.append(self._on_process_exit)

    def observe_client(self, client: SimClient) -> None:
        client.leaving = self._check_response

    # --- processes ------------------------------------------------------------------------

    def _on_turn_end(self, process: SimProcess, events: list[Event]) -> None:
        self._at = process.id
        self._turn_checks.check_no_stale_messages(process, events)
        for event in events:
            if isinstance(event, ProcessStalled):
                self._unsure[process.id] = process.turns
            elif (
                isinstance(event, MessageReceived)
                and isinstance(event.message, bus.HeartbeatReply)
                # A reply in the same turn as `ProcessStalled` belongs to a heartbeat before the
                # gap.
                and self._unsure.get(process.id, process.turns) < process.turns
            ):
                del self._unsure[process.id]
        if process.id == COORDINATOR:
            self._check_controller(process, events)
        else:
            self.invariant_checker.running[process.id] = process.incarnation
            self._check_broker(process, events)

    def _on_process_exit(self, process: SimProcess, reason: str) -> None:
        self.invariant_checker.running.pop(process.id, None)
        self._turn_checks.forget_process(process)
        self._unsure.pop(process.id, None)
        self.deletions.on_broker_exit(process.id)
        self._images.pop(process.id, None)
        for replica in self._stamps.pop(process.id, ()):
            self._replicas.pop((process.id, replica.tp), None)

    def _check_broker(self, process: SimProcess, events: list[Event]) -> None:
        core = process.broker
        self._turn_checks.check_broker(process, core, events)
        self._check_replicas(process, core)
        self._check_metadata_image(process, core.image)
        if not process.died_in_turn:
            check_fetch_sessions(core)
        if any(isinstance(event, RetentionDue) and not event.rest for event in events):
            self._check_segment_deletion(process, core)

    def _check_replicas(self, process: SimProcess, core: BrokerCore) -> None:
        if process.was_damaged:
            self.invariant_checker.damaged.add(process.id)
        id = process.id
        stamps = self._stamps.setdefault(id, {})
        for tp, replica in core.replicas.items():
            stamp = replica_fingerprint(replica)
            if stamps.get(replica) == stamp:
                continue
            if replica not in stamps:
                # A new replica must not be compared with a deleted replica of the same name.
                self._forget_deleted_replicas(id, core, stamps)
            stamps[replica] = stamp
            if replica.state is None and not replica.offline:
                continue  # The log is open, but the broker has no metadata for it yet.
            key = id, tp
            is_keyed = tp.topic in self.keyed_topics
            is_first = key not in self._replicas
            observed = observe_replica(process, tp, replica, is_keyed=is_keyed, is_first=is_first)
            if observed is None:
                # The log has gone offline in this turn, so its last state was not checked.
                before = self._replicas.pop(key, None)
                self.invariant_checker.get_or_add_partition(
                    bytes(replica.topic_id), tp
                ).replicas.pop(id, None)
                if before is not None and before.is_leader:
                    # But followers and clients may have got its new high watermark before that.
                    last = replace(before, high_watermark=replica.log.high_watermark)
                    self.invariant_checker.on_leader_log_failed(
                        last, batch_reader(replica.log, last)
                    )
                if before is not None and replica.offline:
                    # But a consumer may have got its new log start offset: as in Kafka, consumers
                    # see a log start offset before it is on disk.
                    start = replica.log.log_start_offset
                    last = replace(before, log_start_offset=start, size_bytes=ANY_SIZE)
                    self._check_log_start(process, last)
                continue
            if self._replicas.get(key) != observed:
                self._replicas[key] = observed
                self._turn_checks.check_replica(process, replica)
                self.invariant_checker.check_replica(observed, batch_reader(replica.log, observed))
            # Check this even when only the replica's membership in the ISR has changed.
            self._check_log_start(process, observed)
        if len(stamps) > len(core.replicas):
            self._forget_deleted_replicas(id, core, stamps)

    def _check_segment_deletion(self, process: SimProcess, core: BrokerCore) -> None:
        """Check the segments on disk after a broker has started a retention check."""
        if not core.has_image or core.state.is_closing or process.died_in_turn:
            return
        kept_segments = {
            (tp, bytes(replica.topic_id), base)
            for tp, replica in core.replicas.items()
            if replica.log.log_start_offset and not replica.offline
            for base in deletable_segments(replica.log)
        }
        self.deletions.check_old_segments_deleted(process.id, kept_segments)

    def _forget_deleted_replicas(
        self, id: int, core: BrokerCore, stamps: dict[Replica, object]
    ) -> None:
        """Forget replicas that were deleted, so that new replicas of the same name are not compared
        with them."""
        for replica in [stamp for stamp in stamps if core.replicas.get(stamp.tp) is not stamp]:
            del stamps[replica]
            self._replicas.pop((id, replica.tp), None)
            self.invariant_checker.get_or_add_partition(
                bytes(replica.topic_id), replica.tp
            ).replicas.pop(id, None)

    def _most_advanced_clock(self) -> ClusterClock:
        """Return the cluster clock of the process that has applied the most clock jumps. A leader
        may know of a jump before its followers, which delete what it has deleted."""
        clocks = (process.image.clock for process in self.cluster.live_processes())
        return max(clocks, key=lambda clock: clock.ahead_ms)

    def _check_log_start(self, process: SimProcess, observed: ObservedReplica) -> None:
        tracked_partition = self.invariant_checker.get_or_add_partition(
            observed.topic_id, observed.tp
        )
        state = tracked_partition.state
        self.deletions.check_log_start(
            observed,
            tracked_partition.committed,
            process.wall_ms,
            is_in_isr_or_elr=state is not None and process.id in (*state.isr, *state.elr),
            has_lost_data=process.restart == RestartKind.LOSSY or process.was_damaged,
            clock=self._most_advanced_clock(),
        )

    def _check_metadata_image(self, process: SimProcess, image: ClusterImage) -> None:
        if self._images.get(process.id) == image.next_offset:
            return
        self._images[process.id] = image.next_offset
        digest = zlib.crc32(r.encode_all(image.records()))
        self.invariant_checker.check_metadata_image(
            f"process {process.id}", image.next_offset, digest
        )

    def _check_controller(self, process: SimProcess, events: list[Event]) -> None:
        core = process.controller
        image = core.image
        self._topic_ids = image.topic_names
        if self._controller != process.incarnation:
            self._controller = process.incarnation
            self._states.clear()
            self._alive = frozenset()
            self.invariant_checker.on_controller_restart()
        if core.log.committed_offset:
            self._check_metadata_image(process, core.log.image)
        alive = frozenset(broker.id for broker in image.alive_brokers())
        # A broker may join an ISR and be fenced later in the same turn. It keeps its place in the
        # ISR while the cluster starts.
        was_alive = self._alive
        self._alive = alive
        registered = self.invariant_checker.registered
        self.invariant_checker.registered = {
            id: broker.incarnation for id, broker in image.brokers.items()
        }
        before = dict(self._states)
        states = partition_states(image)
        self._turn_checks.check_controller(core, events, before, states, registered)
        for tp, state in states.items():
            if before.get(tp) is not state:
                self._states[tp] = state
                self.invariant_checker.check_partition_state(tp, state, alive | was_alive)

    # --- for other parts of the simulator -------------------------------------------------

    def partition_state(self, tp: TopicPartition) -> r.PartitionChanged | None:
        """The state of a partition after the controller's last turn."""
        return self._states.get(tp)

    def topic_id(self, tp: TopicPartition) -> bytes:
        """The id of the newest topic of that name."""
        state = self._states.get(tp)
        return bytes(state.topic_id) if state is not None else UNKNOWN_TOPIC

    def committed_batches(self, tp: TopicPartition) -> list[ObservedBatch]:
        """The committed batches of a partition; none while the controller does not know it."""
        return (
            self.invariant_checker.get_or_add_partition(self.topic_id(tp), tp).committed
            if tp in self._states
            else []
        )

    def is_deleted(self, topic_id: bytes) -> bool:
        """Whether the controller did not have this topic after its last turn."""
        return topic_id not in self._topic_ids

    def leads_any_partition(self, broker: int) -> bool:
        """Whether a broker leads any partition, according to the controller."""
        return any(state.leader == broker for state in self._states.values())

    def is_batch_of_older_epoch(self, broker: int, tp: TopicPartition, offset: int) -> bool:
        """Whether the committed batch at `offset` is from an earlier leader epoch than the
        broker's.
        """
        replica = self.cluster.processes[broker].replica(tp)
        if replica is None or offset < 0:
            return False
        batch = self.invariant_checker.get_or_add_partition(bytes(replica.topic_id), tp).batch_at(
            offset
        )
        return batch is not None and batch.leader_epoch < replica.leader_epoch

    # --- clients --------------------------------------------------------------------------

    def _resolve_topic_id(self, tp: TopicPartition, topic_id: bytes) -> bytes:
        """The id of the topic that a request is about; UNKNOWN_TOPIC when the replica no longer
        exists."""
        if topic_id != ZERO_TOPIC_ID:
            return topic_id
        replica = self.cluster.processes[self._at].replica(tp)
        return bytes(replica.topic_id) if replica is not None else UNKNOWN_TOPIC

    def _check_response(self, request: Message, response: Message, request_id: RequestId) -> None:
        """Check a response that a simulated broker has just sent to a client, and pass it to the
        response hooks."""
        self._turn_checks.check_response(self._at, request, response, request_id)
        for hook in self.response_hooks:
            hook(self._at, request, response)
        if isinstance(request, ProduceRequest):
            assert isinstance(response, ProduceResponse)
            self._check_produce_response(request, response, request_id)
        elif isinstance(request, FetchRequest):
            assert isinstance(response, FetchResponse)
            if response.responses:
                self._check_fetch_response(request, response, request_id)

    def _check_produce_response(
        self, request: ProduceRequest, response: ProduceResponse, request_id: RequestId
    ) -> None:
        for tp, id, records, result in produce_partition_results(request, response):
            if result.error_code != ErrorCode.NONE or records is None:
                continue
            self._check_serving_after_stall(request_id)
            if request.acks == -1 and result.base_offset >= 0:
                count = sum(header.record_count for _, header in iter_batches(records))
                topic_id = self._resolve_topic_id(tp, id)
                self.invariant_checker.check_produce_response(
                    tp, result.base_offset, count, topic_id
                )

    def _check_fetch_response(
        self, request: FetchRequest, response: FetchResponse, request_id: RequestId
    ) -> None:
        request_topic = request.topics[0]
        tp = TopicPartition(request_topic.topic, request_topic.partitions[0].partition)
        result = response.responses[0].partitions[0]
        if result.error_code == ErrorCode.NONE and result.records:
            self._check_serving_after_stall(request_id)
            is_committed = request.isolation_level == READ_COMMITTED
            topic_id = self._resolve_topic_id(tp, request_topic.topic_id)
            tracked_partition = self.invariant_checker.find_partition(tp, topic_id)
            has_keys = tracked_partition is not None and tracked_partition.compacted is not None
            batches = summarize_batches(result.records, has_keys)
            aborted = aborted_filter_of(result) if is_committed else None
            self.invariant_checker.check_fetch_response(tp, list(batches), topic_id, aborted)

    def _check_serving_after_stall(self, request_id: RequestId) -> None:
        """Check that a broker which was stalled does not serve a new request before the controller
        has confirmed that it is still registered (INV-19). A request from before the stall may get
        a response at once, because that response was true while the request was under way."""
        is_new = request_id in self.cluster.processes[self._at].asked_since_gap
        require(
            self._at not in self._unsure or not is_new,
            "INV-19",
            "a broker that was stalled asks the controller before it serves clients",
            lambda: f"process {self._at} has no response yet on whether it is still a member",
        )


def produce_partition_results(
    request: ProduceRequest, response: ProduceResponse
) -> Iterator[tuple[TopicPartition, TopicId, Buffer | None, PartitionProduceResponse]]:
    """Yield each partition of a Produce request, with its topic id, records and response."""
    for topic, topic_response in zip(request.topic_data, response.responses, strict=True):
        parts = zip(topic.partition_data, topic_response.partition_responses, strict=True)
        for data, result in parts:
            tp = TopicPartition(topic.name, data.index)
            yield tp, topic.topic_id, data.records, result


def replica_fingerprint(replica: Replica) -> object:
    """A value that changes whenever `observe_replica` may change. It is cheaper to compute."""
    log = replica.log
    leader = replica.leader
    return (
        replica.topic_id,
        replica.offline,
        replica.leader_epoch,
        log.log_start_offset,
        log.written_end,
        log.high_watermark,
        log.compactions,
        id(log.config),
        id(replica.state),
        None if leader is None else (id(leader), leader.isr, leader.maximal_isr),
        # The stamp keeps these objects alive, so that no new object gets one of their ids.
        log.config,
        replica.state,
        leader,
    )


def observe_replica(
    process: SimProcess,
    tp: TopicPartition,
    replica: Replica,
    *,
    is_keyed: bool = False,
    is_first: bool = False,
) -> ObservedReplica | None:
    """The state of a replica for the checks; None when it is offline.

    With `is_keyed`, the replica is checked like a compacted replica. `is_first` is set for the
    first report since its log was opened."""
    if replica.offline or replica.state is None:
        return None
    log = replica.log
    leader = replica.leader
    return ObservedReplica(
        broker=process.id,
        incarnation=process.incarnation,
        tp=tp,
        topic_id=bytes(replica.topic_id),
        is_leader=leader is not None,
        leader_epoch=replica.leader_epoch,
        log_start_offset=log.log_start_offset,
        log_end_offset=log.written_end,
        high_watermark=log.high_watermark,
        isr=frozenset(leader.isr) if leader is not None else frozenset(),
        maximal_isr=frozenset(leader.maximal_isr) if leader is not None else frozenset(),
        min_isr=min(log.config.min_insync_replicas, len(replica.state.replicas)),
        is_compacted=is_keyed or log.config.is_compacted,
        compactions=log.compactions // COMPACTIONS_PER_CHECK,
        size_bytes=log.size_bytes,
        flushed_end=log.flushed_end,
        partition_epoch=leader.partition_epoch if leader is not None else -1,
        positions=_replica_positions(process.id, leader) if leader is not None else (),
        producers_end=_producer_state_end_offset(log),
        producers=_producer_states(log) if is_first else None,
        producers_in_log=producer_states(intact_batch_headers(log)) if is_first else {},
        last_stable_offset=log.last_stable_offset,
        open_transactions=dict(log.producers.transactions.open),
        is_settled=not process.died_in_turn,
        damaged_files=process.damaged_files,
    )


def deletable_segments(log: PartitionLog) -> list[int]:
    """The base offsets of the segments on disk that lie wholly below the log start offset."""
    names = log.files.list(log.directory)
    bases = [int(name.removesuffix(LOG)) for name in names if name.endswith(LOG)]
    return segments_below_start(log.log_start_offset, log.log_end_offset, bases)


def _replica_positions(leader_id: int, leader: LeaderState) -> tuple[ObservedReplicaPosition, ...]:
    followers = [
        ObservedReplicaPosition(
            id, follower.incarnation, follower.log_end, follower.stream is not None
        )
        for id, follower in leader.followers.items()
    ]
    return ObservedReplicaPosition(leader_id, 0, leader.position, True), *followers


def _producer_state_end_offset(log: PartitionLog) -> int:
    """The exclusive end of the newest batch in the producer state.

    The producer state also has batches that are staged and not written yet, which matters when the
    process is killed during a turn."""
    end = log.producers.end_offset
    return end if end > log.log_end_offset else min(end, log.written_end)


def _producer_states(log: PartitionLog) -> dict[int, ObservedProducer]:
    return {
        id: ObservedProducer(epoch, tuple(batch[3] for batch in batches))
        for id, (epoch, batches) in log.producers.last_batches().items()
    }


def batch_reader(log: PartitionLog, observed: ObservedReplica) -> BatchReader:
    """Return a function that reads the batches of a replica, with their records if it is
    compacted."""
    return lambda start, end: read_log_batches(log, start, end, has_keys=observed.is_compacted)


def read_log_batches(
    log: PartitionLog, start: int, end: int, *, has_keys: bool | None = None
) -> Iterator[ObservedBatch]:
    """Read the batches of a log between two offsets from its files. With `has_keys`, they contain
    their records."""
    if has_keys is None:
        has_keys = log.config.is_compacted
    while start < end:
        data = peek_batches(log, start, 1 << 20, end)
        if not data and has_keys:
            # `end` may be an old high watermark, inside a batch that compaction has emptied.
            data = peek_batches(log, start, 1, log.written_end)
            first = read_header(data)
            is_beyond = not first.record_count and first.base_offset <= start < end
            require(
                is_beyond and first.last_offset >= end,
                "INV-15",
                "offsets have no gaps",
                f"no records from {start} to {end} in {log.tp}",
            )
            return
        require(bool(data), "INV-15", "offsets have no gaps", f"no record at {start} in {log.tp}")
        for batch in summarize_batches(data, has_keys):
            if batch.last_offset >= start:
                yield batch
            start = max(start, batch.last_offset + 1)


def summarize_batches(data: bytes | memoryview, has_keys: bool) -> Iterator[ObservedBatch]:
    """Decode record batches into the summaries that the checks compare. With `has_keys`, the
    summaries include the records."""
    for position, header in iter_batches(data):
        yield _summarize_batch(bytes(data[position : position + header.size]), has_keys)


@functools.lru_cache(maxsize=BATCHES_KEPT)
def _summarize_batch(batch_bytes: bytes, has_keys: bool) -> ObservedBatch:
    header = read_header(batch_bytes)
    return ObservedBatch(
        base_offset=header.base_offset,
        last_offset=header.last_offset,
        leader_epoch=header.leader_epoch,
        digest=zlib.crc32(batch_bytes),
        size_bytes=header.size,
        producer_id=header.producer_id,
        producer_epoch=header.producer_epoch,
        base_sequence=header.base_sequence,
        max_timestamp=header.max_timestamp,
        records=tuple(summarize_record(record) for record in read_records(batch_bytes))
        if has_keys
        else (),
        attributes=header.attributes,
        marker=read_marker(batch_bytes) if header.is_control else None,
    )


def summarize_record(record: Record) -> ObservedRecord:
    parts = (record.timestamp, record.value, list(record.headers))
    digest = zlib.crc32(repr(parts).encode())
    value = record.value
    headers = tuple(record.headers)
    return ObservedRecord(
        offset=record.offset,
        key=record.key,
        digest=digest,
        is_tombstone=value is None,
        value=value,
        headers=headers,
    )
