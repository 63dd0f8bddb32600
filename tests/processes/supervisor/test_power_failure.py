"""A simulated power failure loses only what a real one may lose: nothing that was synced."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

import pytest

from kcluster.core.turn import Append, DiskOperation, Rename, Replace, Sync, Truncate
from kcluster.processes.servers.shutdown_marker import detect_restart_kind
from kcluster.processes.supervisor.power_failure import damage_unsynced_files
from kcluster.world import platform
from kcluster.world.disk import RealDisk
from kcluster.world.faulty_disk import FaultyDisk
from kcluster.world.synced_sizes import SYNCED_FILE

NO_OWNER: Any = None
LOG = "t-0/00000000000000000000.log"
OFFSETS = "replication-offset-checkpoint"
OLD = b"a" * 10_000
NEW = b"b" * 10_000


def run(directory: Path, *operations: DiskOperation, disk_type: Any = FaultyDisk) -> None:
    """One process: it starts, carries out the operations, and is killed."""
    disk = disk_type(str(directory))
    for operation in operations:
        assert disk.perform(operation) == 0


def append(position: int, data: bytes, path: str = LOG) -> Append:
    return Append(path, position, NO_OWNER, [data], len(data))


def contents(tmp_path: Path, prepare: Callable[[Path], None], path: str = LOG) -> set[bytes]:
    """What power failures may leave of a file."""
    outcomes = set()
    for seed in range(30):
        directory = tmp_path / str(seed)
        prepare(directory)
        damage_unsynced_files(directory, Random(seed))
        outcomes.add((directory / path).read_bytes())
    return outcomes


def test_bytes_after_the_last_sync_may_be_lost_and_all_others_stay(tmp_path: Path) -> None:
    def prepare(directory: Path) -> None:
        run(directory, append(0, OLD), Sync(LOG, 1), append(10_000, NEW))

    outcomes = contents(tmp_path, prepare)
    assert all(content.startswith(OLD) for content in outcomes)
    assert OLD in outcomes
    assert any(set(content) - set(OLD + NEW) for content in outcomes), "no page was damaged"


def test_a_restart_of_the_process_makes_nothing_durable(tmp_path: Path) -> None:
    def prepare(directory: Path) -> None:
        run(directory, append(0, OLD), Sync(LOG, 1), append(10_000, NEW))
        run(directory, append(20_000, NEW))

    assert OLD in contents(tmp_path, prepare)


def test_files_from_before_the_setting_stay(tmp_path: Path) -> None:
    def prepare(directory: Path) -> None:
        run(directory, append(0, OLD), Replace(OFFSETS, OLD), disk_type=RealDisk)
        run(directory, append(10_000, NEW))

    outcomes = contents(tmp_path, prepare)
    assert all(content.startswith(OLD) for content in outcomes)
    assert OLD in outcomes
    assert contents(tmp_path / "other", prepare, OFFSETS) == {OLD}


def test_a_truncated_log_is_synced_only_up_to_there(tmp_path: Path) -> None:
    def prepare(directory: Path) -> None:
        run(directory, append(0, OLD), Sync(LOG, 1), Truncate(LOG, 5_000), append(5_000, NEW))

    outcomes = contents(tmp_path, prepare)
    assert OLD[:5_000] in outcomes
    assert all(content.startswith(OLD[:5_000]) for content in outcomes)


@pytest.mark.parametrize("durable", [False, True])
def test_a_replaced_file_may_be_empty_unless_it_was_synced(tmp_path: Path, durable: bool) -> None:
    def prepare(directory: Path) -> None:
        run(
            directory,
            Replace(OFFSETS, OLD, not durable),
            Replace(OFFSETS, NEW, durable),
        )

    assert contents(tmp_path, prepare, OFFSETS) == ({NEW} if durable else {NEW, b""})


def test_what_is_synced_stays_so_under_another_name(tmp_path: Path) -> None:
    def prepare(directory: Path) -> None:
        run(directory, append(0, NEW))
        run(directory, append(0, OLD, "new"), Sync("new", 1), Rename("new", LOG))

    assert contents(tmp_path, prepare) == {OLD}


def test_a_copied_directory_counts_as_synced(tmp_path: Path) -> None:
    def prepare(directory: Path) -> None:
        original = directory.with_suffix(".original")
        run(original, append(0, OLD))
        shutil.copytree(original, directory)

    assert contents(tmp_path, prepare) == {OLD}


def test_what_has_survived_a_reboot_counts_as_synced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def prepare(directory: Path) -> None:
        monkeypatch.setattr(platform, "boot_id", lambda *, portable=False: "first boot")
        run(directory, append(0, OLD))
        monkeypatch.setattr(platform, "boot_id", lambda *, portable=False: "second boot")
        run(directory)

    assert contents(tmp_path, prepare) == {OLD}


def test_a_power_failure_makes_the_next_start_lossy_and_the_rest_durable(tmp_path: Path) -> None:
    run(tmp_path, append(0, OLD))
    assert detect_restart_kind(tmp_path, "this boot") == "lossy"
    (tmp_path / ".kcluster_boot_id").write_text("this boot")
    assert damage_unsynced_files(tmp_path, Random(3))
    left = (tmp_path / LOG).read_bytes()
    assert detect_restart_kind(tmp_path, "this boot") == "lossy"
    assert damage_unsynced_files(tmp_path, Random(4)) == []
    assert (tmp_path / LOG).read_bytes() == left


def test_a_snapshot_that_shares_a_file_is_spared(tmp_path: Path) -> None:
    for seed in range(20):
        directory = tmp_path / str(seed)
        run(directory, append(0, OLD))
        shared = tmp_path / f"{seed}.snapshot"
        shared.hardlink_to(directory / LOG)
        damage_unsynced_files(directory, Random(seed))
        assert shared.read_bytes() == OLD


def test_a_missing_or_damaged_table_loses_nothing(tmp_path: Path) -> None:
    def prepare(directory: Path) -> None:
        run(directory, append(0, OLD))
        (directory / SYNCED_FILE).write_bytes(b'["t-0/00000000000000000000.log", 0]\n')

    assert contents(tmp_path, prepare) == {OLD}
