"""After a test run or its workers were killed, nothing of their clusters is left."""

from __future__ import annotations

import os
import random
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from kcluster import Cluster
from kcluster.supervisor_client.ephemeral import MEMORY
from tests.support.pytest_plugin.paths import PROJECTS
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.long]

RUN_S = 4.0
"""The latest moment of a kill. The clusters of the first tests run long before it."""

END_S = 20.0


@pytest.fixture
def place(live_home: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The temporary directory of the test run. Its path is short, so that it can have sockets."""
    path = Path(tempfile.mkdtemp(prefix="kct-"))
    monkeypatch.setenv("TMPDIR", str(path))
    monkeypatch.setattr(tempfile, "tempdir", None)
    yield path
    shutil.rmtree(path)


def _processes(place: Path) -> list[psutil.Process]:
    """All processes that have inherited this temporary directory, except for this one."""
    processes = []
    for process in psutil.process_iter():
        with suppress(psutil.Error, SystemError):  # See kcluster/world/psutil_queries.py.
            if process.pid != os.getpid() and process.environ().get("TMPDIR") == str(place):
                processes.append(process)
    return processes


def _data(place: Path, pids: set[int]) -> list[Path]:
    """The data and sockets of clusters that these processes have started."""
    in_memory = [path for pid in pids for path in Path(MEMORY).glob(f"kcluster-python-{pid}-*")]
    return [*in_memory, *place.glob("kcluster-python-*"), *place.glob("kcs-*")]


@pytest.mark.parametrize("seed", range(10))
@pytest.mark.parametrize("victim", ["pytest", "workers"])
def test_nothing_is_left(place: Path, victim: str, seed: int) -> None:
    shutil.copy(PROJECTS / "busy.py", place / "test_busy.py")
    options = ["-p", "kcluster.pytest_plugin", "-o", "kcluster_brokers=2", "--basetemp=pytest"]
    if victim == "workers":
        options += ["-p", "xdist", "-n", "2", "--max-worker-restart=0"]
    with subprocess.Popen(
        [sys.executable, "-m", "pytest", "-x", *options],
        cwd=place,
        env=os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        stdout=subprocess.DEVNULL,
    ) as run:
        wait_until(lambda: len(_processes(place)) >= 5, "the first cluster starts", END_S)
        with suppress(subprocess.TimeoutExpired):
            run.wait(random.Random(seed).uniform(0, RUN_S))
        assert run.poll() is None, "the test run has ended before the kill"
        pids = {process.pid for process in _processes(place)}
        if victim == "workers":
            for worker in psutil.Process(run.pid).children():
                worker.kill()
        else:
            run.kill()
        run.wait(END_S)
    wait_until(lambda: not _processes(place), lambda: _processes(place), END_S)
    with Cluster(1):
        pass
    assert _data(place, pids) == []
