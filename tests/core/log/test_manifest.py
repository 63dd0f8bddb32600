"""Recovery trusts the files beside the segments only where the manifest confirms them (INV-22).

`tests/sim/test_file_sweep.py` tries each file of a whole cluster. These tests show what is read,
what is reported, and which logs ask for a new copy.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest

from kcluster.core.log import manifest
from kcluster.core.log.leader_epochs import FILE_NAME as EPOCHS_FILE
from kcluster.core.log.partition_log import RestartKind
from kcluster.errors import CorruptLogError
from tests.support.core.log.compacting import compact, compacted_config, keyed, written
from tests.support.core.log.harness import DIRECTORY, WALL_MS, LogHarness, batch
from tests.support.core.log.transacting import end, read_committed, transactional

MANIFEST = f"{DIRECTORY}/{manifest.FILE_NAME}"
RESTARTS = [RestartKind.CLEAN, RestartKind.CRASH]


def copy_of(harness: LogHarness) -> dict[str, bytes]:
    return {path: bytes(file.data) for path, file in harness.disk.files.items()}


def with_transactions() -> LogHarness:
    """Return a closed log of three segments. Each has an aborted and a committed transaction."""
    harness = LogHarness()
    for epoch in range(3):
        harness.log.roll(harness.turn)
        harness.produce(transactional(1, epoch, value=b"aborted"), epoch)
        end(harness, 1, is_commit=False, leader_epoch=epoch)
        harness.produce(transactional(2, epoch, value=b"committed"), epoch)
        end(harness, 2, leader_epoch=epoch)
        harness.commit()
    harness.shut_down()
    return harness


def committed_values(harness: LogHarness) -> list[bytes | None]:
    harness.log.set_high_watermark(harness.log.log_end_offset)
    return [record.value for record in read_committed(harness.log, harness.log.log_start_offset)]


def test_a_start_after_a_clean_stop_checks_no_batch_and_writes_nothing() -> None:
    harness = with_transactions()
    before = copy_of(harness)
    log = harness.reopen(RestartKind.CLEAN)
    assert [segment.unchecked_size for segment in log.chain] == [s.size for s in log.chain]
    log.manifest.write(harness.turn)
    assert not harness.turn.disk
    assert copy_of(harness) == before


def test_a_log_without_a_manifest_is_read_once_and_reports_nothing() -> None:
    harness = with_transactions()
    for path in (MANIFEST, f"{DIRECTORY}/{0:020}.txnindex"):
        harness.disk.remove_durably(path)
    log = harness.reopen(RestartKind.CLEAN)
    assert [segment.unchecked_size for segment in log.chain] == [0, 0, 0]
    assert committed_values(harness) == [b"committed"] * 3
    assert not log.repairs
    harness.shut_down()
    assert all(segment.unchecked_size for segment in harness.reopen(RestartKind.CLEAN).chain)


def test_a_manifest_that_lags_after_a_kill_is_no_damage() -> None:
    harness = with_transactions()
    harness.reopen(RestartKind.CLEAN)
    harness.log.roll(harness.turn)
    harness.produce(transactional(1, 3, value=b"aborted"), 3)
    end(harness, 1, is_commit=False, leader_epoch=3)
    harness.log.roll(harness.turn)
    harness.commit()
    assert harness.log.manifest.is_due
    harness.recovery_point = harness.log.flushed_end
    log = harness.reopen(RestartKind.CRASH)
    assert [bool(segment.unchecked_size) for segment in log.chain] == [True] * 3 + [False] * 2
    assert committed_values(harness) == [b"committed"] * 3
    assert (log.repairs, log.needs_copy) == ([], False)


@pytest.mark.parametrize("restart", RESTARTS)
@pytest.mark.parametrize("content", [None, b""])
def test_a_missing_or_empty_transaction_index_is_rebuilt_and_reported(
    restart: RestartKind, content: bytes | None
) -> None:
    harness = with_transactions()
    path = f"{DIRECTORY}/{4:020}.txnindex"
    original = copy_of(harness)[path]
    harness.disk.remove_durably(path)
    if content is not None:
        harness.disk.write_durably(path, content)
    log = harness.reopen(restart)
    assert committed_values(harness) == [b"committed"] * 3
    assert copy_of(harness)[path] == original
    assert [repair.partition(" was rebuilt")[0] for repair in log.repairs] == [path]
    assert log.chain.items[0].unchecked_size, "the segment before it is not read"


def test_damage_in_a_segment_that_is_read_for_a_missing_index_is_not_cut_off_silently() -> None:
    harness = with_transactions()
    harness.recovery_point = 0
    harness.disk.remove_durably(f"{DIRECTORY}/{4:020}.txnindex")
    harness.disk.files[f"{DIRECTORY}/{8:020}.log"].data[-1] ^= 1
    with pytest.raises(CorruptLogError, match="wrong CRC"):
        harness.reopen(RestartKind.CLEAN)


@pytest.mark.parametrize("restart", RESTARTS)
def test_an_old_file_of_leader_epochs_cuts_no_records(restart: RestartKind) -> None:
    harness = LogHarness()
    harness.produce(epoch=0)
    harness.commit()
    earlier = copy_of(harness)
    harness.produce(epoch=3)
    harness.shut_down()
    path = f"{DIRECTORY}/{EPOCHS_FILE}"
    harness.disk.write_durably(path, earlier[path])
    assert harness.reopen(restart).epochs.entries() == [(0, 0), (3, 1)]


def test_an_old_snapshot_opens_no_transaction_whose_marker_was_truncated_and_rewritten() -> None:
    harness = LogHarness()
    harness.produce(transactional(1))
    harness.log.roll(harness.turn)
    harness.commit()
    path = harness.log.snapshots.path(1)
    earlier = copy_of(harness)[path]
    harness.log.truncate_to(harness.turn, 0)
    harness.produce(epoch=1)
    harness.log.roll(harness.turn)
    harness.shut_down()
    original = copy_of(harness)[path]
    harness.disk.write_durably(path, earlier)
    assert not harness.reopen(RestartKind.CLEAN).producers.transactions.open
    assert copy_of(harness)[path] == original


def test_a_log_that_is_shorter_than_at_its_clean_stop_is_damaged() -> None:
    harness = LogHarness()
    harness.produce()
    size = harness.log.size_bytes
    harness.produce()
    harness.shut_down()
    harness.recovery_point = 0
    del harness.disk.files[harness.log.chain.active.path].data[size:]
    with pytest.raises(CorruptLogError, match="ends at 1, but was closed at 2"):
        harness.reopen(RestartKind.CLEAN)


# --- the log start offset -------------------------------------------------------------------


def trimmed_twice() -> tuple[LogHarness, dict[str, bytes]]:
    """Return a closed log of one segment that starts at 5, and its files when it started at 2."""
    harness = LogHarness()
    for _ in range(10):
        harness.produce()
    harness.commit()
    harness.log.set_high_watermark(10)
    harness.log.advance_log_start(harness.turn, 2)
    harness.commit()
    earlier = copy_of(harness)
    harness.log.advance_log_start(harness.turn, 5)
    harness.shut_down()
    harness.log_start_offset = 5
    return harness, earlier


@pytest.mark.parametrize("restart", RESTARTS)
@pytest.mark.parametrize("checkpointed", [-1, 0, 2, 8, 100])
def test_a_wrong_checkpoint_neither_restores_nor_deletes_records(
    restart: RestartKind, checkpointed: int
) -> None:
    harness, _ = trimmed_twice()
    harness.log_start_offset = checkpointed
    log = harness.reopen(restart)
    assert (log.log_start_offset, log.log_end_offset) == (5, 10)
    may_lag = restart is RestartKind.CRASH and checkpointed < 5
    assert len(log.repairs) == (0 if may_lag else 1)


@pytest.mark.parametrize("name", [manifest.FILE_NAME, EPOCHS_FILE])
def test_the_checkpoint_and_one_file_outvote_the_other_file(name: str) -> None:
    harness, earlier = trimmed_twice()
    path = f"{DIRECTORY}/{name}"
    # The second restart shows that recovery has kept all three votes.
    for _ in range(2):
        harness.disk.write_durably(path, earlier[path])
        assert harness.reopen(RestartKind.CRASH).log_start_offset == 5


def test_after_a_power_failure_the_checkpoint_alone_has_the_log_start() -> None:
    harness, earlier = trimmed_twice()
    for name in (manifest.FILE_NAME, EPOCHS_FILE):
        harness.disk.write_durably(f"{DIRECTORY}/{name}", earlier[f"{DIRECTORY}/{name}"])
    assert harness.reopen(RestartKind.LOSSY).log_start_offset == 5


# --- files that only another replica can replace --------------------------------------------


def with_old_compacted_segment() -> LogHarness:
    harness = LogHarness(compacted_config(segment_bytes=100))
    written(harness, keyed((b"a", b"old"), (b"b", b"old")), keyed((b"a", None)))
    earlier = copy_of(harness)
    compact(harness)
    harness.shut_down()
    path = harness.log.chain.items[0].path
    harness.disk.write_durably(path, earlier[path])
    return harness


def with_segment_of_another_topic() -> LogHarness:
    harness = LogHarness()
    harness.produce(batch(timestamp=WALL_MS))
    harness.commit()
    harness.shut_down()
    other = batch(timestamp=WALL_MS - 1, leader_epoch=0)
    harness.disk.write_durably(harness.log.chain.active.path, bytes(other))
    return harness


def without_snapshot_of_deleted_batches() -> LogHarness:
    harness = LogHarness()
    written(harness, batch(producer_id=7, producer_epoch=0, base_sequence=0))
    harness.log.advance_log_start(harness.turn, 1)
    harness.shut_down()
    harness.log_start_offset = 1
    harness.disk.remove_durably(harness.log.snapshots.path(1))
    return harness


def with_first_snapshot_of_another_log() -> LogHarness:
    other = LogHarness()
    other.produce(batch(producer_id=8, producer_epoch=0, base_sequence=0))
    harness = without_snapshot_of_deleted_batches()
    harness.disk.write_durably(harness.log.snapshots.path(1), other.log.producers.encode())
    return harness


@pytest.mark.parametrize("restart", RESTARTS)
@pytest.mark.parametrize(
    "damaged",
    [
        with_old_compacted_segment,
        with_segment_of_another_topic,
        without_snapshot_of_deleted_batches,
        with_first_snapshot_of_another_log,
    ],
)
def test_a_log_keeps_its_records_and_asks_for_a_copy_until_it_is_emptied(
    restart: RestartKind, damaged: Callable[[], LogHarness]
) -> None:
    harness = damaged()
    end_offset = harness.log.log_end_offset
    for _ in range(2):
        log = harness.reopen(restart)
        assert (log.needs_copy, log.log_end_offset) == (True, end_offset)
        harness.shut_down()
    harness.log.truncate_fully(harness.turn, end_offset)
    harness.commit()
    harness.log_start_offset = end_offset
    assert not harness.reopen(restart).needs_copy


def test_each_changed_byte_of_a_manifest_is_noticed() -> None:
    data = copy_of(with_transactions())[MANIFEST]
    assert manifest.decode_manifest(data).log_end_offset == 12
    for at in range(len(data)):
        for damaged in (data[:at], data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]):
            with pytest.raises(CorruptLogError):
                manifest.decode_manifest(damaged)
