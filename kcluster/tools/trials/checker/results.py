"""The results of a program, and the kinds of problems that a trial can find in them.

A result is a record of an output topic, a request to an HTTP sink, or a line that the command of
`--state` prints. It is divided into fields: `key`, `header NAME`, and `value.a.b[0]` for each part
of a JSON value.
"""

from __future__ import annotations

import contextlib
import enum
import json
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

import msgspec

STATE: Final = "the state"
"""The name of the output that the command of `--state` prints."""

EXAMPLE_CHARACTERS: Final = 80

_SEPARATOR: Final = re.compile(r"[\t|,;]")
"""Divides a value that is not JSON, such as a row that a database client prints."""


class FindingKind(enum.StrEnum):
    """The kinds of problems that a trial can find, the worst first."""

    LOST = "lost"
    ABORTED = "aborted-processed"
    WRONG_TOTALS = "wrong-totals"
    DUPLICATES = "duplicates"
    REORDERED = "reordered"
    STALE = "stale"
    DEAD_LETTERS = "dead-letters"
    STUCK = "stuck"
    CRASH_LOOP = "crash-loop"
    REBALANCE_EXIT = "rebalance-exit"


class ResultRecord(msgspec.Struct, frozen=True):
    partition: int
    key: str | None
    value: str | None
    fields: dict[str, str]

    @classmethod
    def parse(
        cls, partition: int, key: str | None, value: str | None, headers: Mapping[str, str]
    ) -> ResultRecord:
        fields: dict[str, str] = {}
        for name, text in headers.items():
            path, inner = f"header {name}", _parse_json_object(text)
            fields |= dict(_flatten_json(path, inner)) if inner else {path: text}
        try:
            fields |= _flatten_json("value", json.loads(value or "null"))
        except (ValueError, RecursionError):
            fields |= _flatten_json("value", _SEPARATOR.split(value or ""))
        return cls(partition, key, value, fields if key is None else fields | {"key": key})

    @classmethod
    def from_value(cls, value: str) -> ResultRecord:
        """Parse a result that has no key, headers or partition, such as a row of a database."""
        return cls.parse(0, None, value, {})

    @property
    def text(self) -> str:
        return shorten(("" if self.key is None else f"{self.key}: ") + (self.value or "null"))


Results = dict[str, list[ResultRecord]]
"""The results of a run, by the name of their output."""


def decode_text(content: bytes | None) -> str | None:
    """Return a key, a value or a header as text. Bytes that are not UTF-8 stay distinct."""
    return None if content is None else content.decode(errors="backslashreplace")


def shorten(text: str) -> str:
    return text if len(text) <= EXAMPLE_CHARACTERS else f"{text[:EXAMPLE_CHARACTERS]}..."


def _parse_json_object(text: str) -> object:
    """Return the parsed object if the string is a JSON object, and otherwise None."""
    with contextlib.suppress(ValueError, RecursionError):
        return json.loads(text) if text.startswith("{") else None
    return None


def _flatten_json(path: str, value: object) -> Iterator[tuple[str, str]]:
    """Yield the path and the value of each leaf of a JSON value. JSON inside a string is flattened
    too, because the order of its keys means nothing."""
    if isinstance(value, str):
        value = _parse_json_object(value) or value
    if isinstance(value, dict) and value:
        for name, inner in value.items():
            inner_path = f"{path}.{name}".encode(errors="backslashreplace").decode()
            yield from _flatten_json(inner_path, inner)
    elif isinstance(value, list) and value:
        for index, inner in enumerate(value):
            yield from _flatten_json(f"{path}[{index}]", inner)
    else:
        yield path, repr(value)


def group_by_key(results: Iterable[ResultRecord]) -> dict[str | None, list[ResultRecord]]:
    groups: dict[str | None, list[ResultRecord]] = {}
    for result in results:
        groups.setdefault(result.key, []).append(result)
    return groups


def is_partitioned_by_key(results: list[ResultRecord]) -> bool:
    """Whether each result has a key, and each key lies in one partition."""
    places = {(result.key, result.partition) for result in results}
    return len({key for key, _ in places} - {None}) == len(places)


def last_values(results: Iterable[ResultRecord]) -> list[ResultRecord]:
    return [own[-1] for own in group_by_key(results).values()]
