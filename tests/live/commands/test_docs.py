"""The commands and the Python code of the README and of docs/ run as they are written."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.live.page_scripts import check_blocks_run, runnable_blocks
from tests.support.pages import PAGES

pytestmark = [pytest.mark.live, pytest.mark.timeout(240)]


@pytest.mark.extended
@pytest.mark.parametrize("page", list(filter(runnable_blocks, PAGES)), ids=lambda page: page.name)
def test_the_examples_run_as_they_are_written(page: Path, tmp_path: Path) -> None:
    check_blocks_run(runnable_blocks(page), tmp_path)
