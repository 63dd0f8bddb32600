"""Progress is stored for the next day, and a damaged file is no error."""

from __future__ import annotations

from pathlib import Path

import pytest

from kcluster.tools.learn import progress
from kcluster.tools.learn.progress import CourseProgress


def test_progress_is_the_same_after_it_was_stored(tmp_path: Path) -> None:
    path = tmp_path / "state" / "lessons.json"
    before = CourseProgress()
    before.mark_done("01-reading")
    before.mark_done("01-reading")
    before.last = "02-segments"
    assert progress.save_progress(before, path) == ""
    assert progress.load_progress(path) == CourseProgress(["01-reading"], "02-segments")


@pytest.mark.parametrize("content", [b"", b"\xff", b"[1]", b'{"done": [1]}', b'{"done": ["a"'])
def test_a_damaged_file_counts_as_none(tmp_path: Path, content: bytes) -> None:
    path = tmp_path / "lessons.json"
    assert progress.load_progress(path) == CourseProgress()
    path.write_bytes(content)
    assert progress.load_progress(path) == CourseProgress()


def test_a_place_that_cannot_be_written_is_named(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    assert "could not be stored" in progress.save_progress(
        CourseProgress(), tmp_path / "file" / "lessons.json"
    )
