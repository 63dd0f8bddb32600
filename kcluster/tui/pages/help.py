"""The help: the keys of the page from which it was opened, those of all pages, and the terms."""

from __future__ import annotations

from collections.abc import Sequence

from kcluster.tui import keys
from kcluster.tui.overview.panels import unknown_texts
from kcluster.tui.page import Host, Page
from kcluster.tui.partitions.why import wrapped
from kcluster.tui.scroll_page import ScrollPage
from kcluster.tui.widgets.lines import Line, labelled

TERMS = (
    ("L F f", "leader, follower in the ISR, follower that is not in the ISR", None),
    ("x !", "the broker of this replica is down, the log of this replica has failed", None),
    ("lag", "number of records by which a replica is behind its leader", None),
    ("HIGH-WM", "high watermark: consumers can read the records below it", None),
    ("URP", "under-replicated partitions: fewer replicas in the ISR than assigned", None),
    ("disk", "used part of the file system with the broker's data", None),
    ("clients", "open TCP connections; ZeroMQ clients of the last ten seconds", "local"),
    ("REC/S", "records written in a second; of a broker, to the partitions it leads", "external"),
    ("looks", "a change that is undone between two looks is not seen", "external"),
    ("mouse", "a click does what Enter or the letter does; Shift lets you select text", None),
)
"""Explanations of letters and words in the TUI. The third value is as `Key.only`."""

NAME = 14
"""The width of the column for keys and terms."""


class Help(ScrollPage):
    name = "Help"
    has_brokers = True  # It needs the room.

    def __init__(self, host: Host, page: Page, pages: Sequence[str]) -> None:
        """`page` is the one from which the help was opened, and `pages` are those in the bar."""
        super().__init__(host)
        self._page = page
        self._pages = pages

    def text(self, width: int) -> list[Line]:
        rows: list[Line] = []
        if own := self._rows(self._page.keys, width):
            rows += [((f"  on this page: {self._page.name}", "title"),), *own, ()]
        rows.append((("  everywhere", "title"),))
        letters = " ".join(name[0] for name in self._pages)
        rows += _entry(letters, "key", "the pages in the bar at the top", width)
        rows += self._rows(keys.KEYS, width)
        rows.append(())
        for name, text, only in TERMS:
            if only in (None, self.view.kind):
                rows += _entry(name, "label", text, width)
        for place, text in enumerate(unknown_texts(self.view)):
            rows += _entry("" if place else "not known", "warn", text, width)
        return rows

    def _rows(self, of: Sequence[keys.Key], width: int) -> list[Line]:
        return [
            row
            for key in self.view.offered(of)
            if key.text and not (self.view.is_read_only and key.breaks)
            for row in _entry(key.shown, "key", key.text, width)
        ]


def _entry(name: str, style: str, text: str, width: int) -> list[Line]:
    """A key or a term, with its text in as many lines as it needs."""
    return labelled((f"  {name}".ljust(NAME), style), wrapped(text, width - NAME))
