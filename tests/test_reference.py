"""The generated pages of docs/reference/ agree with the code.

`make rewrite` writes them anew. To change their text, change a help text or a docstring.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from itertools import zip_longest

import pytest

from kcluster.cli.framework import parameters
from kcluster.core.traces import leaf_classes
from kcluster.observe.event_traces import SupervisorTrace
from tests.support.cli import parsing
from tests.support.pages import DOCS, GENERATED, ROOT, blocks
from tests.support.reference import commands, events, markdown, metrics, python_api

GENERATORS = {
    "commands.md": commands.text,
    "python-api.md": python_api.text,
    "events.md": events.text,
    "metrics.md": metrics.text,
}


@pytest.mark.parametrize(("name", "generate"), GENERATORS.items(), ids=GENERATORS)
def test_the_page_is_current(name: str, generate: Callable[[], str]) -> None:
    page = DOCS / "reference" / name
    text = generate()
    if os.environ.get("KCLUSTER_REWRITE"):
        page.write_text(text, "utf-8")
    # Only the first lines that differ are shown, because pytest would take long to compare pages.
    lines = zip_longest(page.read_text("utf-8").split("\n"), text.split("\n"))
    for stored, generated in lines:
        assert stored == generated, "try: make rewrite"
    assert text.startswith(GENERATED + "\n")
    assert not re.findall(r" at 0x[0-9a-f]+|/home/|/Users/|\x08", text)
    assert not [block for block in blocks(page) if block.runs and block.language != "text"]


def test_each_command_has_its_options_or_a_link_to_them() -> None:
    _, *split = re.split(r"^#+ (.+)$", commands.text(), flags=re.MULTILINE)
    sections = {
        heading.lower().replace(" ", "-"): text
        for heading, text in zip(split[::2], split[1::2], strict=True)
    }
    for path, command in parameters.commands_in(parsing.ROOT):
        if command.hidden:
            continue
        text = sections[f"kcluster {path}".replace(" ", "-")]
        for anchor in ["options-of-all-commands", *re.findall(r"\]\(#([\w-]+)\)", text)]:
            text += sections[anchor]
        listed = re.split("[ ,]", " ".join(re.findall(r"^- `(-[^`]+)`", text, re.MULTILINE)))
        flags = {
            flag
            for param in command.params
            if param.param_type_name == "option" and not param.hidden
            for flag in (*param.opts, *param.secondary_opts)
        }
        assert {word for word in listed if word[:1] == "-"} == flags | {"-h", "--help", "--debug"}


def test_the_events_of_the_supervisor_are_those_that_it_records() -> None:
    code = "".join(path.read_text() for path in ROOT.glob("kcluster/processes/supervisor/*.py"))
    for cls in leaf_classes(SupervisorTrace):
        assert re.search(rf"(\be\.|[( ]){cls.__name__}[(,]", code), cls


@pytest.mark.parametrize(
    ("plain", "written"),
    [
        ("With -g, (or --share)\n  it joins.", "With `-g`, (or `--share`) it joins."),
        ("User:* for all; '*' too.", "`User:*` for all; `'*'` too."),
        (
            "Not __consumer_offsets, but read_committed.",
            "Not `__consumer_offsets`, but read_committed.",
        ),
        ("Run `kcluster up -d` in <DIR>.", "Run `kcluster up -d` in `<DIR>`."),
        ("See docs/guides/tui.md.", "See [guides/tui.md](../guides/tui.md)."),
    ],
)
def test_plain_text_is_not_taken_for_markup(plain: str, written: str) -> None:
    assert markdown.inline(plain) == written
