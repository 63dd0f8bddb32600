"""The results of a program, and the kinds of problems that a trial can find in them.

A result is a record of an output topic, a request to an HTTP sink, a row of a table, or a line that
the command of `--state` prints. It is divided into fields: `key`, `header NAME`, `value.a.b[0]` for
each part of a JSON value, and `orders.amount` for a column of a table. The end of a long list of
numbers is only one field, and so are the last of very many columns.
"""

from __future__ import annotations

import contextlib
import enum
import functools
import hashlib
import json
import math
import re
import sys
import zlib
from collections import Counter
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec

STATE: Final = "the state"
"""The name of the output that the command of `--state` prints."""

EXAMPLE_CHARACTERS: Final = 80

GZIP_MAGIC: Final = b"\x1f\x8b"
INFLATED_BYTES_MAX: Final = 1 << 20
"""A value in gzip that would become larger stays compressed."""

NUMBERS_MAX: Final = 128
"""In a list of numbers, such as an embedding, only this many are fields of their own."""
LIST_END: Final = f"[{NUMBERS_MAX}:]"
"""Ends the name of the field that has the further numbers, as JSON."""
COLUMNS_MAX: Final = 256
NAME_CHARACTERS_MAX: Final = 256
"""In a longer name, a digest stands for the second half, because each nested part repeats it."""

Fingerprint = bytes
"""Stands for some fields of a result with their values, and is equal only if these are."""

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


class ResultRecord(msgspec.Struct, frozen=True, omit_defaults=True, dict=True):
    partition: int
    key: str | None
    value: str | None
    fields: dict[str, str]
    resource: str | None = None
    """The target of a PUT or a DELETE, whose repetition has no effect (RFC 9110, 9.2.2)."""
    is_removed: bool = False
    """Whether this is a row that its table had before the run, and that the run has changed or
    deleted. Such a row is no result of that run; see `tables.py`."""

    @classmethod
    def parse(
        cls, partition: int, key: str | None, value: str | None, headers: Mapping[str, str]
    ) -> ResultRecord:
        fields: dict[str, str] = {}
        for name, text in headers.items():
            path = f"header {name}"
            fields |= _flatten_json(path, text) if _parse_json_object(text) else {path: text}
        try:
            fields |= _flatten_json("value", json.loads(value or "null"))
        except ValueError, RecursionError:
            fields |= _flatten_json("value", _SEPARATOR.split(value or "", COLUMNS_MAX))
        if key is not None:
            fields["key"] = key
        return cls(partition, key, value, fields)

    @classmethod
    def from_value(cls, value: str) -> ResultRecord:
        """Parse a result that has no key, headers or partition, such as a line of `--state`."""
        return cls.parse(0, None, value, {})

    @classmethod
    def from_row(
        cls, table: str, columns: Mapping[str, object], *, is_removed: bool = False
    ) -> ResultRecord:
        """Return the result for a row of a table. `columns` has a JSON value for each column."""
        row = dict(columns)
        value = json.dumps(row, ensure_ascii=False)
        return cls(0, None, value, _flatten_json(table, row), is_removed=is_removed)

    def fingerprint(self, names: frozenset[str]) -> Fingerprint:
        """Return the fingerprint of the fields with these names. The last one is remembered."""
        return self.remember(
            "fingerprint",
            names,
            lambda: fingerprint_of(item for item in self.fields.items() if item[0] in names),
        )

    def with_fields(self, texts: Mapping[str, str | None]) -> ResultRecord:
        """Return the result with other texts in some fields. None leaves a field out."""
        if not texts:
            return self
        result: ResultRecord
        last_texts, result = self._remembered.get("with_fields", (None, self))
        if texts != last_texts:
            fields = {name: text for name, text in (self.fields | dict(texts)).items() if text}
            result = msgspec.structs.replace(self, fields=fields)
            self._remembered["with_fields"] = texts, result
        return result

    def remember[T](self, subject: str, rule: object, compute: Callable[[], T]) -> T:
        """Return what `compute` gives. It is not called again while the rule is the same object."""
        last: tuple[object, T] | None = self._remembered.get(subject)
        if last is None or last[0] is not rule:
            last = rule, compute()
            self._remembered[subject] = last
        return last[1]

    def fingerprint_without(self, names: Container[str]) -> Fingerprint:
        """Return the fingerprint of all fields except those with these names."""
        return fingerprint_of(item for item in self.fields.items() if item[0] not in names)

    @functools.cached_property
    def _remembered(self) -> dict[str, Any]:
        return {}

    def number(self, field: str) -> float | None:
        """Return the value of a field if it is a finite number, and otherwise None."""
        with contextlib.suppress(KeyError, ValueError):
            number = float(self.fields[field].strip("' "))
            return number if math.isfinite(number) else None
        return None

    @property
    def text(self) -> str:
        return shorten(("" if self.key is None else f"{self.key}: ") + (self.value or "null"))


