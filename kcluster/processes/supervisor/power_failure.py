"""Simulates a power failure on the files of a server process that has exited.

Everything that was synced stays. In a .log file, the unsynced bytes among the last 16 MiB may be
lost or damaged, page by page. Any other file with unsynced bytes may be emptied. The next process
finds out from the boot id that this has happened (`shutdown_marker`). The sizes that were synced
are known if the process had a `FaultyDisk`; otherwise nothing is lost.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from random import Random
from typing import Final

from kcluster.basics.entry_names import Entry
from kcluster.basics.partitions import TopicPartition, parse_partition_name
from kcluster.core.log.checkpoints import LOG_STARTS, parse_offsets
from kcluster.core.log.segment import LOG, file_name
from kcluster.errors import CorruptLogError
from kcluster.observe.event_traces import LogAtPowerLoss
from kcluster.observe.files.stored_replicas import read_replica
from kcluster.processes.servers.shutdown_marker import BOOT_ID_FILE
from kcluster.supervisor_client.entries import own_entries
from kcluster.world.disk import TEMPORARY
from kcluster.world.platform import copy_file
from kcluster.world.synced_sizes import SYNCED_FILE, SyncedSizes

PAGE_BYTES: Final = 4096

LOST_BYTES_MAX: Final = 16 << 20
"""The most that a .log file loses. Operating systems do not let older data wait for its sync."""


def read_logs(data_dir: Path) -> dict[TopicPartition, LogAtPowerLoss]:
    """Read the offsets of each log of a dead broker. Call this before `damage_unsynced_files`."""
    starts: dict[TopicPartition, int] = {}
    with suppress(OSError, CorruptLogError):
        starts = parse_offsets((data_dir / LOG_STARTS).read_bytes())
    synced_sizes = SyncedSizes(data_dir)
    logs = {}
    for directory in own_entries(data_dir, Entry.ANY_PARTITION):
        tp = parse_partition_name(directory.name)
        with suppress(OSError, CorruptLogError):
            if tp is not None and (replica := read_replica(data_dir, tp)) is not None:
                logs[tp] = LogAtPowerLoss(
                    log_start_offset=max(replica.log_start_offset, starts.get(tp, 0)),
                    log_end_offset=replica.log_end_offset,
                    is_damaged=any(
                        synced_sizes.get(f"{tp}/{file_name(base_offset, LOG)}") < size
                        for base_offset, size in replica.segments
                    ),
                )
    return logs


def damage_unsynced_files(data_dir: Path, random: Random) -> list[str]:
    """Change the files of a dead process as a power failure may. Returns a line for each loss."""
    # This step comes first, because the next process must not trust files that were changed in
    # part.
    (data_dir / BOOT_ID_FILE).write_text("of a machine that lost power")
    synced_sizes = SyncedSizes(data_dir)
    lost: list[str] = []
    paths = own_entries(data_dir, Entry.SERVER_FILE)
    paths += own_entries(data_dir, Entry.ANY_PARTITION, Entry.PARTITION_FILE)
    for path in sorted(paths):
        if path.name.startswith(".kcluster"):
            continue
        name = str(path.relative_to(data_dir))
        size = path.stat().st_size
        synced = synced_sizes.get(name)
        if synced >= size:
            continue
        if path.suffix == ".log":
            _damage_unsynced_tail(path, max(synced, size - LOST_BYTES_MAX), size, random)
            lost.append(f"{name}: {size - synced} bytes behind {synced}")
        elif random.random() < 0.3:
            # The file was replaced without a sync, so its new name may be durable before its bytes.
            path.unlink()
            path.touch()
            lost.append(f"{name}: emptied")
    # What is left is on disk.
    (data_dir / SYNCED_FILE).unlink()
    return lost


def _damage_unsynced_tail(path: Path, kept: int, size: int, random: Random) -> None:
    """Damage a file behind its first `kept` bytes.

    Each page there stays, was never written (zeros), or is partly random; or all of them are
    missing."""
    if path.stat().st_nlink > 1:
        # A snapshot shares the file.
        copy = path.with_name(path.name + TEMPORARY)
        copy.unlink(missing_ok=True)
        copy_file(path, copy)
        copy.replace(path)
    with path.open("r+b") as file:
        end = file.truncate(kept if random.random() < 0.4 else random.randint(kept, size))
        page = kept
        while page < end:
            next_page = min((page // PAGE_BYTES + 1) * PAGE_BYTES, end)
            chance = random.random()
            if chance < 0.3:
                file.seek(page)
                file.write(bytes(next_page - page))
            elif chance < 0.4:
                tear_position = random.randint(page, next_page)
                file.seek(tear_position)
                file.write(random.randbytes(next_page - tear_position))
            page = next_page
