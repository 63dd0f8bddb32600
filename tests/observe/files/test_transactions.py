"""`kcluster dump-segment` and `verify` read markers and transaction indexes."""

from __future__ import annotations

from pathlib import Path

import pytest

from kcluster.core.log.partition_metadata import FILE_NAME, format_metadata
from kcluster.observe.files.checked_replica import CheckedReplica
from kcluster.observe.files.dump import AbortedEntry, TransactionalProducer, dump_file
from kcluster.observe.files.dump_log import DumpedBatch
from kcluster.observe.files.verify import _compare_records
from kcluster.observe.files.verify_log import check_log
from tests.support.core.log.compacting import compact, compacted_config
from tests.support.core.log.harness import DIRECTORY, TP, LogHarness
from tests.support.core.log.transacting import end, transactional

TOPIC_ID = bytes(range(16))


def export(harness: LogHarness, folder: Path, broker: int = 1) -> CheckedReplica:
    """Write the files of a log as those of a stopped broker."""
    data_dir = folder / f"broker-{broker}"
    for path, file in harness.disk.files.items():
        (data_dir / path).parent.mkdir(parents=True, exist_ok=True)
        (data_dir / path).write_bytes(file.data)
    (data_dir / DIRECTORY / FILE_NAME).write_bytes(format_metadata(TOPIC_ID))
    return CheckedReplica(
        tp=TP,
        broker=broker,
        data_dir=data_dir,
        name=data_dir.name,
        topic_id=TOPIC_ID,
        is_in_sync=True,
        findings=[],
        notes=[],
    )


@pytest.fixture
def harness() -> LogHarness:
    """An aborted transaction whose marker is in the second segment, and an open one."""
    harness = LogHarness(compacted_config())
    harness.produce(transactional(7, count=2))
    harness.log.roll(harness.turn)
    end(harness, 7, is_commit=False, coordinator_epoch=3)
    harness.produce(transactional(8))
    harness.log.roll(harness.turn)
    harness.shut_down()
    return harness


def test_markers_indexes_and_open_transactions_are_shown(
    harness: LogHarness, tmp_path: Path
) -> None:
    export(harness, tmp_path)
    folder = tmp_path / "broker-1" / DIRECTORY
    assert list(dump_file(folder / f"{2:020}.txnindex")) == [AbortedEntry(7, 0, 2, 3)]
    marker = next(dump_file(folder / f"{2:020}.log", with_records=True))
    assert isinstance(marker, DumpedBatch)
    assert marker.records is not None
    marker_record = marker.records[0]
    assert (marker_record["marker"], marker_record["coordinator_epoch"]) == ("abort", 3)
    producers = [
        entry
        for entry in dump_file(folder / f"{4:020}.snapshot")
        if isinstance(entry, TransactionalProducer)
    ]
    assert producers == [TransactionalProducer(7, 0, 3, -1), TransactionalProducer(8, 0, -1, 3)]


def test_verify_finds_a_transaction_index_that_contradicts_the_log(
    harness: LogHarness, tmp_path: Path
) -> None:
    def problems() -> list[str]:
        replica = export(harness, tmp_path)
        assert sum(1 for _ in check_log(replica)) == 3
        return [damage.what for damage in replica.findings]

    assert problems() == []
    path = f"{DIRECTORY}/{2:020}.txnindex"
    whole = bytes(harness.disk.files[path].data)
    harness.disk.files[path].data[9] ^= 1  # the producer id
    lacks = "lacks a transaction of producer 7, aborted at offset 2"
    assert problems() == [lacks]
    harness.disk.files[path].data[:] = whole[:-1]
    assert problems() == ["has 33 bytes"]
    harness.disk.files[path].data[:] = b""
    assert problems() == [lacks]


def test_verify_accepts_that_one_replica_has_removed_aborted_records(
    harness: LogHarness, tmp_path: Path
) -> None:
    before = export(harness, tmp_path, 1)
    harness.log.set_high_watermark(4)
    assert compact(harness) is not None
    after = export(harness, tmp_path, 2)
    _compare_records([before, after], 4)
    assert before.findings == after.findings == []
