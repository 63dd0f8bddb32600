"""A compacted segment replaces the old ones completely or not at all, even after a crash."""

from __future__ import annotations

import errno
from collections.abc import Iterator
from random import Random

import pytest

from kcluster.core.log.compaction import plan
from kcluster.core.log.compaction.swap import SegmentSwap, SwapStage
from kcluster.core.log.partition_log import RestartKind
from kcluster.core.log.retention import FileDeletionDue, delete_dropped_files
from kcluster.core.turn import FileSpan
from kcluster.errors import CorruptLogError
from kcluster.wire.records.batches import Record, build_batch
from tests.support.core.log.compacting import (
    FragileDisk,
    Killed,
    Writer,
    clean_now,
    compact,
    compacted_config,
    content,
    keyed,
    living,
    records_in,
    written,
)
from tests.support.core.log.compaction_model import check_against
from tests.support.core.log.harness import DIRECTORY, WALL_MS, LogHarness
from tests.support.core.log.transacting import end, transactional
from tests.support.seeds import quick_first


def story(seed: int) -> tuple[LogHarness, Writer, FragileDisk]:
    """A log that was compacted once, and has new records since."""
    disk = FragileDisk()
    harness = LogHarness(compacted_config(), disk)
    writer = Writer(harness, Random(seed), keys=4)
    writer.fill(15)
    assert compact(harness) is not None
    writer.fill(15)
    harness.log.syncs.flush(harness.turn)
    harness.commit()
    harness.recovery_point = harness.log.flushed_end
    harness.turn.clear()
    return harness, writer, disk


def cleaned(harness: LogHarness) -> SegmentSwap:
    """Do the compactor's work, and return a swap that has not begun yet."""
    compaction_plan = plan.plan_compaction(harness.log, harness.turn)
    assert compaction_plan is not None
    job = compaction_plan.make_job(1, harness.turn.wall_ms, 1 << 20)
    return SegmentSwap(harness.log, clean_now(job, harness.disk), compaction_plan.segments)


def prepared(harness: LogHarness) -> SegmentSwap:
    """Compact the log, and prepare the swap."""
    swap = cleaned(harness)
    swap.create_swap_files(harness.turn)
    return swap


def deaths(seed: int) -> Iterator[tuple[LogHarness, Writer, FragileDisk]]:
    """Repeat `story`, each time with a crash before another disk operation of the compaction."""
    for operations in range(10_000):
        harness, writer, disk = story(seed)
        disk.left = operations
        try:
            compact(harness)
        except Killed:
            disk.left = -1
            yield harness, writer, disk
        else:
            assert operations > 15
            return


@pytest.mark.extended
@pytest.mark.parametrize("seed", quick_first(range(6), 1))
@pytest.mark.parametrize("restart", [RestartKind.CRASH, RestartKind.CLEAN])
def test_a_kill_before_any_operation_loses_nothing(seed: int, restart: RestartKind) -> None:
    for harness, writer, _ in deaths(seed):
        harness.reopen(restart)
        check_after(harness, writer)


@pytest.mark.extended
@pytest.mark.parametrize("seed", quick_first(range(6), 1))
def test_a_power_failure_before_any_operation_loses_nothing(seed: int) -> None:
    for number, (harness, writer, disk) in enumerate(deaths(seed)):
        disk.lose_power(Random(seed * 1000 + number))
        harness.reopen(RestartKind.LOSSY)
        check_after(harness, writer)


@pytest.mark.extended
@pytest.mark.parametrize("seed", quick_first(range(6), 1))
def test_an_interrupted_recovery_can_be_repeated(seed: int) -> None:
    for number, (harness, writer, disk) in enumerate(deaths(seed)):
        for operations in range(60):
            disk.left = operations
            try:
                harness.reopen(RestartKind.CRASH)
            except Killed:
                disk.left = -1
                if operations % 3 == 0:
                    disk.lose_power(Random(number * 100 + operations))
            else:
                disk.left = -1
                break
        check_after(harness, writer)


def check_after(harness: LogHarness, writer: Writer) -> None:
    log = harness.log
    assert log.log_end_offset == writer.batches[-1][1] + 1
    check_against(harness, writer)
    left = harness.disk.list(DIRECTORY)
    assert not [n for n in left if n.endswith((".cleaned", ".swap", ".deleted"))]
    # The next compaction succeeds.
    writer.fill(10)
    compact(harness)
    check_against(harness, writer)
    harness.shut_down()
    harness.reopen(RestartKind.CLEAN)
    check_against(harness, writer)


