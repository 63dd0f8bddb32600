"""Reads the segment files of a replica, to draw a table of them and to find the log's offsets while
its broker is down."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from kcluster.basics.entry_names import Entry
from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import short_duration
from kcluster.observe.files.stored_replicas import read_replica
from kcluster.observe.snapshot import ReplicaStatus
from kcluster.supervisor_client.entries import own_entries
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.lines import Line, Row, right

FILES_MAX: Final = 200
"""The table has at most this many segments of a replica, the newest ones."""


def segment_table(directory: Path, log_end: int | None, compacted_end: int = 0) -> Iterator[Line]:
    """Draw a table of the segments in a directory, oldest first. Below `compacted_end`, the number
    of records is not known, because it does not follow from the offsets."""
    head = f"    {'BASE OFFSET':>20}{'RECORDS':>12}{'LOG':>8}{'INDEX':>8}{'TIME':>8}{'AGE':>6}"
    yield ((head, "dim"),)
    try:
        logs = own_entries(directory, Entry.SEGMENT)
    except OSError:
        logs = []
    if not logs:
        yield (("    no files", "dim"),)
        return
    if len(logs) > FILES_MAX:
        yield ((f"    {len(logs) - FILES_MAX:,} older segments", "dim"),)
    ends = [*(int(log.stem) for log in logs[1:]), log_end]
    for log, end in list(zip(logs, ends, strict=True))[-FILES_MAX:]:
        base = int(log.stem)
        try:
            stat = log.stat()
        except OSError:
            continue  # retention has deleted it in the meantime
        records = "-" if end is None else f"{max(0, end - base):,}"
        row = Row().add(f"    {base:>20}")
        row.add(right("compacted" if base < compacted_end else records, 12))
        row.add(right(figures.size(stat.st_size), 8))
        for suffix in (".index", ".timeindex"):
            row.add(right(figures.size(_file_size(log.with_suffix(suffix))), 8))
        row.add(right(short_duration(int((time.time() - stat.st_mtime) * 1000)), 6))
        yield row.add("  active" if log == logs[-1] else "", "active").line()


def _file_size(path: Path) -> int | None:
    try:
        return path.stat().st_size
    except OSError:
        return None


def status_from_files(replica: ReplicaStatus, directory: Path, tp: TopicPartition) -> ReplicaStatus:
    """Read the state of a replica whose broker does not run, from its files. What the broker
    reported last may be older, or missing. `directory` is the broker's directory."""
    try:
        stored = read_replica(directory, tp)
    except OSError:
        stored = None
    if stored is None:
        return replica
    return msgspec.structs.replace(
        replica,
        log_start=max(stored.log_start_offset, replica.log_start or 0),
        log_end=stored.log_end_offset,
        size=stored.size_bytes,
        segments=stored.segments,
    )
