"""The keys of a TOML file: lists them with their values, and finds the line of a key."""

from __future__ import annotations

import functools
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any


def flatten_table(
    table: dict[str, Any], path: tuple[str, ...] = ()
) -> Iterator[tuple[tuple[str, ...], Any]]:
    """Each value below a table, with its keys. TOML reads an unquoted `log.retention.ms` as nested
    tables."""
    for name, value in table.items():
        if isinstance(value, dict):
            yield from flatten_table(value, (*path, name))
        else:
            yield (*path, name), value


def value_as_option_text(value: Any) -> str:
    """Format a TOML value as a command-line option or a Kafka config: lists with commas, booleans
    in lower case."""
    if isinstance(value, list):
        return ",".join(map(value_as_option_text, value))
    return str(value).lower() if isinstance(value, bool) else str(value)


def locate_key(file: Path, keys: Sequence[str | int]) -> str:
    """Return "FILE, line N" for the path `keys`, or for the longest prefix of it that the file has.

    A key inside a value has the line in which that value begins. For a pipe or a device, only its
    name is returned.
    """
    name = file.name if file.parent == Path.cwd() else str(file)
    if not file.is_file():
        return name
    from kcluster.basics.user_files import read_toml_text  # noqa: PLC0415 - only errors need it

    place = _index_keys(read_toml_text(file))
    for key in keys:
        if key not in place.children:
            break
        place = place.children[key]
    return f"{name}, line {place.line}"


class _KeyPlace:
    """The line in which a key first occurs, and the keys or the array of tables below it."""

    __slots__ = ("children", "line")

    def __init__(self, line: int) -> None:
        self.line = line
        self.children: dict[str | int, _KeyPlace] = {}

    def child(self, key: str | int, line: int) -> _KeyPlace:
        """Return the place of a key below this one. A new key gets `line`."""
        if key not in self.children:
            self.children[key] = _KeyPlace(line)
        return self.children[key]

    def latest_table(self) -> _KeyPlace:
        """Return the last table if this is an array of tables, and otherwise this place."""
        return self.children.get(len(self.children) - 1, self)


@functools.lru_cache(maxsize=1)
def _index_keys(text: str) -> _KeyPlace:
    """Return the places of all keys. A command may ask for a line of each topic in the file."""
    from kcluster.basics import toml_outline, user_files  # noqa: PLC0415 - only errors need them

    root = _KeyPlace(0)
    table = root
    line = 1
    position = 0
    for item in toml_outline.outline_toml(text, user_files.NESTING_MAX):
        if item.kind in ("inline key", "value"):
            continue
        line += text.count("\n", position, item.position)
        position = item.position
        place = table if item.kind == "key" else root
        for part in item.parts:
            place = place.latest_table().child(_unquote(part), line)
        if item.kind == "array table":
            table = place.child(len(place.children), line)
        elif item.kind == "table":
            table = place
    return root


def _unquote(part: str) -> str:
    """Return the key that a part of a dotted key means."""
    if "\\" in part:
        from kcluster.basics.user_files import parse_toml  # noqa: PLC0415 - only errors need it

        return str(parse_toml(f"key = {part}", part)["key"])
    return part[1:-1] if part[0] in "\"'" else part
