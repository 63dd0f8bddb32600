"""Recovery with each file damaged, after each kind of restart. Damage is found, not served, and
below the recovery point always reported."""

from __future__ import annotations

import pytest

from kcluster.config import LogConfig
from kcluster.core import traces
from kcluster.core.log.leader_epochs import LeaderEpochs
from kcluster.core.log.partition_log import PartitionLog, RestartKind
from kcluster.core.log.segment import LOG, file_name
from kcluster.core.turn import Replace, Turn
from kcluster.errors import CorruptLogError
from kcluster.sim.disk import SimFile
from tests.support.core.log.filled import CONFIG, active, filled
from tests.support.core.log.harness import DIRECTORY, TP, WALL_MS, LogHarness, batch
from tests.support.core.log.transacting import end, read_committed, transactional


def path(name: str) -> str:
    return f"{DIRECTORY}/{name}"


def state(log: PartitionLog) -> tuple[object, ...]:
    return (
        log.log_start_offset,
        log.log_end_offset,
        log.last_epoch,
        log.epochs.entries(),
        log.producers.last_batches(),
        log.segment_sizes(),
        [
            (list(s.indexes.offset_index.offsets), list(s.indexes.offset_index.positions))
            for s in log.chain
        ],
        [s.indexes.largest_timestamp() for s in log.chain],
    )


@pytest.mark.parametrize("restart", RestartKind)
def test_the_log_is_the_same_after_a_restart(restart: RestartKind) -> None:
    harness = filled()
    before = state(harness.log)
    content = harness.content()
    if restart is RestartKind.CLEAN:
        harness.shut_down()
    assert state(harness.reopen(restart)) == before
    assert harness.content() == content
    harness.produce(batch(1), 9)
    harness.commit()
    assert harness.log.log_end_offset == 21


@pytest.mark.parametrize("junk", [b"\0" * 40, b"\0" * 200, b"torn" * 30, "half"])
def test_an_unfinished_write_is_cut_off_after_a_crash(junk: bytes | str) -> None:
    harness = filled()
    whole = harness.content()
    if junk == "half":
        active(harness)[-30:] = b""
    else:
        active(harness).extend(junk)  # type: ignore[arg-type]
    harness.reopen()
    content = harness.content()
    assert whole.startswith(content)
    assert harness.log.log_end_offset == (19 if isinstance(junk, str) else 20)
    assert bytes(active(harness)) == whole[-len(active(harness)) :] or isinstance(junk, str)
    sequence = harness.log.producers.last_batches()[3][1][-1][1]
    assert sequence == harness.log.log_end_offset - 1


def test_recovery_reports_how_much_it_has_cut_off() -> None:
    harness = filled()
    active(harness).extend(b"torn")
    turn = Turn()
    PartitionLog(TP, DIRECTORY, harness.disk, CONFIG).open(turn, RestartKind.CRASH)
    assert turn.traces == [traces.LogRecovered("orders", 0, 20, 4)]


def test_all_segments_after_an_incomplete_one_are_deleted() -> None:
    harness = filled()
    bases = harness.log.chain.bases
    harness.disk.files[harness.log.chain.items[1].path].data[70] ^= 1
    harness.reopen(RestartKind.LOSSY)
    assert harness.log.log_end_offset == bases[1]
    logs = [name for name in harness.disk.list(DIRECTORY) if name.endswith(".log")]
    assert len(logs) == 2
    assert harness.reopen(RestartKind.CRASH).log_end_offset == bases[1]


@pytest.mark.parametrize("restart", RestartKind)
@pytest.mark.parametrize("segment", [1, -1])
def test_a_file_that_ends_below_the_recovery_point_is_reported(
    restart: RestartKind, segment: int
) -> None:
    harness = filled(flushed=True)
    if restart is RestartKind.CLEAN:
        harness.shut_down()
    harness.disk.files[harness.log.chain.items[segment].path].data[-30:] = b""
    files = {name: bytes(file.data) for name, file in harness.disk.files.items()}
    with pytest.raises(CorruptLogError):
        harness.reopen(restart)
    assert {name: bytes(file.data) for name, file in harness.disk.files.items()} == files
    log = harness.reopen(restart, repair=True)
    assert log.log_end_offset == (19 if segment == -1 else harness.log.chain.items[1].end_offset)
    assert harness.content()


