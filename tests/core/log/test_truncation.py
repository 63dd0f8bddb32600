"""What a truncation leaves of a log: in memory, on disk, and of the writes that are queued."""

from __future__ import annotations

from random import Random

import pytest

from kcluster.core.log import manifest
from kcluster.core.log.leader_epochs import FILE_NAME, LeaderEpochs
from kcluster.core.log.log_state import LogState
from kcluster.core.log.partition_log import RestartKind
from kcluster.core.turn import Turn
from tests.support.core.log.bench import DIRECTORY, Bench, batch
from tests.support.core.log.compacting import Writer, compact, compacted_config
from tests.support.core.log.transacting import end, transactional


def three_segments() -> Bench:
    """Return a synced log of six records. Each segment has one batch of producer 1, and a leader
    epoch of its own."""
    bench = Bench()
    for epoch in range(3):
        bench.log.roll(bench.turn)
        bench.produce(batch(2, producer_id=1, producer_epoch=0, base_sequence=2 * epoch), epoch)
    bench.log.syncs.flush(bench.turn)
    bench.commit()
    return bench


def record_lowered_checkpoints(bench: Bench) -> list[int]:
    """Return a list that gets each offset to which the log lets its checkpoints be lowered."""
    offsets: list[int] = []

    def lower_recovery_point(turn: Turn, log: LogState, offset: int) -> None:
        assert not turn.disk, "the checkpoints must be lowered first"
        offsets.append(offset)

    bench.log.lower_recovery_point = lower_recovery_point
    return offsets


# --- the last batches -----------------------------------------------------------------------


@pytest.mark.parametrize("offset", [6, 7])
def test_a_truncation_at_or_beyond_the_log_end_changes_nothing(offset: int) -> None:
    bench = three_segments()
    bench.log.assign_epoch(bench.turn, 5, 6)
    bench.commit()
    bench.log.truncate_to(bench.turn, offset)
    assert bench.log.epochs.latest == 5
    assert not bench.turn.disk


def test_a_truncation_below_the_log_start_leaves_an_empty_log_at_that_offset() -> None:
    bench = three_segments()
    bench.log.set_high_watermark(6)
    bench.log.advance_log_start(bench.turn, 4)
    bench.log.truncate_to(bench.turn, 1)
    assert bench.log.log_start_offset == bench.log.log_end_offset == 1


def test_a_truncation_leaves_no_file_that_describes_the_removed_records() -> None:
    bench = Bench()
    for sequence in range(2):
        bench.produce(transactional(1, sequence))
        end(bench, 1, is_commit=False)
        bench.log.roll(bench.turn)
    bench.commit()
    bench.log.truncate_to(bench.turn, 1)
    bench.commit()
    assert bench.disk.list(DIRECTORY) == [f"{0:020}.log", FILE_NAME, manifest.FILE_NAME]


def test_a_segment_whose_only_abort_was_truncated_can_be_deleted_later() -> None:
    """Its transaction index is gone, and an attempt to rename that file would fail."""
    bench = Bench()
    bench.produce(transactional(1))
    end(bench, 1, is_commit=False)
    bench.log.roll(bench.turn)
    bench.commit()
    bench.log.truncate_to(bench.turn, 1)
    end(bench, 1, leader_epoch=1)
    bench.log.roll(bench.turn)
    bench.commit()
    bench.log.set_high_watermark(2)
    bench.log.advance_log_start(bench.turn, 2)
    bench.commit()
    assert bench.log.chain.bases == [2]
    assert bench.failed == []


def test_a_truncated_leader_epoch_does_not_make_later_records_look_damaged() -> None:
    bench = three_segments()
    bench.log.truncate_to(bench.turn, 4)
    bench.replicate(batch(2, base_offset=4, leader_epoch=1))
    bench.commit()
    log = bench.reopen(RestartKind.CRASH)
    assert log.end_offset_for_epoch(2) == (1, 6)


