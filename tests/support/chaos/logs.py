"""Makes segment files with the records of a load, and checks them with the `RecordChecker`."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from kcluster.basics.partitions import TopicPartition
from kcluster.tools.chaos.load.consumed_records import ConsumedRecords
from kcluster.tools.chaos.load.record_generator import RecordGenerator
from kcluster.tools.chaos.load.send_outcomes import OK, SentRecords
from kcluster.tools.chaos.load_checks.records import CheckResult, RecordChecker, ReplicaToCheck
from kcluster.tools.chaos.load_checks.replicas import read_from_files
from kcluster.wire.records.batches import Record, build_batch

TP = TopicPartition("load", 0)

GENERATOR = RecordGenerator("c0ffee00", "load", 1, 2, 60)
"""Two producers, one partition: streams 0 and 1."""


def values(*sends: tuple[int, int]) -> list[bytes]:
    """The values of the records (stream, sequence)."""
    return [GENERATOR.value(stream, sequence) for stream, sequence in sends]


def in_order(count: int, stream: int = 0) -> list[bytes]:
    return values(*((stream, sequence) for sequence in range(count)))


def write(
    directory: Path,
    contents: Iterable[bytes],
    *,
    base_offset: int = 0,
    epoch: int = 0,
    of_batch: int = 5,
    batches_of_segment: int = 4,
) -> Path:
    """Write these values to the segment files of a partition's directory, and return it."""
    directory.mkdir(parents=True)
    left = list(contents)
    offset = base_offset
    while left:
        path = directory / f"{offset:020}.log"
        with path.open("wb") as file:
            for _ in range(batches_of_segment):
                records = [Record(value, b"k", timestamp=1) for value in left[:of_batch]]
                if records:
                    file.write(build_batch(records, base_offset=offset, leader_epoch=epoch))
                offset += len(records)
                left = left[of_batch:]
    return directory


def sent(*counts: int, outcome: int = OK, told_from: int | None = None) -> list[SentRecords]:
    """Streams with these numbers of sent records, all with one outcome.

    `told_from`: the offset in the acknowledgement of the first record of each stream.
    """
    streams = [SentRecords() for _ in range(GENERATOR.stream_count)]
    for stream, count in zip(streams, counts, strict=False):
        for _ in range(count):
            stream.add_record()
        stream.set_outcome(0, count, outcome, -1 if told_from is None else told_from)
    return streams


def judged(
    streams: list[SentRecords],
    directories: dict[int, Path],
    *,
    acks: int = -1,
    begin: int = 0,
    log_start: int = 0,
    end: int | None = None,
    out_of_sync: Iterable[int] = (),
    consumed: ConsumedRecords | None = None,
    is_drained: bool = False,
) -> tuple[CheckResult, list[ReplicaToCheck]]:
    """Check the replicas in these directories, which are given by broker."""
    checker = RecordChecker(GENERATOR, streams, acks)
    replicas = [
        ReplicaToCheck(broker, read_from_files(directory, end), broker not in out_of_sync)
        for broker, directory in directories.items()
    ]
    checker.check_partition(TP, begin, log_start, replicas, consumed, is_drained=is_drained)
    return checker.result, replicas
