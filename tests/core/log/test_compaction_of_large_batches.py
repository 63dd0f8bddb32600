"""Compaction of batches that are too large to be decompressed at once."""

from __future__ import annotations

import pytest

from kcluster.wire.records.batches import Record, build_batch
from kcluster.wire.records.compression import Compression
from kcluster.wire.records.streaming_compression import WHOLE_BYTES
from tests.support.core.log.compacting import compact, compacted_config, records_in
from tests.support.core.log.harness import WALL_MS, LogHarness

VALUE = bytes(WHOLE_BYTES // 4)


@pytest.mark.extended
@pytest.mark.parametrize("codec", list(Compression)[1:], ids=lambda codec: codec.name.lower())
def test_each_key_keeps_its_last_record(codec: Compression) -> None:
    """One batch loses some records, one loses all, and one loses none."""
    harness = LogHarness(compacted_config(max_message_bytes=8 << 20))
    for keys in (b"abcdefabc", b"aaaaaaaab", b"abcxyz"):
        records = [
            Record(VALUE, bytes((key,)), timestamp=WALL_MS + index)
            for index, key in enumerate(keys)
        ]
        harness.produce(build_batch(records, compression=codec))
        harness.commit()
        harness.log.roll(harness.turn)
    harness.commit()
    harness.log.set_high_watermark(harness.log.log_end_offset)
    assert compact(harness) is not None
    kept_records = [
        (record.offset, record.key, record.timestamp - WALL_MS) for record in records_in(harness)
    ]
    assert kept_records == [
        (3, b"d", 3),
        (4, b"e", 4),
        (5, b"f", 5),
        (18, b"a", 0),
        (19, b"b", 1),
        (20, b"c", 2),
        (21, b"x", 3),
        (22, b"y", 4),
        (23, b"z", 5),
    ]
