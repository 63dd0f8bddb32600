"""What keys do in the application. The view has fixed data and no cluster."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from collections.abc import Sequence
from unittest.mock import Mock

import pytest

from kcluster.basics.process_ids import COORDINATOR
from kcluster.observe.watch import ClusterUpdate
from kcluster.tui.app import LEAVE_RUNNING, STOP_CLUSTER, Top
from kcluster.tui.keys import KEYS
from kcluster.tui.overview.load_figures import LoadState
from kcluster.tui.pages import BAR, import_page
from kcluster.tui.pages.overview import Overview
from kcluster.tui.view import View
from kcluster.tui.widgets.canvas import Canvas
from kcluster.tui.widgets.dialog import Dialog, Form, FormField, Prompt, confirm_menu
from tests.support.tui import examples
from tests.support.tui.screens import picture, text_of


def after(keys: Sequence[str], view: View | None = None) -> Top:
    """The application after these keys were pressed."""

    async def run() -> Top:
        app = Top(view or examples.view_after_a_kill())
        async with app.run_test(size=(120, 40)) as pilot:
            await pilot.press(*keys)
            await pilot.pause()
        return app

    return asyncio.run(run())


def overview(app: Top) -> Overview:
    page = app.pages[0]
    assert isinstance(page, Overview)
    return page


def test_every_key_has_its_method() -> None:
    for kind, prefix, entries in (
        (Top, "action", KEYS),
        *((page, "on", page.keys) for page in map(import_page, BAR)),
    ):
        for entry in entries:
            assert hasattr(kind, f"{prefix}_{entry.action.partition('(')[0]}"), (kind, entry)


@pytest.mark.extended
def test_the_screen_starts_before_the_code_of_its_other_pages_is_imported() -> None:
    """Textual takes most of the half second in which the TUI should be there."""
    slow = (
        "kcluster.client_core",
        "kcluster.core.log",
        "kcluster.processes.datadir.workdir",
        "kcluster.tools.learn",
    )
    code = (
        f"import sys, kcluster.tui.start; print([name for name in {slow} if name in sys.modules])"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout == "[]\n"


def test_no_two_pages_of_the_bar_have_the_same_key() -> None:
    general = {key for entry in KEYS for key in entry.keys.split(",")}
    letters = [name[0] for name in BAR]
    assert [import_page(name).name for name in BAR] == list(BAR)
    assert len(set(letters)) == len(letters)
    assert not general & set(letters)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("keys", "result"),
    [("qq", LEAVE_RUNNING), ("qs", STOP_CLUSTER), (["ctrl+c", "q"], LEAVE_RUNNING)],
)
def test_leaving_the_screen_keeps_or_stops_the_cluster(keys: Sequence[str], result: str) -> None:
    assert after(keys).return_value == result


@pytest.mark.parametrize(
    "dialog",
    [
        None,
        confirm_menu("sure?", [], "yes", print),
        Form("", [FormField("a")], print),
        Prompt("a", ""),
    ],
    ids=["nothing", "menu", "form", "prompt"],
)
def test_ctrl_c_asks_and_a_second_one_leaves_whatever_was_open(dialog: Dialog | None) -> None:
    app = Top(examples.view_after_a_kill())
    app.dialog = dialog
    app.handle_key("ctrl+c", "\x03")
    assert app.return_value is None
    app.handle_key("ctrl+c", "\x03")
    assert app.return_value == LEAVE_RUNNING


def test_a_second_ctrl_c_ends_the_load_and_does_not_wait_for_its_result() -> None:
    app = Top(examples.view_after_a_kill())
    app.handle_key("ctrl+c", "\x03")
    app.view.load = LoadState("starting")
    feed = app._load_thread = Mock()
    app.handle_key("ctrl+c", "\x03")
    feed.stop_and_verify.assert_called_once()
    assert (app.return_value, app.load_left) == (LEAVE_RUNNING, feed)


@pytest.mark.parametrize("name", BAR)
def test_the_letter_of_the_page_that_is_shown_does_nothing(name: str) -> None:
    app = Top(examples.view_after_a_kill(), first_page=name)
    app.handle_key(name[0], name[0])
    assert [page.name for page in app.pages] == [name]


def test_pages_can_end_what_they_have_started_when_the_screen_ends() -> None:
    ended = []

    async def run() -> None:
        app = Top(examples.view_after_a_kill())
        async with app.run_test():
            app.at_exit(lambda: ended.append(True))
            assert not ended

    asyncio.run(run())
    assert ended


def test_escape_closes_a_menu_without_an_action() -> None:
    app = after(["q", "escape", "k", "escape"])
    assert app.return_value is None
    assert app.dialog is None


@pytest.mark.extended
@pytest.mark.parametrize(
    ("keys", "command"),
    [
        ("2ky", "kcluster kill-broker 2"),
        ("2kk", ""),
        ("2kkkk", ""),
        ("k3t", "kcluster kill-broker 3 --signal TERM"),
        ("kn1ni", "kcluster kill-broker 2 --signal INT"),
        ("2k9", "kcluster kill-broker 2"),
        ("c3k", "kcluster kill-broker 3 --restart-after 5s"),
        ("k1", ""),
        ("kx", ""),
    ],
)
def test_digits_select_a_broker_while_a_menu_is_open(
    keys: str, command: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    done: list[str] = []
    monkeypatch.setattr(
        "kcluster.tui.app.start_action", lambda action, ended: done.append(action.command)
    )
    app = after(keys)
    assert done == ([command] if command else [])
    assert (app.dialog is not None) == (keys == "k1"), "a digit that selects leaves it open"


def test_a_digit_chooses_a_signal_when_no_broker_has_that_id(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    done: list[str] = []
    monkeypatch.setattr(
        "kcluster.tui.app.start_action", lambda action, ended: done.append(action.command)
    )
    view = View(name="dev")
    view.update(ClusterUpdate(examples.large(1, 2), []))
    after("k2", view)
    assert done == ["kcluster kill-broker 1 --signal INT"]


@pytest.mark.extended
def test_a_read_only_screen_runs_no_commands() -> None:
    view = examples.view_after_a_kill()
    view.is_read_only = True
    app = after(list("kprscg"), view)
    assert app.dialog is None
    assert not [event for event in app.view.recent_events if event.type == "command"]
    assert "--read-only" in app.view.note
    assert after(["q"], view).return_value == LEAVE_RUNNING


def test_keys_typed_into_the_filter_run_no_commands() -> None:
    app = after(["slash", *"kq1"])
    assert (overview(app).partitions.filter, app.view.selected) == ("kq1", 3)
    app = after(["slash", *"kq", "backspace", "enter", "2"])
    assert (overview(app).partitions.filter, app.view.selected) == ("k", 2)
    assert overview(after(["slash", *"kq", "escape"])).partitions.filter == ""


def test_only_rows_that_have_changed_are_redrawn() -> None:
    drawn: list[int] = []

    class Watched(Canvas):
        def render_line(self, y: int):  # type: ignore[no-untyped-def]
            drawn.append(y)
            return super().render_line(y)

    async def run() -> None:
        app = Top(examples.view_after_a_kill())
        app._canvas = Watched(app.draw)
        async with app.run_test(size=(120, 40)) as pilot:
            await pilot.pause()
            drawn.clear()
            app.view.selected = COORDINATOR
            app.draw()
            await pilot.pause()

    asyncio.run(run())
    assert sorted(set(drawn)) == [*range(4, 17), 39], "the coordinator, the cards, and the keys"


def test_the_screen_follows_the_size_of_the_terminal() -> None:
    async def run() -> list[str]:
        app = Top(examples.view_after_a_kill())
        screens = []
        async with app.run_test(size=(120, 40)) as pilot:
            for size in ((80, 24), (50, 10), (200, 60)):
                await pilot.resize_terminal(*size)
                await pilot.pause()
                screens.append(text_of(app))
        return screens

    small, tiny, wide = asyncio.run(run())
    assert small == picture(examples.view_after_a_kill(), (80, 24))
    assert tiny.startswith("terminal too small\n50x10")
    assert wide == picture(examples.view_after_a_kill(), (200, 60))


def test_the_screen_says_when_the_supervisor_does_not_answer() -> None:
    view = examples.view_after_a_kill()
    view.problem = "the supervisor of cluster dev is silent; try: kcluster ls"
    text = picture(view, (80, 24))
    assert "NO RESPONSE" in text.splitlines()[1]
    assert "orders-2" in text, "the last state stays visible"
    assert after(["q"], view).return_value == LEAVE_RUNNING, "there is nothing to stop"


def test_the_screen_works_before_the_first_update() -> None:
    assert "connecting to the cluster" in picture(View(name="dev"), (80, 24))
    after(
        [*"123kprscgo?lGev", "enter", "up", "down", "tab", "space", "slash", "escape"],
        View(name="dev"),
    )


@pytest.mark.extended
def test_escape_goes_back_one_step_and_a_letter_goes_to_its_page() -> None:
    assert [page.name for page in after(["e", "enter"]).pages] == ["Events", "Partition"]
    assert after(["e", "enter", "escape"]).current_page.name == "Events"
    assert after(["e", "enter", "G"]).current_page.name == "Groups"
    assert after(["e", "enter", "E"]).current_page.name == "Events"
    assert (
        after(["e", *"/orders-3", "enter", "escape", "escape", "escape"]).current_page.name
        == "Overview"
    )


def test_clicks_do_what_keys_do(monkeypatch: pytest.MonkeyPatch) -> None:
    done: list[str] = []
    monkeypatch.setattr(
        "kcluster.tui.app.start_action", lambda action, ended: done.append(action.command)
    )

    async def run() -> None:
        app = Top(examples.view_after_a_kill())
        async with app.run_test(size=(80, 24)) as pilot:

            async def click(text: str) -> None:
                lines = text_of(app).splitlines()
                y = next(y for y, line in enumerate(lines) if text in line)
                await pilot.click(offset=(lines[y].index(text), y))
                await pilot.pause()

            await click("2   ● up")
            assert app.view.selected == 2
            await click("coordinator")
            assert app.view.selected == COORDINATOR
            await click("orders-1")
            assert app.current_page.name == "Overview", "the first click only chooses"
            await click("orders-1")
            assert app.current_page.name == "Partition"
            await click("3 ✗ KILLED")
            assert app.view.selected == 3
            await click("Events")
            assert app.current_page.name == "Events"
            await pilot.press("2", "k")
            await click("SIGTERM")
            assert app.dialog is None
            await pilot.press("k", "s", "k")
            await click("Events")
            assert app.dialog is None, "a click beside a menu closes it"

    asyncio.run(run())
    assert done == ["kcluster kill-broker 2 --signal TERM", "kcluster kill-broker 2 --silent"]


@pytest.mark.extended
def test_keys_in_any_order_raise_no_error() -> None:
    view = View(name="dev", is_read_only=True)
    view.update(ClusterUpdate(examples.large(9, 200), []))
    keys = ["n", "N", "tab", "down", "e", "pagedown", "home", "end", "v", "tab", "?", "o", "space"]
    after(keys * 3, view)


@pytest.mark.extended
@pytest.mark.parametrize("command", ["status", "up", "events", "--help"])
def test_other_commands_do_not_import_textual(command: str) -> None:
    code = (
        "import sys; from kcluster.cli.main import run; "
        f"run(['{command}', '--help']); sys.exit('textual' in sys.modules)"
    )
    assert (
        subprocess.run([sys.executable, "-c", code], capture_output=True, check=False).returncode
        == 0
    )


def test_a_screen_without_colours_has_the_same_text(monkeypatch: pytest.MonkeyPatch) -> None:
    coloured = picture(examples.view_after_a_kill(), (80, 24))
    monkeypatch.setenv("NO_COLOR", "1")
    assert picture(examples.view_after_a_kill(), (80, 24)) == coloured
