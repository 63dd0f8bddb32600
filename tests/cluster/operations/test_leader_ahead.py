"""What is said about a leader that was killed while it was ahead of its followers."""

from __future__ import annotations

import pytest

from kcluster.cluster.operations.leader_ahead import LeaderAheadResult, _apply_event, _LedLog
from kcluster.core import traces as t
from tests.support.observe.fake_journal import FakeJournal

BEGIN = "broker 1, which led orders-0, was killed while brokers 2 and 3 did not copy from it"
LED = "broker 2 leads now; its log ended at 984"


@pytest.mark.parametrize(
    ("seen", "texts"),
    [
        ((), []),
        ((2, 984), [LED]),
        (
            (2, 984, 132),
            [
                LED,
                "broker 1 is back, and has truncated 132 acknowledged records that only it had",
                "they were acknowledged with acks=1, and are lost; with acks=all the leader would"
                " have waited for its followers",
            ],
        ),
        (
            (2, 984, 0),
            [
                LED,
                "broker 1 is back, and no acknowledged record is lost, as broker 2 had them all",
                "to lose some, write to orders-0 with acks=1 during the pause; records with acks=0"
                " vanish too, but are never acknowledged",
            ],
        ),
        ((2, 984, None), [LED, "broker 1 is back, but it is unknown whether records are lost"]),
        (
            (1, 984, 0),
            ["broker 1 leads again, as no follower could take over; nothing is lost"],
        ),
    ],
)
def test_each_step_has_a_sentence(seen: tuple[int, ...], texts: list[str]) -> None:
    steps = dict(zip(("leader", "log_end_offset", "lost"), seen, strict=False))
    result = LeaderAheadResult(topic="orders", partition=0, killed=1, paused=[2, 3], **steps)
    assert result.report_lines == [BEGIN, *texts]


def test_the_old_leader_is_back_when_it_is_in_the_isr_although_it_has_truncated_nothing() -> None:
    journal = FakeJournal()
    journal.by(1, 2, t.BecameLeader("orders", 0, 1, 984))
    journal.by(2, 1, t.LogRecovered("orders", 0, 984, 0))
    journal.coordinator(3, t.IsrExpanded("orders", 0, [2, 3], [1, 2, 3]))
    log = _LedLog(epoch_before=0)
    for event in journal.events:
        _apply_event(log, event, killed=1)
    assert log.is_back
