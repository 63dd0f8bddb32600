"""Valid UTF-8 is shown as text, and nothing in it can control the terminal."""

from __future__ import annotations

import json
import sys
import unicodedata

import pytest

from kcluster.tui.records.text import AUTO, JSON, TEXT, format_lines, format_one_line
from kcluster.tui.widgets.lines import clean, plain_text, slice_at_column, width_of
from kcluster.tui.widgets.symbols import to_ascii

CONTROLS = {"Cc", "Cf", "Cs", "Zl", "Zp"}
"""The categories of Unicode whose characters have an effect instead of a shape."""

FAMILY = "👩\u200d👩\u200d👧"
TEXTS = [
    "5\u00a0€",
    "山田\u3000太郎",
    FAMILY,
    "🏳\ufe0f\u200d🌈",
    "🏴\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f",
    "\u0645\u06cc\u200c\u0631\u0648\u0645",
    "\U0001fa77",  # This emoji is newer than Python 3.11.
]


@pytest.fixture(scope="module")
def samples() -> dict[str, list[str]]:
    """Characters of each category of Unicode: all of the small ones, and the first 200 of the
    others."""
    by_category: dict[str, list[str]] = {}
    for character in map(chr, range(sys.maxunicode + 1)):
        by_category.setdefault(unicodedata.category(character), []).append(character)
    return {category: characters[:200] for category, characters in by_category.items()}


def shown(content: bytes, form: str = AUTO, *, is_cut: bool = False) -> str:
    return "\n".join(format_lines(content, form, 100, is_cut=is_cut))


@pytest.mark.parametrize("text", TEXTS)
def test_text_is_shown_as_it_was_written(text: str) -> None:
    assert shown(text.encode()) == text
    assert format_one_line(text.encode(), AUTO, 40).split() == text.split()


def test_only_control_characters_make_bytes_of_a_text(samples: dict[str, list[str]]) -> None:
    for category, characters in samples.items():
        for character in characters if category != "Cs" else ():
            lines = shown(f"a{character}b".encode())
            is_binary = category == "Cc" and character not in "\t\r\n"
            assert lines.startswith("00000000") == is_binary, ascii(character)
            if category not in CONTROLS:
                assert lines == f"a{character}b"


def test_no_control_or_format_character_is_drawn(samples: dict[str, list[str]]) -> None:
    for category in CONTROLS:
        for character in samples[category]:
            assert clean(f"a{character}b") == "a�b"
            if character not in "\u200c\u200d":
                assert clean(f"é{character}é") == "é�é"


@pytest.mark.parametrize("form", [AUTO, JSON])
@pytest.mark.parametrize("text", TEXTS)
def test_the_escapes_of_json_are_decoded(text: str, form: str) -> None:
    for value in ({text: [text]}, text):
        content = json.dumps(value).encode()
        assert shown(content, form) == json.dumps(value, ensure_ascii=False, indent=2)
        assert "\\u" not in format_one_line(content, form, 100)
        assert "\\u" not in format_one_line(content[:-1], form, 100, is_cut=True)
        assert shown(content, TEXT).replace("\n", "") == content.decode()


def test_json_keeps_its_meaning_and_the_escapes_of_controls(samples: dict[str, list[str]]) -> None:
    for category, characters in samples.items():
        for character in characters:
            escapes = character.encode("utf-16-be", "surrogatepass").hex("-", 2).split("-")
            escaped = "".join(f"\\u{digits}" for digits in escapes)
            lines = shown(f'["a{escaped}b"]'.encode())
            assert json.loads(lines) == [f"a{character}b"]
            assert ("\\" in lines) == (category in CONTROLS or character in '"\\'), lines


@pytest.mark.parametrize("text", [r'"\\u00e9"', r"C:\u00e9", r"[info] \u00e9"])
def test_what_only_looks_like_an_escape_stays(text: str) -> None:
    assert shown(text.encode()) == text


@pytest.mark.parametrize("text", TEXTS)
def test_a_line_keeps_its_width_beside_a_dialog_and_in_ascii(text: str) -> None:
    line = f"a {text} b"
    assert len(to_ascii(line)) == width_of(line)
    for column in range(width_of(line) + 1):
        before = plain_text(slice_at_column(((line, ""),), column))
        behind = plain_text(slice_at_column(((line, ""),), column, is_rest=True))
        assert (width_of(before), width_of(behind)) == (column, width_of(line) - column)


def test_json_that_is_nested_too_deeply_is_not_indented() -> None:
    text = "[" * 2000 + "]" * 2000
    assert shown(text.encode()).replace("\n", "") == text
