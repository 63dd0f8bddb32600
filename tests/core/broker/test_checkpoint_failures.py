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
from tests.support.core.broker.harness import TOPIC_ID, TP, BrokerHarness, produce

NAMESAKE = bytes(reversed(TOPIC_ID))
MANIFEST = f"{TP}/{manifest.FILE_NAME}"
WRITTEN_MS = 6000
"""After this time, the checkpoint of high watermarks is written."""
POINTS_MS = 61_000
"""After this time, the checkpoints of recovery points and log starts are written."""


def test_a_new_log_takes_no_records_while_the_checkpoint_has_the_deleted_ones_high_watermark() -> (
    None
):
    harness = BrokerHarness(1)
    harness.create([1])
    harness[1].send_request(produce(b"a", b"b", b"c"), 9)
    harness.wait(WRITTEN_MS)
    harness.commit_metadata(r.TopicDeleted(TOPIC_ID))
    harness[1].disk.fail_next[files.HIGH_WATERMARKS] = errno.EIO
    harness.commit_metadata(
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
    assert harness[1].replica.offline
    harness.restart(1)
    assert not harness[1].replica.offline
    high_watermarks = files.parse_offsets(harness[1].disk.read(files.HIGH_WATERMARKS, 0, 1000))
    assert (harness[1].log.high_watermark, high_watermarks[TP]) == (0, 0)


def test_a_failed_checkpoint_is_written_again() -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    harness[1].send_request(produce(b"a"), 9)
    harness[1].disk.fail_next[files.HIGH_WATERMARKS] = errno.EIO
    harness.wait(WRITTEN_MS)
    assert harness[1].disk.size(files.HIGH_WATERMARKS) == -1
    assert not harness[1].replica.offline
    harness.wait(WRITTEN_MS)
    assert files.parse_offsets(harness[1].disk.read(files.HIGH_WATERMARKS, 0, 1000)) == {TP: 1}


def test_a_log_whose_checkpoint_was_lowered_stays_online_when_a_later_write_fails() -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    for value in (b"a", b"b"):
        harness[1].send_request(produce(value), 9)
    harness.wait(WRITTEN_MS)
    harness[1].log.truncate_to(harness[1].turn, 1)
    harness[1].run()
    harness[1].disk.fail_next[files.HIGH_WATERMARKS] = errno.EIO
    for value in (b"c", b"d"):
        harness[1].send_request(produce(value), 9)
    harness.wait(WRITTEN_MS)
    assert not harness[1].disk.fail_next, "the write has failed"
    assert not harness[1].replica.offline


def test_a_log_stays_online_when_the_periodic_write_of_its_manifest_fails() -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    harness[1].send_request(produce(b"a"), 9)
    harness[1].disk.fail_next[MANIFEST] = errno.ENOSPC
    harness.wait(WRITTEN_MS)
    assert [warning.text for warning in harness[1].traced(Warned)] == [f"ENOSPC on {MANIFEST}"]
    assert not harness[1].replica.offline
    # A clean shutdown makes this call. It must not take the failed write for the file's content.
    harness[1].log.manifest.write(harness[1].turn)
    harness[1].run()
    assert manifest.read_manifest(harness[1].disk, str(TP)).log_end_offset == 1


def test_a_log_goes_offline_when_its_manifest_cannot_record_a_truncation() -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    for value in (b"a", b"b"):
        harness[1].send_request(produce(value), 9)
    harness.wait(WRITTEN_MS)
    harness[1].disk.fail_next[MANIFEST] = errno.ENOSPC
    harness[1].log.truncate_to(harness[1].turn, 1)
    harness[1].run()
    assert harness[1].replica.offline


def test_a_log_goes_offline_when_a_required_write_relies_on_a_failed_periodic_one() -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    harness[1].send_request(produce(b"a"), 9)
    harness[1].disk.fail_next[MANIFEST] = errno.ENOSPC
    harness[1].core.parts.replica_set.write_due_manifests(harness[1].turn)
    harness[1].log.manifest.write(harness[1].turn)
    harness[1].run()
    assert harness[1].replica.offline


def test_no_record_of_a_damaged_log_counts_as_committed() -> None:
    harness = BrokerHarness(2)
    harness.create([2, 1])
    for value in (b"a", b"b", b"c"):
        harness[2].send_request(produce(value), 9)
        harness.deliver()
    harness.wait(WRITTEN_MS)
    assert harness[1].log.high_watermark == 3
    # This changes the epoch of the second batch, which no CRC covers. The error is found at the
    # third.
    path = f"orders-0/{0:020}.log"
    file = harness[1].disk.files[path].data
    file[len(file) // 3 + 12] ^= 1
    harness.restart(1)
    assert harness[1].core.parts.replica_set.notices
    assert harness[1].log.high_watermark == 0
    harness.deliver()
    harness.wait(1000)
    assert (harness[1].records(), harness[1].log.high_watermark) == ([b"a", b"b", b"c"], 3)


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
    harness = BrokerHarness(1)
    harness.create([1])
    harness[1].send_request(produce(b"a"), 9)
    harness.wait(POINTS_MS)
    harness[1].disk.files[path].data[:] = content
    harness.restart(1, restart)
    named = [notice.text.split()[0] for notice in harness[1].core.parts.replica_set.notices]
    assert named == ([path] if is_told else [])


@pytest.mark.parametrize(
    ("restart", "recovery_point", "is_told"),
    [("lossy", 0, False), ("lossy", 1, True), ("crash", 0, True)],
)
def test_an_emptied_topic_id_is_told_unless_a_power_failure_came_before_its_sync(
    restart: str, recovery_point: int, *, is_told: bool
) -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    harness[1].send_request(produce(b"a"), 9)
    harness.wait(POINTS_MS)
    harness[1].disk.files[files.RECOVERY_POINTS].data[:] = files.format_offsets(
        {TP: recovery_point}
    )
    harness[1].disk.files[f"{TP}/partition.metadata"].data.clear()
    harness.restart(1, restart)
    assert bool(harness[1].core.parts.replica_set.notices) == is_told


def test_log_starts_survive_a_power_failure() -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    harness[1].send_request(produce(b"a", b"b", b"c"), 9)
    log = harness[1].log
    log.advance_log_start(harness[1].turn, 2)
    harness[1].run()
    disk = harness[1].disk
    assert files.parse_offsets(disk.read(files.LOG_STARTS, 0, 1000)) == {TP: 2}
    harness.commit_metadata(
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
    harness.wait(POINTS_MS)
    more = TopicPartition("more", 0)
    assert files.parse_offsets(disk.read(files.LOG_STARTS, 0, 1000)) == {TP: 2, more: 0}
    disk.lose_power()
    assert files.parse_offsets(disk.read(files.LOG_STARTS, 0, 1000)) == {TP: 2, more: 0}


def test_a_truncation_below_the_high_watermark_lowers_the_checkpoint() -> None:
    """Only an unclean election truncates there. Other records may be written later."""
    harness = BrokerHarness(1)
    harness.create([1])
    for value in (b"a", b"b", b"c"):
        harness[1].send_request(produce(value), 9)
    harness.wait(WRITTEN_MS)
    harness[1].log.truncate_to(harness[1].turn, 1)
    harness[1].run()
    assert files.parse_offsets(harness[1].disk.read(files.HIGH_WATERMARKS, 0, 1000)) == {TP: 1}


@pytest.mark.parametrize("restart", ["crash", "lossy"])
def test_the_topic_id_of_a_damaged_log_is_synced_after_a_crash(restart: str) -> None:
    harness = BrokerHarness(1)
    harness[1].holds_syncs = True
    harness.create([1])
    harness[1].send_request(produce(b"a"), 9)
    path = "orders-0/partition.metadata"
    assert path not in harness[1].disk.durable
    harness[1].disk.perform(Replace("orders-0/partition.damage", b"a failed sync", durable=True))
    harness.restart(1, restart)
    assert harness[1].disk.durable[path].stable == harness[1].disk.size(path)
