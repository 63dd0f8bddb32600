"""Escapes text for HTML, XML and Markdown, so that names of topics, clients and events cannot
become markup."""

from __future__ import annotations

import re
from html import escape
from typing import Final

TEXT_MAX: Final = 500
"""Longer texts are cut, so that a document has a limited size."""

REPLACEMENT: Final = "\ufffd"

PLAIN_MARKDOWN: Final = re.compile(
    r"""
    (?!\W*gh-\d)                                    # GH-12 would link to an issue
    '? [^\W_]+ ([-_=,'][^\W_]+)* ['.]*              # a word, also in quotes
    | \d+\.\d+                                      # a decimal number
    | -+[a-z-]*                                     # a dash, or an option
    """,
    re.VERBOSE | re.IGNORECASE,
)
"""The words that GitHub shows as they are, unless they begin a line."""


def escape_text(value: object, length_max: int = TEXT_MAX) -> str:
    """Shorten and escape a value for use as element text or in a double-quoted attribute.
    Characters that cannot be seen, such as control characters and those that change the direction
    of writing, are replaced: XML forbids some, and others could make a reader take the text for
    something else."""
    plain = _visible(str(value), length_max)
    escaped = escape(plain)
    if len(escaped) > 2 * length_max:
        return escape(f"{plain[: length_max // 3]}…")  # an escape has up to six characters
    return escaped


def escape_markdown(text: str) -> str:
    """Shorten a text, and put each word that could be markup into a code span. Backslashes would
    not do, because GitHub also makes links of @names, #numbers and addresses, and emojis of
    :names:. The result fits into a cell of a table, or into a line after its first word."""
    return " ".join(map(_escape_word, _visible(text, TEXT_MAX).split(" ")))


def _escape_word(word: str) -> str:
    name = word.lstrip("(").rstrip("),;:")
    if not name or PLAIN_MARKDOWN.fullmatch(name):
        return word
    return word.replace(name, _code_span(name), 1)


def markdown_code_block(text: str, language: str = "") -> str:
    fence = "`" * max(_most_backticks(text) + 1, 3)
    lines = (_visible(line, len(line)) for line in text.split("\n"))
    return "\n".join([fence + language, *lines, fence])


def _code_span(word: str) -> str:
    """See "Code spans" and "Tables" in the specification of GitHub Flavored Markdown. Only a table
    removes the backslash before a bar, so a similar character replaces the bar."""
    delimiter = "`" * (_most_backticks(word) + 1)
    padding = " " if "`" in word else ""
    return delimiter + padding + word.replace("|", "\u2223") + padding + delimiter


def _most_backticks(text: str) -> int:
    return max(map(len, re.findall("`+", text)), default=0)


def _visible(text: str, length_max: int) -> str:
    if len(text) > length_max:
        text = text[: length_max - 1] + "…"
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else REPLACEMENT for char in text)
