"""Checkpoint files when logs are truncated, deleted and created."""

from __future__ import annotations

import errno
from types import SimpleNamespace
from typing import Any

from kcluster.basics.partitions import TopicPartition
from kcluster.core.broker.checkpoints import LARGE_SEGMENT_BYTES, Checkpoints
from kcluster.core.broker.periodic_tasks import PROBE_INTERVAL_MS
from kcluster.core.log import checkpoints as files
from kcluster.core.log import damage
from kcluster.core.turn import Replace, Turn
from kcluster.sim.disk import SimDisk
from tests.support.core.broker.harness import BrokerHarness, produce
from tests.support.core.broker.wide_topic import recorded_operations, wide_harness, writes_of

ORDERS = TopicPartition("orders", 0)
BRIEF = TopicPartition("brief", 0)


def replica(tp: TopicPartition, high_watermark: int) -> Any:
    return SimpleNamespace(tp=tp, offline="", log=SimpleNamespace(high_watermark=high_watermark))


def written(checkpoints: Checkpoints, *replicas: Any) -> Replace:
    turn = Turn()
    checkpoints.write_high_watermarks(turn, replicas)
    (operation,) = turn.disk
    assert isinstance(operation, Replace)
    return operation


def test_a_removed_entry_does_not_come_back_after_a_power_failure() -> None:
    """Otherwise it would be taken for the offset of a new log with this name."""
    checkpoints = Checkpoints(SimDisk())
    checkpoints.load()
    assert not written(checkpoints, replica(ORDERS, 3), replica(BRIEF, 5)).durable
    assert not written(checkpoints, replica(ORDERS, 4), replica(BRIEF, 5)).durable
    removal = written(checkpoints, replica(ORDERS, 4))
    assert removal.durable
    assert files.parse_offsets(removal.data) == {ORDERS: 4}


def test_logs_that_are_truncated_in_one_turn_share_a_write_that_precedes_them() -> None:
    harness = wide_harness(brokers=1, partitions=30)
    with recorded_operations() as operations:
        for replica in harness[1].core.replicas.values():
            replica.log.truncate_to(harness[1].turn, 0)
        harness[1].run()
    for path in (files.RECOVERY_POINTS, files.HIGH_WATERMARKS):
        [write] = writes_of(operations, path)
        assert write.durable
        assert write in operations[:2]
        assert list(files.parse_offsets(write.data).values()) == [0] * 30


def test_all_logs_that_share_a_failed_write_go_offline() -> None:
    harness = wide_harness(brokers=1, partitions=3)
    first, second, third = harness[1].core.replicas.values()
    harness[1].disk.fail_next[files.HIGH_WATERMARKS] = errno.EIO
    first.log.truncate_to(harness[1].turn, 0)
    third.log.truncate_to(harness[1].turn, 0)
    harness[1].run()
    assert first.offline and third.offline
    assert not second.offline


def test_a_periodic_write_between_two_truncations_does_not_undo_the_second() -> None:
    harness = wide_harness(brokers=1, partitions=2)
    broker = harness[1]
    first, second = broker.core.replicas.values()
    first.log.truncate_to(broker.turn, 0)
    # The first log still has its high watermark, so this write differs from the one before.
    broker.core.parts.checkpoints.write_high_watermarks(broker.turn, [first, second])
    second.log.truncate_to(broker.turn, 0)
    broker.run()
    broker.disk.lose_power()
    assert files.parse_offsets(broker.disk.read(files.HIGH_WATERMARKS, 0, 1000))[second.tp] == 0


def test_a_start_lowers_the_offsets_of_damaged_logs_after_it_has_marked_them_all() -> None:
    """After a crash in between, only the old offsets would show that these logs lack records."""
    harness = wide_harness(brokers=1, partitions=3)
    for replica in harness[1].core.replicas.values():
        harness[1].disk.perform(Replace(replica.log.chain.active.path, b""))
    with recorded_operations() as operations:
        harness.restart(1)
    [write] = writes_of(operations, files.RECOVERY_POINTS)
    earlier = operations[: operations.index(write)]
    for tp in harness[1].core.replicas:
        assert writes_of(earlier, f"{tp}/{damage.FILE_NAME}")


def test_the_first_roll_of_a_large_log_finds_its_start_on_disk_and_waits_for_no_sync() -> None:
    harness = BrokerHarness(1)
    harness.create([1])
    while harness[1].log.size_bytes < LARGE_SEGMENT_BYTES:
        harness[1].send_request(produce(bytes(1_000_000)), 9)
    harness.wait(PROBE_INTERVAL_MS)
    with recorded_operations() as operations:
        harness[1].log.roll(harness[1].turn)
        harness[1].run()
    assert not [write for write in operations if isinstance(write, Replace) and write.durable]
    harness[1].disk.lose_power()
    assert files.parse_offsets(harness[1].disk.read(files.LOG_STARTS, 0, 1000)) == {ORDERS: 0}
