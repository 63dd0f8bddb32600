"""Compaction does not change what a coordinator loads from its log (TXN-10, TXN-11)."""

from __future__ import annotations

from random import Random

import pytest

from kcluster.core.log.partition_log import PartitionLog
from kcluster.wire.records.batches import TRANSACTIONAL, Record, build_batch
from kcluster.wire.records.latest_records import LatestRecords
from tests.support.core.log.compacting import compact, compacted_config
from tests.support.core.log.harness import WALL_MS, LogHarness
from tests.support.core.log.transacting import end
from tests.support.seeds import quick_first

STEPS = 300
KINDS = {"plain": 4, "deletion": 1, "transactional": 4, "commit": 2, "abort": 1, "compaction": 0.5}


def loaded(log: PartitionLog) -> LatestRecords:
    latest = LatestRecords()
    offset = log.log_start_offset
    while offset < log.log_end_offset:
        data, following = log.read_bytes(offset, 300, log.log_end_offset)
        latest.add_batches(data, offset)
        offset = following
    return latest


def pending(latest: LatestRecords) -> dict[int, dict[bytes, tuple[int, bytes]]]:
    return {producer_id: records for producer_id, records in latest.open.items() if records}


@pytest.mark.extended
@pytest.mark.parametrize("seed", quick_first(range(30), 8))
def test_a_compacted_log_is_loaded_like_a_whole_one(seed: int) -> None:
    random = Random(seed)
    harness = LogHarness(
        compacted_config(segment_bytes=random.choice([200, 500, 1000]), delete_retention_ms=0)
    )
    latest_records = LatestRecords()
    written = 0
    for number, kind in enumerate(random.choices(list(KINDS), list(KINDS.values()), k=STEPS)):
        producer_id = random.randint(1, 3)
        offset = harness.log.log_end_offset
        if kind == "compaction":
            compact(harness)
            shard = loaded(harness.log)
            assert shard.committed == latest_records.committed
            assert pending(shard) == pending(latest_records)
            continue
        if kind in ("commit", "abort"):
            end(harness, producer_id, is_commit=kind == "commit")
        else:
            is_transactional = kind == "transactional"
            value = None if kind == "deletion" else b"%d" % number
            batch = build_batch(
                [Record(value, random.choice([b"a", b"b", b"c"]), timestamp=WALL_MS)],
                producer_id=producer_id if is_transactional else -1,
                producer_epoch=0 if is_transactional else -1,
                base_sequence=0 if is_transactional else -1,
                attributes=TRANSACTIONAL if is_transactional else 0,
            )
            harness.log.append_broker_batch(harness.turn, batch, 0)
        harness.commit()
        harness.log.set_high_watermark(harness.log.log_end_offset)
        data, _ = harness.log.read_bytes(offset, 1, harness.log.log_end_offset)
        latest_records.add_batches(data, offset)
        written += len(data)
    assert len(harness.content()) < written, "nothing was compacted"
