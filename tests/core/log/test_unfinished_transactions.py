"""Transactions in a log: open ones, markers, and what consumers with read_committed may read."""

from __future__ import annotations

import struct

import msgspec
import pytest

from kcluster.config import LogConfig
from kcluster.core.log.partition_log import RestartKind
from kcluster.core.log.producers import ProducerStates
from kcluster.core.log.transaction_index import AbortedTransaction, TransactionIndex
from kcluster.errors import ApiError, CorruptLogError, ErrorCode
from kcluster.wire.records.batches import Record, build_batch, iter_batches
from tests.support.core.log.compacting import compact, compacted_config
from tests.support.core.log.harness import DIRECTORY, WALL_MS, LogHarness, batch
from tests.support.core.log.transacting import end, read_committed, transactional


def commit(harness: LogHarness) -> None:
    """End the turn, and raise the high watermark to the end of the log."""
    harness.commit()
    harness.log.set_high_watermark(harness.log.log_end_offset)


def values(harness: LogHarness) -> list[bytes | None]:
    return [record.value for record in read_committed(harness.log, harness.log.log_start_offset)]


def keyed(value: bytes) -> bytearray:
    return build_batch([Record(value, b"k", timestamp=WALL_MS)])


def refusal(append: object, *arguments: object, **more: object) -> ErrorCode:
    assert callable(append)
    with pytest.raises(ApiError) as caught:
        append(*arguments, **more)
    return caught.value.code


# --- the last stable offset -----------------------------------------------------------------


def test_an_open_transaction_holds_the_last_stable_offset_until_its_marker_is_committed() -> None:
    harness = LogHarness()
    harness.produce(batch(2))
    harness.produce(transactional(1))
    harness.produce(batch(1))
    commit(harness)
    assert harness.log.last_stable_offset == 2
    end(harness, 1)
    harness.commit()
    assert harness.log.last_stable_offset == 2
    harness.log.set_high_watermark(5)
    assert harness.log.last_stable_offset == 5


def test_each_transaction_holds_the_last_stable_offset_until_its_own_marker_is_committed() -> None:
    """The last marker ends a transaction without records, which holds nothing."""
    harness = LogHarness()
    harness.produce(batch(1))
    harness.produce(transactional(1))
    harness.produce(transactional(2))
    for producer_id in (1, 2, 3):
        end(harness, producer_id)
    harness.commit()
    last_stable_offsets = []
    for high_watermark in (3, 4, 5):
        harness.log.set_high_watermark(high_watermark)
        last_stable_offsets.append(harness.log.last_stable_offset)
    assert last_stable_offsets == [1, 2, 5]


def test_a_marker_above_the_high_watermark_does_not_count_after_a_restart_either() -> None:
    """The transaction is over in the snapshot of the producers, but the marker may still be lost
    (TXN-3)."""
    harness = LogHarness()
    harness.produce(transactional(1, count=4))
    harness.commit()
    end(harness, 1)
    harness.shut_down()
    log = harness.reopen(RestartKind.CLEAN)
    log.set_high_watermark(4)
    assert log.last_stable_offset == 0
    log.set_high_watermark(5)
    assert log.last_stable_offset == 5


def test_finished_transactions_do_not_pile_up_in_a_log_that_no_consumer_reads() -> None:
    harness = LogHarness()
    for sequence in range(5):
        harness.produce(transactional(1, sequence))
        end(harness, 1)
        commit(harness)
    assert len(harness.log.producers.transactions.ended) <= 1


def test_a_failed_write_of_a_marker_leaves_the_transaction_open() -> None:
    harness = LogHarness()
    harness.produce(transactional(1))
    commit(harness)
    end(harness, 1, is_commit=False)
    harness.refuse_next_write()
    harness.commit()
    assert harness.log.failure
    assert harness.log.last_stable_offset == 0
    assert harness.log.aborted_transactions(0, 1) == []


def test_deleted_records_do_not_hold_the_last_stable_offset_below_the_log_start() -> None:
    harness = LogHarness()
    harness.produce(transactional(1, count=3))
    commit(harness)
    harness.log.advance_log_start(harness.turn, 2)
    assert harness.log.last_stable_offset == 2


# --- aborted transactions -------------------------------------------------------------------