# --- changes during a compaction ------------------------------------------------------------


@pytest.mark.extended
def test_the_log_may_change_while_it_is_compacted() -> None:
    for seed in range(40):
        random = Random(seed)
        harness = LogHarness(compacted_config())
        writer = Writer(harness, random, keys=4)
        writer.fill(40)
        change_kind = random.choice(["append", "start", "retention"])

        def change(
            harness: LogHarness = harness, writer: Writer = writer, change_kind: str = change_kind
        ) -> None:
            log = harness.log
            if change_kind == "append":
                writer.fill(7)
            elif change_kind == "start":
                log.advance_log_start(harness.turn, log.log_start_offset + 20)
            else:
                log.config = compacted_config(applies_retention=True, retention_bytes=3000)
                log.apply_retention(harness.turn)
            harness.commit(synced=False)

        outcome = compact(harness, between=change)
        assert (outcome is None) == (change_kind != "append")
        assert not [n for n in harness.disk.list(DIRECTORY) if n.endswith((".cleaned", ".swap"))]
        start = harness.log.log_start_offset
        expected = {r.key: r.value for o, r in sorted(writer.records.items()) if o >= start}
        assert living(content(harness)) == living(expected)
        harness.log_start_offset = start
        harness.reopen(RestartKind.CRASH)
        assert living(content(harness)) == living(expected)


def test_a_log_may_be_compacted_and_have_retention() -> None:
    for seed in range(10):
        harness = LogHarness(compacted_config(applies_retention=True, retention_bytes=2000))
        writer = Writer(harness, Random(seed), keys=60)
        for _ in range(4):
            writer.fill(25)
            compact(harness)
            harness.log.apply_retention(harness.turn)
            harness.commit()
        start = harness.log.log_start_offset
        assert start > 0
        expected = {r.key: r.value for o, r in sorted(writer.records.items()) if o >= start}
        assert living(content(harness)) == living(expected)
        harness.log_start_offset = start
        harness.shut_down()
        harness.reopen(RestartKind.CLEAN)
        assert living(content(harness)) == living(expected)


def test_a_truncation_below_the_compacted_segments_cancels_the_swap() -> None:
    harness, _, _ = story(1)
    log = harness.log
    swap = prepared(harness)
    harness.commit(synced=False)
    cut = log.chain.items[1].base_offset
    log.set_high_watermark(0)
    log.truncate_to(harness.turn, cut)
    harness.commit()
    assert swap.stage is SwapStage.CANCELLED
    assert not [name for name in harness.disk.list(DIRECTORY) if name.endswith(".swap")]
    assert log.log_end_offset == log.first_dirty_offset == cut
    harness.recovery_point = log.flushed_end
    assert harness.reopen(RestartKind.CRASH).log_end_offset == cut


def test_a_reply_of_the_same_turn_reads_the_old_segment() -> None:
    harness, _, _ = story(2)
    log = harness.log
    swap = prepared(harness)
    harness.commit()
    before, _ = log.read_bytes(0, 1 << 20, log.log_end_offset)
    harness.turn.reply(1, list(log.read(0, 1 << 20, log.log_end_offset).spans))
    swap.replace_files(harness.turn)
    parts = harness.turn.replies[0].parts
    operations = harness.turn.disk
    harness.turn.disk = []
    assert all(harness.disk.perform(operation) == 0 for operation in operations)
    read = [
        harness.disk.read(part.path, part.position, part.size)
        for part in parts
        if isinstance(part, FileSpan)
    ]
    assert b"".join(read) == before
    swap.replace_segments(harness.turn)
    assert log.read_bytes(0, 1 << 20, log.log_end_offset)[0] != before


def test_retention_does_not_break_a_reply_of_the_same_turn() -> None:
    harness, _, _ = story(3)
    log = harness.log
    before, _ = log.read_bytes(0, 300, log.log_end_offset)
    harness.turn.reply(1, list(log.read(0, 300, log.log_end_offset).spans))
    log.config = compacted_config(applies_retention=True, retention_bytes=0)
    assert log.apply_retention(harness.turn)
    delete_dropped_files(log, harness.turn)
    [reply] = harness.turn.replies
    operations = harness.turn.disk
    harness.turn.disk = []
    for operation in operations:
        harness.disk.perform(operation)
    read = [
        harness.disk.read(part.path, part.position, part.size)
        for part in reply.parts
        if isinstance(part, FileSpan)
    ]
    assert b"".join(read) == before


