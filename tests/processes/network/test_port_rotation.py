"""Temporary clusters take blocks of ports in turn."""

from __future__ import annotations

import errno
import fcntl
import os
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from kcluster.errors import UsageError
from kcluster.processes.network import port_rotation, ports
from kcluster.processes.network.broker_ports import BrokerPorts
from kcluster.processes.network.port_rotation import ROTATING_PORTS, rotating_blocks
from kcluster.supervisor_client.cluster_file import ClusterFile
from kcluster.supervisor_client.listener_options import ExtraListener


@pytest.fixture(autouse=True)
def position(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    file = tmp_path / "position"
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "home"))
    monkeypatch.setattr(port_rotation, "POSITION_FILE", str(file))
    monkeypatch.setattr(ports, "port_lock_name", lambda port: f"{tmp_path}-{port}")
    return file


@pytest.fixture
def broker_ports(position: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[BrokerPorts]:
    """Rotate through four blocks that the clusters of other tests do not use."""
    monkeypatch.setattr(port_rotation, "ROTATING_PORTS", range(30800, 30840))
    position.write_text("30800")
    with closing(BrokerPorts()) as broker_ports:
        yield broker_ports


def next_block(brokers: int = 3) -> range:
    return next(rotating_blocks(brokers))


def is_random() -> bool:
    starts = [next_block().start for _ in range(20)]
    assert all(start in ROTATING_PORTS for start in starts)
    return starts != sorted(starts) and len(set(starts)) > 10


def test_starts_at_the_same_time_use_each_block_once_in_a_round() -> None:
    with ThreadPoolExecutor(4) as pool:
        blocks = list(pool.map(next_block, [3] * 900))
    assert sorted(port for block in blocks for port in block) == list(range(20000, 29000))


def test_a_large_cluster_takes_several_blocks_within_the_range(position: Path) -> None:
    position.write_text("28990")
    assert next_block(11) == range(20000, 20020)
    assert next_block() == range(20020, 20030)


@pytest.mark.parametrize("content", [None, b"", b"\xff\0", b"19092", b"20003", b"9" * 5000])
def test_a_missing_or_damaged_file_begins_a_rotation_at_random(
    position: Path, content: bytes | None
) -> None:
    starts = set()
    for _ in range(20):
        position.unlink(missing_ok=True)
        if content is not None:
            position.write_bytes(content)
        block = next_block()
        assert block.start in ROTATING_PORTS
        assert int(position.read_text()) == block.stop
        starts.add(block.start)
    assert len(starts) > 10


@pytest.mark.parametrize("obstacle", ["owner", "symlink", "hard link", "full disk", "lock"])
def test_a_file_that_cannot_be_used_stays_as_it_is_and_blocks_are_random(
    position: Path, monkeypatch: pytest.MonkeyPatch, obstacle: str
) -> None:
    position.write_text("20000")
    other = position.with_name("other")
    with position.open() as file, monkeypatch.context() as patch:
        match obstacle:
            case "owner":
                patch.setattr(os, "getuid", Mock(return_value=os.getuid() + 1))
            case "symlink":
                position.symlink_to(position.rename(other))
            case "hard link":
                other.hardlink_to(position)
            case "full disk":
                patch.setattr(os, "pwrite", Mock(side_effect=OSError(errno.ENOSPC, "full")))
            case "lock":
                patch.setattr(port_rotation, "LOCK_WAIT_S", 0.001)
                fcntl.flock(file, fcntl.LOCK_EX)
        assert is_random()
    assert position.read_text() == "20000"


def test_blocks_are_random_where_no_file_can_be_created(position: Path) -> None:
    position.mkdir()
    assert is_random()


def test_the_ports_of_other_programs_and_listeners_are_skipped(broker_ports: BrokerPorts) -> None:
    cluster = ClusterFile("test", listeners=[ExtraListener("127.0.0.1", 30811, "other")])
    with socket.create_server(("127.0.0.1", 30801)):
        broker_ports.assign_brokers(cluster, 2, None, rotates_ports=True)
    assert [broker.port for broker in cluster.brokers] == [30820, 30821]


def test_a_start_is_refused_when_no_block_is_free(broker_ports: BrokerPorts) -> None:
    with closing(ports.PortReservations()) as others:
        others.reserve_each(range(30800, 30840, 10))
        with pytest.raises(UsageError, match="no such range is free"):
            broker_ports.assign_brokers(ClusterFile("test"), 1, None, rotates_ports=True)


def test_added_brokers_get_no_port_of_another_block(broker_ports: BrokerPorts) -> None:
    cluster = ClusterFile("test")
    broker_ports.assign_brokers(cluster, 9, None, rotates_ports=True)
    assert next_block().start == 30810  # Another cluster has had this block.
    assert [broker_ports.add(cluster, None).port for _ in range(3)] == [30809, 30820, 30821]
    assert next_block().start == 30830

    saved = list(cluster.brokers)
    broker_ports.remove(cluster, 3)
    broker_ports.remove(cluster, 11)
    broker_ports.restore_brokers(cluster, saved)
    assert cluster.brokers == saved