Results = dict[str, list[ResultRecord]]
"""The results of a run, by the name of their output."""

Runs = Sequence[list[ResultRecord]]
"""The results of one output in each of several runs."""


def fingerprint_of(fields: Iterable[tuple[str, str]]) -> Fingerprint:
    return hashlib.blake2b(msgspec.msgpack.encode(sorted(fields)), digest_size=16).digest()


def decode_text(content: bytes | None) -> str | None:
    """Return a key, a value or a header as text, also if it is in gzip. Bytes that are not UTF-8
    stay distinct."""
    if content is None:
        return None
    if content.startswith(GZIP_MAGIC):
        with contextlib.suppress(zlib.error):
            inflated = inflate(content, INFLATED_BYTES_MAX + 1)
            content = inflated if len(inflated) <= INFLATED_BYTES_MAX else content
    return content.decode(errors="backslashreplace")


def inflate(content: bytes, size_max: int) -> bytes:
    """Return at most the first `size_max` bytes of data in gzip, zlib or raw deflate, which some
    clients send in place of zlib (RFC 9110, 8.4.1.2). Raises zlib.error."""
    has_zlib_header = content[0] & 0x0F == 8 and int.from_bytes(content[:2]) % 31 == 0  # RFC 1950
    has_header = has_zlib_header or content.startswith(GZIP_MAGIC)
    window_bits = 32 + zlib.MAX_WBITS if has_header else -zlib.MAX_WBITS
    inflated = bytearray()
    while content and len(inflated) < size_max:  # A gzip file may have several members.
        stream = zlib.decompressobj(window_bits)
        inflated += stream.decompress(content, size_max - len(inflated))
        if not stream.eof and len(inflated) < size_max:
            raise zlib.error("the data is cut short")
        content = stream.unused_data
    return bytes(inflated)


def shorten(text: str) -> str:
    return text if len(text) <= EXAMPLE_CHARACTERS else f"{text[:EXAMPLE_CHARACTERS]}..."


def _parse_json_object(text: str) -> object:
    """Return the parsed object if the string is a JSON object, and otherwise None."""
    if text.startswith("{"):
        with contextlib.suppress(ValueError, RecursionError):
            return json.loads(text)
    return None


def _flatten_json(path: str, value: object) -> dict[str, str]:
    """Return the path and the text of each leaf of a JSON value. JSON inside a string is flattened
    too, because the order of its keys means nothing."""
    fields: dict[str, str] = {}
    try:
        _add_leaves(fields, path, value)
    except RecursionError:  # `json` accepts deeper values than Python code can follow.
        return {path: json.dumps(value)}
    return fields


