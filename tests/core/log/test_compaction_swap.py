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
from tests.support.core.log.bench import DIRECTORY, WALL_MS, Bench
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
from tests.support.core.log.transacting import end, transactional
from tests.support.seeds import quick_first


def story(seed: int) -> tuple[Bench, Writer, FragileDisk]:
    """A log that was compacted once, and has new records since."""
    disk = FragileDisk()
    bench = Bench(compacted_config(), disk)
    writer = Writer(bench, Random(seed), keys=4)
    writer.fill(15)
    assert compact(bench) is not None
    writer.fill(15)
    bench.log.syncs.flush(bench.turn)
    bench.commit()
    bench.recovery_point = bench.log.flushed_end
    bench.turn.clear()
    return bench, writer, disk


def cleaned(bench: Bench) -> SegmentSwap:
    """Do the compactor's work, and return a swap that has not begun yet."""
    compaction_plan = plan.plan_compaction(bench.log, bench.turn)
    assert compaction_plan is not None
    job = compaction_plan.make_job(1, bench.turn.wall_ms, 1 << 20)
    return SegmentSwap(bench.log, clean_now(job, bench.disk), compaction_plan.segments)


def prepared(bench: Bench) -> SegmentSwap:
    """Compact the log, and prepare the swap."""
    swap = cleaned(bench)
    swap.create_swap_files(bench.turn)
    return swap


def deaths(seed: int) -> Iterator[tuple[Bench, Writer, FragileDisk]]:
    """Repeat `story`, each time with a crash before another disk operation of the compaction."""
    for operations in range(10_000):
        bench, writer, disk = story(seed)
        disk.left = operations
        try:
            compact(bench)
        except Killed:
            disk.left = -1
            yield bench, writer, disk
        else:
            assert operations > 15
            return


@pytest.mark.extended
@pytest.mark.parametrize("seed", quick_first(range(6), 1))
@pytest.mark.parametrize("restart", [RestartKind.CRASH, RestartKind.CLEAN])
def test_a_kill_before_any_operation_loses_nothing(seed: int, restart: RestartKind) -> None:
    for bench, writer, _ in deaths(seed):
        bench.reopen(restart)
        check_after(bench, writer)


@pytest.mark.extended
@pytest.mark.parametrize("seed", quick_first(range(6), 1))
def test_a_power_failure_before_any_operation_loses_nothing(seed: int) -> None:
    for number, (bench, writer, disk) in enumerate(deaths(seed)):
        disk.lose_power(Random(seed * 1000 + number))
        bench.reopen(RestartKind.LOSSY)
        check_after(bench, writer)


@pytest.mark.extended
@pytest.mark.parametrize("seed", quick_first(range(6), 1))
def test_an_interrupted_recovery_can_be_repeated(seed: int) -> None:
    for number, (bench, writer, disk) in enumerate(deaths(seed)):
        for operations in range(60):
            disk.left = operations
            try:
                bench.reopen(RestartKind.CRASH)
            except Killed:
                disk.left = -1
                if operations % 3 == 0:
                    disk.lose_power(Random(number * 100 + operations))
            else:
                disk.left = -1
                break
        check_after(bench, writer)


def check_after(bench: Bench, writer: Writer) -> None:
    log = bench.log
    assert log.log_end_offset == writer.batches[-1][1] + 1
    check_against(bench, writer)
    left = bench.disk.list(DIRECTORY)
    assert not [n for n in left if n.endswith((".cleaned", ".swap", ".deleted"))]
    # The next compaction succeeds.
    writer.fill(10)
    compact(bench)
    check_against(bench, writer)
    bench.shut_down()
    bench.reopen(RestartKind.CLEAN)
    check_against(bench, writer)


# --- changes during a compaction ------------------------------------------------------------


