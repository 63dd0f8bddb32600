"""The checks of `kcluster doctor`, for the machine and for stopped clusters."""

from __future__ import annotations

import contextlib
import shutil
import socket
import sys
from collections import namedtuple
from pathlib import Path

import pytest

from kcluster.processes import check_machine
from kcluster.processes.check_cluster import check_cluster
from kcluster.processes.check_machine import OK, WARNING, WRONG, DoctorFinding
from kcluster.processes.datadir.workdir import Workdir
from kcluster.processes.network.ports import PortReservations
from kcluster.world import platform

Usage = namedtuple("Usage", "total used free")


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path / "home"))
    return tmp_path / "home"


def verdicts(findings: list[DoctorFinding]) -> dict[str, str]:
    return {finding.check: finding.verdict for finding in findings}


def test_each_check_runs_on_this_machine(home: Path) -> None:
    findings = list(check_machine.check_machine(home))
    assert {finding.check for finding in findings} == {
        "python", "kernel", "dependencies", "extra", "descriptors", "disk", "memory", "sockets",
        "version",
    }  # fmt: skip
    assert all(finding.hint for finding in findings if finding.verdict != OK)
    assert verdicts(findings)["python"] == verdicts(findings)["dependencies"] == OK


def test_an_old_python_is_wrong() -> None:
    assert check_machine.check_python((3, 13, 4)).verdict == WRONG
    assert check_machine.check_python((3, 14, 0)).verdict == OK


def test_a_python_without_zstd_is_wrong(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "_zstd", None)
    assert check_machine.check_python((3, 14, 0)).verdict == WRONG


@pytest.mark.parametrize(
    ("soft", "hard", "verdict"),
    [
        (1024, 65536, OK),
        (1024, -1, OK),
        (1024, 1024, WARNING),
        (256, 256, WARNING),
        (64, 64, WRONG),
    ],
)
def test_the_hard_limit_of_open_files_counts(soft: int, hard: int, verdict: str) -> None:
    assert check_machine.check_open_file_limit(soft, hard).verdict == verdict


@pytest.mark.parametrize(
    ("free", "verdict"), [(10 << 30, OK), (2 << 30, WARNING), (100 << 20, WRONG)]
)
def test_a_disk_that_is_nearly_full_is_reported(
    free: int, verdict: str, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shutil, "disk_usage", lambda _: Usage(1 << 40, 0, free))
    [verdict_by_check] = check_machine.check_disk(home / "not" / "there")
    assert verdict_by_check.verdict == verdict


@pytest.mark.parametrize(
    ("version", "bounds", "is_fit"),
    [
        ("27.3.0", ">=27,<28", True), ("28", ">=27,<28", False), ("26.9", "<28,>=27", False),
        ("0.28.0", ">=0.26,<0.29", True), ("0.29", ">=0.26,<0.29", False), ("9.0rc1", ">=9", True),
        ("1.0", "", True), ("1.0", "~=0.9", True),
    ],
)  # fmt: skip
def test_versions_are_compared_with_their_bounds(version: str, bounds: str, is_fit: bool) -> None:
    assert check_machine.satisfies_bounds(version, bounds) is is_fit


def test_missing_and_old_dependencies_are_named() -> None:
    finding = check_machine.check_dependencies(["no-such-package>=1", "msgspec>=999", "rich>=1"])
    assert finding.verdict == WRONG
    assert "no-such-package is missing" in finding.text
    assert "is not >=999" in finding.text and "rich" not in finding.text


def test_a_socket_path_that_is_too_long_is_not_used(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KCLUSTER_SOCKETS", str(tmp_path / ("x" * 80)))
    first, *_, last = check_machine.check_socket_directory()
    assert first.verdict == WARNING and "too long" in first.text
    assert last.verdict == OK


# --- clusters -------------------------------------------------------------------------------


@pytest.fixture
def stopped() -> tuple[str, Path, int]:
    """The name, directory and port of a stopped cluster with one broker."""
    workdir = Workdir.lock_and_load("stopped")
    workdir.assign_broker_ports(1, None)
    with socket.create_server(("127.0.0.1", 0)) as free:
        # The clusters of tests that run at the same time take the usual ports.
        workdir.cluster.brokers[0].port = free.getsockname()[1]
    workdir.save_cluster_file()
    workdir.data_dir(1).mkdir()
    workdir.release()
    return "stopped", workdir.directory, workdir.cluster.brokers[0].port


def test_a_cluster_that_does_not_exist_is_no_problem() -> None:
    [verdict_by_check] = check_cluster("nobody")
    assert (verdict_by_check.verdict, verdict_by_check.hint) == (OK, "kcluster up -c nobody")


def test_a_stopped_cluster_with_free_ports_is_fine(stopped: tuple[str, Path, int]) -> None:
    assert verdicts(list(check_cluster(stopped[0]))) == {"cluster stopped": OK, "ports": OK}


def test_a_port_that_another_cluster_has_reserved_is_reported(
    stopped: tuple[str, Path, int],
) -> None:
    name, _, port = stopped
    with contextlib.closing(PortReservations()) as ports:
        assert ports.reserve(port)
        findings = {finding.check: finding for finding in check_cluster(name)}
    assert findings["ports"].text == f"broker 1: port {port} is in use by another cluster"


def test_a_port_that_another_program_uses_is_reported(
    stopped: tuple[str, Path, int],
) -> None:
    name, _, port = stopped
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", port))
        taken.listen()
        findings = {finding.check: finding for finding in check_cluster(name)}
    assert findings["ports"].verdict == WRONG
    assert f"broker 1: port {port} is in use" in findings["ports"].text
    assert "--any-port" in findings["ports"].hint


def test_a_server_without_a_supervisor_is_reported(stopped: tuple[str, Path, int]) -> None:
    name, directory, _ = stopped
    fd = platform.lock_directory(directory / "broker-1")
    assert fd is not None
    try:
        verdict_by_check = verdicts(list(check_cluster(name)))
    finally:
        import os

        os.close(fd)
    assert verdict_by_check["broker-1"] == WRONG


def test_an_unclean_end_gives_a_warning(stopped: tuple[str, Path, int]) -> None:
    name, directory, _ = stopped
    path = directory / "cluster.json"
    path.write_text(path.read_text().replace('"supervisor_pid": 0', '"supervisor_pid": 4711'))
    verdict_by_check = verdicts(list(check_cluster(name)))
    assert verdict_by_check[f"cluster {name}"] == WARNING


def test_a_damaged_cluster_file_is_reported(stopped: tuple[str, Path, int]) -> None:
    name, directory, _ = stopped
    (directory / "cluster.json").write_text("{")
    [verdict_by_check] = check_cluster(name)
    assert verdict_by_check.verdict == WRONG and "is damaged" in verdict_by_check.text


def test_a_python_without_pidfd_is_not_blamed_on_the_kernel(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("sys.platform", "linux")
    monkeypatch.delattr("os.pidfd_open", raising=False)
    finding = check_machine.check_kernel()
    assert (finding.verdict, finding.hint) == (OK, "")
    assert "Python was built without pidfd" in finding.text and "10 ms later" in finding.text