@pytest.mark.parametrize("restart", RestartKind)
@pytest.mark.parametrize(("victim", "error"), [(1, "should begin at"), (-1, "was synced")])
def test_a_missing_segment_below_the_recovery_point_is_reported(
    restart: RestartKind, victim: int, error: str
) -> None:
    harness = filled(flushed=True)
    del harness.disk.files[harness.log.chain.items[victim].path]
    with pytest.raises(CorruptLogError, match=error):
        harness.reopen(restart)


def test_a_gap_above_the_recovery_point_is_cut_off_only_after_a_power_failure() -> None:
    harness = filled()
    missing = harness.log.chain.items[1]
    harness.recovery_point = missing.base_offset
    del harness.disk.files[missing.path]
    with pytest.raises(CorruptLogError, match="should begin at"):
        harness.reopen(RestartKind.CRASH)
    assert harness.reopen(RestartKind.LOSSY).log_end_offset == missing.base_offset
    assert [name for name in harness.disk.list(DIRECTORY) if name.endswith(LOG)] == [
        file_name(0, LOG)
    ]


def test_a_segment_within_another_one_is_damage_after_a_clean_shutdown() -> None:
    harness = filled()
    harness.shut_down()
    harness.disk.perform(Replace(path(file_name(1, LOG)), batch(base_offset=1, leader_epoch=0)))
    with pytest.raises(CorruptLogError, match="should begin at"):
        harness.reopen(RestartKind.CLEAN)


def test_an_incomplete_batch_is_damage_after_a_clean_shutdown_even_without_checkpoints() -> None:
    harness = filled()
    harness.shut_down()
    harness.recovery_point = 0
    del active(harness)[-5:]
    with pytest.raises(CorruptLogError):
        harness.reopen(RestartKind.CLEAN)


@pytest.mark.parametrize("damage", ["flipped", "cut"])
def test_a_segment_that_a_power_failure_brought_back_does_not_make_records_count_as_durable(
    damage: str,
) -> None:
    harness = filled(3)
    harness.recovery_point = 1
    if damage == "flipped":
        active(harness)[-1] ^= 1
    else:
        del active(harness)[-1]
    harness.disk.perform(Replace(path(file_name(1, LOG)), batch(base_offset=1, leader_epoch=0)))
    assert harness.reopen(RestartKind.LOSSY).log_end_offset == 2
    assert active(harness) == harness.content()


def test_a_log_that_was_cut_off_is_synced_so_that_the_old_records_cannot_return() -> None:
    harness = filled(flushed=True)
    harness.recovery_point = 0
    harness.disk.files[harness.log.chain.items[1].path].data[70] ^= 1
    end_offset = harness.reopen(RestartKind.LOSSY).log_end_offset
    harness.disk.lose_power()
    assert harness.reopen(RestartKind.LOSSY).log_end_offset == end_offset


def test_files_that_only_look_like_segments_are_ignored_and_kept() -> None:
    harness = filled()
    harness.shut_down()
    names = ["1.log", "notes-on-this-outage.log"]
    for name in names:
        harness.disk.perform(Replace(path(name), b"text"))
    assert harness.reopen(RestartKind.CLEAN).log_end_offset == 20
    assert set(names) <= set(harness.disk.list(DIRECTORY))


@pytest.mark.parametrize("recovery_point", [0, 3, 5, 20])
def test_a_segment_that_a_power_failure_brought_back_replaces_no_records(
    recovery_point: int,
) -> None:
    harness = filled(flushed=True)
    harness.recovery_point = recovery_point
    content = harness.content()
    before = state(harness.log)
    first, second = harness.log.chain.items[:2]
    inside = first.base_offset + 1
    assert inside < second.base_offset
    # This segment existed before a truncation, which was not synced to disk.
    stale = batch(2, size=60, base_offset=inside, leader_epoch=0)
    harness.disk.files[path(file_name(inside, LOG))] = SimFile(bytearray(stale))
    harness.reopen(RestartKind.LOSSY)
    assert (harness.content(), state(harness.log)) == (content, before)
    assert path(file_name(inside, LOG)) not in harness.disk.files


