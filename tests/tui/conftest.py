"""Sets the time zone and the colours, so that pictures of the TUI are the same everywhere."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest


@pytest.fixture(autouse=True)
def _fixed_environment(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setenv("TZ", "UTC")
    monkeypatch.delenv("NO_COLOR", raising=False)
    monkeypatch.setenv("KCLUSTER_HOME", "/nonexistent")  # pages look for loads of the cluster
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()
