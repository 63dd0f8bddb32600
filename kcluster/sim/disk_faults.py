"""Fills a simulated disk, tears its next write, or corrupts one of its files.

`ON_DISKS` lists all kinds of disk faults. `faults` schedules them, and injects the other kinds.
"""

from __future__ import annotations

import errno
from contextlib import suppress
from random import Random
from typing import Final

from kcluster.core.log import checkpoints, damage
from kcluster.core.log.scan import checked_batches
from kcluster.core.log.segment import LOG
from kcluster.errors import CorruptLogError
from kcluster.sim.cluster import SimCluster
from kcluster.sim.disk import SECTOR_BYTES, Operation, SimDisk
from kcluster.wire.records.batch_header import last_offset_of, size_of

POWER: Final = "power"
CORRUPT: Final = "corrupt"

ON_DISKS: Final = {
    POWER: "a process dies, and unsynced bytes are lost or damaged",
    "full disk": "a write is cut short and fails with ENOSPC",
    "torn write": "a write to one log is cut short and fails with EIO",
    "failed fsync": "the next fsync fails with EIO",
    "failed roll": "the first write to the next segment fails",
    "failed operation": "a rename, truncation, deletion or checkpoint fails with EIO",
    "slow disk": "every fsync takes long, and writes may block a broker's event loop",
    CORRUPT: "a file of a stopped broker is damaged, cut short, emptied or deleted",
}

OPERATIONS: Final[tuple[Operation, ...]] = ("replace", "truncate", "rename", "delete")
SLOW_SYNC_US: Final = (100_000, 1_500_000)
SLOW_WRITE_US: Final = (20_000, 200_000, 1_000_000, 2_500_000)
GARBLED_BYTES_MAX: Final = SECTOR_BYTES


def fill_disk(cluster: SimCluster, id: int, random: Random) -> None:
    disk = cluster.processes[id].disk
    cluster.log_fault(f"full disk {id}")
    disk.capacity_bytes = disk.used_bytes() + random.randint(0, 400)


def tear_next_write(cluster: SimCluster, id: int, random: Random) -> bool:
    """Make the next append to a random segment file write at most 70 bytes, and fail with EIO.
    Returns False when the disk has no segment."""
    disk = cluster.processes[id].disk
    logs = sorted(path for path in disk.files if path.endswith(".log"))
    if not logs:
        return False
    path = random.choice(logs)
    cluster.log_fault(f"torn write {id} {path}")
    disk.short_next[path] = random.choice([0, 10, 70]), errno.EIO
    return True


def corrupt_random_file(cluster: SimCluster, id: int, random: Random) -> None:
    """Damage a random file in the directory of a partition, unless the broker could not detect that
    damage. The process must not run."""
    disk = cluster.processes[id].disk
    paths = sorted(path for path in disk.files if "/" in path and disk.size(path) > 0)
    if not paths:
        return
    suffix = random.choice(sorted({path.rpartition(".")[2] for path in paths}))
    path = random.choice([path for path in paths if path.endswith(suffix)])
    file = disk.files[path]
    at = random.randrange(len(file.data))
    damage = random.choice(["flip", "flip", "cut", "empty", "garble", "remove"])
    data = bytearray(file.data)
    match damage:
        case "flip":
            data[at] ^= 1 << random.randrange(8)
        case "cut":
            del data[at:]
        case "garble":
            end = min(at + random.randint(1, GARBLED_BYTES_MAX), len(data))
            data[at:end] = random.randbytes(end - at)
        case _:
            at = 0
            data.clear()
    original_data = file.data
    file.data = data
    if _is_damage_undetectable(disk, path, is_missing=damage == "remove"):
        cluster.log_fault(f"corrupt {id} {path}: {damage} at {at} is what nobody can tell")
        file.data = original_data
        return
    cluster.processes[id].record_damage()
    cluster.log_fault(f"corrupt {id} {path}: {damage} at {at}")
    if damage == "remove":
        disk.remove_durably(path)
    file.stable = min(file.stable, at)


def _is_damage_undetectable(disk: SimDisk, path: str, *, is_missing: bool) -> bool:
    """Whether a broker cannot detect the damage (see "What is not promised" in
    docs/reference/guarantees.md in kcluster's repository).

    Either the last segment is cut short, as after a kill during the last write, and the checkpoints
    do not cover the missing part. Or the file that marks the log as damaged was deleted."""
    directory, _, name = path.rpartition("/")
    if name == damage.FILE_NAME:
        return is_missing
    logs = [other for other in disk.list(directory) if other.endswith(LOG)]
    if name != max(logs, default="") or (is_missing and logs == [name]):
        return False
    base_offset = int(name.removesuffix(LOG))
    size = disk.size(path)
    position = 0
    end_offset = base_offset
    try:
        for position, header in checked_batches(disk, path, (0, size), base_offset):
            position += size_of(header)
            end_offset = last_offset_of(header) + 1
    except CorruptLogError:
        if not damage.is_torn_write(disk, path, position, size, end_offset):
            return False
    checkpointed = [0]
    for checkpoint in (checkpoints.HIGH_WATERMARKS, checkpoints.RECOVERY_POINTS):
        with suppress(CorruptLogError):
            offsets = checkpoints.parse_offsets(disk.read(checkpoint, 0, 1 << 20))
            checkpointed += [offset for tp, offset in offsets.items() if str(tp) == directory]
    return end_offset >= max(checkpointed)
