"""Lines of styled text with a known width in terminal cells.

A span is (text, style name), and a line is a tuple of spans, so that two pictures of the TUI can
be compared line by line. Text that comes from users, such as topic names, must pass `clean` first,
because control characters would break the layout.
"""

from __future__ import annotations

import functools
import re
import textwrap
import unicodedata
from collections.abc import Iterable, Sequence
from typing import Self

from rich.cells import cell_len, chop_cells

from kcluster.tui.widgets.symbols import Symbols

Span = tuple[str, str]
Line = tuple[Span, ...]

EMPTY: Line = ()

_MAYBE_WIDE = re.compile(r"[^ -~·…‖←-↓─-▟▲▸○●✓✗]")

_UNSAFE_CATEGORIES = frozenset({"Cc", "Cf", "Cs", "Zl", "Zp"})
"""Unicode's categories of control and format characters, surrogates, and line breaks."""

_PARTS_OF_TEXT = re.compile(
    r"(?<=[^\0-\x7f])[\u200c\u200d](?=[^\0-\x7f])|(?<=\U0001f3f4)[\U000e0020-\U000e007f]+"
)
"""The format characters that are part of ordinary text: the joiners within emoji and within words
of scripts such as Persian, and the tags of a flag."""

_GLYPH = re.compile(r".(?:\u200d.|\ufe0f)*", re.DOTALL)
"""A character, with those that follow it and whose width cannot be measured separately."""

WRAP_WIDTH_MIN = 30

_KEYS_OF_HINT = re.compile(r"(?:^|(?<=  ))(enter|esc|↑ ↓|\S)(?=:? )")


def width_of(text: str) -> int:
    """Return the number of cells. Most text has only ASCII and the TUI's symbols, which have one
    cell each, and looking up each character would take most of the time of a frame."""
    if text.isascii() or not _MAYBE_WIDE.search(text):
        return len(text)
    return cell_len(text)


def is_safe_to_draw(character: str) -> bool:
    """Whether a character can neither control the terminal nor hide or reorder text.

    Unlike `str.isprintable`, this accepts all spaces, and characters that are newer than Python.
    U+FFFE and U+FFFF are refused because a screenshot is XML, which does not allow them."""
    is_unsafe = unicodedata.category(character) in _UNSAFE_CATEGORIES
    return not is_unsafe and character not in "\ufffe\uffff"


@functools.lru_cache(4096)
def clean(text: str) -> str:
    """Replace each character that is not safe to draw with one replacement character."""
    if text.isprintable():
        return text
    characters = [char if is_safe_to_draw(char) else "�" for char in text]
    for match in _PARTS_OF_TEXT.finditer(text):
        characters[match.start() : match.end()] = match[0]
    return "".join(characters)


def shorten(text: str, width: int, more: str = "…") -> str:
    """Shorten the text to `width` cells. `more` is put at its end to show that something is
    missing."""
    if width_of(text) <= width:
        return text
    if width <= width_of(more):
        return more[: max(0, width)]
    return (chop_cells(text, width - width_of(more)) or [""])[0] + more


def suffix_that_fits(text: str, width: int) -> str:
    """Return as many characters from the end as fit into `width` cells, which is at least 1."""
    glyphs = _GLYPH.findall(text)[-width:]
    while width_of("".join(glyphs)) > width:
        del glyphs[0]
    return "".join(glyphs)


