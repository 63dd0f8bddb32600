"""Loads of other terminals in the TUI, and the result that is shown before it closes."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

import pytest
from msgspec.structs import replace

from kcluster.tools.chaos.load.status_files import (
    PublishedFigures,
    PublishedFinding,
    PublishedLoad,
    PublishedVerdict,
)
from kcluster.tui.app import LEAVE_RUNNING, Top
from kcluster.tui.overview.load_figures import LoadState, OtherTerminalLoads
from tests.support.tui import examples
from tests.support.tui.screens import picture, text_of
from tests.support.tui.written_cluster import ALL, BROKERS, WrittenCluster

LOST = PublishedVerdict(
    verdict="lost",
    acknowledged=3_507,
    lost=247,
    duplicated=0,
    reordered=0,
    longest_gap_ms=1_565.0,
    findings=[
        PublishedFinding(
            "acks-0, offsets 2261 to 2507 lost", ["broker 3 was elected", "SIGKILL by command"]
        )
    ],
)


def published(
    run: str, pid: int, acknowledged: int, seconds: float, verdict: PublishedVerdict | None = None
) -> PublishedLoad:
    figures = PublishedFigures(
        seconds=seconds,
        acknowledged=acknowledged,
        failed=0,
        unknown=0,
        p50_ms=6.0,
        p99_ms=9.0,
        longest_gap_ms=12.0,
    )
    phase = "running" if verdict is None else "over"
    return PublishedLoad(
        pid=pid,
        run=run,
        command=f"kcluster load -t {run}",
        topic=run,
        begun_ms=0,
        at_ms=0,
        phase=phase,
        figures=figures,
        verdict=verdict,
    )


def test_a_load_of_another_terminal_is_shown_with_its_rate_and_its_verdict(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    loads = [published("one", 7, 1_500, 2.0)]
    monkeypatch.setattr("kcluster.tui.pages.overview.list_loads", lambda name: loads)
    view = examples.view_after_a_kill()
    view.other_loads.update([published("one", 7, 1_000, 1.0)])
    view.other_loads.update(loads)
    text = picture(view, (120, 40))
    assert "load in another terminal" in text
    assert "500 rec/s   acknowledged 1,500" in text
    assert "g start" in picture(view, (120, 44))
    assert "500 rec/s   acknowledged 1,500" in picture(view, (80, 24))
    loads[:] = [published("one", 7, 1_500, 2.0, LOST)]
    view.other_loads.update(loads)
    assert "LOST  lost 247" in picture(view, (120, 40))


@pytest.mark.parametrize(("count", "text"), [(0, "no fault triggered"), (2, "2 faults triggered")])
def test_a_verdict_begins_with_the_number_of_faults(count: int, text: str) -> None:
    view = examples.view_after_a_kill()
    view.load.update(
        PublishedVerdict(
            verdict="ok",
            acknowledged=100,
            lost=0,
            duplicated=0,
            reordered=0,
            longest_gap_ms=5.0,
            findings=[],
            faults_struck=count,
        )
    )
    assert f"{text}  OK  lost 0" in picture(view, (120, 40))


@pytest.mark.parametrize("size", [(80, 24), (120, 44)])
def test_the_verdict_of_the_last_load_has_its_age(
    monkeypatch: pytest.MonkeyPatch, size: tuple[int, int]
) -> None:
    view = examples.view_after_a_kill()
    now_ms = view.snapshot.at_ms
    view.other_loads.update([replace(published("one", 7, 1, 1.0, LOST), at_ms=now_ms - 40_000)])
    assert "load 40s ago" in picture(view, size)
    monkeypatch.setattr("kcluster.basics.clock.wall_ms", lambda: now_ms - 300_000)
    view.load.update(LOST)
    assert "load 5m ago" in picture(view, size)


def test_the_load_of_this_screen_comes_first() -> None:
    view = examples.view_after_a_kill()
    view.other_loads.own.add(8)
    view.other_loads.update([published("own", 8, 1, 1.0), published("other", 7, 1, 1.0)])
    assert view.shown_load is view.other_loads.newest
    assert view.shown_load.command == "kcluster load -t other"
    view.load = LoadState("running")
    assert view.shown_load is view.load
    view.load.phase = "over"
    assert view.shown_load is view.other_loads.newest


def test_a_load_that_was_killed_is_no_longer_shown() -> None:
    others = OtherTerminalLoads()
    others.update([published("one", 7, 1, 1.0), published("two", 8, 1, 1.0)])
    assert others.count == 2
    others.update([published("two", 8, 1, 1.0, LOST)])
    others.update([])
    assert others.newest is not None, "a verdict stays"
    others.update([published("three", 9, 1, 1.0)])
    others.update([])
    assert others.newest is None


class Feed:
    """Stands for the child process of a load."""

    pid = 7
    is_finished = False

    def stop_and_verify(self) -> None:
        self.is_finished = True

    def kill(self) -> None:
        raise AssertionError("the load is not to be killed")


@pytest.mark.parametrize("size", [(80, 24), (120, 40)])
def test_the_result_of_the_load_is_shown_before_the_screen_closes(size: tuple[int, int]) -> None:
    async def run() -> Top:
        app = Top(examples.view_after_a_kill())
        feed = Feed()
        app.view.load = LoadState("running")
        app._load_thread = feed  # type: ignore[assignment]
        async with app.run_test(size=size) as pilot:
            await pilot.press("q", "q")
            await pilot.pause()
            assert feed.is_finished
            assert "reads every replica" in " ".join(text_of(app).split())
            app.call_in_event_loop(lambda: app.view.load.update(LOST))
            await pilot.pause()
            text = text_of(app)
            assert "LOST  lost 247" in text
            assert "acks-0, offsets 2261 to 2507 lost: broker 3 was elected" in text
            assert app.return_value is None
            await pilot.press("q")
        return app

    app = asyncio.run(run())
    assert app.return_value == LEAVE_RUNNING
    assert app.load_left is not None


def test_who_does_not_wait_for_the_result_leaves_at_once() -> None:
    async def run() -> Top:
        app = Top(examples.view_after_a_kill())
        app.view.load = LoadState("ending")
        app._load_thread = Feed()  # type: ignore[assignment]
        async with app.run_test() as pilot:
            await pilot.press("q", "q", "q")
        return app

    app = asyncio.run(run())
    assert app.return_value == LEAVE_RUNNING
    assert app.load_left is not None, "its result is printed in the terminal"


@pytest.mark.parametrize("latest", [published("one", 7, 1, 1.0).figures, LOST])
def test_the_longest_gap_is_that_of_any_partition(
    latest: PublishedFigures | PublishedVerdict,
) -> None:
    view = examples.view_after_a_kill()
    view.load = LoadState("running")
    view.load.update(replace(latest, longest_partition_gap_ms=30_000.0))
    assert "longest gap 30" in picture(view, (140, 40))


def stop_own_load(
    cluster: WrittenCluster, loads: Sequence[PublishedLoad], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Press g in a TUI whose load has the process id of `Feed`."""
    monkeypatch.setattr("kcluster.tui.app.list_loads", lambda _: loads)
    monkeypatch.setattr(Top, "run_in_thread", lambda _, function, then: then(function()))
    app = Top(cluster.view)
    app.view.load = LoadState("running")
    app._load_thread = Feed()  # type: ignore[assignment]
    app.handle_key("g", "g")


