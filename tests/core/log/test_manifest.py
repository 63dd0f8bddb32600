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
from tests.support.core.log.bench import DIRECTORY, WALL_MS, Bench, batch
from tests.support.core.log.compacting import compact, compacted_config, keyed, written
from tests.support.core.log.transacting import end, read_committed, transactional

MANIFEST = f"{DIRECTORY}/{manifest.FILE_NAME}"
RESTARTS = [RestartKind.CLEAN, RestartKind.CRASH]


def copy_of(bench: Bench) -> dict[str, bytes]:
    return {path: bytes(file.data) for path, file in bench.disk.files.items()}


def with_transactions() -> Bench:
    """Return a closed log of three segments. Each has an aborted and a committed transaction."""
    bench = Bench()
    for epoch in range(3):
        bench.log.roll(bench.turn)
        bench.produce(transactional(1, epoch, value=b"aborted"), epoch)
        end(bench, 1, is_commit=False, leader_epoch=epoch)
        bench.produce(transactional(2, epoch, value=b"committed"), epoch)
        end(bench, 2, leader_epoch=epoch)
        bench.commit()
    bench.shut_down()
    return bench


def committed_values(bench: Bench) -> list[bytes | None]:
    bench.log.set_high_watermark(bench.log.log_end_offset)
    return [record.value for record in read_committed(bench.log, bench.log.log_start_offset)]


def test_a_start_after_a_clean_stop_checks_no_batch_and_writes_nothing() -> None:
    bench = with_transactions()
    before = copy_of(bench)
    log = bench.reopen(RestartKind.CLEAN)
    assert [segment.unchecked_size for segment in log.chain] == [s.size for s in log.chain]
    log.manifest.write(bench.turn)
    assert not bench.turn.disk
    assert copy_of(bench) == before


def test_a_log_without_a_manifest_is_read_once_and_reports_nothing() -> None:
    bench = with_transactions()
    for path in (MANIFEST, f"{DIRECTORY}/{0:020}.txnindex"):
        bench.disk.remove_durably(path)
    log = bench.reopen(RestartKind.CLEAN)
    assert [segment.unchecked_size for segment in log.chain] == [0, 0, 0]
    assert committed_values(bench) == [b"committed"] * 3
    assert not log.repairs
    bench.shut_down()
    assert all(segment.unchecked_size for segment in bench.reopen(RestartKind.CLEAN).chain)


def test_a_manifest_that_lags_after_a_kill_is_no_damage() -> None:
    bench = with_transactions()
    bench.reopen(RestartKind.CLEAN)
    bench.log.roll(bench.turn)
    bench.produce(transactional(1, 3, value=b"aborted"), 3)
    end(bench, 1, is_commit=False, leader_epoch=3)
    bench.log.roll(bench.turn)
    bench.commit()
    assert bench.log.manifest.is_due
    bench.recovery_point = bench.log.flushed_end
    log = bench.reopen(RestartKind.CRASH)
    assert [bool(segment.unchecked_size) for segment in log.chain] == [True] * 3 + [False] * 2
    assert committed_values(bench) == [b"committed"] * 3
    assert (log.repairs, log.needs_copy) == ([], False)


@pytest.mark.parametrize("restart", RESTARTS)
@pytest.mark.parametrize("content", [None, b""])
def test_a_missing_or_empty_transaction_index_is_rebuilt_and_reported(
    restart: RestartKind, content: bytes | None
) -> None:
    bench = with_transactions()
    path = f"{DIRECTORY}/{4:020}.txnindex"
    original = copy_of(bench)[path]
    bench.disk.remove_durably(path)
    if content is not None:
        bench.disk.write_durably(path, content)
    log = bench.reopen(restart)
    assert committed_values(bench) == [b"committed"] * 3
    assert copy_of(bench)[path] == original
    assert [repair.partition(" was rebuilt")[0] for repair in log.repairs] == [path]
    assert log.chain.items[0].unchecked_size, "the segment before it is not read"


def test_damage_in_a_segment_that_is_read_for_a_missing_index_is_not_cut_off_silently() -> None:
    bench = with_transactions()
    bench.recovery_point = 0
    bench.disk.remove_durably(f"{DIRECTORY}/{4:020}.txnindex")
    bench.disk.files[f"{DIRECTORY}/{8:020}.log"].data[-1] ^= 1
    with pytest.raises(CorruptLogError, match="wrong CRC"):
        bench.reopen(RestartKind.CLEAN)


@pytest.mark.parametrize("restart", RESTARTS)
def test_an_old_file_of_leader_epochs_cuts_no_records(restart: RestartKind) -> None:
    bench = Bench()
    bench.produce(epoch=0)
    bench.commit()
    earlier = copy_of(bench)
    bench.produce(epoch=3)
    bench.shut_down()
    path = f"{DIRECTORY}/{EPOCHS_FILE}"
    bench.disk.write_durably(path, earlier[path])
    assert bench.reopen(restart).epochs.entries() == [(0, 0), (3, 1)]


