"""The state of producers follows from the log, whichever way it is computed (INV-14, TXN-14)."""

from __future__ import annotations

import pytest

from kcluster.core.log.partition_log import RestartKind
from kcluster.core.log.producer_replay import producers_at
from kcluster.core.log.producers import ProducerStates
from kcluster.core.log.transaction_index import AbortedTransaction
from kcluster.errors import ApiError, ErrorCode
from tests.support.core.log.harness import WALL_MS, LogHarness, batch
from tests.support.core.log.transacting import end, read_committed, transactional


def idempotent(producer_id: int, sequence: int = 0) -> bytearray:
    return batch(producer_id=producer_id, producer_epoch=0, base_sequence=sequence)


def test_the_first_producer_id_is_known_to_leaders_followers_and_after_a_restart() -> None:
    leader = LogHarness()
    leader.produce(idempotent(0))
    assert leader.produce(idempotent(0)).is_duplicate
    leader.commit()
    follower = LogHarness()
    follower.replicate(leader.content())
    assert follower.produce(idempotent(0)).is_duplicate
    leader.reopen(RestartKind.CRASH)
    assert leader.produce(idempotent(0)).is_duplicate


def test_a_truncation_keeps_the_producers_of_earlier_batches_that_are_not_written_yet() -> None:
    harness = LogHarness()
    harness.produce(idempotent(0, sequence=0))
    harness.produce(idempotent(0, sequence=1))
    harness.log.truncate_to(harness.turn, 1)
    assert harness.produce(idempotent(0, sequence=0)).is_duplicate
    assert not harness.produce(idempotent(0, sequence=1)).is_duplicate


def test_deleted_batches_stay_known_when_later_uncommitted_ones_are_truncated() -> None:
    """The only snapshot is above the high watermark, and has only the five uncommitted batches."""
    harness = LogHarness()
    harness.produce(idempotent(1, sequence=0))
    harness.log.roll(harness.turn)
    harness.log.snapshots.delete_above(harness.turn, 0)  # Compaction deletes snapshots too.
    for sequence in range(1, 6):
        harness.produce(idempotent(1, sequence))
    harness.log.roll(harness.turn)
    harness.commit()
    harness.log.set_high_watermark(1)
    harness.log.advance_log_start(harness.turn, 1)
    harness.commit()
    harness.log.truncate_to(harness.turn, 1)
    repeated = harness.produce(idempotent(1, sequence=0))
    assert (repeated.is_duplicate, repeated.base_offset) == (True, 0)


def test_a_marker_that_a_snapshot_contains_is_forgotten_with_its_truncation() -> None:
    """The entries of a snapshot do not say where the marker is."""
    harness = LogHarness()
    harness.produce(transactional(1))
    end(harness, 1)
    harness.shut_down()
    log = harness.reopen(RestartKind.CLEAN)
    log.truncate_to(harness.turn, 1)
    assert log.producers.transactions.open == {1: 0}


def test_the_oldest_open_transaction_holds_the_last_stable_offset_after_a_restart() -> None:
    """A snapshot lists the producers in the order of their last appends (TXN-3)."""
    harness = LogHarness()
    harness.produce(transactional(1, sequence=0))
    harness.produce(transactional(2, sequence=0))
    harness.produce(transactional(1, sequence=1))
    harness.shut_down()
    log = harness.reopen(RestartKind.CLEAN)
    log.set_high_watermark(3)
    assert log.last_stable_offset == 0


def test_a_transaction_in_the_active_segment_stays_aborted_after_a_clean_restart() -> None:
    harness = LogHarness()
    harness.produce(transactional(1))
    end(harness, 1, is_commit=False)
    harness.shut_down()
    log = harness.reopen(RestartKind.CLEAN)
    log.set_high_watermark(2)
    assert log.aborted_transactions(0, 2) == [AbortedTransaction(1, 0, 1, 2)]
    assert read_committed(log, 0) == []


def test_a_producer_expires_by_its_last_marker_also_after_a_restart() -> None:
    harness = LogHarness()
    harness.produce(transactional(1))
    end(harness, 1, timestamp=WALL_MS + 5000)
    harness.shut_down()
    producers = harness.reopen(RestartKind.CLEAN).producers
    assert producers.expire(WALL_MS + 5000) == 0
    assert producers.expire(WALL_MS + 5001) == 1


def test_a_snapshot_of_the_current_turn_is_found_among_its_other_disk_operations() -> None:
    harness = LogHarness()
    harness.produce(idempotent(1))
    harness.log.roll(harness.turn)
    harness.turn.rename_file("other-0/file", "other-0/file.deleted")
    snapshot = harness.log.snapshots.read_even_if_pending(harness.turn, 1)
    assert snapshot is not None
    assert snapshot.ids() == [1]


# --- the state at an earlier offset ---------------------------------------------------------


def test_a_transaction_is_open_at_an_earlier_offset_only_before_its_marker() -> None:
    harness = LogHarness()
    harness.produce(transactional(1))
    end(harness, 1)
    harness.produce(transactional(2))
    harness.commit()
    open_at = [producers_at(harness.log, offset).transactions.open for offset in range(4)]
    assert open_at == [{}, {1: 0}, {}, {2: 2}]


def test_the_state_below_an_offset_has_no_transaction_that_begins_there_or_later() -> None:
    """A follower that starts with this state may never get the records of such a transaction,
    and then no marker either."""
    harness = LogHarness()
    for producer_id in (1, 2, 3):
        harness.produce(transactional(producer_id))
    below = harness.log.producers.state_below(1)
    assert below.transactions.open == {1: 0}
    assert below.ids() == [1]
    assert below.has_batch_at_or_after(0)
    assert not below.has_batch_at_or_after(1)


def test_the_state_below_an_offset_keeps_a_producer_fenced_that_has_only_a_marker() -> None:
    """TXN-5."""
    harness = LogHarness()
    end(harness, 1, epoch=4, coordinator_epoch=0)
    below = ProducerStates.decode(harness.log.producers.state_below(1).encode())
    with pytest.raises(ApiError) as caught:
        below.check_sequence(1, producer_epoch=3, base_sequence=0, last_sequence=0)
    assert caught.value.code == ErrorCode.INVALID_PRODUCER_EPOCH


def test_the_state_below_an_offset_orders_the_producers_by_their_batches_below_it() -> None:
    """The first of them is forgotten when there are too many."""
    harness = LogHarness()
    harness.produce(idempotent(1, sequence=0))
    harness.produce(idempotent(2, sequence=0))
    harness.produce(idempotent(1, sequence=1))
    assert harness.log.producers.state_below(2).ids() == [1, 2]
