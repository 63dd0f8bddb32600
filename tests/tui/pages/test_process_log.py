"""The page with the end of a log file."""

from __future__ import annotations

from kcluster.tui.app import Top
from kcluster.tui.pages.process_log import ProcessLogPage
from kcluster.tui.widgets.lines import plain_text
from tests.support.tui import examples


def test_a_log_is_wrapped_again_only_when_it_has_changed() -> None:
    page = ProcessLogPage(Top(examples.view_after_a_kill()))
    page.apply_fetched(["started"])
    rows = page.content_lines(80)
    page.apply_fetched(["started"])
    assert page.content_lines(80) is rows
    page.apply_fetched(["ready"])
    assert [plain_text(row) for row in page.content_lines(80)] == [" ready"]