def _add_leaves(fields: dict[str, str], path: str, value: object) -> None:
    """The texts are interned, because each run has the same ones again."""
    if isinstance(value, str):
        value = _parse_json_object(value) or value
    if len(path) > NAME_CHARACTERS_MAX:
        half = NAME_CHARACTERS_MAX // 2
        path = f"{path[:half]}...{fingerprint_of([(path[half:], '')]).hex()[:16]}"
    if not (value and isinstance(value, dict | list)):
        fields[sys.intern(path)] = sys.intern(repr(value))
    elif isinstance(value, dict):
        for name, inner in value.items():
            _add_leaves(fields, f"{path}.{name}".encode(errors="backslashreplace").decode(), inner)
    else:
        end = value[NUMBERS_MAX:]
        is_folded = bool(end) and _has_only_numbers(end)
        for index, inner in enumerate(value[:NUMBERS_MAX] if is_folded else value):
            _add_leaves(fields, f"{path}[{index}]", inner)
        if is_folded:
            fields[sys.intern(path + LIST_END)] = sys.intern(msgspec.json.encode(end).decode())


def _has_only_numbers(values: list[Any]) -> bool:
    """Whether these are numbers, or lists of them as in a matrix."""
    types = set(map(type, values))
    return types <= {int, float} or (types == {list} and all(map(_has_only_numbers, values)))


def divide_list_end(field: str, text: str) -> dict[str, str]:
    """Return a field for each number in a field whose name ends with LIST_END."""
    fields: dict[str, str] = {}
    for index, inner in enumerate(json.loads(text), NUMBERS_MAX):
        _add_leaves(fields, f"{field.removesuffix(LIST_END)}[{index}]", inner)
    return fields


def first_difference(result: ResultRecord, other: ResultRecord, field: str) -> str:
    """Show the value that `result` has in a field in which it differs from `other`. Of the end of a
    list, that is the first number that differs."""
    text = result.fields.get(field)
    if text and field.endswith(LIST_END) and field in other.fields:
        numbers = divide_list_end(field, text)
        others = divide_list_end(field, other.fields[field])
        field = next(
            (name for name in numbers | others if numbers.get(name) != others.get(name)), field
        )
        text = numbers.get(field)
    half = EXAMPLE_CHARACTERS // 2
    return f"{field}={text}" if len(field) <= half else f"...{field[-half:]}={text}"


def change_direction(old: ResultRecord, new: ResultRecord, field: str) -> int:
    """Return 1 if the field is a number that has grown, -1 if it has shrunk, and otherwise 0."""
    before = old.number(field)
    after = new.number(field)
    if before is None or after is None or before == after:
        return 0
    return 1 if after > before else -1


def varying_fields(runs: Runs, *, with_keys: bool) -> set[str]:
    """Return the fields that do not have the same values in all runs, in any order."""
    varying: set[str] = set()
    for other in runs[1:]:
        # The hashes of equal values cancel each other, and need less memory than the values.
        balances: Counter[str] = Counter()
        for sign, results in ((1, runs[0]), (-1, other)):
            for result in results:
                prefix = repr(result.key) if with_keys else ""
                for field, text in result.fields.items():
                    balances[field] += sign * hash(prefix + text)
        varying.update(field for field, balance in balances.items() if balance)
    return varying


def words_of(text: str) -> set[str]:
    return set(re.findall(r"[^\W_]+", text.casefold()))


def group_by[T, K](items: Iterable[T], key: Callable[[T], K]) -> dict[K, list[T]]:
    groups: dict[K, list[T]] = {}
    for item in items:
        groups.setdefault(key(item), []).append(item)
    return groups


def group_by_key(results: Iterable[ResultRecord]) -> dict[str | None, list[ResultRecord]]:
    return group_by(results, lambda result: result.key)


def is_partitioned_by_key(results: list[ResultRecord]) -> bool:
    """Whether each result has a key, and each key lies in one partition."""
    places = {(result.key, result.partition) for result in results}
    return len({key for key, _ in places} - {None}) == len(places)


def last_values(results: Iterable[ResultRecord]) -> list[ResultRecord]:
    return [key_results[-1] for key_results in group_by_key(results).values()]
