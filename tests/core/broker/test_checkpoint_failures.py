"""The effect of failed and damaged checkpoints and manifests on logs."""

from __future__ import annotations

import errno

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.core.log import checkpoints as files
from kcluster.core.log import manifest
from kcluster.core.metadata import records as r
from kcluster.core.traces import Warned
from kcluster.core.turn import Replace
from tests.support.core.broker.stage import TOPIC_ID, TP, Stage, produce

NAMESAKE = bytes(reversed(TOPIC_ID))
MANIFEST = f"{TP}/{manifest.FILE_NAME}"
WRITTEN_MS = 6000
"""After this time, the checkpoint of high watermarks is written."""
POINTS_MS = 61_000
"""After this time, the checkpoints of recovery points and log starts are written."""


def test_a_new_log_takes_no_records_while_the_checkpoint_has_the_deleted_ones_high_watermark() -> (
    None
):
    stage = Stage(1)
    stage.create([1])
    stage[1].asks(produce(b"a", b"b", b"c"), 9)
    stage.wait(WRITTEN_MS)
    stage.dictate(r.TopicDeleted(TOPIC_ID))
    stage[1].disk.fail_next[files.HIGH_WATERMARKS] = errno.EIO
    stage.dictate(
        r.TopicCreated("orders", NAMESAKE),
        r.PartitionChanged(
            topic_id=NAMESAKE,
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        ),
    )
    assert stage[1].replica.offline
    stage.restart(1)
    assert not stage[1].replica.offline
    high_watermarks = files.parse_offsets(stage[1].disk.read(files.HIGH_WATERMARKS, 0, 1000))
    assert (stage[1].log.high_watermark, high_watermarks[TP]) == (0, 0)


def test_a_failed_checkpoint_is_written_again() -> None:
    stage = Stage(1)
    stage.create([1])
    stage[1].asks(produce(b"a"), 9)
    stage[1].disk.fail_next[files.HIGH_WATERMARKS] = errno.EIO
    stage.wait(WRITTEN_MS)
    assert stage[1].disk.size(files.HIGH_WATERMARKS) == -1
    assert not stage[1].replica.offline
    stage.wait(WRITTEN_MS)
    assert files.parse_offsets(stage[1].disk.read(files.HIGH_WATERMARKS, 0, 1000)) == {TP: 1}


def test_a_log_whose_checkpoint_was_lowered_stays_online_when_a_later_write_fails() -> None:
    stage = Stage(1)
    stage.create([1])
    for value in (b"a", b"b"):
        stage[1].asks(produce(value), 9)
    stage.wait(WRITTEN_MS)
    stage[1].log.truncate_to(stage[1].turn, 1)
    stage[1].run()
    stage[1].disk.fail_next[files.HIGH_WATERMARKS] = errno.EIO
    for value in (b"c", b"d"):
        stage[1].asks(produce(value), 9)
    stage.wait(WRITTEN_MS)
    assert not stage[1].disk.fail_next, "the write has failed"
    assert not stage[1].replica.offline


def test_a_log_stays_online_when_the_periodic_write_of_its_manifest_fails() -> None:
    stage = Stage(1)
    stage.create([1])
    stage[1].asks(produce(b"a"), 9)
    stage[1].disk.fail_next[MANIFEST] = errno.ENOSPC
    stage.wait(WRITTEN_MS)
    assert [warning.text for warning in stage[1].traced(Warned)] == [f"ENOSPC on {MANIFEST}"]
    assert not stage[1].replica.offline
    # A clean shutdown makes this call. It must not take the failed write for the file's content.
    stage[1].log.manifest.write(stage[1].turn)
    stage[1].run()
    assert manifest.read_manifest(stage[1].disk, str(TP)).log_end_offset == 1


def test_a_log_goes_offline_when_its_manifest_cannot_record_a_truncation() -> None:
    stage = Stage(1)
    stage.create([1])
    for value in (b"a", b"b"):
        stage[1].asks(produce(value), 9)
    stage.wait(WRITTEN_MS)
    stage[1].disk.fail_next[MANIFEST] = errno.ENOSPC
    stage[1].log.truncate_to(stage[1].turn, 1)
    stage[1].run()
    assert stage[1].replica.offline


def test_a_log_goes_offline_when_a_required_write_relies_on_a_failed_periodic_one() -> None:
    stage = Stage(1)
    stage.create([1])
    stage[1].asks(produce(b"a"), 9)
    stage[1].disk.fail_next[MANIFEST] = errno.ENOSPC
    stage[1].core.parts.replica_set.write_due_manifests(stage[1].turn)
    stage[1].log.manifest.write(stage[1].turn)
    stage[1].run()
    assert stage[1].replica.offline


