"""The checkpoint files of a broker. Each has one offset per partition, in Kafka's text format.

    recovery-point-offset-checkpoint      records below it are durable; recovery starts there
    replication-offset-checkpoint         the high watermark
    log-start-offset-checkpoint           the log start, if it is not the first segment's base
    cleaner-offset-checkpoint             exclusive end of the compacted part

        0                       version
        3                       entries
        orders 0 1200           topic partition offset
        orders 1 37
        #crc32c 0 2869671391    of the lines above, without the number of entries

Only kcluster writes the last line. Kafka ignores that line as an unknown topic. Without the
checksum, damage could change an offset unnoticed. The result could be a high watermark above the
committed records, or a log start that hides records and makes followers delete them.

The broker can do without each of these files. Without a recovery point, it checks more of the log;
without a high watermark, it gets the leader's high watermark; and it may compact a log again. So
when `parse_offsets` raises an error, the caller reports it, and continues as if the file were
missing.

Source: Kafka's OffsetCheckpointFile.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated

import msgspec
from fastcrc import crc32

from kcluster.basics.partitions import TopicPartition
from kcluster.config import INT_MAX, LONG_MAX
from kcluster.core.turn import Files
from kcluster.errors import CorruptLogError

RECOVERY_POINTS = "recovery-point-offset-checkpoint"
HIGH_WATERMARKS = "replication-offset-checkpoint"
LOG_STARTS = "log-start-offset-checkpoint"
FIRST_DIRTY = "cleaner-offset-checkpoint"

CLEAN_SHUTDOWN = ".kafka_cleanshutdown"
"""Kafka's marker file. It exists after a clean shutdown, until the next broker starts."""
_MARKER_BYTES = 4096

CRC_NAME = "#crc32c"
"""The name in the checksum line, in place of a topic. No topic can have this name."""


class _ShutdownMarker(msgspec.Struct, frozen=True, rename="camel"):
    """The content of the marker file, as in Kafka's `CleanShutdownFileHandler`."""

    version: int
    broker_epoch: Annotated[int, msgspec.Meta(ge=-1, le=LONG_MAX)]


def format_shutdown_marker(broker_epoch: int) -> bytes:
    return msgspec.json.encode(_ShutdownMarker(version=0, broker_epoch=broker_epoch))


def read_previous_broker_epoch(files: Files) -> int:
    """Return the broker epoch in the clean-shutdown marker, or -1 if there is no marker or its
    broker was not registered. Raises CorruptLogError."""
    if files.size(CLEAN_SHUTDOWN) < 0:
        return -1
    data = files.read(CLEAN_SHUTDOWN, 0, _MARKER_BYTES)
    try:
        return msgspec.json.decode(data, type=_ShutdownMarker).broker_epoch
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise CorruptLogError(str(error)) from None


def format_offsets(offsets: Mapping[TopicPartition, int]) -> bytes:
    lines = [f"{tp.topic} {tp.partition} {offset}" for tp, offset in sorted(offsets.items())]
    lines.append(f"{CRC_NAME} 0 {_checksum_lines(lines)}")
    return "\n".join(["0", str(len(lines)), *lines, ""]).encode()


def _checksum_lines(lines: list[str]) -> int:
    return crc32.iscsi("\n".join(lines).encode())


def parse_offsets(data: bytes) -> dict[TopicPartition, int]:
    """Parse a checkpoint file. Empty `data`, as of a missing file, gives no offsets. Raises
    CorruptLogError."""
    if not data:
        return {}
    offsets: dict[TopicPartition, int] = {}
    try:
        *lines, rest = data.decode("ascii").split("\n")
        if rest:
            raise ValueError("no end")
        if lines[0] != "0" or int(lines[1]) != len(lines) - 2:
            raise ValueError("header")
        if lines[-1] != f"{CRC_NAME} 0 {_checksum_lines(lines[2:-1])}":
            raise ValueError("its checksum is wrong")
        for line in lines[2:-1]:
            topic, partition, offset = line.split(" ")
            if not (0 <= int(partition) <= INT_MAX and 0 <= int(offset) <= LONG_MAX):
                raise ValueError(line)
            offsets[TopicPartition(topic, int(partition))] = int(offset)
    except (ValueError, IndexError) as error:
        raise CorruptLogError(f"an offset checkpoint: {error}") from None
    return offsets
