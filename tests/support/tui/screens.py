"""Runs the real application without a terminal, and returns its screen as text."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from pathlib import Path

from kcluster.tui.app import Top
from kcluster.tui.frame import Frame
from kcluster.tui.pages import BAR
from kcluster.tui.view import View
from kcluster.tui.widgets.dialog import Dialog
from kcluster.tui.widgets.lines import Line

GOLDEN = Path(__file__).parents[2] / "tui" / "golden"


def text_of(app: Top) -> str:
    """The text in the TUI."""
    width, height = app.size
    lines = app.screen._compositor.render_strips(app.size)
    text = "\n".join("".join(s.text for s in line).rstrip() for line in lines[:height])
    assert all(strip.cell_length == width for strip in lines), "a row is too wide or too narrow"
    return text + "\n"


def draw(view: View, width: int, height: int, dialog: Dialog | None = None) -> list[Line]:
    """The lines of the first page, without a terminal."""
    return Frame(view, BAR).draw(Top(view).pages, dialog, width, height)


def picture(view: View, size: tuple[int, int], keys: Sequence[str] = ()) -> str:
    """The TUI for this view after `keys` were pressed. There is no cluster."""

    async def run() -> str:
        app = Top(view)
        async with app.run_test(size=size) as pilot:
            await pilot.press(*keys)
            await pilot.pause()
            return text_of(app)

    return asyncio.run(run())


def assert_golden(name: str, text: str) -> None:
    path = GOLDEN / f"{name}.txt"
    if os.environ.get("KCLUSTER_REWRITE"):
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
    assert text == path.read_text(), f"{path} differs; `make rewrite` writes it anew"