def test_readers_skip_aborted_records_wherever_the_marker_is() -> None:
    """Also when the read ends before it, or the marker is in a later segment (TXN-4)."""
    harness = LogHarness()
    harness.produce(transactional(1, value=b"aborted"))
    harness.produce(transactional(2, value=b"committed"))
    harness.log.roll(harness.turn)
    harness.produce(transactional(1, 1, value=b"aborted, too"))
    end(harness, 2)
    harness.log.roll(harness.turn)
    end(harness, 1, is_commit=False)
    harness.produce(transactional(1, 2, value=b"next"))
    end(harness, 1)
    commit(harness)
    assert values(harness) == [b"committed", b"next"]
    assert [r.value for r in read_committed(harness.log, 0, 1)] == [b"committed", b"next"]
    [aborted] = harness.log.aborted_transactions(2, 3)
    assert aborted == AbortedTransaction(1, 0, 4, 5)
    assert harness.log.aborted_transactions(5, 7) == []


def test_an_abort_without_records_is_not_listed() -> None:
    """A coordinator also ends a transaction in the partitions that got none of its records."""
    harness = LogHarness()
    harness.produce(transactional(1, value=b"committed"))
    end(harness, 1)
    end(harness, 1, is_commit=False)
    commit(harness)
    assert harness.log.aborted_transactions(0, 3) == []
    assert values(harness) == [b"committed"]


def test_an_abort_does_not_hide_a_later_one_whose_transaction_began_the_log() -> None:
    harness = LogHarness()
    harness.produce(transactional(1))
    harness.produce(transactional(2))
    end(harness, 2, is_commit=False)
    end(harness, 1, is_commit=False)
    commit(harness)
    assert read_committed(harness.log, 0, max_bytes=1) == []


def test_the_transaction_index_has_kafkas_format_and_exists_only_with_entries() -> None:
    harness = LogHarness()
    harness.produce(transactional(7))
    harness.produce(transactional(8))
    end(harness, 7, is_commit=False)
    harness.log.roll(harness.turn)
    end(harness, 8)
    harness.log.roll(harness.turn)
    harness.commit()
    names = [name for name in harness.disk.files if name.endswith(".txnindex")]
    assert names == [f"{DIRECTORY}/{0:020}.txnindex"]
    assert harness.disk.files[names[0]].data == struct.pack(">hqqqq", 0, 7, 0, 2, 1)


def test_a_damaged_transaction_index_is_rebuilt_and_reported() -> None:
    harness = LogHarness()
    harness.produce(transactional(1, value=b"aborted"))
    harness.log.roll(harness.turn)
    end(harness, 1, is_commit=False)
    harness.log.roll(harness.turn)
    commit(harness)
    harness.shut_down()
    path = f"{DIRECTORY}/{1:020}.txnindex"
    content = bytes(harness.disk.files[path].data)
    del harness.disk.files[path].data[-1]
    log = harness.reopen(RestartKind.CLEAN)
    assert log.repairs == [f"{path} was rebuilt: it was incomplete, old or damaged"]
    assert harness.disk.files[path].data == content
    commit(harness)
    assert values(harness) == []


@pytest.mark.parametrize("at", [1, 10, 18, 26])
def test_impossible_entries_of_a_transaction_index_are_refused(at: int) -> None:
    data = bytearray(struct.pack(">hqqqq", 0, 7, 100, 103, 104))
    TransactionIndex("x").load(bytes(data), 100)
    data[at] ^= 0x80
    with pytest.raises(CorruptLogError):
        TransactionIndex("x").load(bytes(data), 100)


@pytest.mark.parametrize("markers", [(99,), (103, 103), (103, 102)])
def test_markers_of_a_transaction_index_must_rise_from_the_base_offset(
    markers: tuple[int, ...],
) -> None:
    data = b"".join(struct.pack(">hqqqq", 0, 7, 90, marker, 90) for marker in markers)
    with pytest.raises(CorruptLogError):
        TransactionIndex("x").load(data, base_offset=100)


def test_aborted_transactions_are_known_after_a_clean_restart_without_a_repair() -> None:
    """The first marker begins its segment, and the transaction at offset 0 is still open."""
    harness = LogHarness()
    harness.produce(transactional(1))
    harness.produce(transactional(2))
    harness.log.roll(harness.turn)
    end(harness, 2, is_commit=False)
    end(harness, 1, is_commit=False)
    harness.log.roll(harness.turn)
    harness.shut_down()
    assert harness.reopen(RestartKind.CLEAN).repairs == []
    commit(harness)
    assert harness.log.last_stable_offset == 4
    assert values(harness) == []


