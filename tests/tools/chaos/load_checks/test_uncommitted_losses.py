"""Which histories of a partition can have lost records that were written with acks=1."""

from __future__ import annotations

import pytest

from kcluster.core import traces as t
from kcluster.tools.chaos.load_checks.uncommitted_losses import find_uncommitted_losses
from tests.support.observe.fake_journal import FakeJournal


def lossy_partitions(journal: FakeJournal, topic: str = "orders", since_ms: int = 0) -> list[str]:
    return [str(loss.tp) for loss in find_uncommitted_losses(journal.events, {topic}, since_ms)]


def test_a_truncation_counts_only_in_the_topics_and_the_time_of_the_program() -> None:
    journal = FakeJournal()
    journal.by(1_000, 1, t.Truncated("orders", 0, 100, 70))
    at_ms = journal.events[-1].monotonic_ns // 1_000_000
    assert lossy_partitions(journal, since_ms=at_ms) == ["orders-0"]
    assert lossy_partitions(journal, since_ms=at_ms + 1) == []
    assert lossy_partitions(journal, topic="payments") == []


@pytest.mark.parametrize(
    ("victim", "next_end", "expected"), [(1, 70, ["orders-0"]), (1, 100, []), (3, 70, [])]
)
def test_a_power_loss_counts_if_the_next_leader_has_less_than_the_old_one(
    victim: int, next_end: int, expected: list[str]
) -> None:
    journal = FakeJournal()
    journal.by(0, 1, t.BecameLeader("orders", 0, 0, 0))
    journal.lost_power(1_000, victim)
    journal.by(1_010, 2, t.BecameLeader("orders", 0, 1, next_end))
    journal.read_log(1_020, victim, ("orders", 0), range(100))
    assert lossy_partitions(journal) == expected
