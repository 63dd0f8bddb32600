"""When a log is synced, and what survives a power failure because of that (INV-8, INV-18)."""

from __future__ import annotations

import errno

from kcluster.config import LogConfig
from kcluster.core.log.leader_epochs import FILE_NAME, LeaderEpochs
from kcluster.core.log.partition_log import RestartKind
from kcluster.core.turn import Replace, Sync, SyncCompleted
from tests.support.core.log.bench import DIRECTORY, Bench, batch


def flush(bench: Bench) -> None:
    bench.log.syncs.flush(bench.turn)
    bench.commit()


def epochs_after_power_failure(bench: Bench) -> list[tuple[int, int]]:
    """Return the entries that the leader epoch checkpoint has after a power failure."""
    bench.disk.lose_power()
    content = bench.disk.files[f"{DIRECTORY}/{FILE_NAME}"].data
    return LeaderEpochs.decode(bytes(content)).entries()


def with_two_synced_epochs() -> Bench:
    bench = Bench()
    bench.produce(batch(2), epoch=0)
    bench.produce(batch(2), epoch=3)
    flush(bench)
    return bench


# --- records --------------------------------------------------------------------------------


def test_a_power_failure_after_a_clean_shutdown_loses_no_record() -> None:
    bench = Bench()
    bench.produce(batch(3))
    bench.commit()
    content = bench.content()
    bench.shut_down()
    bench.disk.lose_power()
    bench.reopen(RestartKind.CLEAN)
    assert bench.content() == content


def test_synced_records_can_be_acknowledged_after_a_restart() -> None:
    """A flush does not sync them again, so a follower would wait for ever."""
    bench = Bench(LogConfig(flush_messages=1))
    bench.produce(batch(3))
    bench.shut_down()
    assert bench.reopen(RestartKind.CLEAN).acknowledgeable_end == 3


def test_the_running_sync_of_one_segment_does_not_cover_another() -> None:
    bench = Bench()
    bench.produce()
    bench.log.roll(bench.turn)
    bench.produce()
    bench.commit(synced=False)
    bench.syncs.clear()
    bench.reopen(RestartKind.CRASH)
    sealed, active = bench.log.chain
    bench.log.syncs.sync_segment(bench.turn, active)
    flush(bench)
    assert sealed.synced_end == 1
    assert bench.log.flushed_end == 2


def test_only_unsynced_records_count_for_flush_messages() -> None:
    bench = Bench(LogConfig(flush_messages=3))
    bench.produce(batch(3))
    flush(bench)
    bench.produce(batch(2))
    assert not bench.log.syncs.needs_flush(0)
    bench.produce(batch(1))
    assert bench.log.syncs.needs_flush(0)


def test_a_flush_is_due_while_no_sync_covers_the_last_record() -> None:
    bench = Bench(LogConfig(flush_ms=1000))
    bench.turn.now_ms = 200
    syncs = bench.reopen().syncs
    assert syncs.flush_due_ms() is None
    bench.produce()
    assert syncs.flush_due_ms() == 1200
    bench.turn.now_ms = 500
    syncs.flush(bench.turn)
    bench.produce()
    assert syncs.flush_due_ms() == 1500
    syncs.flush(bench.turn)
    assert syncs.flush_due_ms() is None


# --- leader epochs --------------------------------------------------------------------------


def test_the_leader_epochs_of_synced_records_are_durable() -> None:
    bench = with_two_synced_epochs()
    bench.produce(batch(2), epoch=5)
    flush(bench)
    assert epochs_after_power_failure(bench) == [(0, 0), (3, 2), (5, 4)]


def test_a_clean_shutdown_makes_a_leader_epoch_without_records_durable() -> None:
    bench = with_two_synced_epochs()
    bench.log.assign_epoch(bench.turn, 5, 4)
    bench.shut_down()
    assert epochs_after_power_failure(bench) == [(0, 0), (3, 2), (5, 4)]


def test_a_truncated_leader_epoch_does_not_return_for_later_synced_records() -> None:
    bench = with_two_synced_epochs()
    bench.log.truncate_to(bench.turn, 2)
    bench.replicate(batch(3, base_offset=2, leader_epoch=0))
    flush(bench)
    assert epochs_after_power_failure(bench) == [(0, 0)]


def test_the_leader_epochs_stay_durable_when_the_log_start_has_replaced_their_file() -> None:
    bench = with_two_synced_epochs()
    bench.log.set_high_watermark(4)
    bench.log.advance_log_start(bench.turn, 3)
    bench.shut_down()
    assert epochs_after_power_failure(bench) == [(3, 3)]


def begin_flush(bench: Bench) -> list[Sync]:
    """Start a flush, and return its syncs. None of its operations may wait for the disk."""
    bench.log.syncs.flush(bench.turn)
    operations = list(bench.turn.disk)
    assert not any(isinstance(operation, Replace) and operation.durable for operation in operations)
    bench.commit(synced=False)
    return [operation for operation in operations if isinstance(operation, Sync)]


def test_each_sync_takes_changed_leader_epochs_along_until_one_has_ended() -> None:
    bench = with_two_synced_epochs()
    epochs_path = f"{DIRECTORY}/{FILE_NAME}"
    for _ in range(2):
        bench.produce(epoch=5)
        assert [sync.beside for sync in begin_flush(bench)] == [(epochs_path,)]
    bench.commit()
    bench.produce(epoch=5)
    assert [sync.beside for sync in begin_flush(bench)] == [()]


def test_the_leader_epochs_are_synced_again_if_their_sync_found_its_segment_deleted() -> None:
    bench = with_two_synced_epochs()
    bench.produce(epoch=5)
    (sync,) = begin_flush(bench)
    bench.syncs.clear()
    bench.log.syncs.on_synced(SyncCompleted(f"{DIRECTORY}/deleted.log", sync.token, errno.ENOENT))
    bench.produce(epoch=5)
    assert [sync.beside for sync in begin_flush(bench)] == [(f"{DIRECTORY}/{FILE_NAME}",)]