@pytest.mark.parametrize("position", [0, 5, 8, 12, 17, 45, 65, 100])
def test_a_flipped_bit_in_a_sealed_segment_is_never_served(position: int) -> None:
    """`position` is in the offset, length or epoch (which the CRC does not cover), the CRC, or a
    record."""
    for restart in RestartKind:
        harness = filled(flushed=True)
        harness.shut_down()
        harness.disk.files[harness.log.chain.items[1].path].data[position + 131 * 0] ^= 4
        with pytest.raises(CorruptLogError):
            harness.reopen(restart)
            harness.content()
        if harness.log.log_end_offset:
            assert harness.log.failure


@pytest.mark.parametrize("victim", [5, 8, 19])
@pytest.mark.parametrize("bit", [0, 23])
def test_a_batch_with_a_damaged_epoch_is_cut_off_with_all_later_ones(victim: int, bit: int) -> None:
    """The CRC does not cover the epoch, and a higher one was accepted. Only the next batch, if
    there was one, was then found to be damaged (seed 1101444)."""
    harness = filled(flushed=False)
    before = harness.content()
    segment = harness.log.chain.items[harness.log.chain.index_of(victim)]
    position, base_offset = segment.find_batch(victim)
    at = position + 12  # the leader epoch, behind offset and length
    data = harness.disk.files[segment.path].data
    data[at : at + 4] = (int.from_bytes(data[at : at + 4], "big") ^ (1 << bit)).to_bytes(4, "big")
    with pytest.raises(CorruptLogError):
        harness.reopen(RestartKind.CRASH)
    log = harness.reopen(RestartKind.CRASH, repair=True)
    assert log.log_end_offset == base_offset
    assert before.startswith(harness.content())


def test_a_damaged_epoch_of_the_last_batch_is_found_after_a_clean_shutdown() -> None:
    harness = filled()
    harness.shut_down()
    position, _ = harness.log.chain.active.find_batch(19)
    active(harness)[position + 12] ^= 1  # the leader epoch, behind offset and length
    with pytest.raises(CorruptLogError, match="leader-epoch-checkpoint has 2"):
        harness.reopen(RestartKind.CLEAN)
    log = harness.reopen(RestartKind.CLEAN, repair=True)
    assert (log.log_end_offset, log.epochs.latest) == (19, 2)


def test_verify_segment_checks_the_whole_segment() -> None:
    harness = filled(flushed=True)
    harness.shut_down()
    harness.disk.files[harness.log.chain.items[1].path].data[90] ^= 4
    log = harness.reopen(RestartKind.CLEAN)
    log.verify_segment(log.chain.bases[0])
    with pytest.raises(CorruptLogError):
        log.verify_segment(log.chain.bases[1])


def test_each_range_is_checked_once() -> None:
    harness = filled(flushed=True)
    harness.shut_down()
    log = harness.reopen(RestartKind.CLEAN)
    segment = log.chain.items[1]
    assert not segment.is_range_verified(0, segment.size)
    harness.content()
    assert segment.is_range_verified(0, segment.size)
    assert segment._checked == [(0, segment.size)]


@pytest.mark.parametrize("damage", ["missing", "cut", "flipped", "empty"])
@pytest.mark.parametrize("suffix", ["index", "timeindex"])
@pytest.mark.parametrize("restart", RestartKind)
def test_a_damaged_index_is_rebuilt(damage: str, suffix: str, restart: RestartKind) -> None:
    harness = filled(flushed=True)
    harness.shut_down()
    before = harness.content()
    expected = [harness.log.offset_for_timestamp(1_700_000_000_000 + n) for n in range(3)]
    for name, file in list(harness.disk.files.items()):
        if name.endswith("." + suffix):
            if damage == "missing":
                del harness.disk.files[name]
            elif damage == "cut":
                file.data[-1:] = b""
            elif damage == "empty":
                file.data.clear()
            elif file.data:
                file.data[6] ^= 0x55
    harness.reopen(restart)
    for offset in range(20):
        assert harness.log.read(offset, 1, 20).first_offset == offset
    assert harness.content() == before
    matches = [harness.log.offset_for_timestamp(1_700_000_000_000 + n) for n in range(3)]
    assert matches == expected


