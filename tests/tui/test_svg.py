"""The TUI as an SVG file."""

from __future__ import annotations

import asyncio
import re
from pathlib import Path
from xml.etree import ElementTree

import pytest

from kcluster.tui.app import Top
from kcluster.tui.terminal.svg import WIDTH, render_svg
from kcluster.tui.widgets.colours import DARK, LIGHT
from tests.support.tui import examples
from tests.support.tui.screens import draw

SVG = "{http://www.w3.org/2000/svg}"


def test_the_file_needs_nothing_from_outside() -> None:
    picture = render_svg(draw(examples.view_after_a_kill(), 120, 40), LIGHT, "top")
    assert re.findall(r"https?:[^\"]*|url\(|@import", picture) == ["http://www.w3.org/2000/svg"]
    assert LIGHT.background in picture
    words = [element.text for element in ElementTree.fromstring(picture).iter(f"{SVG}text")]
    assert "KILLED" in " ".join(word for word in words if word)


def test_each_text_has_the_width_of_its_cells_and_stays_text() -> None:
    picture = render_svg([((" <b>&日本 ", "bad"), ("██▄", "bar"))], DARK, "<top>")
    (text,) = ElementTree.fromstring(picture).iter(f"{SVG}text")
    assert text.text == "<b>&日本"
    assert float(text.attrib["textLength"]) == pytest.approx(8 * WIDTH)
    shapes = list(ElementTree.fromstring(picture).iter(f"{SVG}rect"))
    assert [float(shape.attrib["width"]) for shape in shapes[1:]] == pytest.approx(
        [2 * WIDTH, WIDTH]
    )


def test_the_key_saves_a_new_file_and_says_where(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "kcluster-dev.svg").write_text("mine")

    async def run() -> str:
        app = Top(examples.view_after_a_kill())
        async with app.run_test(size=(120, 40)) as pilot:
            await pilot.press("S")
            return app.view.note

    path = tmp_path / "kcluster-dev-2.svg"
    assert asyncio.run(run()) == f"saved as {path}"
    assert "HEALTHY" in path.read_text() or "DEGRADED" in path.read_text()
    assert (tmp_path / "kcluster-dev.svg").read_text() == "mine"
