"""What a truncation leaves of a log: in memory, on disk, and of the writes that are queued."""

from __future__ import annotations

from random import Random

import pytest

from kcluster.core.log import manifest
from kcluster.core.log.leader_epochs import FILE_NAME, LeaderEpochs
from kcluster.core.log.log_state import LogState
from kcluster.core.log.partition_log import RestartKind
from kcluster.core.turn import Turn
from tests.support.core.log.compacting import Writer, compact, compacted_config
from tests.support.core.log.harness import DIRECTORY, LogHarness, batch
from tests.support.core.log.transacting import end, transactional


def three_segments() -> LogHarness:
    """Return a synced log of six records. Each segment has one batch of producer 1, and a leader
    epoch of its own."""
    harness = LogHarness()
    for epoch in range(3):
        harness.log.roll(harness.turn)
        harness.produce(batch(2, producer_id=1, producer_epoch=0, base_sequence=2 * epoch), epoch)
    harness.log.syncs.flush(harness.turn)
    harness.commit()
    return harness


def record_lowered_checkpoints(harness: LogHarness) -> list[int]:
    """Return a list that gets each offset to which the log lets its checkpoints be lowered."""
    offsets: list[int] = []

    def lower_recovery_point(turn: Turn, log: LogState, offset: int) -> None:
        assert not turn.disk, "the checkpoints must be lowered first"
        offsets.append(offset)

    harness.log.lower_recovery_point = lower_recovery_point
    return offsets


# --- the last batches -----------------------------------------------------------------------


@pytest.mark.parametrize("offset", [6, 7])
def test_a_truncation_at_or_beyond_the_log_end_changes_nothing(offset: int) -> None:
    harness = three_segments()
    harness.log.assign_epoch(harness.turn, 5, 6)
    harness.commit()
    harness.log.truncate_to(harness.turn, offset)
    assert harness.log.epochs.latest == 5
    assert not harness.turn.disk


def test_a_truncation_below_the_log_start_leaves_an_empty_log_at_that_offset() -> None:
    harness = three_segments()
    harness.log.set_high_watermark(6)
    harness.log.advance_log_start(harness.turn, 4)
    harness.log.truncate_to(harness.turn, 1)
    assert harness.log.log_start_offset == harness.log.log_end_offset == 1


def test_a_truncation_leaves_no_file_that_describes_the_removed_records() -> None:
    harness = LogHarness()
    for sequence in range(2):
        harness.produce(transactional(1, sequence))
        end(harness, 1, is_commit=False)
        harness.log.roll(harness.turn)
    harness.commit()
    harness.log.truncate_to(harness.turn, 1)
    harness.commit()
    assert harness.disk.list(DIRECTORY) == [f"{0:020}.log", FILE_NAME, manifest.FILE_NAME]


def test_a_segment_whose_only_abort_was_truncated_can_be_deleted_later() -> None:
    """Its transaction index is gone, and an attempt to rename that file would fail."""
    harness = LogHarness()
    harness.produce(transactional(1))
    end(harness, 1, is_commit=False)
    harness.log.roll(harness.turn)
    harness.commit()
    harness.log.truncate_to(harness.turn, 1)
    end(harness, 1, leader_epoch=1)
    harness.log.roll(harness.turn)
    harness.commit()
    harness.log.set_high_watermark(2)
    harness.log.advance_log_start(harness.turn, 2)
    harness.commit()
    assert harness.log.chain.bases == [2]
    assert harness.failed == []


def test_a_truncated_leader_epoch_does_not_make_later_records_look_damaged() -> None:
    harness = three_segments()
    harness.log.truncate_to(harness.turn, 4)
    harness.replicate(batch(2, base_offset=4, leader_epoch=1))
    harness.commit()
    log = harness.reopen(RestartKind.CRASH)
    assert log.end_offset_for_epoch(2) == (1, 6)


