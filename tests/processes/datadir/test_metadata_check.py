"""A start is refused when the metadata is missing, or older than the brokers' files (INV-24)."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from kcluster.core.log.partition_metadata import format_metadata
from kcluster.core.metadata import records as r
from kcluster.core.metadata.metadata_log import MetadataLog
from kcluster.core.metadata.offset_files import APPLIED_FILE, encode_offset, read_applied_offset
from kcluster.core.turn import Turn
from kcluster.errors import CorruptLogError, UsageError
from kcluster.observe.files.verify import read_metadata
from kcluster.processes.datadir.workdir import Workdir
from tests.support.core.broker.harness import BrokerHarness
from tests.support.core.controller.harness import ControllerHarness
from tests.support.processes.stopped_clusters import own_directories, stopped_cluster

__all__ = ["own_directories"]


def write_metadata(directory: Path, *topics: str) -> int:
    """Give a cluster the metadata log of these topics, and return its end offset."""
    controller = ControllerHarness()
    controller.join(1)
    for topic in topics:
        controller.make_topic(topic, [1])
    shutil.rmtree(directory / "coordinator", ignore_errors=True)
    for name, file in controller.disk.files.items():
        path = directory / "coordinator" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(file.data)
    return controller.core.log.committed_offset


@pytest.fixture
def directory() -> Path:
    directory = stopped_cluster()
    end_offset = write_metadata(directory, "orders", "later")
    (directory / "broker-1" / APPLIED_FILE).write_bytes(encode_offset(end_offset))
    (directory / "broker-1/orders-0/partition.metadata").write_bytes(format_metadata(bytes(16)))
    return directory


def start(name: str = "dev", directory: Path | None = None, *, is_fresh: bool = False) -> list[str]:
    """Do what a start does before it starts processes, and return its notes."""
    workdir = Workdir.lock_and_load(name, directory, is_fresh=is_fresh)
    try:
        workdir.commit_start()
    finally:
        workdir.abort_start()
    return workdir.notes


def contents(directory: Path) -> dict[Path, bytes | None]:
    paths = [path for path in directory.rglob("*") if path.name != "lock"]
    return {path: path.read_bytes() if path.is_file() else None for path in paths}


def remove_metadata(directory: Path) -> None:
    shutil.rmtree(directory / "coordinator")


def remove_metadata_of_an_earlier_release(directory: Path) -> None:
    remove_metadata(directory)
    (directory / "broker-1" / APPLIED_FILE).unlink()


def put_back_older_metadata(directory: Path) -> None:
    write_metadata(directory, "orders")


def damage_metadata(directory: Path) -> None:
    [segment] = directory.glob("coordinator/*/*.log")
    segment.write_bytes(segment.read_bytes()[:-1])


@pytest.mark.parametrize(
    ("change", "cause"),
    [
        (remove_metadata, "is missing or empty"),
        (remove_metadata_of_an_earlier_release, "is missing or empty"),
        (put_back_older_metadata, "is older than the brokers' files"),
        (damage_metadata, "is damaged"),
    ],
)
def test_a_refused_start_changes_nothing_and_names_the_ways_on(
    directory: Path, change: Callable[[Path], None], cause: str
) -> None:
    change(directory)
    before = contents(directory)
    with pytest.raises(UsageError) as refusal:
        start()
    assert cause in refusal.value.why
    assert str(directory / "coordinator") in refusal.value.why
    assert "put back" in refusal.value.hint
    assert "--fresh" in refusal.value.hint
    assert contents(directory) == before
    write_metadata(directory, "orders", "later")
    assert start() == []


def test_one_broker_with_newer_metadata_is_enough_to_refuse_a_start(directory: Path) -> None:
    older_offset = write_metadata(directory, "orders")
    (directory / "broker-2").mkdir(exist_ok=True)
    (directory / "broker-2" / APPLIED_FILE).write_bytes(encode_offset(older_offset))
    with pytest.raises(UsageError) as refusal:
        start()
    assert "broker-1 has applied it" in refusal.value.why


def test_the_metadata_log_is_not_loaded_without_the_last_change_that_a_broker_applied() -> None:
    harness = BrokerHarness(1)
    harness.commit_metadata(r.FeatureChanged("a", 1))
    applied_offset = read_applied_offset(harness[1].disk)
    controller = ControllerHarness()
    controller.register(1)
    with pytest.raises(CorruptLogError, match=r"ends at 2, .* but was committed to 3"):
        MetadataLog(controller.disk, leader_epoch=2).load(Turn(), applied_offset)


def test_a_fresh_start_needs_no_metadata(directory: Path) -> None:
    remove_metadata(directory)
    start(is_fresh=True)
    assert not (directory / "broker-1").exists()


def test_a_damaged_offset_of_a_broker_refuses_no_start(directory: Path) -> None:
    path = directory / "broker-1" / APPLIED_FILE
    path.write_bytes(b"\x7f" + path.read_bytes()[1:])
    assert start() == []


def test_a_copy_continues_older_metadata_above_all_that_its_brokers_have_used(
    directory: Path, tmp_path: Path
) -> None:
    applied_offset = read_metadata(directory / "coordinator").next_offset
    copy = shutil.copytree(directory, tmp_path / "copy")
    put_back_older_metadata(copy)
    assert "older than its brokers' files" in start("copy", copy)[-1]
    image = read_metadata(copy / "coordinator")
    assert image.next_offset > applied_offset
    assert image.topics["orders"].partitions[0].leader_epoch >= applied_offset


def test_a_copy_without_metadata_is_refused(directory: Path, tmp_path: Path) -> None:
    copy = shutil.copytree(directory, tmp_path / "copy")
    remove_metadata(copy)
    with pytest.raises(UsageError, match="cannot start"):
        start("copy", copy)
