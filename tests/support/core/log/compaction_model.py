"""Compares a compacted log with the records that were written."""

from __future__ import annotations

from kcluster.wire.records.batches import (
    has_valid_crc,
    iter_batches,
    read_records,
)
from tests.support.core.log.compacting import Writer, content, living
from tests.support.core.log.harness import LogHarness


def check_against(harness: LogHarness, writer: Writer) -> None:
    """All batches are valid, offsets have no gaps, and each record was written before."""
    data = harness.content()
    expected = harness.log.log_start_offset
    epoch = -1
    for position, header in iter_batches(data):
        assert has_valid_crc(data, position, header.size)
        assert header.base_offset == expected
        assert header.leader_epoch >= epoch
        expected = header.last_offset + 1
        epoch = header.leader_epoch
        for record in read_records(data, position):
            assert record == writer.records[record.offset]
    assert expected == harness.log.log_end_offset
    assert living(content(harness)) == living(writer.content)
