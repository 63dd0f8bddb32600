"""Progress is stored for the next day, and a damaged file is no error."""

from __future__ import annotations

from pathlib import Path

import pytest

from kcluster.tools.learn import progress
from kcluster.tools.learn.progress import Progress


def test_progress_is_the_same_after_it_was_stored(tmp_path: Path) -> None:
    path = tmp_path / "state" / "lessons.json"
    before = Progress()
    before.finish("01-reading")
    before.finish("01-reading")
    before.last = "02-segments"
    assert progress.save(before, path) == ""
    assert progress.load(path) == Progress(["01-reading"], "02-segments")


@pytest.mark.parametrize("content", [b"", b"\xff", b"[1]", b'{"done": [1]}', b'{"done": ["a"'])
def test_a_damaged_file_counts_as_none(tmp_path: Path, content: bytes) -> None:
    path = tmp_path / "lessons.json"
    assert progress.load(path) == Progress()
    path.write_bytes(content)
    assert progress.load(path) == Progress()


def test_a_place_that_cannot_be_written_is_named(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    assert "could not be stored" in progress.save(Progress(), tmp_path / "file" / "lessons.json")
