"""Finds out whether a broker's data directory may have lost records since the last process ended.

Two small files in the directory give the answer: the marker of a clean stop, and the id of the boot
under which the broker last ran. After a crash of the process alone, the kernel still has all that
the process wrote. After a reboot, data that was not synced may be lost.
"""

from __future__ import annotations

from pathlib import Path

from kcluster.basics.entry_names import Entry
from kcluster.basics.restart_kind import RestartKind
from kcluster.supervisor_client.entries import own_names
from kcluster.world.durable_files import replace_file

CLEAN_MARKER = ".kafka_cleanshutdown"
"""The broker writes this file at a clean stop, when all its data is synced."""

BOOT_ID_FILE = ".kcluster_boot_id"


_LOSSY = "\nlossy"


def has_ended_uncleanly(directory: Path) -> bool:
    """Whether a broker that has exited has run in this directory, and has left no marker."""
    return (directory / BOOT_ID_FILE).exists() and not (directory / CLEAN_MARKER).exists()


def detect_restart_kind(directory: Path, boot_id: str) -> RestartKind:
    """Return how the broker last stopped. Call it once at each start, while the directory is
    locked. The broker removes the marker before it writes anything else.

    The result stays lossy at further starts until `clear_lossy_mark` is called. Otherwise a broker
    that ends before it has registered would be trusted at its next start (INV-11)."""
    boot_file = directory / BOOT_ID_FILE
    marker = directory / CLEAN_MARKER
    try:
        last_boot_id = boot_file.read_text()
    except FileNotFoundError:
        last_boot_id = ""
    if marker.exists() or not (last_boot_id or own_names(directory, Entry.ANY_PARTITION)):
        kind = RestartKind.CLEAN
    else:
        # Without a boot id, nobody knows whether the machine has booted.
        is_same_boot = bool(boot_id) and last_boot_id == boot_id
        kind = RestartKind.CRASH if is_same_boot else RestartKind.LOSSY
    new_content = boot_id + _LOSSY if kind == RestartKind.LOSSY else boot_id
    if last_boot_id != new_content:
        # Sync the boot file before the broker writes anything. Otherwise a power failure could
        # later look like a crash of the process.
        replace_file(boot_file, new_content.encode())
    return kind


def mark_possibly_lossy(directory: Path) -> None:
    """Make the broker assume at its next start that unsynced records were lost, unless it was
    stopped cleanly. This is used for copies of a cluster, whose files may have changed while they
    were copied."""
    (directory / BOOT_ID_FILE).unlink(missing_ok=True)


def clear_lossy_mark(directory: Path, boot_id: str) -> None:
    """Remove the note that the broker may have lost unsynced records, so that later starts no
    longer report a loss. Call this when the controller has recorded the possible loss."""
    replace_file(directory / BOOT_ID_FILE, boot_id.encode())
