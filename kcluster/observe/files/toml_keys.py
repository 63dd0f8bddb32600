"""The keys of a TOML file: lists them with their values, and finds the line of one."""

from __future__ import annotations

import bisect
import contextlib
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final

VALUE_LINES_MAX: Final = 500
"""The search for a line may go wrong in a value with more lines. Each of them costs a parse."""


def flat_values(
    table: dict[str, Any], path: tuple[str, ...] = ()
) -> Iterator[tuple[tuple[str, ...], Any]]:
    """Each value below a table, with its keys. TOML reads an unquoted `log.retention.ms` as nested
    tables."""
    for name, value in table.items():
        if isinstance(value, dict):
            yield from flat_values(value, (*path, name))
        else:
            yield (*path, name), value


def value_text(value: Any) -> str:
    """A value as a command line or Kafka has it."""
    if isinstance(value, list):
        return ",".join(map(value_text, value))
    return str(value).lower() if isinstance(value, bool) else str(value)


def place_of(file: Path, keys: Sequence[str | int]) -> str:
    """The name of the file, and the line of these keys or of the deepest of them that it has.

    tomllib reports no lines, so this searches for the shortest beginning that has the keys."""
    import tomllib  # noqa: PLC0415 - most commands read no such file

    from kcluster.observe.files.encodings import decoded  # noqa: PLC0415

    lines = decoded(file.read_bytes(), str(file)).split("\n")

    def depth(count: int) -> int:
        """How many of the keys are in the first lines, with the rest of a value that they begin."""
        found = 0
        value: Any = {}
        for end in range(count, min(count + VALUE_LINES_MAX, len(lines)) + 1):
            with contextlib.suppress(tomllib.TOMLDecodeError):
                value = tomllib.loads("\n".join([*lines[:end], ""]))
                break
        with contextlib.suppress(LookupError, TypeError):
            for key in keys:
                value = value[key]
                found += 1
        return found

    line = bisect.bisect_left(range(len(lines) + 1), depth(len(lines)), key=depth)
    return f"{file.name if file.parent == Path.cwd() else file}, line {line}"