def test_an_old_snapshot_opens_no_transaction_whose_marker_was_truncated_and_rewritten() -> None:
    bench = Bench()
    bench.produce(transactional(1))
    bench.log.roll(bench.turn)
    bench.commit()
    path = bench.log.snapshots.path(1)
    earlier = copy_of(bench)[path]
    bench.log.truncate_to(bench.turn, 0)
    bench.produce(epoch=1)
    bench.log.roll(bench.turn)
    bench.shut_down()
    original = copy_of(bench)[path]
    bench.disk.write_durably(path, earlier)
    assert not bench.reopen(RestartKind.CLEAN).producers.transactions.open
    assert copy_of(bench)[path] == original


def test_a_log_that_is_shorter_than_at_its_clean_stop_is_damaged() -> None:
    bench = Bench()
    bench.produce()
    size = bench.log.size_bytes
    bench.produce()
    bench.shut_down()
    bench.recovery_point = 0
    del bench.disk.files[bench.log.chain.active.path].data[size:]
    with pytest.raises(CorruptLogError, match="ends at 1, but was closed at 2"):
        bench.reopen(RestartKind.CLEAN)


# --- the log start offset -------------------------------------------------------------------


def trimmed_twice() -> tuple[Bench, dict[str, bytes]]:
    """Return a closed log of one segment that starts at 5, and its files when it started at 2."""
    bench = Bench()
    for _ in range(10):
        bench.produce()
    bench.commit()
    bench.log.set_high_watermark(10)
    bench.log.advance_log_start(bench.turn, 2)
    bench.commit()
    earlier = copy_of(bench)
    bench.log.advance_log_start(bench.turn, 5)
    bench.shut_down()
    bench.log_start_offset = 5
    return bench, earlier


@pytest.mark.parametrize("restart", RESTARTS)
@pytest.mark.parametrize("checkpointed", [-1, 0, 2, 8, 100])
def test_a_wrong_checkpoint_neither_restores_nor_deletes_records(
    restart: RestartKind, checkpointed: int
) -> None:
    bench, _ = trimmed_twice()
    bench.log_start_offset = checkpointed
    log = bench.reopen(restart)
    assert (log.log_start_offset, log.log_end_offset) == (5, 10)
    may_lag = restart is RestartKind.CRASH and checkpointed < 5
    assert len(log.repairs) == (0 if may_lag else 1)


@pytest.mark.parametrize("name", [manifest.FILE_NAME, EPOCHS_FILE])
def test_the_checkpoint_and_one_file_outvote_the_other_file(name: str) -> None:
    bench, earlier = trimmed_twice()
    path = f"{DIRECTORY}/{name}"
    # The second restart shows that recovery has kept all three votes.
    for _ in range(2):
        bench.disk.write_durably(path, earlier[path])
        assert bench.reopen(RestartKind.CRASH).log_start_offset == 5


def test_after_a_power_failure_the_checkpoint_alone_has_the_log_start() -> None:
    bench, earlier = trimmed_twice()
    for name in (manifest.FILE_NAME, EPOCHS_FILE):
        bench.disk.write_durably(f"{DIRECTORY}/{name}", earlier[f"{DIRECTORY}/{name}"])
    assert bench.reopen(RestartKind.LOSSY).log_start_offset == 5


# --- files that only another replica can replace --------------------------------------------


def with_old_compacted_segment() -> Bench:
    bench = Bench(compacted_config(segment_bytes=100))
    written(bench, keyed((b"a", b"old"), (b"b", b"old")), keyed((b"a", None)))
    earlier = copy_of(bench)
    compact(bench)
    bench.shut_down()
    path = bench.log.chain.items[0].path
    bench.disk.write_durably(path, earlier[path])
    return bench


def with_segment_of_another_topic() -> Bench:
    bench = Bench()
    bench.produce(batch(timestamp=WALL_MS))
    bench.commit()
    bench.shut_down()
    other = batch(timestamp=WALL_MS - 1, leader_epoch=0)
    bench.disk.write_durably(bench.log.chain.active.path, bytes(other))
    return bench


def without_snapshot_of_deleted_batches() -> Bench:
    bench = Bench()
    written(bench, batch(producer_id=7, producer_epoch=0, base_sequence=0))
    bench.log.advance_log_start(bench.turn, 1)
    bench.shut_down()
    bench.log_start_offset = 1
    bench.disk.remove_durably(bench.log.snapshots.path(1))
    return bench


def with_first_snapshot_of_another_log() -> Bench:
    other = Bench()
    other.produce(batch(producer_id=8, producer_epoch=0, base_sequence=0))
    bench = without_snapshot_of_deleted_batches()
    bench.disk.write_durably(bench.log.snapshots.path(1), other.log.producers.encode())
    return bench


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
    restart: RestartKind, damaged: Callable[[], Bench]
) -> None:
    bench = damaged()
    end_offset = bench.log.log_end_offset
    for _ in range(2):
        log = bench.reopen(restart)
        assert (log.needs_copy, log.log_end_offset) == (True, end_offset)
        bench.shut_down()
    bench.log.truncate_fully(bench.turn, end_offset)
    bench.commit()
    bench.log_start_offset = end_offset
    assert not bench.reopen(restart).needs_copy


def test_each_changed_byte_of_a_manifest_is_noticed() -> None:
    data = copy_of(with_transactions())[MANIFEST]
    assert manifest.decode_manifest(data).log_end_offset == 12
    for at in range(len(data)):
        for damaged in (data[:at], data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]):
            with pytest.raises(CorruptLogError):
                manifest.decode_manifest(damaged)
