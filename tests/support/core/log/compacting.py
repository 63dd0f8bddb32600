"""Compacts a log in tests: all steps from plan to swap, one disk operation at a time."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from random import Random

from kcluster.config import LogConfig
from kcluster.core.log.compaction import plan
from kcluster.core.log.compaction.cleaning import compact_segments
from kcluster.core.log.compaction.job_files import CompactionJob, CompactionResult
from kcluster.core.log.compaction.swap import SegmentSwap, SwapStage
from kcluster.core.turn import DiskOperation
from kcluster.sim.disk import SimDisk
from kcluster.wire.records.batches import Record, build_batch
from kcluster.wire.records.compression import Compression
from tests.support.core.log.harness import WALL_MS, LogHarness

Content = dict[bytes, bytes | None]
"""{key: last value}, with None for a tombstone"""

MAP_BYTES = 1 << 20


def compacted_config(**more: int) -> LogConfig:
    values = {
        "segment_bytes": 1500,
        "index_interval_bytes": 200,
        "retention_ms": -1,
        "min_cleanable_dirty_ratio": 0,
        "is_compacted": True,
        "applies_retention": False,
        **more,
    }
    return LogConfig(**values)  # type: ignore[arg-type]


def keyed(*pairs: tuple[bytes, bytes | None], **attributes: int) -> bytearray:
    records = [Record(value, key, timestamp=WALL_MS + n) for n, (key, value) in enumerate(pairs)]
    return build_batch(records, **attributes)  # type: ignore[arg-type]


def written(harness: LogHarness, *data: bytearray) -> None:
    """Append each batch to a segment of its own. All of them are sealed and committed."""
    for batch in data:
        harness.produce(batch)
        harness.commit()
        harness.log.roll(harness.turn)
    harness.commit()
    harness.log.set_high_watermark(harness.log.log_end_offset)


class Killed(BaseException):
    pass


class FragileDisk(SimDisk):
    """Raises `Killed` before one of its operations, to simulate a crash."""

    def __init__(self) -> None:
        super().__init__()
        self.left = -1
        """Number of operations before the crash; -1 for no crash."""

    def perform(self, operation: DiskOperation) -> int:
        if self.left == 0:
            raise Killed
        self.left -= 1
        return super().perform(operation)


def clean_now(job: CompactionJob, disk: SimDisk) -> CompactionResult:
    """Do the work of the compactor's process."""
    work = compact_segments(job, disk)
    try:
        while True:
            assert disk.perform(next(work)) == 0
    except StopIteration as end:
        outcome: CompactionResult = end.value
        return outcome


def compact(
    harness: LogHarness,
    *,
    map_bytes: int = MAP_BYTES,
    between: Callable[[], None] = lambda: None,
) -> CompactionResult | None:
    """Compact the log once. Returns None when there is nothing to do. `between` is called while the
    compactor works, and while the swap waits for its sync."""
    log = harness.log
    compaction_plan = plan.plan_compaction(log, harness.turn)
    harness.commit()
    if compaction_plan is None:
        return None
    outcome = clean_now(compaction_plan.make_job(1, harness.turn.wall_ms, map_bytes), harness.disk)
    between()
    swap = SegmentSwap(log, outcome, compaction_plan.segments)
    swap.create_swap_files(harness.turn)
    harness.commit(synced=False)
    between()
    harness.end_syncs()
    if swap.stage is SwapStage.READY:
        swap.replace_files(harness.turn)
        harness.commit(synced=False)
        swap.replace_segments(harness.turn)
        harness.commit()
    assert not harness.failed, harness.failed
    assert not log.failure
    assert log.swap is None
    return outcome if swap.stage is SwapStage.DONE else None


def records_in(harness: LogHarness) -> Iterator[Record]:
    return harness.log.read_records(harness.log.log_start_offset, harness.log.log_end_offset)


def content(harness: LogHarness) -> Content:
    return {record.key or b"": record.value for record in records_in(harness)}


def living(content: Content) -> Content:
    """The content without tombstones."""
    return {key: value for key, value in content.items() if value is not None}


class Writer:
    """Appends random records with keys, and remembers them."""

    def __init__(self, harness: LogHarness, random: Random, keys: int = 8) -> None:
        self.harness = harness
        self.random = random
        self.keys = keys
        self.content: Content = {}
        self.records: dict[int, Record] = {}
        """{offset: record}, including records that compaction has removed"""
        self.batches: list[tuple[int, int, int, bytes]] = []
        """(base offset, last offset, leader epoch, bytes)."""
        self.epoch = 0
        self.serial = 0
        self.sequences: dict[int, int] = {}

    def append(self, *, producer_id: int | None = None, tombstones: float = 0.15) -> None:
        random = self.random
        records = []
        for _ in range(random.randint(1, 5)):
            self.serial += 1
            value = b"%d" % self.serial + bytes(random.choice([0, 5, 60]))
            records.append(
                Record(
                    None if random.random() < tombstones else value,
                    b"key-%d" % random.randrange(self.keys),
                    [("h", b"1")] if random.random() < 0.2 else (),
                    WALL_MS + self.serial * 3 + random.randint(-100, 100),
                )
            )
        if producer_id is None:
            producer_id = random.choice([-1, -1, 1, 2, 3])
        last_batches = self.harness.log.producers.last_batches().get(producer_id)
        if producer_id < 0:
            sequence = -1
        elif last_batches:
            sequence = last_batches[1][-1][1] + 1
        else:
            sequence = 0
        data = build_batch(
            records,
            compression=random.choice([Compression.NONE, Compression.NONE, Compression.GZIP]),
            producer_id=producer_id,
            producer_epoch=0 if producer_id >= 0 else -1,
            base_sequence=sequence,
        )
        appended = self.harness.produce(data, self.epoch)
        self.batches.append((appended.base_offset, appended.last_offset, self.epoch, bytes(data)))
        for index, record in enumerate(records):
            record.offset = appended.base_offset + index
            self.records[record.offset] = record
            self.content[record.key or b""] = record.value

    def fill(self, batches: int, **batch_options: float) -> None:
        for _ in range(batches):
            self.append(tombstones=batch_options.get("tombstones", 0.15))
            if self.random.random() < batch_options.get("elections", 0.05):
                self.epoch += 1
                self.harness.log.assign_epoch(
                    self.harness.turn, self.epoch, self.harness.log.log_end_offset
                )
        self.harness.commit()
        self.harness.log.set_high_watermark(self.harness.log.log_end_offset)
