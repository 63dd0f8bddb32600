"""The supervisor notices changed source files, and its event loop never waits for them."""

from __future__ import annotations

import asyncio
import os
import threading
from pathlib import Path

import pytest

from kcluster.basics.code_copy import CodeCopy, file_version
from kcluster.processes.supervisor import installation
from kcluster.processes.supervisor.installation import InstallationWatch

MODULES = 2 * installation.THREADS + 1


@pytest.fixture
def watch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """A watch of the modules in `tmp_path`, for which a check is always due."""
    for number in range(MODULES):
        (tmp_path / f"module_{number}.py").write_text("old")
    copy = CodeCopy.of_package("copied", str(tmp_path))
    monkeypatch.setattr(installation, "installed_copy", lambda: copy)
    monkeypatch.setattr(installation, "CHECK_AGAIN_MS", 0)
    monkeypatch.setattr(installation, "PAUSE_FACTOR", 0)
    monkeypatch.setattr(installation, "WAIT_S", None)
    yield InstallationWatch(has_registry=False)
    os.close(copy.fd)


@pytest.mark.parametrize("number", range(MODULES))
def test_the_first_request_after_a_change_of_any_file_reports_it(watch, tmp_path, number) -> None:
    asyncio.run(watch.wait_for_check())
    assert watch.changes.changed == []
    (tmp_path / f"module_{number}.py").write_text("the new code")
    asyncio.run(watch.wait_for_check())
    assert watch.changes.changed == ["kcluster"]


def test_a_file_system_that_hangs_holds_up_no_request(watch, tmp_path, monkeypatch) -> None:
    responds = threading.Event()

    def hanging_file_version(path: str):
        assert threading.current_thread() is not threading.main_thread()
        responds.wait()
        return file_version(path)

    async def request_twice() -> None:
        try:
            monkeypatch.setattr(installation, "WAIT_S", 0.01)
            await watch.wait_for_check()
            assert watch.changes.changed == []
        finally:
            responds.set()
        monkeypatch.setattr(installation, "WAIT_S", None)
        await watch.wait_for_check()
        assert watch.changes.changed == ["kcluster"]

    (tmp_path / "module_0.py").unlink()
    monkeypatch.setattr(installation, "file_version", hanging_file_version)
    asyncio.run(request_twice())
