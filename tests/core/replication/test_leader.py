"""`LeaderState` on its own: the high watermark, the ISR, and when a follower is caught up."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kcluster.config import LogConfig
from kcluster.core.metadata.records import PartitionChanged
from kcluster.core.replication.follower_progress import FollowerProgress
from kcluster.core.replication.leader import JOINED_BYTES, REFUSED_PAUSE_MS, LeaderState
from kcluster.errors import ErrorCode
from kcluster.wire.bus.servers import IsrOutcome
from tests.support.core.log.harness import LogHarness

LAG_MS = 10_000


class Everyone:
    """All brokers are registered, and unfenced except `fenced`. The broker epoch of broker n is
    10 * n, and its incarnation is 1."""

    def __init__(self, *fenced: int) -> None:
        self.fenced = fenced

    def isr_eligible_epoch(self, broker_id: int, incarnation: int) -> int:
        if broker_id in self.fenced or incarnation != 1:
            return -1
        return 10 * broker_id

    def registered_epoch(self, broker_id: int) -> int:
        return 10 * broker_id


def leader(
    isr: list[int], *, min_isr: int = 1, end: int = 0, high_watermark: int = 0
) -> LeaderState:
    log = LogHarness(LogConfig(min_insync_replicas=min_isr)).log
    log.log_end_offset = log.written_end = end
    log.set_high_watermark(high_watermark)
    state = PartitionChanged(
        topic_id=bytes(16),
        partition=0,
        replicas=[1, 2, 3],
        isr=isr,
        leader=1,
        leader_epoch=5,
        partition_epoch=7,
    )
    return LeaderState(1, state, log, 0)


def wrote(state: LeaderState, end: int, now_ms: int) -> None:
    """The leader's log now ends at `end`."""
    state.log.log_end_offset = state.log.written_end = end
    state.set_own_end_offset(end, now_ms)


def opened(state: LeaderState, broker: int, log_end: int, now_ms: int = 0) -> FollowerProgress:
    follower = state.followers[broker]
    follower.on_stream_open(1, log_end, state.position, now_ms)
    follower.stream = SimpleNamespace(has_leaders_log_start=True)  # type: ignore[assignment]
    return follower


@pytest.mark.parametrize(("ahead", "behind"), [(2, 3), (3, 2)])
def test_the_high_watermark_is_the_lowest_position_in_the_isr(ahead: int, behind: int) -> None:
    state = leader([1, 2, 3])
    wrote(state, 10, 0)
    opened(state, ahead, 7)
    assert not state.advance_high_watermark(0, LAG_MS, Everyone())
    opened(state, behind, 4)
    assert state.advance_high_watermark(0, LAG_MS, Everyone())
    assert state.log.high_watermark == 4


def test_only_the_last_acknowledgement_of_a_record_has_to_be_settled() -> None:
    state = leader([1, 2, 3])
    first = opened(state, 2, 0)
    last = opened(state, 3, 0)
    wrote(state, 10, 0)
    first.on_ack(10, 10, 0)
    assert state.waits_for_other_follower(first)
    last.on_ack(10, 10, 0)
    assert not state.waits_for_other_follower(last)

    smaller = leader([1, 2])
    opened(smaller, 2, 0)
    wrote(smaller, 10, 0)
    assert not smaller.waits_for_other_follower(opened(smaller, 3, 10)), (
        "the follower may join the ISR"
    )


def test_the_high_watermark_waits_for_a_caught_up_follower_outside_the_isr() -> None:
    state = leader([1, 2])
    opened(state, 2, 0)
    opened(state, 3, 0)
    wrote(state, 10, 1)
    state.followers[2].on_ack(10, 10, 2)
    assert not state.advance_high_watermark(2, LAG_MS, Everyone())
    # It does not wait for a fenced broker, nor for a follower that is not caught up any more.
    assert state.advance_high_watermark(2, LAG_MS, Everyone(3))
    wrote(state, 20, 3)
    state.followers[2].on_ack(20, 20, 4)
    assert state.advance_high_watermark(LAG_MS + 2, LAG_MS, Everyone())
    assert state.log.high_watermark == 20


def test_the_high_watermark_never_falls_within_an_epoch() -> None:
    state = leader([1, 2], end=10, high_watermark=8)
    opened(state, 2, 5)
    assert not state.advance_high_watermark(0, LAG_MS, Everyone())
    assert state.log.high_watermark == 8


