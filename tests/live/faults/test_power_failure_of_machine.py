"""A cluster starts, and restores its snapshots, after a power failure of the whole machine.

The sweeps list the directory of a real cluster, so that no future file is left out.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from kcluster.basics import interpreter
from kcluster.supervisor_client.cluster_file import lock_holder_pid
from kcluster.world import platform
from tests.support.commands import kcluster
from tests.support.live import synced_files
from tests.support.live.command_line import ok
from tests.support.processes.toy_clusters import is_alive
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.live,
    pytest.mark.extended,
    pytest.mark.timeout(600),
    pytest.mark.skipif(not platform.IS_LINUX, reason="macOS syncs with fcntl"),
]

SECURE = ("--tls", "--auth", "scram", "--schema-registry")
UP = ("up", "-d", "--any-port", "--timeout", "1m", "-X", "log.flush.interval.messages=1", *SECURE)
RESTORE = ("snapshot", "restore", "saved")

PROJECT = """
[topics.orders]
partitions = 1
records = "orders.jsonl"

[users.alice]
"""

NOT_NEEDED = re.compile(
    r"""
    .*/lock | .*\.tmp | .*/snapshots/\.old(/.*)?
    | .*/logs/.*\.(log|jsonl)
    | .*/security/(registry\.token|salts\.key)  # A start makes them again.
    | .*/data/ledger(/.*)?  # A start begins a new one.
    # The simulated power failures cover the other files of servers.
    | .*/data/(broker-\d+|coordinator)/(?!\.kcluster_boot_id).*
    """,
    re.VERBOSE,
)


@pytest.fixture
def disk(live_home: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """An empty directory for the data home and the cluster. The working directory has a project."""
    disk = tmp_path / "disk"
    store = tmp_path / "synced"
    disk.mkdir()
    store.mkdir()
    (tmp_path / "kcluster.toml").write_text(PROJECT)
    (tmp_path / "orders.jsonl").write_text("1\n")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KCLUSTER_HOME", str(disk / "share" / "kcluster"))
    monkeypatch.setenv(synced_files.ROOT, str(disk))
    monkeypatch.setenv(synced_files.STORE, str(store))
    yield disk
    kcluster("down", "--force")


def data_dir(disk: Path) -> Path:
    return disk / "new" / "parents" / "data"


def run_recorded(*words: str) -> None:
    """Run a command, and record the syncs of all its processes."""
    command = interpreter.python_command(synced_files.MODULE, "kcluster", *words)
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr


def entries(directory: Path) -> list[Path]:
    """Return all paths below the directory, parents first. Links are not followed."""
    levels = os.walk(directory)
    return sorted(Path(parent, name) for parent, dirs, files in levels for name in dirs + files)


def needed_but_not_durable(disk: Path) -> list[str]:
    return [
        str(path.relative_to(disk))
        for path in entries(disk)
        if not NOT_NEEDED.fullmatch(str(path))
        and synced_files.synced_content(path) != (path.read_bytes() if path.is_file() else b"")
    ]


def fail_power(disk: Path) -> None:
    """Kill the cluster, and leave only what was synced."""
    supervisor = psutil.Process(lock_holder_pid(data_dir(disk)))
    processes = [supervisor, *supervisor.children(recursive=True)]
    for process in processes:
        with contextlib.suppress(psutil.NoSuchProcess):
            process.kill()
    wait_until(lambda: not any(is_alive(process.pid) for process in processes), "all have exited")
    for path, content in reversed([(p, synced_files.synced_content(p)) for p in entries(disk)]):
        if content is None:
            with contextlib.suppress(IsADirectoryError):
                path.unlink()
            shutil.rmtree(path, ignore_errors=True)
        elif path.is_file() and path.read_bytes() != content:
            path.unlink()  # A snapshot may share the file.
            path.write_bytes(content)
    for path in data_dir(disk).glob("broker-*/.kcluster_boot_id"):
        path.write_text("an earlier boot")


def orders() -> list[str]:
    return ok("consume", "orders", "--from", "start", "-e", "--user", "alice").split()


def test_each_command_makes_durable_what_a_start_or_a_restore_needs(disk: Path) -> None:
    at_risk = {}
    for words in (
        (*UP, "-n", "1", "--dir", str(data_dir(disk))),
        ("user", "add", "bob"),
        ("cert", "client", "bob"),
        ("cert", "good"),
        ("add-broker",),
        ("snapshot", "save", "saved"),
        ("down",),
        UP,
        RESTORE,
        ("produce", "orders", "2"),
    ):
        run_recorded(*words)
        if paths := needed_but_not_durable(disk):
            at_risk[" ".join(words)] = paths
    assert at_risk == {}
    fail_power(disk)
    ok("up", "-d", "--any-port", "--timeout", "1m")
    assert orders() == ["1", "2"]
    ok(*RESTORE)
    assert orders() == ["1"]


def test_the_first_start_survives_a_power_failure(disk: Path) -> None:
    run_recorded(*UP, "-n", "1", "--dir", str(data_dir(disk)))
    run_recorded("produce", "orders", "2")
    fail_power(disk)
    ok("up", "-d", "--any-port", "--timeout", "1m")
    assert orders() == ["1", "2"]


def test_no_command_syncs_for_an_ephemeral_cluster(disk: Path) -> None:
    run_recorded(*UP, "-n", "1", "--ephemeral")
    run_recorded("user", "add", "bob")
    run_recorded("cert", "good")
    run_recorded("snapshot", "save", "saved")
    run_recorded(*RESTORE)
    run_recorded("down")
    assert list(Path(os.environ[synced_files.STORE]).iterdir()) == []


def follow_hint(text: str, directory: Path) -> None:
    """Do the first thing that an error or a note offers."""
    if command := re.search("`(printf .*?)`", text):
        assert not re.search("delet|rm -r|--fresh", text[: command.start()])
        subprocess.run(["sh", "-c", command[1]], check=True)
        return
    sentences = " ".join(text.split())
    if "move ca.key, ca.pem and kcluster's broker.pem away" in sentences:
        names = ["ca.key", "ca.pem", "broker.pem"]
    else:
        assert "broker.pem with its key" in sentences
        assert "move it and any broker.key away" in sentences
        names = ["broker.pem"]
    for name in names:
        (directory / "security" / name).replace(name)


def test_the_data_can_be_kept_whichever_file_is_empty(disk: Path) -> None:
    directory = data_dir(disk)
    ok(*UP, "-n", "2", "--dir", str(directory))
    ok("add-broker")
    ok("remove-broker", "2")  # The ids of the brokers are now no default.
    ok("snapshot", "save", "saved")
    ok("down")
    paths = [
        path
        for path in entries(disk)
        if path.is_file() and not re.search(r"/(broker-\d+|coordinator)/|\.log$", str(path))
        if "ledger/broker-2" not in str(path)  # The next start deletes that of a removed broker.
    ]
    needed_repair = set()
    for path in paths:
        before = path.read_bytes()
        path.write_bytes(b"")
        for words in (UP, RESTORE) if "snapshots" in path.parts else (UP,):
            result = kcluster(*words)
            if result.returncode or "is damaged" in result.stderr:
                needed_repair.add(path.name)
                if words == UP:
                    kcluster("down")
                follow_hint(result.stderr, directory)
                ok(*words)
        if "passwords" in path.parts:
            ok("user", "password", path.name)
        assert orders() == ["1"], path
        assert not (directory / "broker-2").exists()
        ok("down")
        if not path.stat().st_size:
            path.write_bytes(before)
    assert needed_repair == {"cluster.json", "snapshot.json", "ca.key", "ca.pem", "broker.pem"}
