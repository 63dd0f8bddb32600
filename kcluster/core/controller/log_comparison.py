"""Compares the logs of a partition's candidates before one of them becomes its leader (INV-23).

The members of the ISR and the ELR are expected to have all committed records. But the files of a
broker may have been cut or replaced while it was down, in a way that it cannot notice. So unless a
follower in the ISR takes over, an election waits for the candidates that are starting, and then
compares the logs: by the last leader epoch, then by the end, then by the log start offset.

Logs also differ without damage, by records that are not committed, and after a kill no broker knows
exactly which these are. At most `min.insync.replicas - 1` logs are damaged (C3), and at least one
is assumed to be. So a log is complete if that many others are not ahead of it, because one of them
all is undamaged. Any other log may lack committed records, and has to catch up first.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from kcluster.basics.partitions import NO_LEADER
from kcluster.core.metadata.image import ClusterImage, TopicImage
from kcluster.core.metadata.records import PartitionChanged
from kcluster.core.traces import LogBehind
from kcluster.wire.bus.servers import LogEnd

PartitionKey = tuple[bytes, int]
"""(topic id, partition)."""

LOGS_WAIT_MS: Final = 10_000
"""How long an election waits for the logs of its candidates. A starting broker may have gigabytes
to check, or be cut off from the controller."""


class LogComparison:
    def __init__(
        self,
        image: ClusterImage,
        reports: Mapping[int, Mapping[PartitionKey, LogEnd]],
        can_lead: Callable[[int, PartitionKey], bool],
    ) -> None:
        """`reports` has the logs of each broker that has reported them since it last followed."""
        self._image = image
        self._reports = reports
        self._can_lead = can_lead
        self.is_process_starting: Callable[[int], bool] = lambda _: False
        self._deadlines_ms: dict[PartitionKey, int] = {}
        """When each waiting election takes place at the latest."""
        self._asked: set[int] = set()
        """The running brokers whose logs an election has waited for."""

    def must_wait(self, state: PartitionChanged, candidates: Sequence[int], now_ms: int) -> bool:
        """Whether the election of a partition has to wait for the logs of some `candidates`."""
        key = state.topic_id, state.partition
        starting = [
            id for id in candidates if not self._image.is_alive(id) and self.is_process_starting(id)
        ]
        running = [id for id in candidates if self._can_lead(id, key)]
        unreported = [id for id in running if id not in self._reports]
        if state.isr and unreported == running and key not in self._deadlines_ms:
            # No member of the ISR has restarted, so there is no reason to doubt their logs. While
            # an election waits, their reports may be discarded because of another partition.
            unreported = []
        is_incomplete = len(running) + len(starting) > 1 and bool(starting or unreported)
        deadline_ms = self._deadlines_ms.pop(key, now_ms + LOGS_WAIT_MS)
        if not is_incomplete or deadline_ms <= now_ms:
            return False
        self._deadlines_ms[key] = deadline_ms
        self._asked.update(unreported)
        return True

    def unreported(self) -> set[int]:
        """Return the running brokers that have to report their logs for a waiting election."""
        self._asked.difference_update(self._reports)
        return set(self._asked)

    def overdue(self, now_ms: int) -> list[PartitionKey]:
        """Return the partitions without a leader whose elections have waited long enough."""
        for topic_id, partition in list(self._deadlines_ms):
            topic = self._image.topic_by_id(topic_id)
            if topic is None or topic.partitions[partition].leader != NO_LEADER:
                del self._deadlines_ms[topic_id, partition]
        return [key for key, deadline_ms in self._deadlines_ms.items() if deadline_ms <= now_ms]

    def find_logs_behind(
        self, topic: TopicImage, state: PartitionChanged, candidates: Sequence[int], min_isr: int
    ) -> list[LogBehind]:
        """Return a trace for each candidate that may lack committed records, or have deleted ones.
        At least one candidate that can lead is left."""
        key = state.topic_id, state.partition
        logs = {
            id: self._reports[id][key]
            for id in candidates
            if self._can_lead(id, key) and key in self._reports.get(id, {})
        }
        if len(logs) < 2:
            return []
        # A log without records has no epoch. It is ahead of another log only by its offsets.
        lowest_epoch = min(
            (log.last_epoch for log in logs.values() if log.last_epoch >= 0), default=0
        )

        def position(id: int) -> tuple[int, int, int]:
            log = logs[id]
            return max(log.last_epoch, lowest_epoch), log.log_end_offset, log.log_start_offset

        ranking = sorted(logs, key=position)
        damaged_max = max(min_isr - 1, 1)
        complete = ranking[min(damaged_max, len(ranking) - 1)]
        return [
            LogBehind(
                topic=topic.name,
                partition=state.partition,
                broker_id=id,
                log_end_offset=logs[id].log_end_offset,
                other_broker_id=complete,
                other_end_offset=logs[complete].log_end_offset,
                is_committed=False,
            )
            for id in ranking
            if position(id) < position(complete)
        ]
