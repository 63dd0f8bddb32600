"""Formats records as text, with templates such as `%p %o %k %s\\n`, whose letters are kcat's."""

from __future__ import annotations

import itertools
import os
import re
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from kcluster.client_core.consumer_types import ConsumerRecord
from kcluster.errors import InvalidInput
from kcluster.text_formats.record_json import escape_for_terminal

Template = list[str | bytes]
"""A parsed template has the letters of fields as `str`, and the text between them as `bytes`."""

VALUE_LINE: Final[Template] = ["s", b"\n"]
"""The template `%s\\n`, which `consume` uses by default."""

FIELDS: Final[dict[str, Callable[[ConsumerRecord], bytes]]] = {
    "t": lambda consumed: consumed.tp.topic.encode(),
    "p": lambda consumed: b"%d" % consumed.tp.partition,
    "o": lambda consumed: b"%d" % consumed.record.offset,
    "k": lambda consumed: consumed.record.key or b"",
    "s": lambda consumed: consumed.record.value or b"",
    "T": lambda consumed: b"%d" % consumed.record.timestamp,
    "h": lambda consumed: b",".join(b"%s=%s" % (n.encode(), v or b"") for n, v in consumed.headers),
    "K": lambda consumed: b"%d" % (-1 if consumed.key is None else len(consumed.key)),
    "S": lambda consumed: b"%d" % (-1 if consumed.value is None else len(consumed.value)),
    "d": lambda consumed: b"%d" % getattr(consumed, "delivery_count", 1),
}
"""The content of each field, by its letter. %T is in ms, and %d is the delivery count of a share
group. %K and %S are the sizes of key and value."""

_ESCAPE = re.compile(rb"\\(x[0-9a-fA-F]{2}|.)", re.DOTALL)
_ESCAPES = {
    b"n": b"\n", b"t": b"\t", b"r": b"\r", b"0": b"\0", b"a": b"\a", b"b": b"\b", b"e": b"\x1b",
    b"f": b"\f", b"v": b"\v", b"\\": b"\\",
}  # fmt: skip


def expand_escapes(text: str) -> bytes:
    """The bytes of `text`, with escapes as in a shell's $'...' replaced: \\t, \\n, \\x1f, \\\\ and
    so on. A backslash before any other character is kept."""

    def expand_escape(match: re.Match[bytes]) -> bytes:
        if len(match[1]) == 3:
            return bytes([int(match[1][1:], 16)])
        return _ESCAPES.get(match[1], match[0])

    return _ESCAPE.sub(expand_escape, os.fsencode(text))


def parse_template(text: str) -> Template:
    """Parse a template. %% is a percent sign. Raises InvalidInput for an unknown letter."""
    parts: Template = []
    for index, piece in enumerate(re.split("%(.?)", text, flags=re.DOTALL)):
        if index % 2 == 0:
            parts.append(expand_escapes(piece))
        elif piece in ("%", ""):
            parts.append(b"%")
        elif piece in FIELDS:
            parts.append(piece)
        else:
            raise InvalidInput(
                f"the format has an unknown field %{piece}",
                f"known fields are %{' %'.join(FIELDS)} %%",
                "kcluster consume TOPIC -f '%p %o %k %s\\n'",
            )
    return parts


def format_records(
    template: Template, records: Sequence[ConsumerRecord], *, escapes_fields: bool = False
) -> bytes:
    """Return the text of all records. With `escapes_fields`, it is safe for a terminal. The user's
    own escape sequences between the fields stay, such as colours."""
    columns: list[Iterable[bytes]] = []
    for part in template:
        if isinstance(part, bytes):
            columns.append([part] * len(records))
        else:
            contents = map(FIELDS[part], records)
            columns.append(map(escape_for_terminal, contents) if escapes_fields else contents)
    return b"".join(itertools.chain.from_iterable(zip(*columns, strict=True)))