@pytest.mark.parametrize("content", [None, b"", b"rubbish", b"0\n1\n0 0\n"])
@pytest.mark.parametrize("restart", RestartKind)
def test_the_epoch_cache_is_rebuilt_from_the_log(
    content: bytes | None, restart: RestartKind
) -> None:
    harness = filled(flushed=True)
    harness.shut_down()
    name = path("leader-epoch-checkpoint")
    if content is None:
        del harness.disk.files[name]
    else:
        harness.disk.perform(Replace(name, content))
    log = harness.reopen(restart)
    assert log.epochs.entries() == [(0, 0), (1, 8), (2, 16)]
    assert bytes(harness.disk.files[name].data).startswith(b"0\n4\n0 0\n1 8\n2 16\n2147483647 ")


def test_the_epoch_cache_of_an_empty_log_is_written_again_when_it_was_damaged() -> None:
    harness = LogHarness(CONFIG)
    name = path("leader-epoch-checkpoint")
    harness.disk.perform(Replace(name, b""))
    harness.reopen(RestartKind.LOSSY)
    assert harness.disk.files[name].data.startswith(b"0\n1\n")


@pytest.mark.parametrize("restart", [RestartKind.CLEAN, RestartKind.CRASH])
def test_a_leader_epoch_without_records_survives_a_restart(restart: RestartKind) -> None:
    harness = filled()
    harness.log.assign_epoch(harness.turn, 7, 20)
    harness.commit()
    log = harness.reopen(restart)
    assert log.epochs.entries()[-1] == (7, 20)
    assert log.end_offset_for_epoch(7) == (7, 20)
    assert log.last_epoch == 2


def test_snapshots_above_the_log_end_are_deleted() -> None:
    harness = filled()
    newest = harness.log.snapshots.newest_offset
    for segment in harness.log.chain.items[1:]:
        del harness.disk.files[segment.path]
    log = harness.reopen()
    assert log.log_end_offset < newest
    assert all(offset <= log.log_end_offset for offset in log.snapshots.offsets)
    names = [n for n in harness.disk.list(DIRECTORY) if n.endswith(".snapshot")]
    assert len(names) == len(log.snapshots.offsets)


def test_a_damaged_snapshot_is_ignored() -> None:
    harness = filled()
    before = harness.log.producers.last_batches()
    for name, file in harness.disk.files.items():
        if name.endswith(".snapshot"):
            file.data[12] ^= 1
    assert harness.reopen().producers.last_batches() == before


def test_a_snapshot_of_another_offset_is_ignored() -> None:
    harness = filled()
    later_state = harness.log.producers.encode()
    harness.log.truncate_to(harness.turn, 3)
    harness.commit()
    harness.shut_down()
    before = harness.log.producers.last_batches()
    for offset in harness.log.snapshots.offsets:
        harness.disk.remove_durably(harness.log.snapshots.path(offset))
    harness.disk.perform(Replace(path("00000000000000000001.snapshot"), later_state))
    assert harness.reopen(RestartKind.CLEAN).producers.last_batches() == before


def test_files_of_unfinished_deletions_are_deleted() -> None:
    harness = filled()
    for name in ("00000000000000000000.log.deleted", "leader-epoch-checkpoint.tmp"):
        harness.disk.perform(Replace(path(name), b"old"))
    harness.disk.perform(Replace(path("00000000000000000099.index"), b""))
    harness.reopen()
    left = harness.disk.list(DIRECTORY)
    assert not [name for name in left if name.endswith((".deleted", ".tmp")) or "99.index" in name]


def test_a_file_that_only_ends_like_a_leftover_stays() -> None:
    harness = filled()
    harness.disk.perform(Replace(path("notes.tmp"), b"of a user"))
    harness.reopen()
    assert "notes.tmp" in harness.disk.list(DIRECTORY)


