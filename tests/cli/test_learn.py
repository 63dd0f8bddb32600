"""`kcluster learn` without the TUI: the list of lessons, and files with mistakes."""

from __future__ import annotations

from pathlib import Path

import pytest

from kcluster.cli import main
from kcluster.tools.learn import progress
from kcluster.tools.learn.progress import CourseProgress


@pytest.fixture(autouse=True)
def _own_state(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))


def test_the_list_says_which_lessons_are_done(capsys: pytest.CaptureFixture[str]) -> None:
    assert progress.save_progress(CourseProgress(["07-isr"]), progress.progress_path()) == ""
    assert main.run(["learn", "--list"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert len(lines) == 19
    assert lines[7].split() == ["7", "Leader", "and", "ISR", "yes"]
    assert lines[8].split()[-1] == "-"


def test_a_directory_without_lessons_is_refused(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main.run(["learn", "--lessons", str(tmp_path)]) == 2
    assert "has 0 lessons" in capsys.readouterr().err
