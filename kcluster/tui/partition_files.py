"""What the files of a cluster say about one partition: its history and its segments."""

from __future__ import annotations

import time
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from kcluster.model import TopicPartition
from kcluster.observe.causes import History, explain
from kcluster.observe.local_time import clock
from kcluster.observe.snapshot import ClusterSnapshot, PartitionStatus, ReplicaStatus
from kcluster.processes.journal import read_events
from kcluster.tui.lines import Line
from kcluster.tui.log_history import NOTHING, LogHistory, log_history
from kcluster.tui.segment_files import stored, table
from kcluster.wire.events import ClusterEvent

NOT_IN_HISTORY: Final = frozenset({"segment", "retention", "share"})
"""Types of events that change nothing in the history. A busy partition has many of them."""

READING_SHARE: Final = 20
"""The journal is read for at most one part in this many of the time."""


@dataclass(frozen=True, slots=True)
class Found:
    history: History | None = None
    logs: LogHistory = NOTHING
    stopped: dict[int, ReplicaStatus] = field(default_factory=dict)
    """The replicas of brokers that do not run, by broker."""
    files: dict[int, list[Line]] = field(default_factory=dict)
    """A table of segment files for each broker."""


class PartitionFiles:
    """Reads the files again and again, but the journal only when there is something new."""

    def __init__(self, tp: TopicPartition) -> None:
        self._tp = tp
        self._history: History | None = None
        self._logs = NOTHING
        self._read_to = -1
        """The sequence number of the last event that was read; -1 before the first time."""
        self._read_again_s = 0.0

    def find(
        self, snapshot: ClusterSnapshot, partition: PartitionStatus, events: Iterable[ClusterEvent]
    ) -> Found:
        """`events` are the last ones that the screen has. The journal is read when one of them is
        about the partition and has not been read yet."""
        if self._read_to < 0 or any(map(self._is_new, events)):
            self._read_journal(Path(snapshot.directory) / "logs")
        places = {broker.id: Path(broker.data_dir) for broker in snapshot.brokers}
        stopped, files = {}, {}
        for replica in partition.replicas:
            id, log_end = replica.broker, replica.log_end
            if id not in places:
                continue
            if replica.role == "down":
                stopped[id] = stored(replica, places[id], self._tp)
                log_end = stopped[id].log_end
            compacted = self._logs.compacted.get(id)
            compacted_end = compacted.end if compacted is not None else 0
            files[id] = list(table(places[id] / str(self._tp), log_end, compacted_end))
        return Found(self._history, self._logs, stopped, files)

    def _is_new(self, event: ClusterEvent) -> bool:
        return (
            event.seq > self._read_to
            and event.topic == self._tp.topic
            and event.partition in (-1, self._tp.partition)
            and event.type not in NOT_IN_HISTORY
        )

    def _read_journal(self, directory: Path) -> None:
        began_s = time.monotonic()
        if began_s < self._read_again_s:
            return
        events = list(read_events(directory))
        self._read_to = events[-1].seq if events else 0
        self._history = explain(events, self._tp, clock)
        self._logs = log_history(events, *self._tp)
        ended_s = time.monotonic()
        self._read_again_s = ended_s + READING_SHARE * (ended_s - began_s)
