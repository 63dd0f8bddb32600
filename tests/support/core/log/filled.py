"""A log with several segments, for the tests of recovery."""

from __future__ import annotations

from kcluster.config import LogConfig
from tests.support.core.log.harness import LogHarness, batch

CONFIG = LogConfig(segment_bytes=500, index_interval_bytes=100, retention_ms=-1)


def filled(count: int = 20, *, flushed: bool = False) -> LogHarness:
    harness = LogHarness(CONFIG)
    for n in range(count):
        harness.produce(batch(1, size=60, producer_id=3, producer_epoch=0, base_sequence=n), n // 8)
        harness.commit(synced=False)
    if flushed:
        harness.log.syncs.flush(harness.turn)
        harness.commit()
        harness.recovery_point = harness.log.flushed_end
    else:
        harness.syncs.clear()
    return harness


def active(harness: LogHarness) -> bytearray:
    return harness.disk.files[harness.log.chain.active.path].data