def test_old_files_are_renamed_and_deleted_after_the_delay() -> None:
    harness, _, _ = story(4)
    swap = prepared(harness)
    harness.commit()
    swap.replace_files(harness.turn)
    operations = harness.turn.disk
    harness.turn.disk = []
    assert all(harness.disk.perform(operation) == 0 for operation in operations)
    swap.replace_segments(harness.turn)
    [(_, timer)] = harness.turn.timers
    assert isinstance(timer, FileDeletionDue)
    harness.commit()
    deleted = [n for n in harness.disk.list(DIRECTORY) if n.endswith(".deleted")]
    assert len(deleted) == len(timer.paths)
    timer.delete_paths(harness.turn)
    harness.commit()
    assert not [n for n in harness.disk.list(DIRECTORY) if n.endswith(".deleted")]


def test_a_failed_sync_leaves_the_old_segments_in_use() -> None:
    harness, writer, _ = story(5)
    log = harness.log
    swap = prepared(harness)
    harness.commit(synced=False)
    harness.end_syncs(errno.EIO)
    assert swap.stage is SwapStage.FAILED
    swap.cancel(harness.turn)
    harness.commit()
    assert not log.failure
    check_against(harness, writer)
    assert compact(harness) is not None
    check_against(harness, writer)


def test_an_incomplete_swap_file_is_ignored() -> None:
    harness, writer, _ = story(6)
    prepared(harness)
    harness.commit()
    for path, file in harness.disk.files.items():
        if path.endswith(".log.swap"):
            file.data[-1] ^= 1
    harness.reopen(RestartKind.CRASH)
    check_after(harness, writer)


def test_a_missing_segment_is_noticed_in_spite_of_a_swap_file() -> None:
    harness, _, disk = story(7)
    assert compact(harness) is not None
    missing = harness.log.chain.items[1].path
    harness.shut_down()
    assert disk.files.pop(missing)
    with pytest.raises(CorruptLogError):
        harness.reopen(RestartKind.CLEAN)


# --- a swap of two segments -----------------------------------------------------------------


def two_dirty_segments() -> LogHarness:
    """A log with the sealed segments 0 and 2, which both lose a record, and are not merged."""
    harness = LogHarness(compacted_config(segment_bytes=200))
    written(harness, keyed((b"a", b"1"), (b"a", b"2")), keyed((b"b", b"1"), (b"b", b"2")))
    return harness


def end_first_sync(harness: LogHarness, error: int = 0) -> None:
    first, *later = harness.syncs
    harness.syncs = [first]
    harness.end_syncs(error)
    harness.syncs = later


def assert_swap_is_refused(harness: LogHarness, swap: SegmentSwap) -> None:
    swap.create_swap_files(harness.turn)
    harness.commit()
    assert swap.stage is SwapStage.CANCELLED
    assert not [
        name for name in harness.disk.list(DIRECTORY) if name.endswith((".cleaned", ".swap"))
    ]


def test_a_failed_log_takes_no_compacted_segments() -> None:
    harness = two_dirty_segments()
    swap = cleaned(harness)
    harness.log.mark_failed("a write has failed")
    assert_swap_is_refused(harness, swap)


def test_an_incomplete_compacted_file_replaces_no_segment() -> None:
    harness = two_dirty_segments()
    swap = cleaned(harness)
    del harness.disk.files[harness.log.chain.items[1].path + ".cleaned"].data[-1]
    assert_swap_is_refused(harness, swap)


@pytest.mark.parametrize(
    ("truncated_to", "new_batches"),
    [
        pytest.param(0, [2, 2], id="another segment with the same offsets"),
        pytest.param(2, [3], id="the same segment with another end"),
    ],
)
def test_a_compacted_segment_does_not_replace_records_written_after_a_truncation(
    truncated_to: int, new_batches: list[int]
) -> None:
    harness = two_dirty_segments()
    swap = cleaned(harness)
    harness.log.set_high_watermark(0)
    harness.log.truncate_to(harness.turn, truncated_to)
    written(harness, *(keyed(*[(b"c", b"new")] * count) for count in new_batches))
    assert_swap_is_refused(harness, swap)


def test_a_compacted_segment_does_not_replace_a_segment_that_is_active_again() -> None:
    harness = two_dirty_segments()
    swap = cleaned(harness)
    harness.log.set_high_watermark(2)
    harness.log.truncate_to(harness.turn, 2)
    harness.produce(keyed((b"c", b"1"), (b"c", b"2")))
    harness.commit()
    assert_swap_is_refused(harness, swap)


def test_no_compaction_is_planned_during_a_swap() -> None:
    harness = two_dirty_segments()
    prepared(harness)
    assert plan.plan_compaction(harness.log, harness.turn) is None


