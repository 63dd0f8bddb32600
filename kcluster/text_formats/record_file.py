"""Reads a whole file of records: the input of `kcluster test-app`, or the seed records of a
topic."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Final

from kcluster.basics.text_decoding import SAVE_AS_UTF8, TextDecoder
from kcluster.basics.wording import pluralize
from kcluster.errors import InvalidInput, UsageError
from kcluster.text_formats import ambiguous_lines, jsonl, record_checks
from kcluster.text_formats.record_lines import LineReader

RECORDS_MAX: Final = 20_000
FILE_BYTES_MAX: Final = 16 << 20
"""The records are in memory, and are written again for each trial and after each reset."""


def read_records(
    path: Path, min_records: int, hint: str = "", warn: Callable[[str], object] = lambda _: None
) -> list[jsonl.InputRecord]:
    """Read a file with one record per line. If the first line or at least half of the lines look
    like the output of `consume -o jsonl`, all are parsed that way; otherwise each line is a record
    value. Raises InvalidInput, also for fewer than `min_records` records.

    `warn` gets at most one sentence, if the file may be meant otherwise than it is read."""
    try:
        with path.open("rb") as stream:
            content = stream.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise InvalidInput(f"cannot read {path}", error.strerror or "", hint) from None
    if len(content) > FILE_BYTES_MAX:
        why = f"it has more than {FILE_BYTES_MAX >> 20} MiB; a few hundred records are enough"
        raise InvalidInput(f"{path} is too large", why)
    reader = LineReader(str(path), TextDecoder(), SAVE_AS_UTF8)
    numbered = enumerate(reader.feed(content, is_last=True), 1)
    lines = [(line, number) for number, line in numbered if line.strip()]
    if reader.problem is not None:
        raise reader.problem
    try:
        texts = [line for line, _ in lines]
        if texts and record_checks.is_json_document(texts):
            what = "it is a JSON document, and not one record in each line"
            raise InvalidInput(what, record_checks.ONE_RECORD_A_LINE)
        if not min_records <= len(lines) <= RECORDS_MAX:
            why = f"it needs between {min_records} and {RECORDS_MAX:,}; a few hundred are best"
            raise InvalidInput(f"it has {pluralize(len(lines), 'record')}", why)
        if texts and record_checks.are_envelopes(texts):
            checker = ambiguous_lines.WholeRecordCheck(str(path), warn, is_format_guessed=True)
            return [_parse_whole_record(line, number, checker) for line, number in lines]
    except UsageError as error:
        raise error.reworded(f"{path}: {error.what}") from None
    warning = ambiguous_lines.value_lines_warning(str(path), lines)
    if texts and not warning:
        warning = record_checks.csv_header_warning(str(path), texts[0])
    if warning:
        warn(warning)
    return [jsonl.InputRecord(number, line) for line, number in lines]


def _parse_whole_record(
    line: bytes, number: int, checker: ambiguous_lines.WholeRecordCheck
) -> jsonl.InputRecord:
    try:
        return jsonl.parse_record(line, number, checker.check)
    except UsageError as error:
        if record_checks.parse_json_object(line) is None:
            raise
        advice = f"if the whole line is the value, write each line as {ambiguous_lines.AS_VALUE}"
        raise error.reworded(why=f"{error.why}\n{advice}") from None
