"""The page that shows the latest schema of each subject of a topic."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from kcluster.tui.page import PageHost
from kcluster.tui.records.text import AUTO, format_lines
from kcluster.tui.scroll_page import ScrollPage
from kcluster.tui.widgets.lines import Line, clean

if TYPE_CHECKING:
    from kcluster.registry.client import SchemaEntry


def subjects_of(topic: str, subjects: Collection[str]) -> list[str]:
    """The subjects that serializers use for this topic by default (TopicNameStrategy)."""
    return [name for name in (f"{topic}-key", f"{topic}-value") if name in subjects]


class SchemasPage(ScrollPage):
    name = "Schemas"
    every_s = 5.0

    def __init__(self, host: PageHost, topic: str) -> None:
        super().__init__(host)
        self._topic = topic
        self._entries: list[SchemaEntry] = []
        self._note = "asking the schema registry"

    def title(self) -> str:
        return f"schemas of {clean(self._topic)}"

    def fetch(self) -> list[SchemaEntry]:
        registry = self.view.registry
        assert registry is not None
        return [registry.version(name) for name in subjects_of(self._topic, registry.subjects())]

    def apply_fetched(self, fetched: list[SchemaEntry]) -> None:
        self._entries = fetched
        self._note = "" if fetched else "the schema registry has no subject for this topic"

    def show_fetch_error(self, problem: str) -> None:
        self._note = problem

    def content_lines(self, width: int) -> list[Line]:
        lines: list[Line] = [((f" {clean(self._note)}", "dim"),)] if self._note else []
        for entry in self._entries:
            head = f" {entry.subject}: version {entry.version}, id {entry.id}, {entry.type}"
            lines.append(((clean(head), "label"),))
            rows = format_lines(entry.schema.encode(errors="replace"), AUTO, width - 3)
            lines += [((f"   {row}", ""),) for row in rows]
        return lines
