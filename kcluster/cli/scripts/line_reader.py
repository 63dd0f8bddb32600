"""Turns the lines of `kafka-console-producer` into records, as Kafka's `LineMessageReader` does.

A line is HEADERS, KEY and VALUE with their separators. By default, all of it is the value.
"""

from __future__ import annotations

import io
import itertools
import os
import sys
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Final

from kcluster.cli.framework import output
from kcluster.cli.scripts.console import is_true, with_defaults
from kcluster.cli.scripts.patterns import java_pattern
from kcluster.errors import InvalidInput
from kcluster.wire.records.batches import Header, Record

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

DEFAULTS: Final = {
    "parse.key": "false",
    "key.separator": "\t",
    "parse.headers": "false",
    "headers.delimiter": "\t",
    "headers.separator": ",",
    "headers.key.separator": ":",
    "ignore.error": "false",
    "null.marker": "",
}

HEADER_SEPARATORS: Final = ("headers.delimiter", "headers.separator", "headers.key.separator")

DIFFERENT: Final = (
    *itertools.combinations(HEADER_SEPARATORS, 2),
    *(("null.marker", name) for name in ("key.separator", *HEADER_SEPARATORS)),
)
"""The pairs of properties that must not be equal."""


class LineParser:
    def __init__(self, given: Mapping[str, str]) -> None:
        """Raises InvalidInput for `topic`, and for properties that contradict each other."""
        if "topic" in given:
            # Kafka's `LineMessageReader` would write to this topic, and not to that of --topic.
            raise InvalidInput("the reader's property topic is not supported", "use --topic")
        properties = with_defaults(given, DEFAULTS, "reader")
        if "null.marker" not in given:
            del properties["null.marker"]
        for first, second in DIFFERENT:
            if properties.get(first) == properties[second]:
                raise InvalidInput(f"{first} and {second} must differ")
        self._properties = properties
        self._parses_key = is_true(properties, "parse.key")
        self._parses_headers = is_true(properties, "parse.headers")
        if "key.separator" in given and not self._parses_key:
            output.warning("key.separator has no effect without parse.key=true")
        if not self._parses_headers and not given.keys().isdisjoint(HEADER_SEPARATORS):
            output.warning("the separators of headers have no effect without parse.headers=true")
        self._has_warned_of_encoding = False
        self._ignores_errors = is_true(properties, "ignore.error")
        self._null_marker = properties.get("null.marker")
        self._between_headers = java_pattern(properties["headers.separator"])

    def parse(self, line: str, number: int) -> Record:
        """Raises InvalidInput, with the line's number, if a separator is missing."""
        if not (line.isascii() or self._has_warned_of_encoding):
            self._warn_of_encoding(line, number)
        headers = None
        key = None
        if self._parses_headers:
            headers, line = self._cut(line, "headers.delimiter", number)
        if self._parses_key:
            key, line = self._cut(line, "key.separator", number)
        record = Record(self._encode(line), self._encode(key))
        if headers is not None and headers != self._null_marker:
            record.headers = [self._parse_header(text, number) for text in self._split(headers)]
        return record

    def _warn_of_encoding(self, line: str, number: int) -> None:
        """Say once that the input is not plain UTF-8. Kafka's script writes the same records."""
        if "\ufffd" in line:
            problem = "has U+FFFD, which replaces each byte that is not UTF-8"
        elif line.startswith("\ufeff"):
            problem = "begins with a byte order mark, which becomes a part of its record"
        else:
            return
        output.warning(f"line {number} {problem}")
        self._has_warned_of_encoding = True

    def _cut(self, text: str, name: str, number: int) -> tuple[str | None, str]:
        """Return the text before and after the separator with this name. If it is missing and
        errors are ignored, return None and the whole text."""
        separator = self._properties[name]
        index = text.find(separator)
        if index >= 0:
            return text[:index], text[index + len(separator) :]
        if self._ignores_errors:
            return None, text
        raise InvalidInput(
            f"line {number} lacks the {name} {separator!r}",
            "the lines before it were sent, and no later line is",
        )

    def _split(self, headers: str) -> list[str]:
        """Split as Java's `Pattern.split` does, which drops empty parts at the end."""
        parts = []
        start = 0
        for match in self._between_headers.finditer(headers):
            if match.end():
                parts.append(headers[start : match.start()])
                start = match.end()
        parts.append(headers[start:])
        while headers and parts and not parts[-1]:
            parts.pop()
        return parts

    def _parse_header(self, text: str, number: int) -> Header:
        name, value = self._cut(text, "headers.key.separator", number)
        if name is None:
            return text, None
        if name == self._null_marker:
            raise InvalidInput(f"line {number} has the null.marker as the name of a header")
        return name, self._encode(value)

    def _encode(self, text: str | None) -> bytes | None:
        return None if text is None or text == self._null_marker else text.encode()


class _StandardInput(io.RawIOBase):
    def __init__(self, wait_for_input: Callable[[int], None]) -> None:
        self._wait_for_input = wait_for_input

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: WriteableBuffer) -> int:
        self._wait_for_input(sys.stdin.fileno())
        return os.readv(sys.stdin.fileno(), [buffer])


def read_lines(limit: int, wait_for_input: Callable[[int], None]) -> Iterator[str | None]:
    """Yield each line of the standard input as soon as it arrives, or None for a line of more than
    `limit` characters. `wait_for_input` returns when the descriptor can be read.

    As in Java, a line ends with LF, CR or CRLF, and U+FFFD replaces bytes that are not UTF-8."""
    if sys.stdin is None:
        return
    has_prompt = sys.stdin.isatty() and sys.stdout.isatty()
    buffer = io.BufferedReader(_StandardInput(wait_for_input))
    text = io.TextIOWrapper(buffer, encoding="utf-8", errors="replace")
    while True:
        if has_prompt:
            output.write_bytes(b">")
        line = text.readline(limit + 1)
        if not line:
            return
        if len(line) <= limit or line.endswith("\n"):
            yield line.removesuffix("\n")
            continue
        while line and not line.endswith("\n"):
            line = text.readline(io.DEFAULT_BUFFER_SIZE)
        yield None
