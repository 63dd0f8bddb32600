"""A log with several segments, for the tests of recovery."""

from __future__ import annotations

from kcluster.config import LogConfig
from tests.support.core.log.bench import Bench, batch

CONFIG = LogConfig(segment_bytes=500, index_interval_bytes=100, retention_ms=-1)


def filled(count: int = 20, *, flushed: bool = False) -> Bench:
    bench = Bench(CONFIG)
    for n in range(count):
        bench.produce(batch(1, size=60, producer_id=3, producer_epoch=0, base_sequence=n), n // 8)
        bench.commit(synced=False)
    if flushed:
        bench.log.syncs.flush(bench.turn)
        bench.commit()
        bench.recovery_point = bench.log.flushed_end
    else:
        bench.syncs.clear()
    return bench


def active(bench: Bench) -> bytearray:
    return bench.disk.files[bench.log.chain.active.path].data
