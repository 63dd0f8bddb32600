"""Loads publish their figures, and `list_loads` finds them."""

from __future__ import annotations

import os
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from kcluster.tools.chaos.load import status_files
from kcluster.tools.chaos.load.status_files import (
    LoadStatusPublisher,
    PublishedFigures,
    PublishedLoad,
    PublishedVerdict,
    list_loads,
)

FIGURES = PublishedFigures(
    seconds=1.0,
    acknowledged=1_000,
    failed=0,
    unknown=0,
    p50_ms=3.5,
    p99_ms=9.0,
    longest_gap_ms=12.0,
)


@pytest.fixture
def logs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("KCLUSTER_HOME", str(tmp_path))
    directory = tmp_path / "dev" / "logs"
    directory.mkdir(parents=True)
    return directory


def test_a_load_is_found_while_it_runs_and_afterwards_with_its_verdict(
    logs: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(status_files, "EVERY_S", 0.001)
    looks = threading.Semaphore(0)

    def look() -> tuple[str, PublishedFigures]:
        looks.release()
        return "running", FIGURES

    publication = LoadStatusPublisher("dev", "a1", "kcluster load", "load", look)
    publication.start()
    looks.acquire()
    looks.acquire()  # the figures of the first look are written
    [load] = list_loads("dev")
    assert (load.pid, load.command, load.phase) == (os.getpid(), "kcluster load", "running")
    assert load.figures == FIGURES
    assert load.verdict is None
    verdict = PublishedVerdict(
        verdict="lost", acknowledged=1_000, lost=132, duplicated=0, reordered=0, longest_gap_ms=40.0
    )
    publication.publish_verdict(verdict)
    [load] = list_loads("dev")
    assert (load.phase, load.verdict) == ("over", verdict)


def test_a_killed_load_is_over_without_a_verdict_until_its_file_is_removed(
    logs: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    code = (
        "from kcluster.tools.chaos.load.status_files import *\n"
        f"LoadStatusPublisher('dev', 'a1', '', 't', lambda: ())._write('running', {FIGURES})\n"
        "print(flush=True)\n"
        "input()"
    )
    with subprocess.Popen(
        [sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as process:
        assert process.stdout is not None
        process.stdout.readline()
        assert [load.pid for load in list_loads("dev")] == [process.pid]
        process.kill()
    (logs / f"load-{process.pid}-a1.json.tmp").write_bytes(b"{")
    (logs / f"load-{os.getpid()}-b2.json").write_bytes(b"{")
    assert [(load.phase, load.verdict) for load in list_loads("dev")] == [("over", None)]
    monkeypatch.setattr(status_files, "KEPT_MS", -1)
    assert list_loads("dev") == []
    assert [path.name for path in logs.iterdir()] == [f"load-{os.getpid()}-b2.json"]
    monkeypatch.setattr(status_files, "SILENT_MS", -1)
    assert list_loads("dev") == []
    assert not list(logs.iterdir())


def test_old_verdicts_are_removed(logs: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    publication = LoadStatusPublisher("dev", "a1", "", "load", lambda: ("ending", FIGURES))
    publication.start()
    publication.publish_verdict(
        PublishedVerdict(
            verdict="ok", acknowledged=1, lost=0, duplicated=0, reordered=0, longest_gap_ms=None
        )
    )
    assert [type(load) for load in list_loads("dev")] == [PublishedLoad]
    monkeypatch.setattr(status_files, "KEPT_MS", -1)
    monkeypatch.setattr(status_files, "SILENT_MS", -1)
    assert list_loads("dev") == []
    assert not list(logs.iterdir())


def test_a_cluster_that_is_gone_has_no_loads(logs: Path) -> None:
    publication = LoadStatusPublisher("gone", "a1", "", "load", lambda: ("running", FIGURES))
    publication.start()
    publication.publish_verdict(
        PublishedVerdict(
            verdict="ok", acknowledged=1, lost=0, duplicated=0, reordered=0, longest_gap_ms=None
        )
    )
    assert list_loads("gone") == []
    assert not logs.parent.with_name("gone").exists()