def test_no_record_of_a_damaged_log_counts_as_committed() -> None:
    stage = Stage(2)
    stage.create([2, 1])
    for value in (b"a", b"b", b"c"):
        stage[2].asks(produce(value), 9)
        stage.deliver()
    stage.wait(WRITTEN_MS)
    assert stage[1].log.high_watermark == 3
    # This changes the epoch of the second batch, which no CRC covers. The error is found at the
    # third.
    path = f"orders-0/{0:020}.log"
    file = stage[1].disk.files[path].data
    file[len(file) // 3 + 12] ^= 1
    stage.restart(1)
    assert stage[1].core.parts.replica_set.notices
    assert stage[1].log.high_watermark == 0
    stage.deliver()
    stage.wait(1000)
    assert (stage[1].records(), stage[1].log.high_watermark) == ([b"a", b"b", b"c"], 3)


@pytest.mark.parametrize(
    ("restart", "path", "content", "is_told"),
    [
        ("lossy", files.HIGH_WATERMARKS, b"", False),
        ("lossy", files.RECOVERY_POINTS, b"", False),
        ("lossy", files.HIGH_WATERMARKS, b"garbage", True),
        ("lossy", files.LOG_STARTS, b"", True),
        ("crash", files.HIGH_WATERMARKS, b"", True),
    ],
)
def test_a_bad_checkpoint_is_told_unless_a_power_failure_explains_it(
    restart: str, path: str, content: bytes, *, is_told: bool
) -> None:
    stage = Stage(1)
    stage.create([1])
    stage[1].asks(produce(b"a"), 9)
    stage.wait(POINTS_MS)
    stage[1].disk.files[path].data[:] = content
    stage.restart(1, restart)
    named = [notice.text.split()[0] for notice in stage[1].core.parts.replica_set.notices]
    assert named == ([path] if is_told else [])


@pytest.mark.parametrize(
    ("restart", "recovery_point", "is_told"),
    [("lossy", 0, False), ("lossy", 1, True), ("crash", 0, True)],
)
def test_an_emptied_topic_id_is_told_unless_a_power_failure_came_before_its_sync(
    restart: str, recovery_point: int, *, is_told: bool
) -> None:
    stage = Stage(1)
    stage.create([1])
    stage[1].asks(produce(b"a"), 9)
    stage.wait(POINTS_MS)
    stage[1].disk.files[files.RECOVERY_POINTS].data[:] = files.format_offsets({TP: recovery_point})
    stage[1].disk.files[f"{TP}/partition.metadata"].data.clear()
    stage.restart(1, restart)
    assert bool(stage[1].core.parts.replica_set.notices) == is_told


def test_log_starts_survive_a_power_failure() -> None:
    stage = Stage(1)
    stage.create([1])
    stage[1].asks(produce(b"a", b"b", b"c"), 9)
    log = stage[1].log
    log.advance_log_start(stage[1].turn, 2)
    stage[1].run()
    disk = stage[1].disk
    assert files.parse_offsets(disk.read(files.LOG_STARTS, 0, 1000)) == {TP: 2}
    stage.dictate(
        r.TopicCreated("more", NAMESAKE),
        r.PartitionChanged(
            topic_id=NAMESAKE,
            partition=0,
            replicas=[1],
            isr=[1],
            leader=1,
            leader_epoch=0,
            partition_epoch=0,
        ),
    )
    stage.wait(POINTS_MS)
    more = TopicPartition("more", 0)
    assert files.parse_offsets(disk.read(files.LOG_STARTS, 0, 1000)) == {TP: 2, more: 0}
    disk.lose_power()
    assert files.parse_offsets(disk.read(files.LOG_STARTS, 0, 1000)) == {TP: 2, more: 0}


def test_a_truncation_below_the_high_watermark_lowers_the_checkpoint() -> None:
    """Only an unclean election truncates there. Other records may be written later."""
    stage = Stage(1)
    stage.create([1])
    for value in (b"a", b"b", b"c"):
        stage[1].asks(produce(value), 9)
    stage.wait(WRITTEN_MS)
    stage[1].log.truncate_to(stage[1].turn, 1)
    stage[1].run()
    assert files.parse_offsets(stage[1].disk.read(files.HIGH_WATERMARKS, 0, 1000)) == {TP: 1}


@pytest.mark.parametrize("restart", ["crash", "lossy"])
def test_the_topic_id_of_a_damaged_log_is_synced_after_a_crash(restart: str) -> None:
    stage = Stage(1)
    stage[1].holds_syncs = True
    stage.create([1])
    stage[1].asks(produce(b"a"), 9)
    path = "orders-0/partition.metadata"
    assert path not in stage[1].disk.durable
    stage[1].disk.perform(Replace("orders-0/partition.damage", b"a failed sync", durable=True))
    stage.restart(1, restart)
    assert stage[1].disk.durable[path].stable == stage[1].disk.size(path)
