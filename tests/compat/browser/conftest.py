"""The live cluster, and the Chromium of the system."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

from tests.support.live.clusters import cluster, shared_cluster

if TYPE_CHECKING:
    from playwright.sync_api import Browser, BrowserContext

__all__ = ["cluster", "shared_cluster"]

NAMES = ("chromium", "chromium-browser", "google-chrome")
FLAGS = [
    "--disable-quic",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-proxy-server",
    # Names below .test stand for this machine, and the browser looks up no other name.
    "--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]


@pytest.fixture(scope="session")
def chromium() -> Iterator[Browser]:
    from playwright.sync_api import sync_playwright

    path = os.environ.get("CHROMIUM") or next(filter(None, map(shutil.which, NAMES)), None)
    if path is None:
        pytest.fail("Chromium is not on the PATH: install it, or set CHROMIUM to its program")
    with (
        sync_playwright() as playwright,
        playwright.chromium.launch(executable_path=path, args=FLAGS) as browser,
    ):
        yield browser


@pytest.fixture
def browser(chromium: Browser) -> Iterator[BrowserContext]:
    """A window without a history."""
    viewport = {"width": 1200, "height": 800}
    with chromium.new_context(viewport=viewport, color_scheme="dark") as context:
        yield context
