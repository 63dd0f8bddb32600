"""An open TUI shows the past of the cluster that runs now, whatever has run under its name."""

from __future__ import annotations

import asyncio

import pytest

from tests.live.tui.test_top import Screen, make_top
from tests.support.commands import kcluster

pytestmark = [pytest.mark.live, pytest.mark.extended, pytest.mark.timeout(120)]


async def run(*words: str) -> None:
    result = await asyncio.to_thread(kcluster, *words, "-c", "emptied")
    assert result.returncode == 0, result.stderr


async def watch_restarts() -> None:
    await run("up", "-d", "--any-port", "--topic", "orders:3:3")
    await run("kill-broker", "2", "--wait", "recovered")
    app = make_top("emptied")
    async with app.run_test(size=(120, 40)) as pilot:
        screen = Screen(app, pilot)
        await screen.until_seen("over: broker 2 killed")
        await run("down")
        await run("up", "-d", "--any-port")
        await run("pause-broker", "1", "--for", "100ms")
        await screen.until_seen("over: broker 1 paused")
        assert [outage.kind for outage in app.view.outages.recent] == ["killed", "paused"]
        await run("down")
        await run("up", "-d", "--any-port", "--fresh")
        await run("kill-broker", "3")
        await screen.until_seen("broker 3 killed")
        assert [list(outage.victims) for outage in app.view.outages.recent] == [[3]]
        assert not any(event.topic == "orders" for event in app.view.recent_events)


def test_the_tui_keeps_the_past_after_a_restart_and_drops_it_after_up_fresh(live_home) -> None:
    try:
        asyncio.run(watch_restarts())
    finally:
        kcluster("down", "-c", "emptied")
