"""Each page of the manual can be found."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

from tests.support.pages import DOCS, ROOT
from tests.test_tidy import sources, tracked

NAMES = sorted(page.relative_to(DOCS).as_posix() for page in DOCS.rglob("*.md"))

BETWEEN_LITERALS = re.compile(r"""["']\s*(?:#.*\n\s*)?\+?\s*[rfb]{0,2}["']""")
"""What separates two adjacent string literals."""


def pages_named_in(text: str) -> set[str]:
    """Paths from the root of the repository or from a file in it, and not those in a URL."""
    if "docs" not in text:  # Most files name no page, and the search is slow.
        return set()
    joined = BETWEEN_LITERALS.sub("", text)
    return {
        name
        for version in (text, joined)
        for name in re.findall(r"(?:(?<![\w/-])|(?<=\./)|(?<=\\n))docs/[\w/.-]+?\.md\b", version)
    }


def test_each_page_that_a_file_names_exists() -> None:
    named = {
        (str(path.relative_to(ROOT)), name)
        for path in tracked()
        if path.is_file() and path != Path(__file__)
        for name in pages_named_in(path.read_text("utf-8", "replace"))
    }
    assert len(named) > 20
    assert sorted((path, name) for path, name in named if not (ROOT / name).is_file()) == []


@pytest.mark.parametrize(
    "text",
    [
        "# see docs/a/b-c.md.",
        "[a](../../docs/a/b-c.md#d) and https://example.com/docs/other.md",
        'hint = ("see docs/a/"\n    f"b-c.md")',
        'hint = ("see"  # why\n    " docs/a/b-"\n    "c.md")',
        'DOCS = ("x", "docs/a/b-c.md")',
    ],
)
def test_the_name_of_a_page_is_found(text: str) -> None:
    assert pages_named_in(text) == {"docs/a/b-c.md"}


def test_each_message_and_help_text_says_where_the_page_that_it_names_is() -> None:
    """An installed kcluster has no directory docs. Any string can reach a user as a message or as
    help, except for the docstrings of modules, which are for readers of the source."""
    citations = []
    for path in sources():
        source = path.read_text("utf-8")
        if not pages_named_in(source):
            continue
        module = ast.parse(source)
        docstring = ast.get_docstring(module, clean=False)
        for node in ast.walk(module):
            if isinstance(node, ast.Constant) and node.value != docstring:
                text = " ".join(str(node.value).split())
                citations += [(path, page, text) for page in pages_named_in(text)]
    assert len(citations) > 10
    unexplained = [
        f"{path.relative_to(ROOT)}: {page}"
        for path, page, text in citations
        if f"{page} in kcluster's repository" not in text
    ]
    assert unexplained == []


def test_the_navigation_of_the_site_names_each_page_once() -> None:
    navigation = (DOCS / "site/mkdocs.yml").read_text("utf-8").partition("\nnav:\n")[2]
    assert sorted(re.findall(r"^ *- (?:.*: )?(\S+\.md)$", navigation, re.MULTILINE)) == NAMES


def test_the_index_links_to_every_page() -> None:
    linked = re.findall(r"\]\(([\w/-]+\.md)[#)]", (DOCS / "index.md").read_text("utf-8"))
    assert sorted(set(NAMES) - {"index.md", *linked}) == []
