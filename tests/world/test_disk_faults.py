"""A disk that `kcluster fault disk` has made full, slow or broken."""

from __future__ import annotations

import errno
import time
from pathlib import Path
from typing import Any

import pytest

from kcluster.core.turn import Append, Delete, Rename, Replace, Sync, SyncCompleted
from kcluster.wire.bus.faults import DiskFault
from kcluster.world.faulty_disk import FaultyDisk

NO_OWNER: Any = None


def append(position: int, path: str = "t-0/0.log") -> Append:
    return Append(path, position, NO_OWNER, [b"01234", b"56789"], 10)


@pytest.fixture
def disk(tmp_path: Path) -> FaultyDisk:
    disk = FaultyDisk(str(tmp_path))
    assert disk.perform(append(0)) == disk.perform(Replace("offsets", b"old")) == 0
    return disk


def test_a_full_disk_takes_a_part_and_goes_on_when_the_fault_has_ended(disk: FaultyDisk) -> None:
    disk.set_faults([DiskFault([1], is_full=True)])
    assert disk.volume().usable_bytes == 0
    assert disk.perform(append(10)) == errno.ENOSPC
    assert disk.read("t-0/0.log", 0, 100) == b"012345678901234"
    assert disk.perform(Replace("offsets", b"new")) == errno.ENOSPC
    assert disk.read("offsets", 0, 100) == b"old"
    assert disk.perform(Rename("offsets", "other")) == disk.perform(Delete("other")) == 0
    disk.set_faults([])
    assert disk.perform(append(10)) == 0
    assert disk.volume().usable_bytes > 0


def test_a_broken_disk_fails_with_its_error_where_it_is_broken(disk: FaultyDisk) -> None:
    synced: list[SyncCompleted] = []
    disk.on_synced = synced.append
    disk.set_faults([DiskFault([1], errno="EIO", topic="t")])
    assert disk.perform(append(10)) == errno.EIO
    assert disk.perform(append(0, "u-0/0.log")) == 0
    disk.perform(Sync("t-0/0.log", 1))
    disk.perform(Sync("u-0/0.log", 2))
    assert synced == [SyncCompleted("t-0/0.log", 1, errno.EIO), SyncCompleted("u-0/0.log", 2)]


def test_a_slow_disk_delays_writes_and_syncs(
    disk: FaultyDisk, monkeypatch: pytest.MonkeyPatch
) -> None:
    slept: list[float] = []
    monkeypatch.setattr(time, "sleep", slept.append)
    disk.set_faults([DiskFault([1], delay_ms=20), DiskFault([], delay_ms=5)])
    assert disk.perform(append(10)) == disk.perform(Sync("t-0/0.log", 1)) == 0
    assert slept == [0.025, 0.025]


def test_the_writes_of_one_turn_wait_together(
    disk: FaultyDisk, monkeypatch: pytest.MonkeyPatch
) -> None:
    slept: list[float] = []
    monkeypatch.setattr(time, "sleep", slept.append)
    disk.set_faults([DiskFault([1], delay_ms=20), DiskFault([1], delay_ms=5, topic="slower")])
    for topic in ("a", "b", "slower", "c"):
        assert disk.perform(append(0, f"{topic}-0/0.log")) == 0
    assert slept == [0.02, 0.005]
    disk.end_turn()
    assert disk.perform(append(10)) == 0
    assert slept == [0.02, 0.005, 0.02]