@pytest.mark.extended
def test_the_log_may_change_while_it_is_compacted() -> None:
    for seed in range(40):
        random = Random(seed)
        bench = Bench(compacted_config())
        writer = Writer(bench, random, keys=4)
        writer.fill(40)
        change_kind = random.choice(["append", "start", "retention"])

        def change(
            bench: Bench = bench, writer: Writer = writer, change_kind: str = change_kind
        ) -> None:
            log = bench.log
            if change_kind == "append":
                writer.fill(7)
            elif change_kind == "start":
                log.advance_log_start(bench.turn, log.log_start_offset + 20)
            else:
                log.config = compacted_config(applies_retention=True, retention_bytes=3000)
                log.apply_retention(bench.turn)
            bench.commit(synced=False)

        outcome = compact(bench, between=change)
        assert (outcome is None) == (change_kind != "append")
        assert not [n for n in bench.disk.list(DIRECTORY) if n.endswith((".cleaned", ".swap"))]
        start = bench.log.log_start_offset
        expected = {r.key: r.value for o, r in sorted(writer.records.items()) if o >= start}
        assert living(content(bench)) == living(expected)
        bench.log_start_offset = start
        bench.reopen(RestartKind.CRASH)
        assert living(content(bench)) == living(expected)


def test_a_log_may_be_compacted_and_have_retention() -> None:
    for seed in range(10):
        bench = Bench(compacted_config(applies_retention=True, retention_bytes=2000))
        writer = Writer(bench, Random(seed), keys=60)
        for _ in range(4):
            writer.fill(25)
            compact(bench)
            bench.log.apply_retention(bench.turn)
            bench.commit()
        start = bench.log.log_start_offset
        assert start > 0
        expected = {r.key: r.value for o, r in sorted(writer.records.items()) if o >= start}
        assert living(content(bench)) == living(expected)
        bench.log_start_offset = start
        bench.shut_down()
        bench.reopen(RestartKind.CLEAN)
        assert living(content(bench)) == living(expected)


def test_a_truncation_below_the_compacted_segments_cancels_the_swap() -> None:
    bench, _, _ = story(1)
    log = bench.log
    swap = prepared(bench)
    bench.commit(synced=False)
    cut = log.chain.items[1].base_offset
    log.set_high_watermark(0)
    log.truncate_to(bench.turn, cut)
    bench.commit()
    assert swap.stage is SwapStage.CANCELLED
    assert not [name for name in bench.disk.list(DIRECTORY) if name.endswith(".swap")]
    assert log.log_end_offset == log.first_dirty_offset == cut
    bench.recovery_point = log.flushed_end
    assert bench.reopen(RestartKind.CRASH).log_end_offset == cut


def test_a_reply_of_the_same_turn_reads_the_old_segment() -> None:
    bench, _, _ = story(2)
    log = bench.log
    swap = prepared(bench)
    bench.commit()
    before, _ = log.read_bytes(0, 1 << 20, log.log_end_offset)
    bench.turn.reply(1, list(log.read(0, 1 << 20, log.log_end_offset).spans))
    swap.replace_files(bench.turn)
    parts = bench.turn.replies[0].parts
    operations = bench.turn.disk
    bench.turn.disk = []
    assert all(bench.disk.perform(operation) == 0 for operation in operations)
    read = [
        bench.disk.read(part.path, part.position, part.size)
        for part in parts
        if isinstance(part, FileSpan)
    ]
    assert b"".join(read) == before
    swap.replace_segments(bench.turn)
    assert log.read_bytes(0, 1 << 20, log.log_end_offset)[0] != before


def test_retention_does_not_break_a_reply_of_the_same_turn() -> None:
    bench, _, _ = story(3)
    log = bench.log
    before, _ = log.read_bytes(0, 300, log.log_end_offset)
    bench.turn.reply(1, list(log.read(0, 300, log.log_end_offset).spans))
    log.config = compacted_config(applies_retention=True, retention_bytes=0)
    assert log.apply_retention(bench.turn)
    delete_dropped_files(log, bench.turn)
    [reply] = bench.turn.replies
    operations = bench.turn.disk
    bench.turn.disk = []
    for operation in operations:
        bench.disk.perform(operation)
    read = [
        bench.disk.read(part.path, part.position, part.size)
        for part in reply.parts
        if isinstance(part, FileSpan)
    ]
    assert b"".join(read) == before


