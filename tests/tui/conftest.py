"""Sets the time zone and the colours, so that pictures of the screen are the same everywhere,
and lets tests type into dialogs without pauses."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator

import pytest
import textual.app


@pytest.fixture(autouse=True)
def _fixed_environment(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setenv("TZ", "UTC")
    monkeypatch.delenv("NO_COLOR", raising=False)
    monkeypatch.setenv("KCLUSTER_HOME", "/nonexistent")  # pages look for loads of the cluster
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()


@pytest.fixture(autouse=True)
def _quick_typing(monkeypatch: pytest.MonkeyPatch) -> None:
    """After each key, Textual's pilot waits for an idle process, which takes at least 40 ms. Other
    keys need that time for the threads that they start, but a key that leaves a dialog open only
    has to be handled."""
    wait_for_idle = textual.app.wait_for_idle

    async def wait_for_key(min_sleep: float) -> None:
        app = textual.app.active_app.get()
        handled = asyncio.Event()

        async def follow_key() -> None:
            if not app.call_later(handled.set):  # the application is closing
                handled.set()

        # The key was sent in the same way, so that it is ahead in the application's queue.
        asyncio.run_coroutine_threadsafe(follow_key(), asyncio.get_running_loop())
        while not handled.is_set() and app.is_running and not app._exception:
            await asyncio.sleep(0)
        if getattr(app, "dialog", None) is None:
            await wait_for_idle(min_sleep)

    monkeypatch.setattr(textual.app, "wait_for_idle", wait_for_key)
