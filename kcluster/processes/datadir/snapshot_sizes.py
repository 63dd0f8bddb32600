"""The file `segment-sizes.json` of a snapshot, which shows whether its segments have changed.

A snapshot shares most segments with the brokers, through hard links. A program that overwrites a
broker's file in place, as `cp` does when it puts back a backup, changes the snapshot too.
"""

from __future__ import annotations

from collections import defaultdict
from pathlib import Path
from typing import Final

import msgspec

from kcluster.basics.entry_names import Entry
from kcluster.errors import CorruptLogError
from kcluster.supervisor_client.entries import own_entries
from kcluster.world.durable_files import replace_file

FILE_NAME: Final = "segment-sizes.json"

SegmentSizes = dict[str, dict[str, dict[str, int]]]
"""The size of each segment in bytes, by the names of its partition, its broker and its file."""


def record_segment_sizes(snapshot_dir: Path) -> None:
    """Write the file for a new snapshot. Raises OSError."""
    replace_file(snapshot_dir / FILE_NAME, msgspec.json.encode(_read_sizes(snapshot_dir)))


def require_intact_replicas(snapshot_dir: Path) -> None:
    """Raise CorruptLogError unless each partition has a replica with the segments that were saved.
    The brokers repair the other replicas from it."""
    try:
        saved = msgspec.json.decode((snapshot_dir / FILE_NAME).read_bytes(), type=SegmentSizes)
    except FileNotFoundError, msgspec.DecodeError:
        # Earlier releases have not written the file, or have not synced it.
        return
    present = _read_sizes(snapshot_dir)
    for partition, replicas in saved.items():
        found = present.get(partition, {})
        if not any(found.get(broker) == sizes for broker, sizes in replicas.items()):
            raise CorruptLogError(
                f"the segments of {partition} in {snapshot_dir} have changed since it was saved; "
                "it shares them with the brokers, whose files may have been overwritten"
            )


def _read_sizes(snapshot_dir: Path) -> SegmentSizes:
    sizes: SegmentSizes = defaultdict(lambda: defaultdict(dict))
    for path in own_entries(snapshot_dir, Entry.BROKER, Entry.PARTITION, Entry.SEGMENT):
        broker, partition, name = path.parts[-3:]
        sizes[partition][broker][name] = path.stat().st_size
    return sizes
