"""The TUI of a made-up cluster, whose records can be read."""

from __future__ import annotations

import pytest

from tests.support.tui.page_driver import Screen


@pytest.fixture
def screen(monkeypatch: pytest.MonkeyPatch) -> Screen:
    return Screen(monkeypatch)
