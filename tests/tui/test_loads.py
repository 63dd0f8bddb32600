"""Loads of other terminals in the TUI, and the result that is shown before it closes."""

from __future__ import annotations

import asyncio

import pytest
from msgspec.structs import replace

from kcluster.tools.chaos.load.status_files import (
    PublishedFigures,
    PublishedFinding,
    PublishedLoad,
    PublishedVerdict,
)
from kcluster.tui.app import LEAVE_RUNNING, Top
from kcluster.tui.overview.load_figures import NO_VERDICT, LoadState
from kcluster.tui.widgets.lines import plain_text
from tests.support.tui import examples
from tests.support.tui.screens import draw, picture, text_of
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
OK = replace(LOST, verdict="ok", lost=0, findings=[])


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


def test_a_load_of_another_terminal_is_shown_with_its_rate_and_its_verdict() -> None:
    loads = [published("one", 7, 1_500, 2.0)]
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
    monkeypatch.setattr("kcluster.basics.clock.wall_ms", lambda: now_ms - 20_000)
    view.load.update(LOST)
    assert "load 20s ago" in picture(view, size)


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


@pytest.mark.parametrize("is_earlier_own", [False, True])
@pytest.mark.parametrize(("verdict", "text"), [(LOST, "LOST  lost 247"), (None, NO_VERDICT)])
def test_an_earlier_verdict_does_not_hide_the_end_of_a_later_load(
    verdict: PublishedVerdict | None, text: str, is_earlier_own: bool
) -> None:
    view = examples.view_after_a_kill()
    now_ms = view.snapshot.at_ms
    earlier = replace(published("earlier", 7, 1, 1.0, OK), at_ms=now_ms - 9_000)
    if is_earlier_own:
        view.other_loads.own.add(earlier.pid)
        view.load = LoadState("over", report=OK, ended_ms=earlier.at_ms)
    later = replace(published("later", 8, 1, 1.0, verdict), phase="over", at_ms=now_ms - 3_000)
    for loads in ([earlier, later], [later, earlier], [later], []):
        view.update_loads(loads)
        shown = "\n".join(map(plain_text, draw(view, 120, 40)))
        assert "last load 3s ago" in shown
        assert text in shown
    view.load = LoadState("over", report=OK, ended_ms=now_ms)
    assert view.shown_load is view.load


def test_a_load_whose_file_is_gone_has_no_verdict() -> None:
    view = examples.view_after_a_kill()
    view.update_loads([published("one", 7, 1, 1.0), published("two", 8, 1, 1.0)])
    assert view.other_loads.count == 2
    view.update_loads([])
    assert view.shown_load.problem == NO_VERDICT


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


WRITING = published("orders", 7, 1, 1.0)
ENDING = replace(WRITING, phase="ending")


def stalled_cluster() -> WrittenCluster:
    cluster = WrittenCluster("orders")
    cluster.run(5, ALL)
    cluster.kill(*BROKERS)
    cluster.run(5)
    return cluster


@pytest.mark.parametrize("is_own", [False, True])
@pytest.mark.parametrize(
    ("before", "after", "is_stalled"),
    [
        pytest.param([WRITING], [ENDING], False, id="stopped"),
        pytest.param([WRITING], [replace(WRITING, phase="over")], False, id="killed"),
        pytest.param([WRITING], [], False, id="gone"),
        pytest.param([WRITING], [WRITING], True, id="writing"),
        pytest.param([WRITING], [ENDING, published("orders", 8, 1, 1.0)], True, id="one of two"),
        pytest.param([published("other", 7, 1, 1.0)], [], True, id="other topic"),
        pytest.param([], [published("orders", 7, 1, 1.0, LOST)], True, id="ended earlier"),
    ],
)
def test_the_end_of_a_load_ends_only_its_own_stall(
    before: list[PublishedLoad], after: list[PublishedLoad], is_stalled: bool, is_own: bool
) -> None:
    cluster = stalled_cluster()
    if is_own:
        cluster.view.other_loads.own.add(WRITING.pid)
    cluster.view.update_loads(before)
    cluster.view.update_loads(after)
    cluster.run(1)
    assert ("had no writes" in cluster.overview()) == is_stalled


def test_a_later_fault_stalls_the_topic_of_a_stopped_load_only_after_new_writes() -> None:
    cluster = stalled_cluster()
    cluster.view.update_loads([WRITING])
    cluster.view.update_loads([ENDING])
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
