"""The help: the keys of the page from which it was opened, the keys of all pages, and the terms."""

from __future__ import annotations

from collections.abc import Sequence

from kcluster.tui import keys
from kcluster.tui.overview.status_lines import missing_info_texts
from kcluster.tui.page import Page, PageHost
from kcluster.tui.scroll_page import ScrollPage
from kcluster.tui.widgets.lines import Line, labelled_lines, wrap_lines

TERMS = (
    ("L F f", "leader, follower in the ISR, follower that is not in the ISR", None),
    ("x p !", "the broker is down or does not respond; it is paused; the log has failed", None),
    ("Lx Lp", "the same for a leader that no other replica has replaced yet", None),
    ("no response", "the broker runs, but does not respond; its figures are old", "local"),
    ("no response", "the cluster lists the broker, but the TUI cannot reach it", "external"),
    ("ISR", "in-sync replicas; with <min, they are too few, and acks=all is refused", None),
    ("lag", "records by which a replica is behind its leader; of a broker, their sum", None),
    ("group lag", "records after the offsets that a group has committed", None),
    ("HIGH-WM", "high watermark: consumers can read the records below it", None),
    ("disk", "size of the broker's logs; the file system is shown when 90% full", None),
    ("in out", "bytes of clients in the header; of a broker, with replication", "local"),
    ("clients", "open connections, and kcluster's own clients of the last ten seconds", "local"),
    ("REC/S", "records written in a second, as an average of the last five seconds", "local"),
    ("REC/S", "records written in a second; of a broker, to the partitions it leads", "external"),
    ("polls", "a change that is undone between two polls is not seen", "external"),
    ("mouse", "a click selects a row, a second one opens it; Shift lets you select text", None),
)
"""Explanations of letters and words in the TUI. The third value is as `KeyBinding.only`."""

NAME = 14
"""The width of the column for keys and terms."""


class Help(ScrollPage):
    name = "Help"
    has_brokers = True  # The help needs the room of the line about the brokers.

    def __init__(self, host: PageHost, page: Page, pages: Sequence[str]) -> None:
        """`page` is the page from which the help was opened, and `pages` are the pages in the
        bar."""
        super().__init__(host)
        self._page = page
        self._pages = pages

    def content_lines(self, width: int) -> list[Line]:
        rows: list[Line] = []
        if page_lines := self._key_lines(self._page.keys, width):
            rows += [((f"  on this page: {self._page.name}", "title"),), *page_lines, ()]
        rows.append((("  everywhere, unless the page uses the key", "title"),))
        letters = " ".join(name[0] for name in self._pages)
        rows += _entry_lines(letters, "key", "the pages in the bar at the top", width)
        rows += self._key_lines(keys.KEYS, width)
        rows.append(())
        for name, text, only in TERMS:
            if only in (None, self.view.cluster_kind):
                rows += _entry_lines(name, "label", text, width)
        for place, text in enumerate(missing_info_texts(self.view)):
            rows += _entry_lines("" if place else "not known", "warn", text, width)
        return rows

    def _key_lines(self, bindings: Sequence[keys.KeyBinding], width: int) -> list[Line]:
        return [
            row
            for key in self.view.usable_keys(bindings)
            if key.text
            for row in _entry_lines(key.shown, "key", key.text, width)
        ]


def _entry_lines(name: str, style: str, text: str, width: int) -> list[Line]:
    """A key or a term, with its text in as many lines as it needs."""
    return labelled_lines((f"  {name}".ljust(NAME), style), wrap_lines(text, width - NAME))
