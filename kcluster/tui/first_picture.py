"""Draws the Overview on the terminal without Textual, whose import takes half of the start.

`FirstPicture.show` enters the alternate screen. The application stays there and draws over the
picture: see `terminal/driver.py`. After an error in between, leaving the `with` block restores the
screen.
"""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from rich.console import Console
from rich.segment import Segment, Segments
from rich.style import Style

from kcluster.tui.frame import Frame
from kcluster.tui.pages import pages_in_bar
from kcluster.tui.pages.overview import Overview
from kcluster.tui.view import View


class FirstPicture:
    def __init__(self) -> None:
        self._console = Console()
        self.is_shown = False

    def __enter__(self) -> FirstPicture:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is not None and self.is_shown:
            self._console.set_alt_screen(False)
            self._console.show_cursor(True)

    def show(self, view: View) -> None:
        host: Any = SimpleNamespace(view=view)  # a page needs no more until a key is pressed
        lines = Frame(view, pages_in_bar(view)).draw([Overview(host)], None, *self._console.size)
        segments = []
        for line in lines:
            for text, name in line:
                segments.append(Segment(text, Style.parse(view.palette.rich_style(name))))
            segments.append(Segment.line())
        self.is_shown = self._console.set_alt_screen(True)
        self._console.show_cursor(False)
        self._console.print(Segments(segments[:-1]), end="")