def test_a_truncation_lowers_the_checkpointed_recovery_point_first() -> None:
    harness = filled(flushed=True)
    observed_offsets: list[tuple[int, int]] = []
    harness.log.lower_recovery_point = lambda turn, log, offset: observed_offsets.append(
        (offset, len(turn.disk))
    )
    harness.log.truncate_to(harness.turn, 11)
    assert observed_offsets == [(11, 0)]
    harness.commit()
    assert harness.log.flushed_end == 11
    harness.recovery_point = 11
    assert harness.reopen().log_end_offset == 11


def test_an_emptied_log_still_knows_the_producers_of_its_snapshot() -> None:
    """INV-14. Otherwise the next restart would bring back producers that this one has forgotten."""
    harness = LogHarness()
    harness.produce(batch(4, producer_id=7, producer_epoch=0, base_sequence=0))
    harness.commit()
    harness.shut_down()
    last_batches = harness.log.producers.last_batches()
    harness.disk.files[path("00000000000000000000.log")].data.clear()
    harness.log_start_offset = 4
    for restart in (RestartKind.LOSSY, RestartKind.CRASH):
        log = harness.reopen(restart)
        assert (log.log_start_offset, log.log_end_offset) == (4, 4)
        assert log.producers.last_batches() == last_batches


def test_a_log_that_ends_below_its_log_start_is_emptied_and_begins_there() -> None:
    harness = filled()
    harness.log_start_offset = 30
    log = harness.reopen()
    assert (log.log_start_offset, log.log_end_offset) == (30, 30)
    assert harness.produce(batch(), 3).base_offset == 30


@pytest.mark.parametrize("restart", RestartKind)
def test_a_log_that_starts_at_its_end_loses_its_active_segment_to_retention(
    restart: RestartKind,
) -> None:
    """Once, followers never deleted their active segment, whatever their log start was."""
    harness = filled()
    harness.log_start_offset = end_offset = harness.log.log_end_offset
    log = harness.reopen(restart)
    log.apply_retention(harness.turn, may_advance_start=False)
    harness.commit()
    assert log.segment_sizes() == [(end_offset, 0)]
    assert [name for name in harness.disk.list(DIRECTORY) if name.endswith(LOG)] == [
        file_name(end_offset, LOG)
    ]
    assert harness.produce(batch(), 3).base_offset == end_offset


def test_an_emptied_log_has_the_same_log_start_after_a_restart() -> None:
    harness = filled()
    harness.log.truncate_fully(harness.turn, 77)
    harness.commit()
    assert harness.reopen().log_end_offset == 77


@pytest.mark.parametrize("damage", ["low bit", "high bit", "lost its end", "gone"])
def test_retention_deletes_nothing_because_of_a_damaged_time_index(damage: str) -> None:
    harness = LogHarness(LogConfig(segment_bytes=500, index_interval_bytes=100, retention_ms=1000))
    for n in range(20):
        harness.produce(batch(1, size=60, timestamp=WALL_MS + 100 * n))
        harness.commit()
    harness.shut_down()
    for name, file in harness.disk.files.items():
        if name.endswith(".timeindex"):
            if damage == "low bit":
                file.data[-12 + 6] ^= 0x40
            elif damage == "high bit":
                file.data[-12 + 3] ^= 1
            else:
                del file.data[-12 if damage == "lost its end" else 0 :]
    log = harness.reopen(RestartKind.CLEAN)
    log.set_high_watermark(20)
    harness.turn.wall_ms = WALL_MS + 1000
    assert log.apply_retention(harness.turn) == []
    assert [s.indexes.largest_timestamp()[0] for s in log.chain][-1] == WALL_MS + 1900
    assert log.offset_for_timestamp(WALL_MS + 950) == (10, WALL_MS + 1000, 0)


# --- the offsets of a recovered log ---------------------------------------------------------


