"""Finds hanging transactions: they are open in a log, and no coordinator will end them (KIP-664).

A transaction coordinator has a partition in a transaction from before the first record (TXN-6)
until after the marker. Brokers report at different moments, so a transaction hangs only if these
three things have happened in this order, by the clock of the machine that all brokers share:

1. The leader has seen the transaction open.
2. All transaction coordinators have reported, and none has the partition for that producer.
3. In a later reading, the leader still has the transaction open.
"""

from __future__ import annotations

from collections.abc import Mapping

from kcluster.basics.partitions import TRANSACTIONS_TOPIC, TopicPartition
from kcluster.core.metadata.image import ClusterImage
from kcluster.wire.bus.monitoring import LoggedTransaction, TransactionReport


class HangingTransactions:
    def __init__(self) -> None:
        self.offsets: dict[tuple[str, int], list[int]] = {}
        """The first offsets of the hanging transactions of each partition that has any."""
        self.needs_reading = False
        """Whether another reading may show that more transactions hang."""
        self.is_undecided = False
        """Whether a transaction is open, and a missing or loading coordinator could have it."""
        self._suspected_ms: dict[LoggedTransaction, int] = {}
        """For each transaction, the time at which step 2 was complete."""

    def update(self, image: ClusterImage, reports: Mapping[int, TransactionReport]) -> None:
        """Take a reading, which has the latest reports of the running brokers by their ids."""
        earlier = self._suspected_ms
        self._suspected_ms = {}
        self.offsets = {}
        self.needs_reading = False
        coordinators = _reports_of_coordinators(image, reports)
        self.is_undecided = coordinators is None and any(it.in_logs for it in reports.values())
        if coordinators is None:
            return
        covered = {pair for report in coordinators for pair in report.covered}
        for report in reports.values():
            times_ms = [report.at_ms, *(coordinator.at_ms for coordinator in coordinators)]
            for transaction in report.in_logs:
                tp = transaction.tp
                if (transaction.producer_id, tp) in covered:
                    continue
                if not _is_current_epoch(image, tp, transaction.leader_epoch):
                    continue
                if transaction.seen_ms < min(times_ms):
                    self._suspected_ms[transaction] = earlier.get(transaction, max(times_ms))
                if transaction in earlier and earlier[transaction] < report.at_ms:
                    self.offsets.setdefault(tp, []).append(transaction.first_offset)
                else:
                    self.needs_reading = True


def _is_current_epoch(image: ClusterImage, tp: TopicPartition, leader_epoch: int) -> bool:
    partition = image.partition(tp)
    return partition is not None and partition.leader_epoch == leader_epoch


def _reports_of_coordinators(
    image: ClusterImage, reports: Mapping[int, TransactionReport]
) -> list[TransactionReport] | None:
    """Return None if any transaction coordinator is down or is loading, because a log does not say
    which coordinator a producer has."""
    topic = image.topics.get(TRANSACTIONS_TOPIC)
    by_broker = {}
    for index, partition in topic.partitions.items() if topic is not None else ():
        report = reports.get(partition.leader)
        if report is None or report.complete_shards.get(index) != partition.leader_epoch:
            return None
        by_broker[partition.leader] = report
    return list(by_broker.values())
