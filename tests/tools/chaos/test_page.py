from __future__ import annotations

from html.parser import HTMLParser

import pytest

from kcluster.tools.chaos.reports import html_page
from kcluster.tools.chaos.reports.report import LoadReport
from kcluster.tools.chaos.reports.run_report import RunReport
from tests.support.chaos.reports import HOSTILE, largest, lost, small

VOID = {"meta"}
MAY_STAY_OPEN = {"li"}


class Page(HTMLParser):
    """Fails when tags are not closed in their order, and collects texts and attributes."""

    def __init__(self, document: str) -> None:
        super().__init__()
        self.tags: set[str] = set()
        self.texts: list[str] = []
        self.attributes: set[str] = set()
        self._open: list[str] = []
        self.feed(document)
        self.close()
        assert self._open == []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.add(tag)
        self.attributes |= {name for name, _ in attrs}
        if tag not in VOID | MAY_STAY_OPEN:
            self._open.append(tag)

    def handle_startendtag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.add(tag)
        self.attributes |= {name for name, _ in attrs}

    def handle_endtag(self, tag: str) -> None:
        assert self._open.pop() == tag

    def handle_data(self, data: str) -> None:
        self.texts.append(data)


def page_of(load: LoadReport) -> str:
    return html_page.render_html(RunReport.from_load(load))


def test_a_page_names_what_was_lost_and_why() -> None:
    texts = Page(page_of(lost())).texts
    for message in ("A guarantee was broken", "orders-0, offset 7 lost", "broker 3 was elected"):
        assert message in texts


@pytest.mark.extended
def test_text_of_clients_stays_text() -> None:
    page = Page(page_of(largest(HOSTILE)))
    assert page.tags.isdisjoint({"script", "link", "img", "iframe", "a"})
    assert not any(name.startswith("on") or name in ("src", "href") for name in page.attributes)
    escaped = (
        HOSTILE.replace("\x00", "\ufffd").replace("\x1b", "\ufffd").replace("\u202e", "\ufffd")
    )
    assert escaped in page.texts


def test_a_page_loads_nothing() -> None:
    document = page_of(largest("orders-0"))
    assert "default-src 'none'" in document
    assert "url(" not in document and "@import" not in document
    assert document.count("http") == document.count('xmlns="http://www.w3.org/2000/svg"') + 1


@pytest.mark.parametrize("text", ["orders-0: leader 1 → 2, epoch 6 → 7", "&" * 10_000])
def test_the_size_of_a_page_has_a_limit(text: str) -> None:
    assert len(page_of(largest(text)).encode()) < html_page.SIZE_MAX


def test_a_report_of_an_earlier_release_has_a_page_without_a_time_line() -> None:
    assert "svg" not in Page(page_of(small("incomplete"))).tags
