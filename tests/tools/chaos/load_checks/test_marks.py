from __future__ import annotations

from kcluster.core import traces as t
from kcluster.tools.chaos.load_checks.anomaly_causes import AnomalyFinding
from kcluster.tools.chaos.load_checks.timeline_marks import timeline_marks
from tests.support.observe.fake_journal import NOON_MS, FakeJournal


def test_elections_at_the_same_time_become_one_mark() -> None:
    journal = FakeJournal()
    for at in (1_000, 1_001, 9_000):
        journal.coordinator(
            at,
            *(
                t.Elected(
                    topic="orders",
                    partition=part,
                    before=1,
                    leader=2,
                    leader_epoch=1,
                    source="isr",
                    cause="died",
                )
                for part in range(3)
            ),
            t.Elected(
                topic="clicks",
                partition=0,
                before=1,
                leader=2,
                leader_epoch=1,
                source="isr",
                cause="died",
            ),
            t.IsrShrunk("orders", 0, [1, 2], [2], "died"),
        )
    losses = [
        AnomalyFinding(
            anomaly="lost-write",
            partition=0,
            first_offset=7,
            last_offset=9,
            records=3,
            brokers=[],
            text=f"loss {at_ms}",
            causes=[],
            at_ms=at_ms,
        )
        for at_ms in (8_001, 8_000, -1)
    ]
    marks = timeline_marks(journal.events, losses, "orders", NOON_MS, 60_000)
    assert [(mark.at_ms, mark.type, mark.events) for mark in marks] == [
        (1_000, "election", 6),
        (1_000, "isr", 2),
        (8_000, "anomaly", 2),
        (9_000, "election", 3),
        (9_000, "isr", 1),
    ]
    assert marks[0].text == "orders-0: leader 1 → 2, epoch 1"
    assert marks[2].text == "loss 8000"
