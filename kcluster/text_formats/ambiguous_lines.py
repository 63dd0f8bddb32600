"""Finds the JSON lines that can be read in two ways: as a whole record, or as its value.

The checks only warn, once for each input, and never change how a line is read. A warning names the
spelling of each reading. It quotes no content of the line, so it is short and safe to print.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from typing import Final

import msgspec

from kcluster.basics.wording import printable
from kcluster.text_formats.jsonl import FIELDS, JsonRecord
from kcluster.text_formats.record_checks import parse_json_object

AS_VALUE: Final = '{"key": null, "value": LINE}'
"""The spelling of a line that is a value. A line with a field `key` has only one reading."""


def _describe(source: str, number: int, reading: str) -> str:
    return f"{printable(source)}: line {number} can be read in two ways, and {reading}"


# --- lines that are read as whole records ---------------------------------------------------


def may_be_a_value(record: JsonRecord, *, is_format_guessed: bool) -> bool:
    """Return whether a line that is read as a whole record may be the user's own data, because it
    has only fields that such data has too: `value`, `timestamp`, `topic` and `offset`."""
    if record.key or record.partition is not None or record.headers or record.header_list:
        return False
    if record.key_base64 is not msgspec.UNSET or record.value_base64 is not msgspec.UNSET:
        return False
    if record.decoded or record.key_decoded or record.delivery_count is not None:
        return False
    if record.timestamp is not None or record.topic is not None or record.offset is not None:
        return True
    # A lone `value` is the shortest whole record. It is surely meant as one if the user has named
    # the format, or if it wraps an object or is a tombstone.
    return is_format_guessed and not bytes(record.value).startswith((b"{", b"null"))


class WholeRecordCheck:
    """Warns of the first line of an input for which `may_be_a_value` holds."""

    def __init__(
        self, source: str, warn: Callable[[str], object], *, is_format_guessed: bool
    ) -> None:
        self._source = source
        self._warn = warn
        self._is_format_guessed = is_format_guessed
        self._has_warned = False

    def check(self, record: JsonRecord, number: int) -> None:
        if self._has_warned:
            return
        if may_be_a_value(record, is_format_guessed=self._is_format_guessed):
            self._has_warned = True
            what = _describe(self._source, number, 'only its field "value" becomes the value')
            fix = f'write each such line as {AS_VALUE}; otherwise add "key": null to it'
            self._warn(f"{what}; if the whole line is the value, {fix}")


# --- lines that are read as values ----------------------------------------------------------

_VALUE_NAMES: Final = ("value", "payload", "content")
"""kcat -J calls the value `payload`. kafka-ui calls it `Value`, and formerly `Content`
(`savedMessageJson` in its Message.tsx)."""

_PARTITION_NAMES: Final = frozenset({"partition", "partitionid", "partition_id"})
"""Redpanda Console calls the partition `partitionID` (`TopicMessage` in its frontend)."""

_MAY_BE_A_RECORD: Final = re.compile(rb'"(?:offset|key)"', re.IGNORECASE)
"""Lines without a match need not be parsed."""

_BEGINS_AS_A_RECORD: Final = re.compile(rb"""\s*\{\s*["']?(?:key|value)["']?\s*:""")


def value_lines_warning(source: str, lines: Iterable[tuple[bytes, int]]) -> str:
    """Return a warning about the first of these lines that becomes a value although it may be a
    whole record, or "" if there is none. Each line comes with its number."""
    for line, number in lines:
        if _BEGINS_AS_A_RECORD.match(line) and parse_json_object(line) is None:
            what = _describe(source, number, "the whole line becomes a value without a key")
            return (
                f"{what}; it begins like a record, but is not one JSON object, so check its commas"
                " and quotes; if it is a value, write it as a JSON string in place of LINE in"
                f" {AS_VALUE}"
            )
        fields = parse_json_object(line) if _MAY_BE_A_RECORD.search(line) else None
        if fields and (fix := _whole_record_advice(fields.keys())):
            what = _describe(source, number, "the whole line becomes a value without a key")
            return f"{what}; {fix}"
    return ""


def _whole_record_advice(field_names: Iterable[str]) -> str:
    """Return the spellings of both readings if a line with these fields may be a whole record."""
    names = set(field_names)
    if {"key", "value"} <= names <= set(FIELDS):
        return (
            "it is read as a record only if the other lines are records too,"
            f" so write each line that is a value as {AS_VALUE}"
        )
    # Business data has keys and values too, so only a partition with an offset marks an export.
    spellings = {name.lower(): name for name in sorted(names) if name.isascii()}
    value = next((spellings[name] for name in _VALUE_NAMES if name in spellings), None)
    if value is None and "key" in spellings:
        value = spellings.get("message")  # Kafdrop's `MessageVO`; logs have this field, too.
    has_position = "offset" in spellings and not _PARTITION_NAMES.isdisjoint(spellings)
    has_other_part = any(name in spellings for name in ("key", "topic", "headers"))
    if value is None or not has_position or not has_other_part:
        return ""
    # kafka-ui leaves out a key that is null, but later lines may have one.
    key = spellings.get("key", "Key" if value.istitle() else "key")
    return (
        "if it is a record that a tool such as kcat -J or kafka-ui has exported,"
        f" jq -c '{{key: .{key}, value: .{value}}}' takes the keys and values from such lines"
        " (jq before 1.7 rounds numbers of more than 15 digits);"
        f" otherwise write each line as {AS_VALUE}"
    )