def stalled_cluster() -> WrittenCluster:
    cluster = WrittenCluster("orders")
    cluster.run(5, ALL)
    cluster.kill(*BROKERS)
    cluster.run(5)
    return cluster


@pytest.mark.parametrize(
    ("loads", "is_stalled"),
    [
        ([published("orders", Feed.pid, 1, 1.0)], False),
        ([published("orders", Feed.pid, 1, 1.0), published("orders", 8, 1, 1.0, LOST)], False),
        ([published("orders", Feed.pid, 1, 1.0), published("orders", 8, 1, 1.0)], True),
        ([published("other", Feed.pid, 1, 1.0), published("orders", 8, 1, 1.0, LOST)], True),
        ([], True),
    ],
    ids=["alone", "after another", "beside another", "other topic", "not begun"],
)
def test_stopping_the_load_ends_only_its_own_stall(
    loads: list[PublishedLoad], is_stalled: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = stalled_cluster()
    stop_own_load(cluster, loads, monkeypatch)
    cluster.run(1)
    assert ("had no writes" in cluster.overview()) == is_stalled


def test_a_later_fault_stalls_the_topic_of_a_stopped_load_only_after_new_writes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = stalled_cluster()
    stop_own_load(cluster, [published("orders", Feed.pid, 1, 1.0)], monkeypatch)
    cluster.states = dict.fromkeys(BROKERS, "running")
    cluster.run(10)
    cluster.pause(3)
    cluster.run(5)
    assert "had no writes" not in cluster.overview()
    cluster.resume(3)
    cluster.run(5, ALL)
    cluster.pause(3)
    cluster.run(3)
    assert "6 partitions have had no writes for 3 s" in cluster.overview()
