"""A broker follows the clock of the cluster, and does at once what is due."""

from __future__ import annotations

from kcluster.basics.process_ids import SUPERVISOR
from kcluster.core.metadata.records import ClockAdvanced
from kcluster.wire.bus.clock_moves import ClockMoved, MoveClock
from tests.support.core.broker.harness import BrokerHarness
from tests.support.core.broker.trimming import filled

DAY_MS = 86_400_000


def advance(harness: BrokerHarness, by_ms: int) -> None:
    harness.commit_metadata(ClockAdvanced(harness[1].turn.real_ms, by_ms))


def test_old_segments_are_gone_on_all_replicas_after_two_requests() -> None:
    harness = filled(3, retention_ms=str(DAY_MS))
    advance(harness, 2 * DAY_MS)
    for number in (1, 2):
        for id in (1, 2, 3):
            harness[id].receive(SUPERVISOR, MoveClock(number, 2 * DAY_MS))
        harness.deliver()
        harness.wait(20)
        assert [harness[id].take_messages(ClockMoved) for id in (1, 2, 3)] == [
            [ClockMoved(number, 2 * DAY_MS)]
        ] * 3
    assert [harness[id].log.segment_sizes() for id in (1, 2, 3)] == [[(10, 0)]] * 3


def test_a_broker_that_lacks_the_new_time_waits_for_it() -> None:
    harness = BrokerHarness(1)
    harness[1].receive(SUPERVISOR, MoveClock(1, DAY_MS))
    assert not harness[1].take_messages(ClockMoved)
    advance(harness, DAY_MS)
    for _ in range(2):  # the answer may be lost
        harness[1].receive(SUPERVISOR, MoveClock(1, DAY_MS))
        harness.wait(20)
        assert harness[1].take_messages(ClockMoved) == [ClockMoved(1, DAY_MS)]


def test_a_restarted_broker_has_the_time_of_the_cluster_again() -> None:
    harness = BrokerHarness(1)
    advance(harness, DAY_MS)
    turn = harness.restart(1).turn
    assert turn.wall_ms - turn.real_ms == DAY_MS
