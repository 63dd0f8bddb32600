"""The page with the end of a log file."""

from __future__ import annotations

from kcluster.tui.app import Top
from kcluster.tui.pages.log import Log
from kcluster.tui.widgets.lines import plain
from tests.support.tui import examples


def test_a_log_is_wrapped_again_only_when_it_has_changed() -> None:
    page = Log(Top(examples.view_after_a_kill()))
    page.fetched(["started"])
    rows = page.text(80)
    page.fetched(["started"])
    assert page.text(80) is rows
    page.fetched(["ready"])
    assert [plain(row) for row in page.text(80)] == [" ready"]
