"""Tables of commands look as if rich had drawn them."""

from __future__ import annotations

import io

import pytest
from rich.console import Console

from kcluster.cli.framework.output import make_table


def drawn(what: object, width: int) -> str:
    """The text as a terminal of this width receives it, with its colours."""
    console = Console(file=io.StringIO(), width=width, force_terminal=True, highlight=False)
    console.print(what)
    assert isinstance(console.file, io.StringIO)
    return console.file.getvalue().replace("\x1b[0m", "").replace("\x1b[1m", "")


@pytest.mark.parametrize("width", [80, 24, 10])
@pytest.mark.parametrize("name", ["orders", "Aufträge", "注文"])
def test_a_table_looks_as_that_of_rich(name: str, width: int) -> None:
    rows = [[name, None, [1, 2], "running"], [f"{name}-long", 1234, [], "killed"]]
    table = make_table(["TOPIC", "SIZE", "ISR", "STATE"], rows, numbers=["SIZE"])
    assert drawn(table, width) == drawn(table.to_rich_table(), width)


def test_the_text_of_a_table_is_what_rich_prints() -> None:
    rows = [["orders", 7, "leader"], ["clicks", None, "stopped"], ["copy", 12, "behind"]]
    table = make_table(["TOPIC", "SIZE", "STATE"], rows, numbers=["SIZE"])
    console = Console(
        file=io.StringIO(), width=80, force_terminal=True, color_system="standard", no_color=False
    )
    console.print(table)
    assert isinstance(console.file, io.StringIO)
    assert table.render(80, has_styles=True) == console.file.getvalue()
    assert table.render(10, has_styles=True) is None


def test_a_table_without_rows_has_its_headings() -> None:
    assert drawn(make_table(["ID", "STATE"], []), 80) == "ID  STATE\n"