def test_the_high_watermark_does_not_rise_while_the_committed_isr_is_too_small() -> None:
    state = leader([1], min_isr=2)
    wrote(state, 10, 0)
    assert not state.advance_high_watermark(0, LAG_MS, Everyone())
    assert state.commit_isr((1, 2), 8)
    opened(state, 2, 10)
    assert state.advance_high_watermark(0, LAG_MS, Everyone())


def test_a_proposed_member_counts_at_once_and_a_removed_one_until_the_controller_agrees() -> None:
    state = leader([1, 2])
    opened(state, 2, 0)
    follower = opened(state, 3, 0)
    assert state.propose_expansion(follower, 0, Everyone())
    assert state.maximal_isr == {1, 2, 3}
    change = state.poll_isr_change(0)
    assert change is not None
    assert change.isr_broker_epochs == [10, 20, 30]
    assert state.poll_isr_change(1) is None
    proposal = state.proposal
    assert proposal is not None
    assert state.on_isr_outcome(
        proposal,
        IsrOutcome(
            topic_id=bytes(16),
            partition=0,
            error=0,
            leader_epoch=5,
            partition_epoch=8,
            isr=[1, 2, 3],
        ),
        2,
    )
    wrote(state, 5, 3)
    assert state.lagging_followers(3 + LAG_MS, LAG_MS) == []
    assert state.lagging_followers(4 + LAG_MS, LAG_MS) == [2, 3]
    assert state.propose_shrink([2, 3], 4 + LAG_MS, Everyone())
    assert state.maximal_isr == {1, 2, 3}
    assert state.isr == (1, 2, 3)


def test_no_follower_joins_the_isr_below_the_high_watermark_or_the_start_of_the_epoch() -> None:
    state = leader([1, 2], end=10, high_watermark=6)
    follower = opened(state, 3, 5)
    assert not state.may_join_isr(follower)
    follower.on_ack(8, 10, 0)
    assert not state.may_join_isr(follower)
    follower.on_ack(10, 10, 0)
    assert state.may_join_isr(follower)
    follower.stream = None
    assert not state.may_join_isr(follower)


def test_a_new_incarnation_does_not_join_the_isr_by_the_position_of_the_old_one() -> None:
    state = leader([1, 2])
    follower = opened(state, 3, 0)
    follower.incarnation = 2
    assert not state.propose_expansion(follower, 0, Everyone())


def test_metadata_and_the_controllers_answer_may_arrive_in_either_order() -> None:
    state = leader([1, 2])
    assert state.propose_expansion(opened(state, 3, 0), 0, Everyone())
    proposal = state.proposal
    assert proposal is not None
    assert state.commit_isr((1, 2, 3), 8)
    assert not state.on_isr_outcome(
        proposal,
        IsrOutcome(
            topic_id=bytes(16),
            partition=0,
            error=0,
            leader_epoch=5,
            partition_epoch=8,
            isr=[1, 2, 3],
        ),
        0,
    )
    assert not state.commit_isr((1, 2), 7)
    assert state.isr == (1, 2, 3)


def test_a_proposal_is_not_replaced_before_the_controller_has_decided_about_it() -> None:
    """The controller may have added the first follower, so the leader must wait for it (INV-4)."""
    state = leader([1])
    assert state.poll_isr_change(0) is None
    assert state.propose_expansion(opened(state, 2, 0), 0, Everyone())
    assert not state.propose_expansion(opened(state, 3, 0), 0, Everyone())
    assert state.maximal_isr == {1, 2}


def test_a_late_refusal_of_an_earlier_proposal_does_not_withdraw_the_current_one() -> None:
    state = leader([1])
    assert state.propose_expansion(opened(state, 2, 0), 0, Everyone())
    earlier = state.proposal
    assert earlier is not None
    assert state.commit_isr((1, 2), 8)
    assert state.propose_expansion(opened(state, 3, 0), 0, Everyone())
    state.on_isr_outcome(earlier, IsrOutcome(bytes(16), 0, ErrorCode.INELIGIBLE_REPLICA), 0)
    assert state.maximal_isr == {1, 2, 3}


def test_a_leader_does_not_adopt_the_isr_of_a_later_leader_epoch() -> None:
    state = leader([1, 2, 3])
    assert state.propose_shrink([3], 0, Everyone())
    proposal = state.proposal
    assert proposal is not None
    outcome = IsrOutcome(bytes(16), 0, error=0, leader_epoch=6, partition_epoch=9, isr=[1, 2])
    assert not state.on_isr_outcome(proposal, outcome, 0)
    assert state.maximal_isr == {1, 2, 3}


