"""Which followers a leader serves, and for which ones its high watermark waits."""

from __future__ import annotations

from kcluster.basics.process_ids import SUPERVISOR
from kcluster.errors import ErrorCode
from kcluster.wire.bus import servers as bus
from tests.support.core.broker.harness import TOPIC_ID, BrokerHarness, produce, produced


def open_stream(*, leader_epoch: int) -> bus.Open:
    """The request of a follower with an empty log."""
    entry = bus.OpenStreamEntry(
        topic_id=TOPIC_ID,
        partition=0,
        stream=1,
        leader_epoch=leader_epoch,
        log_end_offset=0,
        last_epoch=-1,
        log_start_offset=0,
    )
    return bus.Open([entry])


def refusals(harness: BrokerHarness) -> list[int]:
    return [entry.error for refuse in harness.waiting(bus.Refuse) for entry in refuse.entries]


def test_a_follower_with_an_older_leader_epoch_is_refused() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2])
    harness.change(leader=1)
    harness[1].receive(2, open_stream(leader_epoch=0))
    assert refusals(harness) == [ErrorCode.FENCED_LEADER_EPOCH]


def test_a_follower_that_came_early_is_refused_when_its_epoch_has_passed() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2])
    harness[1].receive(2, open_stream(leader_epoch=1))
    assert refusals(harness) == []
    harness.change(leader=1, leader_epoch=2)
    assert refusals(harness) == [ErrorCode.FENCED_LEADER_EPOCH]


def test_a_follower_whose_successor_has_registered_opens_no_stream() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2])
    harness.restart(2)
    harness[1].receive(2, open_stream(leader_epoch=0), epoch=1)
    assert harness.waiting(bus.Push) == []


def test_a_member_of_the_isr_whose_log_begins_later_than_the_leaders_is_served() -> None:
    harness = BrokerHarness(2)
    harness.create([1, 2])
    for value in (b"a", b"b"):
        harness[1].send_request(produce(value, acks=1), 9)
        harness.deliver()
    harness.wait(50)
    follower = harness[2]
    follower.log.advance_log_start(follower.turn, 1)
    follower.run()
    harness.change(leader=1)
    harness[1].send_request(produce(b"c", acks=1), 9)
    harness.deliver()
    assert follower.records() == [b"b", b"c"]


def test_a_write_stops_waiting_for_a_follower_outside_the_isr_that_keeps_up_no_longer() -> None:
    harness = BrokerHarness(2, replica_lag_time_max_ms="1000")
    harness.create([1, 2])
    harness.deliver()
    harness[1].receive(SUPERVISOR, bus.Freeze())  # The leader proposes no larger ISR.
    harness.change(isr=[1])
    harness[1].send_request(produce(b"a"), 9)
    assert harness[1].answers() == []
    harness.wait(2000, deliver=False)
    assert produced(harness[1].answer()).error_code == 0
