"""Checks the invariants of replication after every event of a simulation.

For each partition, `InvariantChecker` keeps what no single process knows: the committed records,
which broker wrote in which leader epoch, and how far each replica has been compared with the
committed records. The simulator reports each replica that an event has changed. Each batch of a
replica is compared once.

docs/internals/invariants.md explains all invariants. This file checks the following ones. Their
names are those of Jack Vanlightly's `kafka-tlaplus` and KIP-966:

    INV-1   LeaderCompleteness
    INV-2   LeaderCandidateCompleteness
    INV-3   LogMatching
    INV-4   ReplicationQuorumSuperset: the maximal ISR of the newest leader contains the
            controller's ISR, as long as that has at least min.insync.replicas members
    INV-5, INV-6, INV-7, INV-8, INV-9, INV-10, INV-13, INV-15, INV-16, INV-17, INV-18,
    INV-22

`elections` checks INV-11 and INV-12, `producers` INV-14, `deletions` INV-20, and
`transaction_rules` the rules of transactions. `sim.state_checks` checks the invariants that need
the messages of a process, such as INV-19 and INV-21.

In a compacted log, INV-3 and INV-16 compare records instead of bytes. An offset has the record
that was committed there, in its leader epoch, or none. It may have none only when a later record
of the same key is committed, or when the record was a tombstone. At the end every replica has the
last value of each key.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from kcluster.basics.partitions import NO_LEADER, TRANSACTIONS_TOPIC, ZERO_TOPIC_ID, TopicPartition
from kcluster.core.metadata.records import PartitionChanged
from kcluster.errors import CorruptLogError
from kcluster.guarantee_checks.committed_records import TrackedPartition, TrackedReplica
from kcluster.guarantee_checks.compacted import CommittedRecords
from kcluster.guarantee_checks.elections import ControllerChecker
from kcluster.guarantee_checks.observations import (
    InvariantViolated,
    ObservedBatch,
    ObservedReplica,
    require,
)
from kcluster.guarantee_checks.producers import check_loaded_producers
from kcluster.guarantee_checks.transaction_rules import AbortedFilter, TransactionStateChecker

BatchReader = Callable[[int, int], Iterable[ObservedBatch]]
"""Reads the batches of a replica's log from an offset up to another (exclusive)."""