@pytest.mark.parametrize(
    ("restart", "recovery_point", "checkpointed", "flushed_end", "high_watermark"),
    [
        (RestartKind.CLEAN, 0, 5, 20, 5),
        (RestartKind.CRASH, 10, 5, 10, 5),
        (RestartKind.CRASH, 10, 20, 10, 10),
        (RestartKind.LOSSY, 10, 25, 10, 10),
    ],
)
def test_the_high_watermark_after_a_restart_covers_what_is_both_committed_and_durable(
    restart: RestartKind,
    recovery_point: int,
    checkpointed: int,
    flushed_end: int,
    high_watermark: int,
) -> None:
    harness = filled()
    log = PartitionLog(TP, DIRECTORY, harness.disk, CONFIG)
    log.open(Turn(), restart, recovery_point=recovery_point, high_watermark=checkpointed)
    assert (log.flushed_end, log.high_watermark) == (flushed_end, high_watermark)


def test_a_first_segment_that_a_power_failure_took_is_noted_and_the_log_opens() -> None:
    harness = filled()
    first, second = harness.log.chain.items[:2]
    del harness.disk.files[first.path]
    harness.log_start_offset = 0
    log = harness.reopen(RestartKind.LOSSY)
    assert log.has_lost_start
    assert log.log_start_offset == log.flushed_end == second.base_offset


# --- leader epochs (INV-8) ------------------------------------------------------------------


def save_epochs(harness: LogHarness, entries: list[tuple[int, int]]) -> None:
    epochs = LeaderEpochs()
    for epoch, start_offset in entries:
        epochs.assign(epoch, start_offset)
    harness.disk.perform(Replace(path("leader-epoch-checkpoint"), epochs.encode()))


@pytest.mark.parametrize("recovery_point", [0, 20])
@pytest.mark.parametrize(
    "outdated", [[(0, 0)], [(0, 0), (1, 20)], [(0, 0), (1, 10)], [(0, 0), (1, 8), (2, 16), (3, 25)]]
)
def test_after_a_power_failure_the_batches_correct_an_outdated_epoch_cache(
    outdated: list[tuple[int, int]], recovery_point: int
) -> None:
    harness = filled()
    harness.recovery_point = recovery_point
    save_epochs(harness, outdated)
    assert harness.reopen(RestartKind.LOSSY).epochs.entries() == [(0, 0), (1, 8), (2, 16)]


def test_an_epoch_that_the_cache_lets_begin_after_its_segment_is_corrected() -> None:
    harness = LogHarness(CONFIG)
    for epoch in (0, 1, 1):
        harness.produce(epoch=epoch)
        harness.log.roll(harness.turn)
    harness.shut_down()
    save_epochs(harness, [(0, 0), (1, 2)])
    assert harness.reopen(RestartKind.LOSSY).epochs.entries() == [(0, 0), (1, 1)]


def test_no_epoch_begins_after_the_end_of_a_recovered_log() -> None:
    harness = filled()
    harness.shut_down()
    save_epochs(harness, [(0, 0), (1, 8), (2, 16), (3, 25)])
    assert harness.reopen(RestartKind.CLEAN).epochs.latest == 2


def test_a_log_whose_records_are_all_deleted_has_no_last_epoch() -> None:
    harness = filled()
    harness.log_start_offset = 20
    assert harness.reopen(RestartKind.CRASH).last_epoch == -1


def test_a_segment_that_begins_with_an_older_epoch_is_cut_off_after_a_power_failure() -> None:
    harness = LogHarness(CONFIG)
    harness.produce(epoch=5)
    harness.commit()
    harness.disk.perform(Replace(path(file_name(1, LOG)), batch(base_offset=1, leader_epoch=4)))
    log = harness.reopen(RestartKind.LOSSY)
    assert (log.log_end_offset, log.epochs.entries()) == (1, [(5, 0)])


@pytest.mark.parametrize("restart", [RestartKind.CRASH, RestartKind.CLEAN])
def test_an_epoch_cache_that_is_not_durable_becomes_so_with_the_next_flush(
    restart: RestartKind,
) -> None:
    harness = filled(2)
    name = path("leader-epoch-checkpoint")
    if restart is RestartKind.CLEAN:
        harness.shut_down()
        harness.disk.remove_durably(name)
    log = harness.reopen(restart)
    harness.produce()
    log.syncs.flush(harness.turn)
    harness.commit()
    harness.disk.lose_power()
    assert harness.disk.read(name, 0, 1000) == log.epochs.encode()


