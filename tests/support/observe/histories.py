"""Made-up histories of a partition."""

from __future__ import annotations

from kcluster.basics.partitions import TopicPartition
from kcluster.observe.partition_history import PartitionHistory, explain_partitions
from tests.support.observe.fake_journal import FakeJournal, clock

ORDERS = TopicPartition("orders", 0)


def history(journal: FakeJournal, tp: TopicPartition = ORDERS) -> PartitionHistory:
    return explain_partitions(journal.events, [tp], clock)[tp]