@pytest.mark.parametrize("offset", [2, 3])
def test_a_write_that_was_truncated_in_its_turn_does_not_bring_its_records_back(
    offset: int,
) -> None:
    bench = Bench()
    kept = batch(2)
    bench.produce(kept)
    bench.produce(batch(2))
    bench.log.truncate_to(bench.turn, offset)
    bench.commit()
    assert bench.log.written_end == bench.log.log_end_offset == 2
    assert bench.content() == kept


# --- the whole log --------------------------------------------------------------------------


def test_an_emptied_log_keeps_no_epoch_or_producer_of_its_old_records() -> None:
    """The new records get the offsets of the old ones."""
    bench = three_segments()
    bench.log.truncate_fully(bench.turn, 0)
    bench.commit()
    content = bench.disk.files[f"{DIRECTORY}/{FILE_NAME}"].data
    assert LeaderEpochs.decode(bytes(content)).entries() == []
    assert bench.log.end_offset_for_epoch(1) == (-1, -1)
    bench.produce(batch(2), epoch=7)
    bench.shut_down()
    assert bench.reopen(RestartKind.CLEAN).producers.ids() == []


def test_the_records_of_an_emptied_log_are_not_durable_because_the_old_ones_were() -> None:
    bench = three_segments()
    lowered_offsets = record_lowered_checkpoints(bench)
    bench.log.truncate_fully(bench.turn, 0)
    bench.produce(batch(6))
    bench.commit()
    assert bench.log.flushed_end == 0
    assert lowered_offsets == [0]


def test_no_record_of_an_emptied_log_returns_after_the_sync_of_the_truncation() -> None:
    bench = three_segments()
    bench.log.truncate_fully(bench.turn, 0)
    bench.commit(synced=False)
    assert bench.log.syncs.of_truncation
    bench.end_syncs()
    assert not bench.log.syncs.of_truncation
    bench.disk.lose_power()
    assert bench.reopen(RestartKind.LOSSY).log_end_offset == 0


@pytest.mark.parametrize("start_offset", [0, 50])
def test_the_files_that_retention_has_yet_to_delete_go_with_the_emptied_log(
    start_offset: int,
) -> None:
    """A new segment may get the name of one of them, and must then stay."""
    bench = three_segments()
    bench.log.set_high_watermark(6)
    bench.log.advance_log_start(bench.turn, 4)
    bench.log.truncate_fully(bench.turn, start_offset)
    bench.commit()
    assert bench.disk.list(DIRECTORY) == [f"{start_offset:020}.log", FILE_NAME, manifest.FILE_NAME]


def test_the_start_of_an_emptied_log_is_checkpointed_although_the_old_start_was_lost() -> None:
    bench = three_segments()
    noted: list[tuple[int, bool]] = []
    bench.log.note_log_start = lambda log: noted.append((log.log_start_offset, log.has_lost_start))
    bench.log.has_lost_start = True
    bench.log.truncate_fully(bench.turn, 50)
    assert noted == [(50, False)]


def test_a_compaction_is_cancelled_when_its_log_is_emptied() -> None:
    bench = Bench(compacted_config())
    Writer(bench, Random(0)).fill(40)

    def empty_the_log_during_the_swap() -> None:
        if bench.log.swap is not None:
            bench.log.truncate_fully(bench.turn, 0)
            bench.commit(synced=False)

    assert compact(bench, between=empty_the_log_during_the_swap) is None
    assert bench.reopen().log_end_offset == 0


@pytest.mark.parametrize("start_offset", [0, 50])
def test_a_log_that_is_emptied_in_the_turn_of_a_write_ends_at_its_new_start(
    start_offset: int,
) -> None:
    bench = Bench()
    bench.produce(batch(2))
    bench.log.truncate_fully(bench.turn, start_offset)
    bench.commit()
    assert bench.log.written_end == bench.log.log_end_offset == start_offset
