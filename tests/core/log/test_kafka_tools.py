"""Apache Kafka's DumpLogSegments reads every file of a log, and reports no problem."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path
from random import Random

import pytest

from kcluster.config import LogConfig
from kcluster.core.log.partition_log import RestartKind
from kcluster.core.log.producers import ProducerStates
from kcluster.wire.records.batches import Record, build_batch, iter_batches
from kcluster.wire.records.compression import Compression
from tests.compat.java import tools
from tests.support.core.log.compacting import Writer, compact, compacted_config, records_in
from tests.support.core.log.harness import DIRECTORY, WALL_MS, LogHarness, batch
from tests.support.core.log.transacting import end, transactional

COMPLAINTS = (
    "Mismatches",
    "mismatch",
    "out of order",
    "Non-consecutive",
    "corrupt",
    "could not be",
)


def jars() -> str:
    folder = tools.jars_folder()
    if not shutil.which("java") or not list(folder.glob("kafka_*.jar")):
        pytest.skip("they need Java, and the jars that make test-java fetches")
    return f"{folder}/*"


def dump(files: list[Path], *options: str) -> str:
    done = subprocess.run(
        [
            "java",
            "-cp",
            jars(),
            "org.apache.kafka.tools.DumpLogSegments",
            *options,
            "--files",
            ",".join(map(str, files)),
        ],
        capture_output=True,
        text=True,
        timeout=50,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    assert "Exception" not in done.stderr + done.stdout
    return done.stdout


def filled() -> LogHarness:
    harness = LogHarness(
        LogConfig(segment_bytes=20_000, index_interval_bytes=1000, retention_ms=-1)
    )
    for n in range(150):
        if n % 50 == 49:
            harness.log.assign_epoch(harness.turn, n // 50 + 1, harness.log.log_end_offset)
        if n % 3 == 0:
            data = batch(
                4,
                size=100,
                timestamp=WALL_MS + n * 7 % 90,
                producer_id=n % 2 + 1,
                producer_epoch=3,
                base_sequence=n // 6 * 4,
            )
        elif n % 3 == 1:
            records = [Record(b"v" * 300, b"k", timestamp=WALL_MS + n) for _ in range(5)]
            data = build_batch(records, compression=Compression.ZSTD)
        else:
            data = batch(1, size=700, timestamp=WALL_MS + n)
        harness.produce(data, n // 50 + (n % 50 == 49))
        harness.commit()
    return harness


def export(harness: LogHarness, folder: Path) -> list[Path]:
    for path, file in harness.disk.files.items():
        (folder / path).parent.mkdir(exist_ok=True)
        (folder / path).write_bytes(file.data)
    paths = sorted((folder / DIRECTORY).iterdir())
    suffixes = (".log", ".index", ".timeindex", ".txnindex", ".snapshot")
    return [path for path in paths if path.suffix in suffixes]


@pytest.mark.compat(target="java")
@pytest.mark.parametrize("story", ["running", "shut down", "cut and gone on", "crashed"])
def test_dump_log_segments_reports_no_problem_in_the_files(story: str, tmp_path: Path) -> None:
    jars()
    harness = filled()
    if story == "running":
        harness.log.save_indexes(harness.turn)
        harness.commit()
        harness.produce(batch(2, size=3000), 9)
    elif story == "shut down":
        harness.shut_down()
    elif story == "cut and gone on":
        harness.log.save_indexes(harness.turn)
        harness.log.truncate_to(harness.turn, harness.log.log_end_offset // 2)
        harness.produce(batch(3), 9)
        harness.log.save_indexes(harness.turn)
    else:
        harness.disk.files[harness.log.chain.active.path].data += b"\0\0\0\0torn"
        harness.reopen(RestartKind.CRASH)
        harness.shut_down()
    harness.commit()
    files = export(harness, tmp_path)
    assert {path.suffix for path in files} == {".log", ".index", ".timeindex", ".snapshot"}
    output = dump(files, "--deep-iteration")
    for complaint in COMPLAINTS:
        assert complaint not in output, output[output.index(complaint) - 500 :]
    records = [line for line in output.splitlines() if line.startswith("| offset:")]
    assert len(records) == harness.log.log_end_offset
    assert "producerId: 1 producerEpoch: 3" in output
    checked = dump([path for path in files if "index" in path.suffix], "--index-sanity-check")
    assert checked.count("passed sanity check") == sum("index" in path.suffix for path in files)


@pytest.mark.compat(target="java")
def test_dump_log_segments_reads_markers_and_aborted_transactions(tmp_path: Path) -> None:
    jars()
    harness = LogHarness()
    harness.produce(transactional(7))
    end(harness, 7, is_commit=False, coordinator_epoch=3)
    harness.produce(transactional(7, 1))
    end(harness, 7, epoch=1, coordinator_epoch=3)
    harness.produce(transactional(8))
    # No marker is committed, so the snapshot has an addition that only kcluster reads.
    harness.shut_down()
    assert ProducerStates.decode(
        harness.disk.files[harness.log.snapshots.path(5)].data
    ).transactions.ended
    files = export(harness, tmp_path)
    assert {path.suffix for path in files} >= {".txnindex", ".snapshot"}
    output = dump(files, "--deep-iteration")
    for line in (
        "version: 0 producerId: 7 firstOffset: 0 lastOffset: 1 lastStableOffset: 2",
        "endTxnMarker: ABORT coordinatorEpoch: 3",
        "endTxnMarker: COMMIT coordinatorEpoch: 3",
        "producerEpoch: 1 coordinatorEpoch: 3 currentTxnFirstOffset: OptionalLong.empty",
        "producerEpoch: 0 coordinatorEpoch: -1 currentTxnFirstOffset: OptionalLong[4]",
    ):
        assert line in output


@pytest.mark.compat(target="java")
def test_dump_log_segments_reads_a_compacted_log(tmp_path: Path) -> None:
    jars()
    harness = LogHarness(compacted_config(segment_bytes=6000, delete_retention_ms=60_000))
    writer = Writer(harness, Random(3), keys=25)
    for _ in range(4):
        writer.fill(120)
        assert compact(harness) is not None
    harness.shut_down()
    harness.commit()
    files = export(harness, tmp_path)
    output = dump(files, "--deep-iteration")
    for complaint in COMPLAINTS:
        # In a compacted log, the offsets of the records are never consecutive.
        if complaint != "Non-consecutive":
            assert complaint not in output, output[output.index(complaint) - 500 :]
    kept_records = list(records_in(harness))
    lines = [line for line in output.splitlines() if line.startswith("| offset:")]
    assert [int(line.split()[2]) for line in lines] == [record.offset for record in kept_records]
    headers = [line for line in output.splitlines() if line.startswith("baseOffset:")]
    batches = [
        (h.base_offset, h.last_offset, h.record_count) for _, h in iter_batches(harness.content())
    ]
    dumped_batches = [tuple(int(line.split()[at]) for at in (1, 3, 5)) for line in headers]
    assert dumped_batches == batches
    assert any(count == 0 for _, _, count in batches)
    assert "deleteHorizonMs: OptionalLong[" in output
    assert all("isvalid: true" in line for line in headers)
    checked = dump([path for path in files if "index" in path.suffix], "--index-sanity-check")
    assert checked.count("passed sanity check") == sum("index" in path.suffix for path in files)
