"""Lists the keys and values of a TOML text with their places, in one pass and without recursion.

tomllib has no limits and reports no places, so this outline provides both. It does not validate
the text. It ends early only at a mistake that tomllib refuses too.

Source: the grammar of TOML 1.0, toml.abnf.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator
from typing import Final, Literal, NamedTuple

_PART_PATTERN: Final = r"""
      [^\s,\#"'\[\]{}=.]++
    | "(?!"")(?:[^"\\\n]++|\\.)*+"
    | '(?!'')[^'\n]*+'
"""
_PART: Final = re.compile(_PART_PATTERN, re.VERBOSE)
"""Matches a part of a dotted key. Numbers, dates and strings of one line have the same form."""

_TOKEN: Final = re.compile(
    rf"""(?:[\s,]++|\#[^\n]*+)*+
    (?P<token>
          (?P<name>(?:{_PART_PATTERN})(?:[ \t]*+\.[ \t]*+(?:{_PART_PATTERN}))*+)
          (?P<equals>[ \t]*+=)?
        | "{{3}}(?:[^"\\]++|\\.|"(?!""))*+"{{3,5}}
        | '{{3}}(?:[^']++|'(?!''))*+'{{3,5}}
        | (?P<bracket>[\[\]{{}}])
    )""",
    re.VERBOSE | re.DOTALL,
)
"""Possessive repeats need no memory for each round."""


class TomlItem(NamedTuple):
    kind: Literal["table", "array table", "key", "inline key", "value"]
    """The first two are the headers `[a]` and `[[a]]`. An inline key stands in braces."""
    position: int
    """The index of its first character in the text."""
    depth: int
    """The number of keys and arrays that lead to it, including itself."""
    word: str = ""
    """The text of a key, or of a value that has neither quotes nor brackets."""
    parts: tuple[str, ...] = ()
    """The parts of a key, with their quotes."""


def outline_toml(text: str, parts_max: int) -> Iterator[TomlItem]:
    """Yield the headers, keys and values of a text. An array or an inline table is a value, and its
    content follows it. Only the first `parts_max` parts of a dotted key are counted."""
    outer_depths: list[int] = []
    """The depth of each array and inline table that is open."""
    table_depth = 0
    key_depth: int | None = None
    """The depth of the key whose value comes next."""
    header_brackets = 0
    position = 0
    while token := _TOKEN.match(text, position):
        position = token.end()
        start = token.start("token")
        name, equals, bracket = token.group("name", "equals", "bracket")
        outer_depth = outer_depths[-1] if outer_depths else table_depth
        if bracket in ("]", "}"):
            if outer_depths:
                outer_depths.pop()
            elif header_brackets:
                header_brackets -= 1
            else:
                return
        elif key_depth is not None or (outer_depths and not equals and not _is_dotted_key(name)):
            depth = (key_depth or outer_depth) + (bracket == "[")
            key_depth = None
            if bracket:
                outer_depths.append(depth)
            yield TomlItem("value", start, depth, name if name and name[0] not in "\"'" else "")
        elif bracket == "[" and header_brackets < 2:
            header_brackets += 1
        elif name is None:
            return
        elif header_brackets:
            parts = _split_key(name, parts_max)
            table_depth = len(parts)
            is_array = header_brackets == 2
            yield TomlItem("array table" if is_array else "table", start, table_depth, name, parts)
        else:
            parts = _split_key(name, parts_max)
            key_depth = outer_depth + len(parts)
            yield TomlItem("inline key" if outer_depths else "key", start, key_depth, name, parts)
            if not equals:
                return


def _split_key(name: str, parts_max: int) -> tuple[str, ...]:
    if "." not in name:
        return (name,)
    return tuple(part[0] for part in itertools.islice(_PART.finditer(name), parts_max))


def _is_dotted_key(name: str | None) -> bool:
    """Whether a name has more parts than any value, and so is a key that lacks its `=`. A number
    such as 1.5 has two parts."""
    return name is not None and len(_split_key(name, 3)) == 3
