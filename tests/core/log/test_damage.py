"""After a restart, damage is distinguished from an unfinished write."""

from __future__ import annotations

import pytest

from kcluster.core.log import damage
from kcluster.core.log.partition_log import RestartKind
from kcluster.core.turn import Turn
from kcluster.errors import CorruptLogError
from kcluster.sim.disk import SimDisk, SimFile
from kcluster.wire.records.batch_rewriting import empty_batch
from kcluster.wire.records.batches import HEADER_BYTES
from tests.support.core.log.filled import CONFIG, active, filled
from tests.support.core.log.harness import DIRECTORY, LogHarness, batch

LENGTH_POSITION = 8


def wide() -> LogHarness:
    """A log whose batches are all in one segment."""
    harness = LogHarness(type(CONFIG)(segment_bytes=1 << 20, retention_ms=-1))
    for n in range(10):
        harness.produce(batch(1, size=60), n // 4)
        harness.commit(synced=False)
    harness.syncs.clear()
    return harness


@pytest.mark.parametrize("at", [0.05, 0.3, 0.7])
def test_a_valid_batch_after_an_invalid_one_is_damage_after_a_crash(at: float) -> None:
    harness = wide()
    data = active(harness)
    data[int(len(data) * at)] ^= 1
    with pytest.raises(CorruptLogError):
        harness.reopen(RestartKind.CRASH)
    assert harness.reopen(RestartKind.CRASH, repair=True).log_end_offset < 10


def test_a_damaged_length_before_the_last_batch_is_no_unfinished_write() -> None:
    harness = wide()
    position, _ = harness.log.chain.active.find_batch(8)
    active(harness)[position + LENGTH_POSITION] ^= 1
    with pytest.raises(CorruptLogError):
        harness.reopen(RestartKind.CRASH)


def test_only_a_checkpoint_shows_that_a_last_batch_with_too_large_a_length_is_damage() -> None:
    harness = wide()
    position, _ = harness.log.chain.active.find_batch(9)
    active(harness)[position + LENGTH_POSITION] ^= 1
    harness.recovery_point = 10
    with pytest.raises(CorruptLogError):
        harness.reopen(RestartKind.CRASH)
    harness.recovery_point = 9
    assert harness.reopen(RestartKind.CRASH).log_end_offset == 9


def test_a_valid_batch_after_an_invalid_one_is_cut_off_after_a_power_failure() -> None:
    harness = wide()
    active(harness)[len(active(harness)) // 2] ^= 1
    assert 0 < harness.reopen(RestartKind.LOSSY).log_end_offset < 10


def test_an_incomplete_last_batch_is_cut_off_after_a_crash() -> None:
    harness = wide()
    del active(harness)[-5:]
    assert harness.reopen(RestartKind.CRASH).log_end_offset == 9


@pytest.mark.parametrize("from_end", [1, 10])
def test_a_complete_last_batch_with_a_wrong_crc_is_damage(from_end: int) -> None:
    harness = wide()
    active(harness)[-from_end] ^= 1
    with pytest.raises(CorruptLogError, match="CRC"):
        harness.reopen(RestartKind.CRASH)


def test_a_complete_last_batch_with_a_wrong_magic_byte_is_damage() -> None:
    harness = wide()
    position, _ = harness.log.chain.active.find_batch(9)
    active(harness)[position + damage.MAGIC_POSITION] ^= 1
    with pytest.raises(CorruptLogError):
        harness.reopen(RestartKind.CRASH)


def test_a_log_without_segments_is_damaged_except_after_a_power_failure() -> None:
    harness = wide()
    path = harness.log.chain.active.path
    harness.disk.files[f"{DIRECTORY}/partition.metadata"] = SimFile(bytearray(b"version: 0"))
    del harness.disk.files[path]
    with pytest.raises(CorruptLogError, match="no segment"):
        harness.reopen(RestartKind.CRASH)
    assert harness.reopen(RestartKind.LOSSY).log_end_offset == 0
    assert harness.disk.size(path) == 0


def test_a_new_log_has_a_segment_from_the_start() -> None:
    harness = LogHarness(CONFIG)
    harness.commit()
    assert harness.disk.size(harness.log.chain.active.path) == 0


def test_a_sealed_segment_that_is_too_short_is_damage() -> None:
    harness = filled()
    sealed = harness.log.chain.items[1]
    del harness.disk.files[sealed.path].data[-10:]
    with pytest.raises(CorruptLogError):
        harness.reopen(RestartKind.CRASH)


def test_a_log_that_ends_below_its_high_watermark_is_damaged() -> None:
    harness = wide()
    del active(harness)[-70:]
    turn = Turn()
    harness.log = type(harness.log)(harness.log.tp, DIRECTORY, harness.disk, harness.config)
    with pytest.raises(CorruptLogError, match="was committed to 10"):
        harness.log.open(turn, RestartKind.CRASH, high_watermark=10)
    assert not turn.disk


@pytest.mark.parametrize("restart", [RestartKind.CLEAN, RestartKind.CRASH])
def test_a_log_without_its_first_segment_is_damaged_unless_its_start_was_moved(
    restart: RestartKind,
) -> None:
    harness = filled()
    if restart is RestartKind.CLEAN:
        harness.shut_down()
    [first, second] = harness.log.chain.bases[:2]
    del harness.disk.files[f"{DIRECTORY}/{first:020d}.log"]
    harness.log_start_offset = second
    assert harness.reopen(restart).log_start_offset == second
    harness.log_start_offset = 0
    with pytest.raises(CorruptLogError, match="begins with"):
        harness.reopen(restart)


def test_a_damage_mark_has_the_reason_and_can_be_removed() -> None:
    harness = wide()
    assert damage.read_damage_cause(harness.disk, DIRECTORY) is None
    damage.mark_damaged(harness.turn, DIRECTORY, "a flipped bit")
    harness.commit()
    assert damage.read_damage_cause(harness.disk, DIRECTORY) == "a flipped bit"
    damage.clear_damage_mark(harness.turn, DIRECTORY)
    harness.commit()
    assert damage.read_damage_cause(harness.disk, DIRECTORY) is None


def test_a_later_valid_batch_is_found_and_other_bytes_are_not_taken_for_one() -> None:
    harness = LogHarness(type(CONFIG)(segment_bytes=1 << 24, retention_ms=-1))
    for _ in range(3):
        harness.produce(batch(1, size=700_000))
    harness.commit()
    path = harness.log.chain.active.path
    data = active(harness)
    start = len(data) // 3
    data[:100] = bytes(100)
    assert damage.has_batch_after(harness.disk, path, 0, len(data), 0)
    assert not damage.has_batch_after(harness.disk, path, 0, len(data), 10)
    data[start : start + 100] = data[2 * start : 2 * start + 100] = b"\2" * 100
    assert not damage.has_batch_after(harness.disk, path, 0, len(data), 0)


@pytest.mark.parametrize(
    "junk_bytes",
    [1, *(damage.CHUNK_BYTES + shift for shift in (1 - HEADER_BYTES, 2 - HEADER_BYTES, 0, 1))],
)
def test_the_smallest_batch_is_found_at_the_end_of_a_file_and_between_two_chunks(
    junk_bytes: int,
) -> None:
    disk = SimDisk()
    data = bytearray(junk_bytes) + empty_batch(5, 5, leader_epoch=0)
    disk.files["segment"] = SimFile(data)
    assert damage.find_batch_after(disk, "segment", 0, len(data), 5) == junk_bytes


def test_an_empty_last_batch_with_a_wrong_crc_is_damage() -> None:
    harness = wide()
    active(harness).extend(empty_batch(10, 10, leader_epoch=2))
    active(harness)[-1] ^= 1
    with pytest.raises(CorruptLogError, match="CRC"):
        harness.reopen(RestartKind.CRASH)