def test_old_files_are_renamed_and_deleted_after_the_delay() -> None:
    bench, _, _ = story(4)
    swap = prepared(bench)
    bench.commit()
    swap.replace_files(bench.turn)
    operations = bench.turn.disk
    bench.turn.disk = []
    assert all(bench.disk.perform(operation) == 0 for operation in operations)
    swap.replace_segments(bench.turn)
    [(_, timer)] = bench.turn.timers
    assert isinstance(timer, FileDeletionDue)
    bench.commit()
    deleted = [n for n in bench.disk.list(DIRECTORY) if n.endswith(".deleted")]
    assert len(deleted) == len(timer.paths)
    timer.delete_paths(bench.turn)
    bench.commit()
    assert not [n for n in bench.disk.list(DIRECTORY) if n.endswith(".deleted")]


def test_a_failed_sync_leaves_the_old_segments_in_use() -> None:
    bench, writer, _ = story(5)
    log = bench.log
    swap = prepared(bench)
    bench.commit(synced=False)
    bench.end_syncs(errno.EIO)
    assert swap.stage is SwapStage.FAILED
    swap.cancel(bench.turn)
    bench.commit()
    assert not log.failure
    check_against(bench, writer)
    assert compact(bench) is not None
    check_against(bench, writer)


def test_an_incomplete_swap_file_is_ignored() -> None:
    bench, writer, _ = story(6)
    prepared(bench)
    bench.commit()
    for path, file in bench.disk.files.items():
        if path.endswith(".log.swap"):
            file.data[-1] ^= 1
    bench.reopen(RestartKind.CRASH)
    check_after(bench, writer)


def test_a_missing_segment_is_noticed_in_spite_of_a_swap_file() -> None:
    bench, _, disk = story(7)
    assert compact(bench) is not None
    missing = bench.log.chain.items[1].path
    bench.shut_down()
    assert disk.files.pop(missing)
    with pytest.raises(CorruptLogError):
        bench.reopen(RestartKind.CLEAN)


# --- a swap of two segments -----------------------------------------------------------------


def two_dirty_segments() -> Bench:
    """A log with the sealed segments 0 and 2, which both lose a record, and are not merged."""
    bench = Bench(compacted_config(segment_bytes=200))
    written(bench, keyed((b"a", b"1"), (b"a", b"2")), keyed((b"b", b"1"), (b"b", b"2")))
    return bench


def end_first_sync(bench: Bench, error: int = 0) -> None:
    first, *later = bench.syncs
    bench.syncs = [first]
    bench.end_syncs(error)
    bench.syncs = later


def assert_swap_is_refused(bench: Bench, swap: SegmentSwap) -> None:
    swap.create_swap_files(bench.turn)
    bench.commit()
    assert swap.stage is SwapStage.CANCELLED
    assert not [name for name in bench.disk.list(DIRECTORY) if name.endswith((".cleaned", ".swap"))]


def test_a_failed_log_takes_no_compacted_segments() -> None:
    bench = two_dirty_segments()
    swap = cleaned(bench)
    bench.log.mark_failed("a write has failed")
    assert_swap_is_refused(bench, swap)


def test_an_incomplete_compacted_file_replaces_no_segment() -> None:
    bench = two_dirty_segments()
    swap = cleaned(bench)
    del bench.disk.files[bench.log.chain.items[1].path + ".cleaned"].data[-1]
    assert_swap_is_refused(bench, swap)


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
    bench = two_dirty_segments()
    swap = cleaned(bench)
    bench.log.set_high_watermark(0)
    bench.log.truncate_to(bench.turn, truncated_to)
    written(bench, *(keyed(*[(b"c", b"new")] * count) for count in new_batches))
    assert_swap_is_refused(bench, swap)


def test_a_compacted_segment_does_not_replace_a_segment_that_is_active_again() -> None:
    bench = two_dirty_segments()
    swap = cleaned(bench)
    bench.log.set_high_watermark(2)
    bench.log.truncate_to(bench.turn, 2)
    bench.produce(keyed((b"c", b"1"), (b"c", b"2")))
    bench.commit()
    assert_swap_is_refused(bench, swap)


def test_no_compaction_is_planned_during_a_swap() -> None:
    bench = two_dirty_segments()
    prepared(bench)
    assert plan.plan_compaction(bench.log, bench.turn) is None


