"""Fixtures: a loop, a real world, and a state machine that records its events."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster.world.epoll_loop import ServerLoop, new_loop
from tests.support.world.harness import Harness


@pytest.fixture
def loop() -> Iterator[ServerLoop]:
    loop = new_loop()
    yield loop
    loop.close()


@pytest.fixture
def harness(loop: ServerLoop, tmp_path: Path) -> Iterator[Harness]:
    harness = Harness(loop, tmp_path / "data")
    yield harness
    harness.close()
