"""Reads the history and the segments of one partition from the files of a cluster."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.observe.local_time import format_local_time
from kcluster.observe.partition_history import PartitionHistory, explain_partitions
from kcluster.observe.snapshot import ClusterSnapshot, PartitionStatus, ReplicaStatus
from kcluster.tui.page_sources import CachedJournalSummary
from kcluster.tui.partitions.log_history import NOTHING, LogHistory, log_history
from kcluster.tui.partitions.segment_files import segment_table, status_from_files
from kcluster.tui.widgets.lines import Line
from kcluster.wire.bus.events import ClusterEvent

NOT_IN_HISTORY: Final = frozenset({"segment", "retention", "share"})
"""Types of events that change nothing in the history. A busy partition has many of them."""


@dataclass(frozen=True, slots=True)
class PartitionData:
    history: PartitionHistory | None = None
    logs: LogHistory = NOTHING
    stopped: dict[int, ReplicaStatus] = field(default_factory=dict)
    """The replicas of brokers that do not run, by broker."""
    files: dict[int, list[Line]] = field(default_factory=dict)
    """A table of segment files for each broker."""


class PartitionFiles:
    """Reads the files of one partition on each refresh. It reads the journal again only after a new
    event."""

    def __init__(self, tp: TopicPartition) -> None:
        self._tp = tp
        self._journal = CachedJournalSummary(
            lambda events: (
                explain_partitions(events, [tp], format_local_time)[tp],
                log_history(events, *tp),
            ),
            self._affects_history,
        )

    def read_data(
        self, snapshot: ClusterSnapshot, partition: PartitionStatus, events: Iterable[ClusterEvent]
    ) -> PartitionData:
        """Read the history and the segment files of the partition.

        `events` are the TUI's most recent events. The journal is read when one of these events is
        about the partition and has not been read yet.
        """
        history, logs = self._journal.get(Path(snapshot.directory) / "logs", events)
        places = {broker.id: Path(broker.data_dir) for broker in snapshot.brokers}
        stopped = {}
        files = {}
        for replica in partition.replicas:
            id = replica.broker
            log_end = replica.log_end
            if id not in places:
                continue
            # Without known segments, the files may belong to a deleted topic of this name.
            if replica.role == "down" and replica.segments:
                stopped[id] = status_from_files(replica, places[id], self._tp)
                log_end = stopped[id].log_end
            compacted = logs.compacted.get(id)
            compacted_end = compacted.end if compacted is not None else 0
            files[id] = list(segment_table(places[id] / str(self._tp), log_end, compacted_end))
        return PartitionData(history, logs, stopped, files)

    def _affects_history(self, event: ClusterEvent) -> bool:
        is_about = event.topic == self._tp.topic and event.partition in (-1, self._tp.partition)
        return is_about and event.type not in NOT_IN_HISTORY
