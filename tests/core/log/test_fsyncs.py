"""When a log is synced, and what survives a power failure because of that (INV-8, INV-18)."""

from __future__ import annotations

import errno

from kcluster.config import LogConfig
from kcluster.core.log.leader_epochs import FILE_NAME, LeaderEpochs
from kcluster.core.log.partition_log import RestartKind
from kcluster.core.turn import Replace, Sync, SyncCompleted
from tests.support.core.log.harness import DIRECTORY, LogHarness, batch


def flush(harness: LogHarness) -> None:
    harness.log.syncs.flush(harness.turn)
    harness.commit()


def epochs_after_power_failure(harness: LogHarness) -> list[tuple[int, int]]:
    """Return the entries that the leader epoch checkpoint has after a power failure."""
    harness.disk.lose_power()
    content = harness.disk.files[f"{DIRECTORY}/{FILE_NAME}"].data
    return LeaderEpochs.decode(bytes(content)).entries()


def with_two_synced_epochs() -> LogHarness:
    harness = LogHarness()
    harness.produce(batch(2), epoch=0)
    harness.produce(batch(2), epoch=3)
    flush(harness)
    return harness


# --- records --------------------------------------------------------------------------------


def test_a_power_failure_after_a_clean_shutdown_loses_no_record() -> None:
    harness = LogHarness()
    harness.produce(batch(3))
    harness.commit()
    content = harness.content()
    harness.shut_down()
    harness.disk.lose_power()
    harness.reopen(RestartKind.CLEAN)
    assert harness.content() == content


def test_synced_records_can_be_acknowledged_after_a_restart() -> None:
    """A flush does not sync them again, so a follower would wait for ever."""
    harness = LogHarness(LogConfig(flush_messages=1))
    harness.produce(batch(3))
    harness.shut_down()
    assert harness.reopen(RestartKind.CLEAN).acknowledgeable_end == 3


def test_the_running_sync_of_one_segment_does_not_cover_another() -> None:
    harness = LogHarness()
    harness.produce()
    harness.log.roll(harness.turn)
    harness.produce()
    harness.commit(synced=False)
    harness.syncs.clear()
    harness.reopen(RestartKind.CRASH)
    sealed, active = harness.log.chain
    harness.log.syncs.sync_segment(harness.turn, active)
    flush(harness)
    assert sealed.synced_end == 1
    assert harness.log.flushed_end == 2


def test_only_unsynced_records_count_for_flush_messages() -> None:
    harness = LogHarness(LogConfig(flush_messages=3))
    harness.produce(batch(3))
    flush(harness)
    harness.produce(batch(2))
    assert not harness.log.syncs.needs_flush(0)
    harness.produce(batch(1))
    assert harness.log.syncs.needs_flush(0)


def test_a_flush_is_due_while_no_sync_covers_the_last_record() -> None:
    harness = LogHarness(LogConfig(flush_ms=1000))
    harness.turn.now_ms = 200
    syncs = harness.reopen().syncs
    assert syncs.flush_due_ms() is None
    harness.produce()
    assert syncs.flush_due_ms() == 1200
    harness.turn.now_ms = 500
    syncs.flush(harness.turn)
    harness.produce()
    assert syncs.flush_due_ms() == 1500
    syncs.flush(harness.turn)
    assert syncs.flush_due_ms() is None


# --- leader epochs --------------------------------------------------------------------------


def test_the_leader_epochs_of_synced_records_are_durable() -> None:
    harness = with_two_synced_epochs()
    harness.produce(batch(2), epoch=5)
    flush(harness)
    assert epochs_after_power_failure(harness) == [(0, 0), (3, 2), (5, 4)]


def test_a_clean_shutdown_makes_a_leader_epoch_without_records_durable() -> None:
    harness = with_two_synced_epochs()
    harness.log.assign_epoch(harness.turn, 5, 4)
    harness.shut_down()
    assert epochs_after_power_failure(harness) == [(0, 0), (3, 2), (5, 4)]


def test_a_truncated_leader_epoch_does_not_return_for_later_synced_records() -> None:
    harness = with_two_synced_epochs()
    harness.log.truncate_to(harness.turn, 2)
    harness.replicate(batch(3, base_offset=2, leader_epoch=0))
    flush(harness)
    assert epochs_after_power_failure(harness) == [(0, 0)]


def test_the_leader_epochs_stay_durable_when_the_log_start_has_replaced_their_file() -> None:
    harness = with_two_synced_epochs()
    harness.log.set_high_watermark(4)
    harness.log.advance_log_start(harness.turn, 3)
    harness.shut_down()
    assert epochs_after_power_failure(harness) == [(3, 3)]


def begin_flush(harness: LogHarness) -> list[Sync]:
    """Start a flush, and return its syncs. None of its operations may wait for the disk."""
    harness.log.syncs.flush(harness.turn)
    operations = list(harness.turn.disk)
    assert not any(isinstance(operation, Replace) and operation.durable for operation in operations)
    harness.commit(synced=False)
    return [operation for operation in operations if isinstance(operation, Sync)]


def test_each_sync_takes_changed_leader_epochs_along_until_one_has_ended() -> None:
    harness = with_two_synced_epochs()
    epochs_path = f"{DIRECTORY}/{FILE_NAME}"
    for _ in range(2):
        harness.produce(epoch=5)
        assert [sync.beside for sync in begin_flush(harness)] == [(epochs_path,)]
    harness.commit()
    harness.produce(epoch=5)
    assert [sync.beside for sync in begin_flush(harness)] == [()]


def test_the_leader_epochs_are_synced_again_if_their_sync_found_its_segment_deleted() -> None:
    harness = with_two_synced_epochs()
    harness.produce(epoch=5)
    (sync,) = begin_flush(harness)
    harness.syncs.clear()
    harness.log.syncs.on_synced(SyncCompleted(f"{DIRECTORY}/deleted.log", sync.token, errno.ENOENT))
    harness.produce(epoch=5)
    assert [sync.beside for sync in begin_flush(harness)] == [(f"{DIRECTORY}/{FILE_NAME}",)]
