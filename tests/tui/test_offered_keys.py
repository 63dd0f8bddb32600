"""A TUI that cannot change the cluster offers no key that would change it."""

from __future__ import annotations

import re
from collections.abc import Callable

import pytest
from msgspec.structs import replace

from kcluster.observe.watch import ClusterUpdate
from kcluster.tools.chaos.load.status_files import PublishedVerdict
from kcluster.tui.app import Top
from kcluster.tui.frame import Frame
from kcluster.tui.keys import KEYS, KeyBinding
from kcluster.tui.overview.load_figures import LoadState
from kcluster.tui.page import Page
from kcluster.tui.pages import BAR, import_page
from kcluster.tui.pages.help import Help
from kcluster.tui.pages.records import RecordsPage
from kcluster.tui.view import View
from kcluster.tui.widgets.lines import plain_text
from tests.support.tui import examples

STOPPED = "cluster dev is not running; try: kcluster up"


def empty_view() -> View:
    view = View(name="dev")
    view.update(ClusterUpdate(replace(examples.snapshot(is_third_down=False), partitions=[]), []))
    return view


def view_after_an_incomplete_load() -> View:
    view = examples.view_after_a_kill()
    verdict = PublishedVerdict(
        verdict="incomplete",
        acknowledged=1,
        lost=0,
        duplicated=0,
        reordered=0,
        longest_gap_ms=None,
        incomplete_reasons=["broker 3 stayed down"],
        brokers_out_of_sync=[3],
    )
    view.load.update(verdict)
    return view


def offered_changes(app: Top, page: Page) -> set[str]:
    """Return the keys that change the cluster and that the page or its help names."""
    bindings: dict[str, KeyBinding] = {
        key.shown: key for key in app.view.available_keys([*KEYS, *page.active_keys()])
    }
    words: set[str] = set()
    for size in ((80, 24), (200, 60)):
        for _ in range(2):  # Some pages choose their texts while they are drawn.
            lines = Frame(app.view, BAR).draw([page], None, *size)
        text = "\n".join(map(plain_text, lines)).replace("x broker down", "")  # This is a legend.
        words.update(re.findall(r"(?:  |[;,] |press |─ |^ )([a-z]) +[a-z]", text, re.MULTILINE))
    for line in Help(app, page, BAR).content_lines(200):
        words.update(text.strip() for text, style in line if style == "key")
    return {word for word in words if word in bindings and bindings[word].breaks}


@pytest.mark.parametrize("name", [*BAR, "Records"])
@pytest.mark.parametrize(
    "make_view", [empty_view, examples.view_after_a_kill, view_after_an_incomplete_load]
)
def test_no_page_offers_a_change_that_cannot_work(make_view: Callable[[], View], name: str) -> None:
    view = make_view()
    app = Top(view)
    page = RecordsPage(app, "empty") if name == "Records" else import_page(name)(app)
    page.on_cluster_update()
    assert "c" in offered_changes(app, page)
    view.is_read_only = True
    assert offered_changes(app, page) == set()
    view.is_read_only = False
    view.problem = STOPPED
    assert offered_changes(app, page) == set()


@pytest.mark.parametrize("key", [key.keys for key in KEYS if key.breaks])
def test_a_key_says_why_it_cannot_change_a_stopped_cluster(key: str) -> None:
    app = Top(examples.view_after_a_kill())
    app.view.problem = STOPPED
    app.handle_key(key, key)
    assert app.dialog is None
    assert app.view.note == f"not possible: {STOPPED}"


def test_the_load_can_be_stopped_after_its_cluster() -> None:
    app = Top(examples.view_after_a_kill())
    app.view.problem = STOPPED
    app.view.load = LoadState("ending")
    assert offered_changes(app, app.current_page) == {"g"}
    app.handle_key("g", "g")
    assert "its result follows" in app.view.note