def test_each_step_of_a_swap_waits_until_all_new_segments_are_synced() -> None:
    bench = two_dirty_segments()
    swap = prepared(bench)
    bench.commit(synced=False)
    end_first_sync(bench)
    assert swap.stage is SwapStage.PREPARING
    bench.end_syncs()
    swap.replace_files(bench.turn)
    bench.commit()
    swap.replace_segments(bench.turn)
    bench.commit(synced=False)
    end_first_sync(bench)
    assert bench.log.first_dirty_offset == 0
    bench.end_syncs()
    assert bench.log.first_dirty_offset == 4


def test_a_failed_sync_of_a_segment_that_is_already_in_use_damages_the_log() -> None:
    bench = two_dirty_segments()
    swap = prepared(bench)
    bench.commit()
    swap.replace_files(bench.turn)
    bench.commit()
    swap.replace_segments(bench.turn)
    bench.commit(synced=False)
    end_first_sync(bench, errno.EIO)
    assert bench.log.is_damaged


def test_no_old_file_is_deleted_after_a_failed_rename() -> None:
    bench = two_dirty_segments()
    swap = prepared(bench)
    bench.commit()
    swap.replace_files(bench.turn)
    bench.disk.fail_next[bench.log.chain.items[0].path + ".swap"] = errno.EIO
    bench.commit()
    bench.log.mark_failed("a rename has failed")
    swap.replace_segments(bench.turn)
    assert not bench.turn.disk
    assert not bench.turn.timers
    bench.reopen(RestartKind.CRASH)
    assert content(bench) == {b"a": b"2", b"b": b"2"}


# --- recovery completes a swap --------------------------------------------------------------


@pytest.mark.parametrize("restart", RestartKind)
def test_recovery_replaces_exactly_the_segments_that_a_swap_file_has_merged(
    restart: RestartKind,
) -> None:
    bench = Bench(compacted_config())
    bench.produce(keyed((b"a", b"1")))
    written(bench, keyed((b"b", b"1")), keyed((b"a", b"2")))
    bench.produce(keyed((b"c", b"1")))
    prepared(bench)
    bench.shut_down()
    for _ in range(2):
        log = bench.reopen(restart)
        assert log.chain.bases == [0, 3]
        assert [record.offset for record in records_in(bench)] == [1, 2, 3]
        names = bench.disk.list(DIRECTORY)
        assert not [name for name in names if name.endswith((".swap", ".deleted"))]
        assert all(path in bench.disk.files for segment in log.chain for path in segment.paths())


def test_a_swap_that_recovery_completes_keeps_no_transaction_index_of_the_old_segment() -> None:
    """TXN-10. When compaction has removed the marker, its entry would hide later transactions."""
    bench = Bench(compacted_config())
    bench.produce(transactional(7))
    end(bench, 7, is_commit=False)
    written(bench, keyed((b"a", b"1")))
    prepared(bench)
    bench.shut_down()
    assert bench.reopen(RestartKind.CLEAN).aborted_transactions(0, 3) == []


# --- what a merged segment inherits ---------------------------------------------------------


def test_a_merged_segment_without_timestamps_is_as_old_as_its_newest_part() -> None:
    bench = Bench(compacted_config(applies_retention=True, retention_ms=1000))
    bench.produce(build_batch([Record(b"1", b"a", timestamp=-1)]))
    bench.turn.wall_ms = WALL_MS + 500
    bench.log.roll(bench.turn)
    written(bench, build_batch([Record(b"1", b"b", timestamp=-1)]))
    bench.turn.wall_ms = WALL_MS + 1500
    assert compact(bench) is not None
    assert bench.log.apply_retention(bench.turn) == []
    bench.turn.wall_ms += 1
    assert bench.log.apply_retention(bench.turn) == [0]


def test_a_producer_whose_batches_were_deleted_is_known_after_compaction_and_truncation() -> None:
    """INV-14. Only the snapshot at the log start has this producer then."""
    bench = Bench(compacted_config())
    written(bench, keyed((b"a", b"1"), producer_id=7, producer_epoch=0, base_sequence=0))
    written(bench, keyed((b"b", b"1")), keyed((b"c", b"1")))
    bench.log.advance_log_start(bench.turn, 1)
    assert compact(bench) is not None
    bench.log.set_high_watermark(2)
    bench.log.truncate_to(bench.turn, 2)
    bench.commit()
    assert bench.reopen(RestartKind.CRASH).producers.ids() == [7]