@pytest.mark.parametrize("restarts", [False, True])
def test_a_truncated_abort_does_not_hide_the_records_when_they_are_committed(
    restarts: bool,
) -> None:
    harness = LogHarness()
    harness.produce(transactional(1, value=b"committed"))
    end(harness, 1, is_commit=False)
    harness.log.roll(harness.turn)
    harness.shut_down()
    if restarts:
        harness.reopen(RestartKind.CLEAN)
    harness.log.truncate_to(harness.turn, 1)
    end(harness, 1, leader_epoch=1)
    harness.shut_down()
    harness.reopen(RestartKind.CLEAN)
    commit(harness)
    assert values(harness) == [b"committed"]


def test_a_transaction_that_is_replayed_is_in_the_index_once() -> None:
    transactions = [AbortedTransaction(1, 0, 4, 5), AbortedTransaction(1, 5, 6, 7)]
    index = TransactionIndex("x")
    for transaction in transactions * 2:
        index.add(transaction)
    assert list(index) == transactions


# --- producers ------------------------------------------------------------------------------


def test_a_batch_without_a_transaction_is_refused_while_its_producer_has_one() -> None:
    harness = LogHarness()
    harness.produce(transactional(1))
    plain = batch(producer_id=1, producer_epoch=0, base_sequence=1)
    assert refusal(harness.produce, plain) == ErrorCode.INVALID_TXN_STATE
    end(harness, 1)
    assert harness.produce(plain).base_offset == 2


def test_a_transaction_is_verified_only_when_its_coordinator_has_responded() -> None:
    """TXN-6."""
    producers = ProducerStates()
    guard = producers.transactions.get_or_create_guard(1, epoch=3, end_epoch=3)
    assert not producers.has_verified_transaction(1, 3)
    guard.is_verified = True
    assert producers.has_verified_transaction(1, 3)
    assert not producers.has_verified_transaction(1, 4)


def test_markers_of_older_coordinators_and_epochs_are_refused() -> None:
    harness = LogHarness()
    harness.produce(transactional(1, epoch=3))
    assert refusal(end, harness, 1, epoch=2) == ErrorCode.INVALID_PRODUCER_EPOCH
    assert refusal(end, harness, 1, epoch=3, version=2) == ErrorCode.INVALID_PRODUCER_EPOCH
    end(harness, 1, epoch=4, version=2, coordinator_epoch=8)
    end(harness, 1, epoch=4, version=2, coordinator_epoch=8)  # A repeated marker is accepted.
    fenced = ErrorCode.TRANSACTION_COORDINATOR_FENCED
    assert refusal(end, harness, 1, epoch=4, coordinator_epoch=7) == fenced
    harness.shut_down()
    harness.reopen(RestartKind.CLEAN)
    assert refusal(end, harness, 1, epoch=4, coordinator_epoch=7) == fenced
    assert (
        refusal(harness.produce, transactional(1, 1, epoch=3)) == ErrorCode.INVALID_PRODUCER_EPOCH
    )
    assert harness.produce(transactional(1, 0, epoch=4)).base_offset == 3


def test_a_producer_expires_by_its_last_marker_and_never_in_a_transaction() -> None:
    """TXN-9: the log must know the coordinator's epoch as long as markers may come (KAFKA-9144)."""
    harness = LogHarness()
    harness.produce(transactional(1))
    harness.produce(transactional(2))
    end(harness, 1, timestamp=WALL_MS + 5000)
    harness.log.config = msgspec.structs.replace(LogConfig(), producer_id_expiration_ms=1000)
    harness.turn.wall_ms = WALL_MS + 5999
    assert harness.log.expire_producers(harness.turn) == 0
    harness.turn.wall_ms += 1
    assert harness.log.expire_producers(harness.turn) == 1
    assert harness.log.producers.ids() == [2]


def test_no_producer_is_forgotten_in_a_transaction_but_a_new_one_is_refused() -> None:
    harness = LogHarness()
    harness.log.producers = ProducerStates(limit=2)
    harness.produce(transactional(1))
    harness.produce(batch(producer_id=2, producer_epoch=0, base_sequence=0))
    harness.produce(transactional(3))
    assert harness.log.producers.ids() == [1, 3]
    assert refusal(harness.produce, transactional(4)) == ErrorCode.NOT_ENOUGH_REPLICAS
    assert refusal(harness.log.producers.check_epoch, 4, 0) == ErrorCode.NOT_ENOUGH_REPLICAS
    end(harness, 1)
    harness.produce(transactional(4))
    assert harness.log.producers.ids() == [3, 4]


