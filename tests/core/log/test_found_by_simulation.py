"""Bugs of the log that the simulator found, each reduced to a small case."""

from random import Random

from kcluster.config import LogConfig
from kcluster.core.log.partition_log import RestartKind
from kcluster.wire.records.batches import iter_batches
from tests.support.core.log.harness import LogHarness, batch


def test_a_read_that_stops_within_a_segment_does_not_continue_in_the_next() -> None:
    """When the next batch exceeded `max_bytes`, a smaller one at the start of the next segment was
    returned instead, and the consumer never got the batches between them."""
    harness = LogHarness(LogConfig(segment_bytes=400))
    for size in (10, 200, 10, 10, 10):
        harness.produce(batch(size=size))
        harness.commit()
    assert len(harness.log.segment_sizes()) > 1
    end = harness.log.log_end_offset
    for budget in range(1, 1000, 7):
        offset = 0
        while offset < end:
            data, following = harness.log.read_bytes(offset, budget, end)
            base_offsets = [header.base_offset for _, header in iter_batches(data)]
            assert base_offsets == list(range(offset, following)), f"budget {budget}"
            offset = following


def test_a_leader_epoch_without_records_is_dropped_for_later_records_of_an_older_one() -> None:
    """A broker led epoch 1 without writing, and then followed a leader with more records of epoch
    0. The cache still had epoch 1 at the old log end, which contradicted the log."""
    harness = LogHarness()
    harness.replicate(batch(2, base_offset=0, leader_epoch=0))
    harness.log.assign_epoch(harness.turn, 1, 2)
    harness.replicate(batch(2, base_offset=2, leader_epoch=0))
    harness.replicate(batch(2, base_offset=4, leader_epoch=2))
    harness.commit()
    assert harness.log.end_offset_for_epoch(0) == (0, 4)
    assert harness.log.end_offset_for_epoch(1) == (0, 4)
    harness.recovery_point = harness.log.flushed_end
    log = harness.reopen(RestartKind.CRASH)
    assert log.end_offset_for_epoch(1) == (0, 4)
    assert log.log_end_offset == 6


def test_truncated_records_do_not_return_in_front_of_later_ones() -> None:
    """The truncation of a segment was not synced. After a power failure, its old records returned,
    and replaced those of later segments. The log then had records of two histories, and a
    comparison of epochs with the leader did not show it (seed 1001040)."""
    for draw in range(100):
        harness = LogHarness(LogConfig(segment_bytes=400))
        kept_batches = _replicated(harness, range(6), epoch=1, size=50)[:4]
        harness.log.syncs.flush(harness.turn)
        harness.commit()
        harness.log.truncate_to(harness.turn, 4)
        harness.commit()
        written = kept_batches + _replicated(harness, range(4, 9), epoch=2, size=250)
        flushed = harness.log.flushed_end
        harness.recovery_point = flushed if draw % 2 else 0
        harness.disk.lose_power(Random(draw))
        log = harness.reopen(RestartKind.LOSSY)
        assert harness.content() == b"".join(written[: log.log_end_offset]), f"draw {draw}"
        assert log.log_end_offset >= flushed, f"draw {draw}"
        assert log.end_offset_for_epoch(1) == (1, 4)


def _replicated(harness: LogHarness, offsets: range, epoch: int, size: int) -> list[bytes]:
    """Append batches of one record each, as a follower. Returns their bytes."""
    batches = []
    for offset in offsets:
        data = batch(size=size, base_offset=offset, leader_epoch=epoch)
        batches.append(bytes(data))
        harness.replicate(data)
        harness.commit()
    return batches
