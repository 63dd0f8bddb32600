"""Checks that records which a share group gives up reach its dead-letter topic (SHR-13), by
comparing the group's committed states with that topic."""

from __future__ import annotations

from collections import Counter
from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.core.event_rate_limit import SHOWN
from kcluster.core.traces import DeadLettersWritten, Trace
from kcluster.guarantee_checks.observations import require
from kcluster.guarantee_checks.share_states import RULES, SharePartitionChecker, ShareStateLifetime
from kcluster.sim.process import SimProcess
from kcluster.sim.state_checks.cluster_observer import ClusterObserver
from kcluster.wire.records.share_state_records import DeliveryState, ShareSnapshotValue

LETTERS: Final = TopicPartition("dlq.shares", 0)
"""The dead-letter topic of a simulation has only this partition."""

ShareRecordId = tuple[str, str, int, int]
"""Identifies a record of a share group: (group, topic, partition, offset)."""


class DeadLetterChecker:
    def __init__(self, observer: ClusterObserver, rare_state_counts: Counter[str]) -> None:
        self._observer = observer
        self._reached = rare_state_counts
        self._archiving: set[ShareRecordId] = set()
        self._written: set[ShareRecordId] = set()
        self._given_up: set[ShareRecordId] = set()
        self._failures = 0
        self._batches_read = 0
        observer.cluster.listeners.append(self._on_trace)

    def _on_trace(self, process: SimProcess, trace: Trace) -> None:
        if isinstance(trace, DeadLettersWritten) and trace.failure:
            self._failures += 1
            self._reached["dead letter given up"] += 1
            for offset in range(trace.first_offset, trace.last_offset + 1):
                self._given_up.add((trace.group, trace.topic, trace.partition, offset))

    def check_new_dead_letters(self) -> None:
        for batch in self._observer.committed_batches(LETTERS)[self._batches_read :]:
            self._batches_read += 1
            for record in batch.records:
                topic, index, offset, group, *_ = (value or b"" for _, value in record.headers)
                record_id = group.decode(), topic.decode(), int(index), int(offset)
                detail = f"{record_id} has a letter, and was never stored as archiving"
                require(record_id in self._archiving, "SHR-13", RULES["SHR-13"], detail)
                self._reached["dead letter repeated"] += record_id in self._written
                self._written.add(record_id)

    def check_archived_records(
        self, state: SharePartitionChecker, lifetime: ShareStateLifetime, before: ShareSnapshotValue
    ) -> None:
        """Check the records that the newest snapshot of a share partition archives.

        Each record must have a dead letter, unless it needs none. `before` is the previous
        snapshot."""
        old_start = max(before.start_offset, lifetime.origin)
        ended = set(range(old_start, lifetime.snapshot.start_offset))
        for batch in lifetime.snapshot.state_batches:
            offsets = range(batch.first_offset, batch.last_offset + 1)
            if batch.delivery_state == DeliveryState.ARCHIVING:
                self._archiving.update((state.key.group, *state.log.tp, at) for at in offsets)
            elif batch.delivery_state == DeliveryState.ARCHIVED:
                ended.update(offsets)
        if self._failures >= SHOWN:
            return  # Brokers may have given up further letters without a trace.
        for offset in sorted(ended):
            record_id = state.key.group, *state.log.tp, offset
            state.require(
                record_id in self._written
                or record_id in self._given_up
                or state.needs_no_dead_letter(lifetime, offset),
                "SHR-13",
                f"offset {offset} is archived without a letter",
            )
