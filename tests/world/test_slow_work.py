"""Work in a thread ends in the event loop, with its result or with its exception."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from queue import SimpleQueue
from types import SimpleNamespace
from typing import Any

import pytest

from kcluster.core.turn import Delete, Sync
from kcluster.world import disk as disk_module
from kcluster.world import platform
from kcluster.world.disk import RealDisk
from kcluster.world.slow_work import SlowWorkThread

PATIENCE_S = 20


class ManualLoop:
    """Collects the callbacks of threads, so that the test can call them."""

    def __init__(self) -> None:
        self._callbacks: SimpleQueue[Callable[[], object]] = SimpleQueue()

    def call_soon_threadsafe(self, callback: Callable[..., object], *args: Any) -> None:
        self._callbacks.put(lambda: callback(*args))

    def run_next(self) -> None:
        self._callbacks.get(timeout=PATIENCE_S)()


def fail(*args: Any, **options: Any) -> None:
    raise ValueError("a bug")


def test_failed_work_raises_in_the_loop_and_only_finished_work_is_posted() -> None:
    loop: Any = ManualLoop()
    posted: list[Any] = []
    thread = SlowWorkThread(loop, posted.append)
    thread.submit(SimpleNamespace(run=fail))
    with pytest.raises(ValueError, match="a bug"):
        loop.run_next()
    finished = SimpleNamespace(run=lambda: None)
    thread.submit(finished)
    loop.run_next()
    assert posted == [finished]


@pytest.mark.parametrize("operation", [Sync("file", 1), Delete("file", is_unhurried=True)])
def test_a_bug_in_a_thread_of_the_disk_raises_in_the_loop(
    operation: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "file").touch()
    monkeypatch.setattr(platform, "sync_data", fail)
    monkeypatch.setattr(disk_module, "delete_tree", fail)
    loop = ManualLoop()
    disk = RealDisk(str(tmp_path), call_in_loop=loop.call_soon_threadsafe)
    try:
        disk.perform(operation)
        with pytest.raises(ValueError, match="a bug"):
            loop.run_next()
    finally:
        disk.close()
