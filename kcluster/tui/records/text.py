"""Shows the keys, values and headers of records as text, JSON or bytes.

They come from users, so all text passes `clean`: control characters, escape sequences and marks
that change the direction of text do not reach the terminal.
"""

from __future__ import annotations

import codecs
import json
import re
from collections.abc import Iterator
from typing import Final

import msgspec
from rich.cells import chop_cells

from kcluster.registry.formats import json_text
from kcluster.tui.records.reading import RecordRow
from kcluster.tui.widgets.lines import clean

AUTO = "auto"
TEXT = "text"
JSON = "json"
BYTES = "bytes"
FORMATS: Final = (AUTO, TEXT, JSON, BYTES)
FORMAT_NAMES: Final = {
    AUTO: "what they look like",
    TEXT: "text as it is",
    JSON: "JSON",
    BYTES: "bytes in hex",
}

NULL = "null"
EMPTY_TEXT = "(empty)"
CONTROL_SHARE: Final = 0.1
"""Content with a larger share of control characters is shown as bytes."""
HEX_BYTES: Final = 16
"""The number of bytes in a row."""

_CONTROL = re.compile(r"[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]")
"""The control characters, except for tabs and the usual line ends."""
_JSON_ESCAPES = re.compile(r"\\\\|(?:\\u[0-9a-fA-F]{4})+")
"""A run of Unicode escapes, or an escaped backslash, which begins no escape."""


def key_and_value(row: RecordRow, form: str) -> tuple[bytes | None, bytes | None]:
    """Return the key and the value to show for a record. The formats TEXT and BYTES show the stored
    bytes, even if there is a schema."""
    decoded = row.decoded if form in (AUTO, JSON) else {}
    return decoded.get("key", row.record.key), decoded.get("value", row.record.value)


def listed_key_and_value(row: RecordRow, form: str) -> tuple[bytes | None, bytes | None]:
    """Return the key and the value to show in a list. Only the format AUTO shortens them."""
    key, value = key_and_value(row, form)
    summaries = row.summaries if form == AUTO else {}
    return summaries.get("key", key), summaries.get("value", value)


def decode_if_text(content: bytes, *, is_cut: bool = False) -> str | None:
    """The content as text, if it looks like text; otherwise None. `is_cut`: its last character may
    be incomplete."""
    try:
        text = codecs.getincrementaldecoder("utf-8")().decode(content, final=not is_cut)
    except UnicodeDecodeError:
        return None
    if "\0" in text or len(_CONTROL.findall(text)) > CONTROL_SHARE * len(text):
        return None
    return text


def format_one_line(content: bytes | None, form: str, width: int, *, is_cut: bool = False) -> str:
    """Format the beginning of a key, value or header as one line for a column of this width."""
    if content is None:
        return NULL
    if not content:
        return EMPTY_TEXT
    text = None if form == BYTES else decode_if_text(content, is_cut=is_cut)
    if text is None and form == TEXT:
        text = content[: 4 * width].decode("utf-8", "replace")
    if text is None:
        return content[:width].hex(" ")
    if form != TEXT:
        text = _format_if_json(text, -1, is_cut=is_cut)
    return clean(" ".join(text[: 4 * width].split()) or repr(text[:width]))


def _format_if_json(text: str, indent: int, *, is_cut: bool) -> str:
    """Reformat JSON and decode its Unicode escapes, and return any other text as it is.

    The order of fields and the digits of numbers are kept. A text that is cut cannot be parsed, so
    it counts as JSON if it begins like JSON, and it keeps its layout."""
    if not text.lstrip().startswith(("{", "[", '"')):
        return text
    try:
        if indent > 0:
            # Indented text grows with the square of the depth, and this parser limits the depth.
            json_text.parse(text)
        text = msgspec.json.format(text, indent=indent)
    except ValueError, RecursionError:
        if not is_cut:
            return text
    return _JSON_ESCAPES.sub(_decode_escapes, text)


def _decode_escapes(match: re.Match[str]) -> str:
    """Return the characters for these escapes. A character stays escaped if JSON requires that, or
    if it is not safe to draw."""
    text: str = json.loads(f'"{match[0]}"')
    return "".join(
        char if char == drawn and char not in '"\\' else json.dumps(char)[1:-1]
        for char, drawn in zip(text, clean(text), strict=True)
    )


def format_lines(
    content: bytes | None, form: str, width: int, *, is_cut: bool = False
) -> Iterator[str]:
    """Format a key, value or header as lines of this width. `is_cut` says that `content` may be
    only its beginning."""
    if not content:
        yield NULL if content is None else EMPTY_TEXT
        return
    text = None if form == BYTES else decode_if_text(content, is_cut=is_cut)
    if text is None and form in (TEXT, JSON):
        text = content.decode("utf-8", "replace")
    if text is None:
        for at in range(0, len(content), HEX_BYTES):
            row = content[at : at + HEX_BYTES]
            letters = "".join(chr(byte) if 32 <= byte < 127 else "." for byte in row)
            yield f"{at:08x}  {row.hex(' '):<{3 * HEX_BYTES}} {letters}"
        return
    if form != TEXT:
        text = _format_if_json(text, 2, is_cut=is_cut)
    for line in text.expandtabs(4).splitlines():
        yield from chop_cells(clean(line), width) or [""]


def headers_in_one_line(row: RecordRow, form: str, width: int) -> str:
    pairs = []
    for name, value in row.record.headers:
        value_text = format_one_line(value, form, width, is_cut=row.is_cut)
        pairs.append(f"{clean(name[:width])}={value_text}")
        if sum(map(len, pairs)) > width:
            break
    return " ".join(pairs)