def test_after_a_refusal_the_leader_pauses_before_it_proposes_again() -> None:
    state = leader([1, 2])
    follower = opened(state, 3, 0)
    assert state.propose_expansion(follower, 0, Everyone())
    proposal = state.proposal
    assert proposal is not None
    state.on_isr_outcome(proposal, IsrOutcome(bytes(16), 0, ErrorCode.INELIGIBLE_REPLICA), 0)
    assert not state.propose_expansion(follower, 1, Everyone())
    assert not state.propose_shrink([2], 1, Everyone())
    assert state.propose_shrink([2], REFUSED_PAUSE_MS, Everyone())


def test_the_broker_that_registered_first_may_join_the_isr() -> None:
    class FirstBroker(Everyone):
        def isr_eligible_epoch(self, broker_id: int, incarnation: int) -> int:
            return 0  # A broker epoch is the offset of the registration in the metadata log.

    state = leader([1])
    follower = opened(state, 2, 0)
    wrote(state, 10, 0)
    assert not state.advance_high_watermark(0, LAG_MS, FirstBroker())
    assert state.propose_expansion(follower, 0, FirstBroker())


def test_a_new_leader_gives_the_members_of_the_isr_time_to_connect() -> None:
    state = leader([1, 2, 3], end=10)
    assert state.lagging_followers(LAG_MS, LAG_MS) == []
    assert state.lagging_followers(LAG_MS + 1, LAG_MS) == [2, 3]


def test_a_follower_was_caught_up_when_the_leader_had_no_more_than_it_has_now() -> None:
    follower = FollowerProgress(2)
    follower.on_ack(log_end=10, leader_end=10, now_ms=100)
    assert follower.caught_up_ms == 100
    follower.on_ack(log_end=15, leader_end=20, now_ms=200)
    assert follower.caught_up_ms == 100
    follower.on_ack(log_end=20, leader_end=30, now_ms=300)
    assert follower.caught_up_ms == 200


def test_a_follower_that_only_opens_one_stream_after_the_other_is_lagging() -> None:
    """Otherwise it would stay in the ISR, and no record would be committed again."""
    state = leader([1, 2], end=10)
    for now_ms in range(0, 2 * LAG_MS, 1000):
        opened(state, 2, 5, now_ms)
    assert state.lagging_followers(2 * LAG_MS, LAG_MS) == [2]


def test_the_first_write_after_an_idle_hour_does_not_make_followers_lag() -> None:
    state = leader([1, 2, 3])
    opened(state, 2, 0)
    opened(state, 3, 0)
    wrote(state, 1, 3_600_000)
    assert state.lagging_followers(3_600_001, LAG_MS) == []


def test_a_follower_under_constant_load_is_caught_up_although_it_never_reaches_the_end() -> None:
    state = leader([1, 2, 3])
    follower = opened(state, 2, 0)
    for now_ms in range(0, 60_000, 100):
        wrote(state, state.position + 10, now_ms)
        # The follower is always three writes behind.
        follower.on_ack(max(state.position - 30, 0), state.position, now_ms)
    assert 2 not in state.lagging_followers(60_000, 1000)


def test_a_follower_that_falls_further_and_further_behind_is_lagging() -> None:
    state = leader([1, 2, 3])
    follower = opened(state, 2, 0)
    for now_ms in range(0, 60_000, 100):
        wrote(state, state.position + 10, now_ms)
        follower.on_ack(now_ms // 100, state.position, now_ms)
    assert 2 in state.lagging_followers(60_000, 10_000)


def test_small_batches_of_a_turn_are_joined() -> None:
    state = leader([1])
    state.cache_batch(0, 1, b"a" * 1000)
    state.cache_batch(1, 2, b"b" * 1000)
    state.cache_batch(2, 3, b"c" * 600_000)
    assert state.written_cached_batches() == []
    wrote(state, 3, 0)
    assert [(end, len(buffer)) for end, buffer in state.written_cached_batches()] == [
        (2, 2000),
        (3, 600_000),
    ]


def test_joined_batches_keep_their_order_and_stay_within_the_limit() -> None:
    state = leader([1])
    large = b"a" * (JOINED_BYTES + 1)
    halves = [letter * (JOINED_BYTES // 2) for letter in (b"b", b"c", b"d")]
    for offset, batch in enumerate([large, *halves]):
        state.cache_batch(offset, offset + 1, batch)
    wrote(state, 4, 0)
    assert state.written_cached_batches() == [
        (1, large),
        (3, halves[0] + halves[1]),
        (4, halves[2]),
    ]