def test_each_step_of_a_swap_waits_until_all_new_segments_are_synced() -> None:
    harness = two_dirty_segments()
    swap = prepared(harness)
    harness.commit(synced=False)
    end_first_sync(harness)
    assert swap.stage is SwapStage.PREPARING
    harness.end_syncs()
    swap.replace_files(harness.turn)
    harness.commit()
    swap.replace_segments(harness.turn)
    harness.commit(synced=False)
    end_first_sync(harness)
    assert harness.log.first_dirty_offset == 0
    harness.end_syncs()
    assert harness.log.first_dirty_offset == 4


def test_a_failed_sync_of_a_segment_that_is_already_in_use_damages_the_log() -> None:
    harness = two_dirty_segments()
    swap = prepared(harness)
    harness.commit()
    swap.replace_files(harness.turn)
    harness.commit()
    swap.replace_segments(harness.turn)
    harness.commit(synced=False)
    end_first_sync(harness, errno.EIO)
    assert harness.log.is_damaged


def test_no_old_file_is_deleted_after_a_failed_rename() -> None:
    harness = two_dirty_segments()
    swap = prepared(harness)
    harness.commit()
    swap.replace_files(harness.turn)
    harness.disk.fail_next[harness.log.chain.items[0].path + ".swap"] = errno.EIO
    harness.commit()
    harness.log.mark_failed("a rename has failed")
    swap.replace_segments(harness.turn)
    assert not harness.turn.disk
    assert not harness.turn.timers
    harness.reopen(RestartKind.CRASH)
    assert content(harness) == {b"a": b"2", b"b": b"2"}


# --- recovery completes a swap --------------------------------------------------------------


@pytest.mark.parametrize("restart", RestartKind)
def test_recovery_replaces_exactly_the_segments_that_a_swap_file_has_merged(
    restart: RestartKind,
) -> None:
    harness = LogHarness(compacted_config())
    harness.produce(keyed((b"a", b"1")))
    written(harness, keyed((b"b", b"1")), keyed((b"a", b"2")))
    harness.produce(keyed((b"c", b"1")))
    prepared(harness)
    harness.shut_down()
    for _ in range(2):
        log = harness.reopen(restart)
        assert log.chain.bases == [0, 3]
        assert [record.offset for record in records_in(harness)] == [1, 2, 3]
        names = harness.disk.list(DIRECTORY)
        assert not [name for name in names if name.endswith((".swap", ".deleted"))]
        assert all(path in harness.disk.files for segment in log.chain for path in segment.paths())


def test_a_swap_that_recovery_completes_keeps_no_transaction_index_of_the_old_segment() -> None:
    """TXN-10. When compaction has removed the marker, its entry would hide later transactions."""
    harness = LogHarness(compacted_config())
    harness.produce(transactional(7))
    end(harness, 7, is_commit=False)
    written(harness, keyed((b"a", b"1")))
    prepared(harness)
    harness.shut_down()
    assert harness.reopen(RestartKind.CLEAN).aborted_transactions(0, 3) == []


# --- what a merged segment inherits ---------------------------------------------------------


def test_a_merged_segment_without_timestamps_is_as_old_as_its_newest_part() -> None:
    harness = LogHarness(compacted_config(applies_retention=True, retention_ms=1000))
    harness.produce(build_batch([Record(b"1", b"a", timestamp=-1)]))
    harness.turn.wall_ms = WALL_MS + 500
    harness.log.roll(harness.turn)
    written(harness, build_batch([Record(b"1", b"b", timestamp=-1)]))
    harness.turn.wall_ms = WALL_MS + 1500
    assert compact(harness) is not None
    assert harness.log.apply_retention(harness.turn) == []
    harness.turn.wall_ms += 1
    assert harness.log.apply_retention(harness.turn) == [0]


def test_a_producer_whose_batches_were_deleted_is_known_after_compaction_and_truncation() -> None:
    """INV-14. Only the snapshot at the log start has this producer then."""
    harness = LogHarness(compacted_config())
    written(harness, keyed((b"a", b"1"), producer_id=7, producer_epoch=0, base_sequence=0))
    written(harness, keyed((b"b", b"1")), keyed((b"c", b"1")))
    harness.log.advance_log_start(harness.turn, 1)
    assert compact(harness) is not None
    harness.log.set_high_watermark(2)
    harness.log.truncate_to(harness.turn, 2)
    harness.commit()
    assert harness.reopen(RestartKind.CRASH).producers.ids() == [7]