@pytest.mark.parametrize("offset", [2, 3])
def test_a_write_that_was_truncated_in_its_turn_does_not_bring_its_records_back(
    offset: int,
) -> None:
    harness = LogHarness()
    kept = batch(2)
    harness.produce(kept)
    harness.produce(batch(2))
    harness.log.truncate_to(harness.turn, offset)
    harness.commit()
    assert harness.log.written_end == harness.log.log_end_offset == 2
    assert harness.content() == kept


# --- the whole log --------------------------------------------------------------------------


def test_an_emptied_log_keeps_no_epoch_or_producer_of_its_old_records() -> None:
    """The new records get the offsets of the old ones."""
    harness = three_segments()
    harness.log.truncate_fully(harness.turn, 0)
    harness.commit()
    content = harness.disk.files[f"{DIRECTORY}/{FILE_NAME}"].data
    assert LeaderEpochs.decode(bytes(content)).entries() == []
    assert harness.log.end_offset_for_epoch(1) == (-1, -1)
    harness.produce(batch(2), epoch=7)
    harness.shut_down()
    assert harness.reopen(RestartKind.CLEAN).producers.ids() == []


def test_the_records_of_an_emptied_log_are_not_durable_because_the_old_ones_were() -> None:
    harness = three_segments()
    lowered_offsets = record_lowered_checkpoints(harness)
    harness.log.truncate_fully(harness.turn, 0)
    harness.produce(batch(6))
    harness.commit()
    assert harness.log.flushed_end == 0
    assert lowered_offsets == [0]


def test_no_record_of_an_emptied_log_returns_after_the_sync_of_the_truncation() -> None:
    harness = three_segments()
    harness.log.truncate_fully(harness.turn, 0)
    harness.commit(synced=False)
    assert harness.log.syncs.of_truncation
    harness.end_syncs()
    assert not harness.log.syncs.of_truncation
    harness.disk.lose_power()
    assert harness.reopen(RestartKind.LOSSY).log_end_offset == 0


@pytest.mark.parametrize("start_offset", [0, 50])
def test_the_files_that_retention_has_yet_to_delete_go_with_the_emptied_log(
    start_offset: int,
) -> None:
    """A new segment may get the name of one of them, and must then stay."""
    harness = three_segments()
    harness.log.set_high_watermark(6)
    harness.log.advance_log_start(harness.turn, 4)
    harness.log.truncate_fully(harness.turn, start_offset)
    harness.commit()
    assert harness.disk.list(DIRECTORY) == [
        f"{start_offset:020}.log",
        FILE_NAME,
        manifest.FILE_NAME,
    ]


def test_the_start_of_an_emptied_log_is_checkpointed_although_the_old_start_was_lost() -> None:
    harness = three_segments()
    noted: list[tuple[int, bool]] = []
    harness.log.note_log_start = lambda log: noted.append(
        (log.log_start_offset, log.has_lost_start)
    )
    harness.log.has_lost_start = True
    harness.log.truncate_fully(harness.turn, 50)
    assert noted == [(50, False)]


def test_a_compaction_is_cancelled_when_its_log_is_emptied() -> None:
    harness = LogHarness(compacted_config())
    Writer(harness, Random(0)).fill(40)

    def empty_the_log_during_the_swap() -> None:
        if harness.log.swap is not None:
            harness.log.truncate_fully(harness.turn, 0)
            harness.commit(synced=False)

    assert compact(harness, between=empty_the_log_during_the_swap) is None
    assert harness.reopen().log_end_offset == 0


@pytest.mark.parametrize("start_offset", [0, 50])
def test_a_log_that_is_emptied_in_the_turn_of_a_write_ends_at_its_new_start(
    start_offset: int,
) -> None:
    harness = LogHarness()
    harness.produce(batch(2))
    harness.log.truncate_fully(harness.turn, start_offset)
    harness.commit()
    assert harness.log.written_end == harness.log.log_end_offset == start_offset