def test_a_follower_that_begins_in_a_transaction_knows_it_as_the_leader_does() -> None:
    leader = LogHarness()
    for sequence in range(8):
        leader.produce(transactional(1, sequence))
    end(leader, 2, coordinator_epoch=5)
    commit(leader)
    follower = LogHarness()
    state = ProducerStates.decode(leader.log.producers.state_below(2).encode())
    follower.log.truncate_fully(follower.turn, 2, state)
    follower.commit()
    assert follower.log.last_stable_offset == 2
    data, _ = leader.log.read_bytes(2, 1 << 20, 9)
    follower.replicate(data)
    end(leader, 1, is_commit=False)
    commit(leader)
    follower.replicate(leader.log.read_bytes(9, 1 << 20, 10)[0])
    commit(follower)
    assert follower.log.producers.last_batches() == leader.log.producers.last_batches()
    assert follower.log.aborted_transactions(2, 9) == leader.log.aborted_transactions(2, 9)
    assert values(follower) == []


# --- compaction -----------------------------------------------------------------------------


def test_compaction_knows_an_abort_whose_marker_it_does_not_reach() -> None:
    """TXN-10: the marker is in the active segment, which is not compacted (KAFKA-13727)."""
    harness = LogHarness(compacted_config())
    harness.produce(keyed(b"committed"))
    harness.produce(transactional(1, value=b"aborted"))
    harness.log.roll(harness.turn)
    end(harness, 1, is_commit=False)
    commit(harness)
    assert compact(harness) is not None
    assert values(harness) == [b"committed"]


def test_compaction_stops_at_an_open_transaction() -> None:
    harness = LogHarness(compacted_config())
    harness.produce(keyed(b"old"))
    harness.produce(transactional(1))
    harness.produce(keyed(b"new"))
    harness.log.roll(harness.turn)
    commit(harness)
    assert compact(harness) is None


def test_a_marker_stays_until_its_records_are_gone_and_then_for_the_retention_of_tombstones() -> (
    None
):
    harness = LogHarness(compacted_config(delete_retention_ms=1000))

    def markers() -> list[int]:
        return [
            header.base_offset for _, header in iter_batches(harness.content()) if header.is_control
        ]

    def compact_again() -> None:
        harness.produce(keyed(b"new"))
        harness.log.roll(harness.turn)
        commit(harness)
        assert compact(harness) is not None

    harness.produce(transactional(1))
    end(harness, 1, is_commit=False)
    harness.log.producers.expire(WALL_MS << 1)  # Otherwise the last marker of the producer stays.
    for _ in range(2):
        compact_again()
        assert markers() == [1]
    harness.turn.wall_ms += 999
    compact_again()
    assert markers() == [1]
    harness.turn.wall_ms += 1
    compact_again()
    assert markers() == []


def test_a_marker_stays_as_long_as_a_committed_record() -> None:
    harness = LogHarness(compacted_config(delete_retention_ms=0))
    harness.produce(transactional(1))
    end(harness, 1)
    harness.log.producers.expire(WALL_MS << 1)
    for number in range(4):
        harness.produce(build_batch([Record(b"v", b"key %d" % number, timestamp=WALL_MS)]))
        harness.log.roll(harness.turn)
        commit(harness)
        compact(harness)
    assert [header.is_control for _, header in iter_batches(harness.content())][:2] == [False, True]


def test_no_old_snapshot_brings_a_transaction_back_whose_marker_is_removed() -> None:
    harness = LogHarness(compacted_config(segment_bytes=400, delete_retention_ms=0))

    def fill(number: int) -> None:
        """Seal a segment that is too large to be merged."""
        record = Record(bytes(200), b"key %d" % number, timestamp=WALL_MS)
        harness.produce(build_batch([record]))
        harness.log.roll(harness.turn)
        commit(harness)

    harness.produce(transactional(1))
    fill(0)
    end(harness, 1, is_commit=False)
    harness.log.producers.expire(WALL_MS << 1)
    for number in range(1, 4):
        fill(number)
        assert compact(harness) is not None
    assert not any(header.is_control for _, header in iter_batches(harness.content()))
    for offset in harness.log.snapshots.offsets:
        if offset != 2:  # The transaction was open there.
            del harness.disk.files[harness.log.snapshots.path(offset)]
    harness.recovery_point = harness.log.flushed_end
    assert harness.reopen(RestartKind.CRASH).producers.transactions.open == {}