def _shorten_middle(text: str, width: int) -> str:
    """Shorten the text to `width` cells, keeping its beginning and its end."""
    if width_of(text) <= width:
        return text
    end = shorten(text[::-1], 2 * width // 3, "")[::-1]
    return shorten(text, width - width_of(end)) + end


def left(text: str, width: int) -> str:
    """Left-align the text in exactly `width` cells, padding or shortening it."""
    if text.isascii() and len(text) <= width:
        return text.ljust(width)
    text = shorten(text, width)
    return text + " " * (width - width_of(text))


def right(text: str, width: int) -> str:
    """Right-align the text in exactly `width` cells, padding or shortening it."""
    if text.isascii() and len(text) <= width:
        return text.rjust(width)
    text = shorten(text, width)
    return " " * (width - width_of(text)) + text


class Row:
    """Builds a line from left to right."""

    __slots__ = ("_spans", "width")

    def __init__(self) -> None:
        self._spans: list[Span] = []
        self.width = 0

    def add(self, text: str, style: str = "") -> Self:
        if text:
            self._spans.append((text, style))
            self.width += width_of(text)
        return self

    def extend(self, spans: Iterable[Span]) -> Self:
        for text, style in spans:
            self.add(text, style)
        return self

    def pad_to(self, upto: int) -> Self:
        """Add blanks up to the column `upto`."""
        return self.add(" " * (upto - self.width))

    def line(self, width: int = -1, base: str = "") -> Line:
        """Return the finished line, cut or filled to `width`.

        If `width` is -1, the line keeps its own width. `base` is the style of spans that have no
        style.
        """
        spans = self._spans
        if 0 <= width < self.width:
            spans = _cut_spans(spans, width)
        elif width > self.width:
            spans = [*spans, (" " * (width - self.width), "")]
        if base:
            spans = [(text, style or base) for text, style in spans]
        return tuple(spans)


def _cut_spans(spans: Sequence[Span], width: int) -> list[Span]:
    kept_spans: list[Span] = []
    for text, style in spans:
        wide = width_of(text)
        if wide > width:
            kept_spans.append((left(text, width), style))
            break
        kept_spans.append((text, style))
        width -= wide
    return kept_spans


def plain_text(line: Line) -> str:
    return "".join([text for text, _ in line])


def fit_line(line: Line, width: int) -> Line:
    """Truncate or pad the line to exactly `width` cells."""
    missing = width - width_of(plain_text(line))
    if missing >= 0:
        return (*line, (" " * missing, "")) if missing else line
    return Row().extend(line).line(width)


def wrap_lines(text: str, width: int) -> list[str]:
    return textwrap.wrap(text, max(WRAP_WIDTH_MIN, width), break_on_hyphens=False) or [""]


def paragraph(text: str, width: int, style: str = "") -> list[Line]:
    """Wrap the text into lines of `width` cells, each of which begins with a blank."""
    return [((f" {line}", style),) for line in wrap_lines(text, width - 1)]


def labelled_lines(label: Span, texts: Iterable[str], style: str = "") -> list[Line]:
    """Return a line for each text. The first begins with the label, and the others with as many
    blanks."""
    blanks = (" " * width_of(label[0]), label[1])
    return [(blanks if place else label, (text, style)) for place, text in enumerate(texts)]


@functools.lru_cache(256)
def key_hints(text: str) -> Line:
    """Draw hints such as "/ filter   enter: records" so that their keys stand out. Two or more
    blanks separate the hints."""
    parts = _KEYS_OF_HINT.split(text)
    return tuple((part, "key" if index % 2 else "dim") for index, part in enumerate(parts) if part)


def draw_box(
    title: str,
    rows: Sequence[Line],
    width: int,
    height: int,
    symbols: Symbols,
    *,
    hint: str | Line = "",
    is_active: bool = False,
    title_style: str = "",
    legend: Sequence[Line] = (),
) -> list[Line]:
    """Draw a frame of this outer size around the rows. Its upper edge has a title and a hint, and
    its lower edge those entries of the legend that fit. A long title loses its middle, because its
    end often has numbers."""
    edge = "focus" if is_active else "edge"
    inner = width - 2
    title = _shorten_middle(f" {title} ", inner - 2)
    title_style = title_style or ("title" if is_active else "label")
    top = Row().add(symbols.corners[0] + symbols.across, edge).add(title, title_style)
    hint = key_hints(hint) if isinstance(hint, str) else hint
    hint_width = width_of(plain_text(hint)) + 2
    if hint and top.width + hint_width + 4 <= width:
        top.add(symbols.across * (inner - top.width - hint_width), edge)
        top.add(" ").extend(hint).add(" ")
    top.add(symbols.across * (width - 1 - top.width) + symbols.corners[1], edge)
    bottom = Row().add(symbols.corners[2] + symbols.across, edge)
    for entry in legend:
        if bottom.width + width_of(plain_text(entry)) + 2 <= inner:
            bottom.add(" ").extend(entry).add(" ")
    bottom.add(symbols.across * (width - 1 - bottom.width) + symbols.corners[3], edge)
    side = (symbols.down, edge)
    lines = [top.line()]
    lines += [(side, *fit_line(row, inner), side) for row in rows[: height - 2]]
    blank: Line = (side, (" " * inner, ""), side)
    lines += [blank] * (height - 1 - len(lines))
    return [*lines, bottom.line()]


def join_columns(columns: Sequence[Sequence[Line]]) -> list[Line]:
    """Join blocks of lines of the same height from left to right."""
    return [tuple(span for line in row for span in line) for row in zip(*columns, strict=True)]


def slice_at_column(line: Line, at: int, *, is_rest: bool = False) -> Line:
    """The part of the line before the column `at`, or with `is_rest` the part from there on. A wide
    character across that column becomes blanks."""
    before = Row()
    behind = Row()
    for text, style in line:
        for glyph in _GLYPH.findall(text):
            end = before.width + behind.width + width_of(glyph)
            if end <= at:
                before.add(glyph, style)
            elif before.width < at:
                before.add(" " * (at - before.width))
                behind.add(" " * (end - at))
            else:
                behind.add(glyph, style)
    return (behind if is_rest else before).line()
