"""Made-up histories of a partition."""

from __future__ import annotations

from kcluster.basics.model import TopicPartition
from kcluster.observe.causes import History, explain
from tests.support.client.made_up_journal import MadeUpJournal, clock

ORDERS = TopicPartition("orders", 0)


def history(journal: MadeUpJournal, tp: TopicPartition = ORDERS) -> History:
    found = explain(journal.events, tp, clock)
    assert found is not None
    return found
