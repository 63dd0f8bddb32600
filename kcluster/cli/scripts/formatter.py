"""Turns the records of `kafka-console-consumer` into lines, as `DefaultMessageFormatter` does."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping
from typing import Final

from kcluster.basics.wording import printable
from kcluster.cli.scripts.console import is_true, with_defaults
from kcluster.cli.scripts.deserializers import Deserializer, find_deserializer
from kcluster.client_core.consumer_types import ConsumerRecord
from kcluster.errors import InvalidInput
from kcluster.wire.records.batches import BatchHeader

DEFAULTS: Final = {
    "print.timestamp": "false",
    "print.partition": "false",
    "print.offset": "false",
    "print.delivery": "false",
    "print.epoch": "false",
    "print.headers": "false",
    "print.key": "false",
    "print.value": "true",
    "key.separator": "\t",
    "line.separator": "\n",
    "headers.separator": ",",
    "null.literal": "null",
    "key.deserializer": "",
    "value.deserializer": "",
    "headers.deserializer": "",
}

ENCODING: Final = re.compile(r"\w+\.deserializer\.(\w+\.)?deserializer\.encoding")
"""The properties that Kafka's formatter passes on to `StringDeserializer` as its encoding."""

Column = Callable[[ConsumerRecord, BatchHeader], bytes]


class Formatter:
    def __init__(self, given: Mapping[str, str], *, is_terminal: bool) -> None:
        """Raises InvalidInput for an unknown deserializer, or an encoding. A terminal gets the
        control characters of records as escapes, except for tabs and line breaks."""
        if name := next(filter(ENCODING.fullmatch, given), None):
            raise InvalidInput(f"the property {name} is not supported", "text is read as UTF-8")
        properties = with_defaults(given, DEFAULTS, "formatter")
        self._is_terminal = is_terminal
        self._between_columns = os.fsencode(properties["key.separator"])
        self._between_headers = os.fsencode(properties["headers.separator"])
        self._line_end = os.fsencode(properties["line.separator"])
        self._null = os.fsencode(properties["null.literal"])
        self._header_deserializer = find_deserializer(properties["headers.deserializer"])
        key_deserializer = find_deserializer(properties["key.deserializer"])
        value_deserializer = find_deserializer(properties["value.deserializer"])
        columns: dict[str, Column] = {
            "print.timestamp": _timestamp,
            "print.partition": lambda record, _: b"Partition:%d" % record.partition,
            "print.offset": lambda record, _: b"Offset:%d" % record.offset,
            # Kafka's console consumer passes neither of these two to its formatter.
            "print.delivery": lambda *_: b"Delivery:NOT_PRESENT",
            "print.epoch": lambda *_: b"Epoch:NOT_PRESENT",
            "print.headers": self._headers,
            "print.key": lambda record, _: self._text(record.key, key_deserializer),
            "print.value": lambda record, _: self._text(record.value, value_deserializer),
        }
        self._columns = [column for name, column in columns.items() if is_true(properties, name)]

    def format(self, record: ConsumerRecord, batch: BatchHeader) -> bytes:
        """Return the line with its end. Raises ValueError if a deserializer fails."""
        if not self._columns:
            return b""
        cells = [column(record, batch) for column in self._columns]
        return self._between_columns.join(cells) + self._line_end

    def _headers(self, record: ConsumerRecord, _: BatchHeader) -> bytes:
        pairs = []
        for name, value in record.headers:
            label = self._text(name.encode(errors="replace"), bytes)
            pairs.append(label + b":" + self._text(value, self._header_deserializer))
        return self._between_headers.join(pairs) if pairs else b"NO_HEADERS"

    def _text(self, content: bytes | None, deserializer: Deserializer) -> bytes:
        # Kafka's formatter passes the null literal through the deserializer, too.
        text = deserializer(self._null if content is None else content)
        return _escape_controls(text) if self._is_terminal else text


def _timestamp(record: ConsumerRecord, batch: BatchHeader) -> bytes:
    kind = b"LogAppendTime" if batch.is_log_append_time else b"CreateTime"
    return b"%s:%d" % (kind, record.timestamp)


def _escape_controls(content: bytes) -> bytes:
    text = content.decode(errors="backslashreplace")
    if not text.isprintable():
        text = "".join(letter if letter in "\t\n" else printable(letter) for letter in text)
    return text.encode()
