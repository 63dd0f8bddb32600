"""The manual stays short, and each of its pages can be found."""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path

import pytest

from tests.support.pages import DOCS, END_OF_GENERATED, GENERATED, PAGES, ROOT
from tests.test_tidy import tracked

START_AND_GUIDES_WORDS_MAX = 20_000
WORDS_MAX = 40_000

NAMES = sorted(page.relative_to(DOCS).as_posix() for page in DOCS.rglob("*.md"))

BETWEEN_LITERALS = re.compile(r"""["']\s*(?:#.*\n\s*)?\+?\s*[rfb]{0,2}["']""")
"""What separates two adjacent string literals."""


def written_by_hand(text: str) -> str:
    if text.startswith(GENERATED + "\n") and END_OF_GENERATED not in text:
        return ""
    rest = re.sub(f"^{GENERATED}$.*?^{END_OF_GENERATED}$", "", text, flags=re.M | re.S)
    assert not {GENERATED, END_OF_GENERATED} & {*rest.splitlines()}, "a marker has no partner"
    return rest


def words(pages: Iterable[Path]) -> dict[str, int]:
    """Count the words of each page's text and tables. Examples do not count, because they make a
    page easier to read."""
    texts = {page: written_by_hand(page.read_text("utf-8")) for page in pages}
    return {
        str(page.relative_to(ROOT)): len(re.sub("(?s)```.*?```", "", text).split())
        for page, text in texts.items()
    }


def pages_named_in(text: str) -> set[str]:
    """Paths from the root of the repository or from a file in it, and not those in a URL."""
    if "docs" not in text:  # Most files name no page, and the search is slow.
        return set()
    joined = BETWEEN_LITERALS.sub("", text)
    return {
        name
        for each in (text, joined)
        for name in re.findall(r"(?:(?<![\w/-])|(?<=\./)|(?<=\\n))docs/[\w/.-]+?\.md\b", each)
    }


def test_start_and_guides_are_short() -> None:
    counts = words(page for page in PAGES if page.parent in (DOCS / "start", DOCS / "guides"))
    total = sum(counts.values())
    assert 0 < total <= START_AND_GUIDES_WORDS_MAX, counts


def test_all_that_is_written_by_hand_is_short() -> None:
    counts = words(PAGES)
    total = sum(counts.values())
    assert total <= WORDS_MAX, counts


def test_generated_text_does_not_count() -> None:
    table = f"{GENERATED}\n| a |\n{END_OF_GENERATED}\n"
    assert written_by_hand(f"{GENERATED}\n# Title\n") == ""
    assert written_by_hand(f"one\n{table}two\n{table}three").split() == ["one", "two", "three"]
    with pytest.raises(AssertionError):
        written_by_hand(f"one\n{GENERATED}\ntwo\n")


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


def test_the_navigation_of_the_site_names_each_page_once() -> None:
    navigation = (DOCS / "site/mkdocs.yml").read_text("utf-8").partition("\nnav:\n")[2]
    assert sorted(re.findall(r"^ *- (?:.*: )?(\S+\.md)$", navigation, re.MULTILINE)) == NAMES


def test_the_index_links_to_every_page() -> None:
    linked = re.findall(r"\]\(([\w/-]+\.md)[#)]", (DOCS / "index.md").read_text("utf-8"))
    assert sorted(set(NAMES) - {"index.md", *linked}) == []
