"""Escapes text for HTML and XML, so that names of topics, clients and events cannot become
markup."""

from __future__ import annotations

from html import escape
from typing import Final

TEXT_MAX: Final = 500
"""Longer texts are cut, so that a document has a limited size."""

REPLACEMENT: Final = "\ufffd"


def escape_text(value: object, length_max: int = TEXT_MAX) -> str:
    """Shorten and escape a value for use as element text or in a double-quoted attribute.
    Characters that cannot be seen, such as control characters and those that change the direction
    of writing, are replaced: XML forbids some, and others could make a reader take the text for
    something else."""
    plain = str(value)
    if len(plain) > length_max:
        plain = plain[: length_max - 1] + "…"
    if not plain.isprintable():
        plain = "".join(char if char.isprintable() else REPLACEMENT for char in plain)
    escaped = escape(plain)
    if len(escaped) > 2 * length_max:
        return escape(f"{plain[: length_max // 3]}…")  # an escape has up to six characters
    return escaped
