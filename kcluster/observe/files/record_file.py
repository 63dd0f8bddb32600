"""Reads a whole file of records: the input of `kcluster test-app`, or the seed records of a
topic."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from kcluster.basics.model import pluralize
from kcluster.errors import InvalidInput, UsageError
from kcluster.observe.files import jsonl
from kcluster.observe.files.encodings import LineReader

RECORDS_MAX: Final = 20_000
FILE_BYTES_MAX: Final = 16 << 20
"""The records are in memory, and are written again for each trial and after each reset."""

_HEADER: Final = rb'(?:"?[^\d\s",;][^",;\t]*"?(?:[,;\t] ?|$))+'
"""Columns of which none is empty or begins with a digit."""


def read_records(path: Path, min_records: int, hint: str = "") -> list[jsonl.InputRecord]:
    """Read a file with one record per line. If the first line or at least half of the lines look
    like the output of `consume -o jsonl`, all are parsed that way; otherwise each line is a record
    value. Raises InvalidInput, also for fewer than `min_records` records."""
    try:
        with path.open("rb") as stream:
            content = stream.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise InvalidInput(f"cannot read {path}", error.strerror or "", hint) from None
    if len(content) > FILE_BYTES_MAX:
        why = f"it has more than {FILE_BYTES_MAX >> 20} MiB; a few hundred records are enough"
        raise InvalidInput(f"{path} is too large", why)
    reader = LineReader(is_json=True)
    numbered = enumerate(reader.feed(content, is_last=True), 1)
    lines = [(line, number) for number, line in numbered if line.strip()]
    try:
        if reader.problem is not None:
            raise reader.problem.reworded(hint="saving the file as UTF-8")
        first = lines[0][0].strip() if lines else b""
        if first in (b"[", b"{", b"[{") or (len(lines) == 1 and first.startswith(b"[{")):
            why = "write each record on its own line, as jq -c does; for an array, jq -c '.[]'"
            raise InvalidInput("it is a JSON document, and not one record in each line", why)
        if not min_records <= len(lines) <= RECORDS_MAX:
            why = f"it needs between {min_records} and {RECORDS_MAX:,}; a few hundred are best"
            raise InvalidInput(f"it has {pluralize(len(lines), 'record')}", why)
        are_records = (_is_jsonl_record(line) for line, _ in lines)
        if _is_jsonl_record(first) or 2 * sum(are_records) >= len(lines):
            return [jsonl.parse_record(*entry) for entry in lines]
    except UsageError as error:
        raise error.reworded(f"{path}: {error.what}") from None
    return [jsonl.InputRecord(number, line) for line, number in lines]


def file_format_warning(path: Path, records: Sequence[jsonl.InputRecord]) -> str:
    """Return a warning if each line of a file became a record value although the file seems to be
    kcat -J output or CSV with a header. Return "" otherwise."""
    first = records[0].value or b""
    if {"topic", "partition", "offset", "payload"} <= (parse_json_object(first) or {}).keys():
        fix = "jq -c '{key, value: .payload}' converts them"
        return f"{path} has envelopes of kcat -J, and each whole envelope becomes a value; {fix}"
    if path.suffix.lower() in (".csv", ".tsv") and re.fullmatch(_HEADER, first):
        return f"{path} seems to begin with a header, which becomes a record like any other line"
    return ""


def _is_jsonl_record(line: bytes) -> bool:
    """Return whether a line looks like a record of `consume -o jsonl`. A line with a key and a
    value counts even if it has an unknown field, which is then reported as a mistake."""
    names = (parse_json_object(line) or {}).keys() if b'"value' in line else set()
    return bool(names & {"value", "value_base64"}) and ("key" in names or names <= {*jsonl.FIELDS})


def parse_json_object(text: bytes) -> dict[str, Any] | None:
    """Parse `text` as a JSON object. Return None if it is anything else."""
    with contextlib.suppress(ValueError, RecursionError):
        if isinstance(value := json.loads(text), dict):
            return value
    return None