# --- indexes --------------------------------------------------------------------------------


def index_files(harness: LogHarness) -> dict[str, bytes]:
    files = harness.disk.files
    return {name: bytes(file.data) for name, file in files.items() if name.endswith("index")}


@pytest.mark.parametrize("restart", RestartKind)
@pytest.mark.parametrize("suffix", [".index", ".timeindex"])
@pytest.mark.parametrize("damage", ["missing", "cut"])
def test_a_restart_writes_an_unusable_index_of_a_sealed_segment_again(
    damage: str, suffix: str, restart: RestartKind
) -> None:
    harness = filled(6)
    harness.log.roll(harness.turn)
    harness.shut_down()
    before = index_files(harness)
    name = path(file_name(0, suffix))
    if damage == "missing":
        del harness.disk.files[name]
    else:
        del harness.disk.files[name].data[-1]
    harness.reopen(restart)
    assert index_files(harness) == before


def test_index_files_that_were_not_durable_are_not_trusted_after_a_power_failure() -> None:
    """The sealed segment gets new files, and the active one keeps its indexes in memory."""
    harness = filled(6)
    sealed_indexes = index_files(harness)
    harness.log.save_indexes(harness.turn)
    harness.commit()
    for name in index_files(harness):
        harness.disk.files[name].data.clear()
    log = harness.reopen(RestartKind.LOSSY)
    assert index_files(harness) == sealed_indexes
    assert all(name in harness.disk.files for name in log.chain.active.paths())


def test_a_segment_that_recovery_has_cut_to_nothing_can_be_deleted_later() -> None:
    """Its index files are gone, so renaming them would fail."""
    harness = filled(1)
    harness.log.save_indexes(harness.turn)
    harness.commit()
    del active(harness)[-1]
    log = harness.reopen(RestartKind.LOSSY)
    harness.produce()
    harness.commit()
    log.set_high_watermark(1)
    log.advance_log_start(harness.turn, 1)
    assert log.apply_retention(harness.turn) == [0]
    harness.commit()
    assert not harness.failed


def test_the_age_of_the_active_segment_is_known_after_a_clean_shutdown() -> None:
    harness = LogHarness(LogConfig(segment_ms=5000))
    harness.produce(batch(timestamp=WALL_MS - 5000))
    harness.shut_down()
    log = harness.reopen(RestartKind.CLEAN)
    harness.produce(batch(timestamp=WALL_MS + 1))
    assert log.chain.bases == [0, 1]


@pytest.mark.parametrize("restart", [RestartKind.CRASH, RestartKind.LOSSY])
def test_an_aborted_transaction_stays_hidden_although_a_later_snapshot_exists(
    restart: RestartKind,
) -> None:
    """TXN-4."""
    harness = LogHarness()
    harness.produce(transactional(7))
    end(harness, 7, is_commit=False)
    harness.log.roll(harness.turn)
    harness.commit()
    log = harness.reopen(restart)
    log.set_high_watermark(2)
    assert read_committed(log, 0) == []
    harness.shut_down()
    log = harness.reopen(RestartKind.CLEAN)
    log.set_high_watermark(2)
    assert read_committed(log, 0) == []


def test_an_abort_marker_that_a_power_failure_took_hides_no_records() -> None:
    harness = LogHarness()
    harness.produce(transactional(7))
    size_without_marker = harness.log.size_bytes
    end(harness, 7, is_commit=False)
    harness.shut_down()
    harness.recovery_point = 0
    del active(harness)[size_without_marker:]
    harness.reopen(RestartKind.LOSSY)
    end(harness, 7, is_commit=True)
    harness.shut_down()
    log = harness.reopen(RestartKind.CLEAN)
    log.set_high_watermark(2)
    assert [record.offset for record in read_committed(log, 0)] == [0]