class InvariantChecker:
    """Keeps the committed records of all partitions, and checks replicas, the controller and
    responses against them."""

    def __init__(self) -> None:
        self.partitions: dict[tuple[bytes, int], TrackedPartition] = {}
        self.images: dict[int, tuple[int, str]] = {}
        """By end offset of a metadata image: its digest, and the process that had it first."""
        self.running: dict[int, int] = {}
        """The incarnation of each running broker."""
        self.registered: dict[int, int] = {}
        """The incarnation of each broker that the controller has registered."""
        self.damaged: set[int] = set()
        """The brokers whose files were damaged while they were down."""
        self.controller_checker = ControllerChecker()
        self.transactions = TransactionStateChecker()
        self.checks = 0

    def get_or_add_partition(self, topic_id: bytes, tp: TopicPartition) -> TrackedPartition:
        key = topic_id, tp.partition
        if key not in self.partitions:
            self.partitions[key] = TrackedPartition(tp=tp)
        return self.partitions[key]

    def find_partition(self, tp: TopicPartition, topic_id: bytes) -> TrackedPartition | None:
        """The partition with this topic id. Without an id, the newest partition of that name."""
        if topic_id != ZERO_TOPIC_ID:
            return self.partitions.get((topic_id, tp.partition))
        return next((p for p in reversed(self.partitions.values()) if p.tp == tp), None)

    def _is_running(self, replica: ObservedReplica) -> bool:
        """Whether the process that reported this state of a replica still runs."""
        return self.running.get(replica.broker) == replica.incarnation

    def _running_leader(self, partition: TrackedPartition, epoch: int) -> ObservedReplica | None:
        """The replica that leads in this leader epoch, if its process still runs."""
        for replica in (
            tracked_replica.last_observed for tracked_replica in partition.replicas.values()
        ):
            if replica.is_leader and replica.leader_epoch == epoch and self._is_running(replica):
                return replica
        return None

    # --- replicas -------------------------------------------------------------------------

    def check_replica(self, observed: ObservedReplica, read: BatchReader) -> None:
        """Check a replica that an event has changed."""
        self.checks += 1
        tracked_partition = self.get_or_add_partition(observed.topic_id, observed.tp)
        if observed.is_compacted and tracked_partition.compacted is None:
            tracked_partition.compacted = CommittedRecords(
                hidden=tracked_partition.transactions.hidden
            )
        tracked_replica = tracked_partition.replicas.get(observed.broker)
        before = tracked_replica.last_observed if tracked_replica is not None else None
        if tracked_replica is None:
            tracked_replica = tracked_partition.replicas[observed.broker] = TrackedReplica(observed)
        require(
            0 <= observed.log_start_offset <= observed.high_watermark <= observed.log_end_offset,
            "INV-5",
            "log start <= high watermark <= log end",
            lambda: f"{observed}: {observed!r}",
        )
        require(
            observed.producers_end <= observed.log_end_offset,
            "INV-14",
            "the producer state has only batches of the log",
            lambda: (
                f"{observed}: the producer state ends at {observed.producers_end}, the log at "
                f"{observed.log_end_offset}"
            ),
        )
        if observed.producers is not None:
            check_loaded_producers(observed)
        if before is not None:
            self._check_truncation(tracked_partition, tracked_replica, observed)
        tracked_replica.last_observed = observed
        if observed.is_leader:
            self._check_leader(tracked_partition, tracked_replica, before, read)
            self._check_follower_positions(tracked_partition, observed)
        else:
            self._check_follower_not_ahead(tracked_partition, observed)
        require(
            observed.high_watermark
            <= max(tracked_partition.committed_end, observed.log_start_offset),
            "INV-5",
            "a high watermark is never above the committed records",
            lambda: (
                f"{observed}: the high watermark is {observed.high_watermark}, committed "
                f"records end at {tracked_partition.committed_end}"
            ),
        )
        self._compare_with_committed(
            tracked_partition,
            tracked_replica,
            min(observed.high_watermark, observed.log_end_offset),
            read,
        )
        tracked_partition.transactions.check_replica(observed, tracked_partition.committed_end)
        self._check_leader_candidates(tracked_partition)

    def on_leader_log_failed(self, last: ObservedReplica, read: BatchReader) -> None:
        """Record which batches a leader committed just before its log failed. `last` is the
        leader's last state, whose high watermark may have risen. Its ISR at that time is not
        known."""
        tracked_partition = self.get_or_add_partition(last.topic_id, last.tp)
        if last.high_watermark > tracked_partition.committed_end:
            self._record_committed(tracked_partition, last, read)

    def _check_truncation(
        self,
        tracked_partition: TrackedPartition,
        tracked_replica: TrackedReplica,
        observed: ObservedReplica,
    ) -> None:
        before = tracked_replica.last_observed
        if observed.incarnation != before.incarnation:
            # A crash may have removed records that were not synced. Compare the log from its start.
            tracked_replica.matched_end = 0
            require(
                # The file of an empty log may not have reached the disk.
                observed.log_end_offset >= before.flushed_end
                or before.flushed_end == before.log_start_offset
                or observed.broker in self.damaged,
                "INV-18",
                "synced records are not lost",
                f"{observed} was synced up to {before.flushed_end}, and ends at "
                f"{observed.log_end_offset}",
            )
            require(
                observed.log_start_offset >= before.log_start_offset
                # A power failure may take away a new replica that has never synced a record.
                or observed.log_end_offset == observed.log_start_offset
                or not before.is_settled
                or observed.damaged_files > 1,
                "INV-22",
                "deleted records do not come back after a restart",
                f"{observed} began at {before.log_start_offset}, and begins at "
                f"{observed.log_start_offset}",
            )
            return
        if observed.log_end_offset < before.log_end_offset:
            require(
                observed.log_end_offset
                >= min(tracked_replica.matched_end, tracked_partition.committed_end)
                or observed.log_start_offset == observed.log_end_offset,
                "INV-8",
                "truncation removes no committed record",
                f"{observed} from {before.log_end_offset} to {observed.log_end_offset}, "
                f"committed records end at {tracked_partition.committed_end}",
            )
            tracked_replica.matched_end = min(tracked_replica.matched_end, observed.log_end_offset)
        if observed.compactions != before.compactions:
            tracked_replica.matched_end = 0

    def _check_leader(
        self,
        tracked_partition: TrackedPartition,
        tracked_replica: TrackedReplica,
        before: ObservedReplica | None,
        read: BatchReader,
    ) -> None:
        now = tracked_replica.last_observed
        writer = tracked_partition.writers.setdefault(
            now.leader_epoch, (now.broker, now.incarnation)
        )
        require(
            writer == (now.broker, now.incarnation),
            "INV-13",
            "one writer in each leader epoch",
            lambda: (
                f"{now}, incarnation {now.incarnation}, and {writer} in epoch {now.leader_epoch}"
            ),
        )
        was_leader = (
            before is not None
            and before.is_leader
            and (before.leader_epoch, before.incarnation) == (now.leader_epoch, now.incarnation)
        )
        if before is not None and was_leader:
            require(
                now.high_watermark >= before.high_watermark,
                "INV-5",
                "a leader's high watermark never falls within its epoch",
                lambda: f"{now} from {before.high_watermark} to {now.high_watermark}",
            )
            if now.is_settled and now.isr != before.isr and len(now.isr) >= now.min_isr:
                follower_ends = [
                    position.log_end_offset
                    for position in now.positions
                    if position.has_stream or position.broker in now.maximal_isr
                ]
                require(
                    now.high_watermark >= min(follower_ends, default=0),
                    "INV-4",
                    "a leader computes the high watermark again when the ISR changes",
                    f"{now}: the high watermark is {now.high_watermark}, but all replicas hold the "
                    f"records up to {min(follower_ends, default=0)}",
                )
        if before is not None and before.incarnation == now.incarnation:
            isr_size_before = len(before.isr) if was_leader else 0
            require(
                now.high_watermark <= before.high_watermark
                or max(isr_size_before, len(now.isr)) >= now.min_isr,
                "INV-6",
                "the high watermark stands still below min.insync.replicas",
                lambda: (
                    f"{now} to {now.high_watermark} with ISR {sorted(now.isr)}, min {now.min_isr}"
                ),
            )
        key = now.topic_id, now.tp.partition
        self.controller_checker.check_isr_is_durable(now.tp, key, now.partition_epoch)
        if now.leader_epoch >= tracked_partition.epoch:
            tracked_partition.epoch = now.leader_epoch
            require(
                now.log_end_offset >= tracked_partition.committed_end,
                "INV-1",
                "LeaderCompleteness",
                lambda: (
                    f"{now}, epoch {now.leader_epoch}, ends at {now.log_end_offset}, "
                    f"committed records end at {tracked_partition.committed_end}"
                ),
            )
            self._compare_with_committed(
                tracked_partition, tracked_replica, tracked_partition.committed_end, read
            )
            self._check_maximal_isr(tracked_partition, now)
        if now.high_watermark > tracked_partition.committed_end:
            self._record_committed(tracked_partition, now, read)

    def _check_follower_positions(
        self, partition: TrackedPartition, leader: ObservedReplica
    ) -> None:
        """Check INV-4: a leader never assumes that a follower holds more than it does."""
        for position in leader.positions:
            follower = partition.replicas.get(position.broker)
            if (
                position.has_stream
                and follower is not None
                and self.running.get(position.broker) == position.incarnation
                and follower.last_observed.incarnation == position.incarnation
                and follower.last_observed.leader_epoch == leader.leader_epoch
                and position.log_end_offset > follower.last_observed.log_end_offset
            ):
                raise InvariantViolated(
                    "INV-4",
                    "a follower holds all records below its position",
                    f"{leader} has position {position.log_end_offset} for broker "
                    f"{position.broker}, whose log ends at {follower.last_observed.log_end_offset}",
                )

    def _check_follower_not_ahead(
        self, tracked_partition: TrackedPartition, observed: ObservedReplica
    ) -> None:
        """Check REP-1: a leader pushes only what it has written to its own log."""
        leader = self._running_leader(tracked_partition, observed.leader_epoch)
        if leader is None or not self._is_running(observed):
            return
        if any(
            position.broker == observed.broker and position.has_stream
            for position in leader.positions
        ):
            require(
                observed.log_end_offset <= leader.log_end_offset,
                "REP-1",
                "a leader pushes only written records",
                lambda: (
                    f"{observed} ends at {observed.log_end_offset}, its leader {leader.broker} at "
                    f"{leader.log_end_offset}"
                ),
            )

    def _record_committed(
        self, tracked_partition: TrackedPartition, observed: ObservedReplica, read: BatchReader
    ) -> None:
        where = str(observed)
        for batch in read(tracked_partition.committed_end, observed.high_watermark):
            expected = tracked_partition.committed_end
            require(
                batch.base_offset == expected or not tracked_partition.committed,
                "INV-15",
                "committed offsets have no gaps",
                f"{where}: batch at {batch.base_offset}, expected {expected}",
            )
            if tracked_partition.committed:
                require(
                    batch.leader_epoch >= tracked_partition.committed[-1].leader_epoch,
                    "INV-7",
                    "leader epochs in a log never fall",
                    lambda batch=batch: f"{where}: {batch}",  # type: ignore[misc]
                )
            require(
                batch.leader_epoch <= observed.leader_epoch,
                "INV-7",
                "no batch is of a later epoch",
                lambda batch=batch: f"{where}: {batch}",  # type: ignore[misc]
            )
            tracked_partition.add_committed(batch, where)
            if batch.is_transactional:
                self.transactions.check_batch(tracked_partition.tp, batch, where)
            elif tracked_partition.tp.topic == TRANSACTIONS_TOPIC:
                self.transactions.check_state_records(batch.records)
        require(
            tracked_partition.committed_end == observed.high_watermark,
            "INV-5",
            "the high watermark is the end of a batch",
            f"{where}: it is {observed.high_watermark}, the last batch ends at "
            f"{tracked_partition.committed_end}",
        )
        leader = self._running_leader(tracked_partition, tracked_partition.epoch)
        require(
            leader is None or leader.log_end_offset >= tracked_partition.committed_end,
            "INV-1",
            "LeaderCompleteness",
            f"{where} commits up to {tracked_partition.committed_end} in epoch "
            f"{observed.leader_epoch}, the leader of epoch {tracked_partition.epoch} does not "
            "hold these records",
        )

    def _compare_with_committed(
        self,
        tracked_partition: TrackedPartition,
        tracked_replica: TrackedReplica,
        upto: int,
        read: BatchReader,
    ) -> None:
        """Compare a replica with the committed records, from the end of the last comparison on."""
        upto = min(upto, tracked_partition.committed_end)
        start = max(tracked_replica.matched_end, tracked_replica.last_observed.log_start_offset)
        if start >= upto:
            return
        try:
            self._compare_offset_range(tracked_partition, tracked_replica, start, upto, read)
        except CorruptLogError:
            # The broker has not read there yet, so it has not found the damage. The records are
            # compared after it has repaired the log.
            if tracked_replica.last_observed.broker not in self.damaged:
                raise

    def _compare_offset_range(
        self,
        tracked_partition: TrackedPartition,
        tracked_replica: TrackedReplica,
        start: int,
        upto: int,
        read: BatchReader,
    ) -> None:
        where = str(tracked_replica.last_observed)
        if tracked_partition.compacted is not None:
            for batch in read(start, upto):
                tracked_partition.compacted.compare_batch(
                    batch, start, "INV-3", "LogMatching", where
                )
                start = batch.last_offset + 1
            tracked_replica.matched_end = start
            return
        for batch in read(start, upto):
            committed = tracked_partition.batch_at(batch.base_offset)
            if committed is None and batch.base_offset < tracked_partition.bases[0]:
                continue
            if committed != batch:
                detail = _describe_mismatch(where, batch, committed)
                raise InvariantViolated("INV-3", "LogMatching", detail)
            start = batch.last_offset + 1
        detail = f"{where} has no records from {start} to {upto}"
        require(start >= upto, "INV-3", "LogMatching", detail)
        tracked_replica.matched_end = start

    # --- the controller -------------------------------------------------------------------

    def on_controller_restart(self) -> None:
        """Forget the states of all partitions: decisions that were not synced may be lost."""
        for committed in self.partitions.values():
            committed.state = None

    def check_partition_state(
        self, tp: TopicPartition, state: PartitionChanged, alive: frozenset[int]
    ) -> None:
        """Check the controller's state of a partition after a turn that changed it. `alive` are the
        unfenced brokers of its image."""
        self.checks += 1
        tracked_partition = self.get_or_add_partition(state.topic_id, tp)
        before = tracked_partition.state
        tracked_partition.state = state
        isr = set(state.isr)
        elr = set(state.elr)
        replicas = set(state.replicas)
        detail = f"{tp}: {state}"
        require(len(isr) == len(state.isr), "INV-9", "an ISR has no duplicates", detail)
        require(isr <= replicas and elr <= replicas, "INV-9", "ISR and ELR are replicas", detail)
        require(not isr & elr, "INV-9", "ISR and ELR are disjoint", detail)
        require(state.leader in (*isr, NO_LEADER), "INV-9", "the leader is in the ISR", detail)
        if before is not None and before != state:
            detail += f" after {before}"
            is_newer = state.partition_epoch > before.partition_epoch
            require(is_newer, "INV-9", "a change raises the partition epoch", detail)
            epoch_rise = state.leader_epoch - before.leader_epoch
            require(epoch_rise >= 0, "INV-9", "the leader epoch never falls", detail)
            if state.leader != before.leader:
                require(epoch_rise > 0, "INV-9", "a new leader has a new epoch", detail)
            self.controller_checker.check_reassignment(tp, before, state)
            self.controller_checker.check_election(tp, before, state)
            joined = isr - set(before.isr)
            if not epoch_rise:
                require(joined <= alive, "INV-10", "a fenced replica never joins an ISR", detail)
        self._check_leader_candidates(tracked_partition)
        leader = tracked_partition.replicas.get(state.leader)
        if leader is not None and leader.last_observed.is_leader:
            self._check_maximal_isr(tracked_partition, leader.last_observed)

    def _check_maximal_isr(self, partition: TrackedPartition, leader: ObservedReplica) -> None:
        state = partition.state
        if state is None or leader.leader_epoch != state.leader_epoch:
            return
        if self._is_running(leader) and len(state.isr) >= leader.min_isr:
            require(
                leader.maximal_isr >= set(state.isr),
                "INV-4",
                "ReplicationQuorumSuperset",
                lambda: (
                    f"{leader}: maximal ISR {sorted(leader.maximal_isr)}, the controller's "
                    f"{state.isr}"
                ),
            )

    def _check_leader_candidates(self, partition: TrackedPartition) -> None:
        state = partition.state
        if state is None:
            return
        for broker in (*state.isr, *state.elr):
            replica = partition.replicas.get(broker)
            if replica is None or not self._is_running(replica.last_observed):
                continue
            if self.registered.get(broker) != replica.last_observed.incarnation:
                # The broker has restarted, and has not registered with the controller yet.
                continue
            if broker in self.damaged and not self._running_leader(partition, state.leader_epoch):
                # The controller compares the logs before a leader runs again (INV-23).
                continue
            if replica.last_observed.log_end_offset < partition.committed_end:
                raise InvariantViolated(
                    "INV-2",
                    "LeaderCandidateCompleteness",
                    f"{partition.tp}: broker {broker} of ISR {state.isr}, ELR {state.elr} ends at "
                    f"{replica.last_observed.log_end_offset}, committed is "
                    f"{partition.committed_end}",
                )

    def check_metadata_image(self, process_name: str, end_offset: int, digest: int) -> None:
        """Check that the committed metadata image of the process `process_name` equals the image of
        every other process at the same offset (INV-17)."""
        self.checks += 1
        first_seen = self.images.setdefault(end_offset, (digest, process_name))
        require(
            first_seen[0] == digest,
            "INV-17",
            "the image at an offset is the same everywhere",
            f"{process_name} and {first_seen[1]} have different images at {end_offset}",
        )

    # --- clients --------------------------------------------------------------------------

    def check_produce_response(
        self, tp: TopicPartition, base_offset: int, count: int, topic_id: bytes = ZERO_TOPIC_ID
    ) -> None:
        """Check a produce reply (acks=all) without an error, when a broker sends it."""
        tracked_partition = self.find_partition(tp, topic_id)
        if tracked_partition is None:
            return
        require(
            base_offset + count <= tracked_partition.committed_end,
            "INV-15",
            "acknowledged records are committed",
            f"{tp}: {count} records from {base_offset}, committed records end at "
            f"{tracked_partition.committed_end}",
        )

    def check_fetch_response(
        self,
        tp: TopicPartition,
        batches: Iterable[ObservedBatch],
        topic_id: bytes = ZERO_TOPIC_ID,
        aborted: AbortedFilter | None = None,
    ) -> None:
        """Check a fetch reply to a consumer, when a broker sends it. `aborted` is given if the
        consumer reads committed records only."""
        tracked_partition = self.find_partition(tp, topic_id)
        if tracked_partition is None:
            return
        for batch in batches:
            require(
                batch.last_offset < tracked_partition.committed_end,
                "INV-16",
                "consumers read committed records",
                lambda batch=batch: (
                    f"{tp}: {batch}, committed end {tracked_partition.committed_end}"
                ),  # type: ignore[misc]
            )
            if aborted is not None:
                is_empty = tracked_partition.compacted is not None and not batch.records
                tracked_partition.transactions.check_fetched_batch(
                    batch, aborted, f"{tp}", is_empty=is_empty
                )
            if tracked_partition.compacted is not None:
                rule = "consumers read the same records each time"
                tracked_partition.compacted.compare_batch(
                    batch, batch.base_offset, "INV-16", rule, f"{tp}"
                )
                continue
            committed = tracked_partition.batch_at(batch.base_offset)
            if committed != batch:
                detail = _describe_mismatch(f"a Fetch response for {tp}", batch, committed)
                raise InvariantViolated("INV-16", "consumers read the same bytes each time", detail)


def _describe_mismatch(where: str, batch: ObservedBatch, committed: ObservedBatch | None) -> str:
    expected = committed.summary if committed else "no batch there"
    return f"{where} has {batch.summary}, but the committed log has {expected}"
