"""The first picture comes without Textual, and is what the application shows next."""

from __future__ import annotations

import asyncio
import subprocess
import sys

import pytest
from rich.text import Text

from kcluster.tui.app import Top
from kcluster.tui.first_picture import FirstPicture
from kcluster.tui.terminal.driver import ENTER_ALTERNATE_SCREEN
from tests.support.tui import examples
from tests.support.tui.screens import text_of

LEAVE_ALTERNATE_SCREEN = "\x1b[?1049l"


@pytest.fixture(autouse=True)
def _terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in (("FORCE_COLOR", "1"), ("COLUMNS", "80"), ("LINES", "24")):
        monkeypatch.setenv(name, value)


def test_the_first_picture_is_that_of_the_application(capsys: pytest.CaptureFixture[str]) -> None:
    async def run() -> str:
        app = Top(examples.view_after_a_kill())
        async with app.run_test(size=(80, 24)):
            return text_of(app)

    with FirstPicture() as picture:
        picture.show(examples.view_after_a_kill())
    assert picture.is_shown
    drawn = capsys.readouterr().out
    assert drawn.startswith(ENTER_ALTERNATE_SCREEN)
    assert LEAVE_ALTERNATE_SCREEN not in drawn
    lines = Text.from_ansi(drawn.removeprefix(ENTER_ALTERNATE_SCREEN)).plain.splitlines()
    assert [line.rstrip() for line in lines] == [
        line.rstrip() for line in asyncio.run(run()).splitlines()
    ]


def test_an_error_before_the_application_restores_the_terminal(
    capsys: pytest.CaptureFixture[str],
) -> None:
    with pytest.raises(KeyboardInterrupt), FirstPicture() as picture:
        picture.show(examples.view_after_a_kill())
        raise KeyboardInterrupt
    assert LEAVE_ALTERNATE_SCREEN in capsys.readouterr().out


@pytest.mark.extended
@pytest.mark.parametrize("module", ["textual", "kcluster.tui.actions", "kcluster.client"])
def test_the_first_picture_does_not_import(module: str) -> None:
    program = f"import sys, kcluster.tui.first_picture; sys.exit({module!r} in sys.modules)"
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0
