"""Reads the input of `kcluster produce`, and warns if it seems to have another format."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any

from kcluster.basics.command_hints import shell_quote
from kcluster.basics.text_decoding import TextDecoder, decode_text
from kcluster.cli.framework import output
from kcluster.errors import InvalidInput, KclusterError
from kcluster.text_formats import ambiguous_lines, record_checks
from kcluster.text_formats.jsonl import InputRecord, Parse, parse_record
from kcluster.text_formats.record_lines import AUTO, BINARY, LINE_BYTES_MAX, LineReader

STANDARD_INPUT = "the input"
Lines = list[tuple[int, bytes]]
"""Lines that have arrived together, each after its number."""

USE_WHOLE = "--whole writes all of it unchanged as one record"
USE_ENCODING = "--encoding names another encoding, such as windows-1252, utf-16-le or utf-16-be"
USE_BINARY = "--encoding binary writes the lines unchanged"

TEXT_BYTES = b"\t\n\f\r\x1b" + bytes(range(0x20, 0x7F)) + bytes(range(0x80, 0x100))
"""The bytes of text in UTF-8. Other control characters are a sign of binary data."""


@dataclass(frozen=True, slots=True)
class InputStream:
    """The file of --file, or the standard input."""

    name: str
    file: IO[Any] | None
    """None if the shell has closed the standard input."""
    skips_empty_lines: bool


def input_name(path: Path | None) -> str:
    """Return what messages call the input that --file names."""
    return STANDARD_INPUT if path is None or str(path) == "-" else str(path)


@contextmanager
def open_input(path: Path | None) -> Iterator[InputStream]:
    """Open the file of --file, or the standard input for None and `-`. Raises InvalidInput if the
    file cannot be read."""
    if path is None or str(path) == "-":
        yield InputStream(STANDARD_INPUT, sys.stdin, skips_empty_lines=path is not None)
        return
    try:
        file = path.open("rb")
    except OSError as error:
        raise InvalidInput(f"cannot read {path}", error.strerror or "") from None
    with file:
        yield InputStream(str(path), file, skips_empty_lines=True)


def read_whole(
    stream: InputStream, read_chunk: Callable[[int], bytes], *, is_json: bool
) -> Iterator[Lines]:
    """Yield all of the input as line 1. Only JSON for a schema is converted to UTF-8."""
    content = bytearray()
    while stream.file is not None and (chunk := read_chunk(stream.file.fileno())):
        content += chunk
        if len(content) > LINE_BYTES_MAX:
            what = f"{stream.name} has more than {LINE_BYTES_MAX >> 20} MiB"
            raise InvalidInput(what, "a record cannot be that large")
    value = bytes(content)
    if is_json:
        value = decode_text(value, stream.name).encode()
        if not value.strip():
            raise InvalidInput(f"{stream.name} is empty", "--schema needs a JSON value")
    yield [(1, value)]


def make_line_reader(
    name: str, encoding: str, *, is_json: bool, delimiter: bytes | None
) -> LineReader:
    """Return the reader for the input `name`, with the values of --encoding and -K."""
    advice = USE_ENCODING if is_json else f"{USE_ENCODING}; {USE_BINARY}, and {USE_WHOLE}"
    if encoding == BINARY:
        return LineReader(name, None, advice)
    allows_zero = b"\0" in (delimiter or b"")
    if encoding == AUTO:
        # Only in JSON do zero bytes prove UTF-16 or UTF-32. Other lines may be binary.
        encoding = "" if is_json and not allows_zero else "utf-8"
    return LineReader(name, TextDecoder(encoding, allows_zero=allows_zero), advice)


def read_lines(
    stream: InputStream,
    reader: LineReader,
    read_chunk: Callable[[int], bytes],
    *,
    checks_format: bool,
    suggests_whole: bool = False,
) -> Iterator[Lines]:
    """Yield the lines of each chunk of the input, as soon as it arrives. With `checks_format`, the
    first lines that arrive together are judged by `warn_of_format`. With `suggests_whole`, the
    first line with control characters gets a warning."""
    number = 0
    is_last = False
    while not is_last:
        chunk = b"" if stream.file is None else read_chunk(stream.file.fileno())
        is_last = not chunk
        lines = reader.feed(chunk, is_last=is_last)
        if checks_format:
            filled = [(line, at) for at, line in enumerate(lines, number + 1) if line.strip()]
            if filled:
                checks_format = False
                warn_of_format(stream.name, filled)
        # A regular expression would take five times as long as `translate`.
        if suggests_whole and b"".join(lines).translate(None, TEXT_BYTES):
            suggests_whole = False
            what = f"{stream.name} is binary, but it is split into records at each newline byte"
            output.warning(f"{what}; {USE_WHOLE}, and -i lines turns off this warning")
        numbered = list(enumerate(lines, number + 1))
        number += len(lines)
        if stream.skips_empty_lines:
            numbered = [(at, line) for at, line in numbered if line.strip()]
        yield numbered
        if reader.problem is not None:
            raise reader.problem


def parse_blocks(chunks: Iterable[Lines], parse: Parse, size: int) -> Iterator[list[InputRecord]]:
    """Yield the records of the lines in blocks of at most `size`. No record waits for more input.

    The error of a line is raised after the records before that line have been yielded."""
    for lines in chunks:
        for start in range(0, len(lines), size):
            block = []
            try:
                for number, line in lines[start : start + size]:
                    if (record := parse(line, number)) is not None:
                        block.append(record)
            except KclusterError:
                yield block
                raise
            yield block


def warn_of_format(source: str, numbered_lines: Sequence[tuple[bytes, int]]) -> None:
    """Print a warning if these lines, which become values, seem to have another format."""
    lines = [line for line, _ in numbered_lines]
    if record_checks.is_json_document(lines):
        what = f"{source} is a JSON document, but each of its lines becomes a record"
        output.warning(f"{what}; {USE_WHOLE}; or {record_checks.ONE_RECORD_A_LINE}")
    elif record_checks.are_envelopes(lines) and _is_whole_record(lines[0]):
        _warn_of_envelopes(source)
    elif warning := ambiguous_lines.value_lines_warning(source, numbered_lines):
        output.warning(f"{warning}; then add -i jsonl; -i lines turns off this warning")
    elif warning := record_checks.csv_header_warning(source, lines[0]):
        output.warning(warning)


def warn_of_value(value: str) -> None:
    """Print a warning if the value of a single record names a file, also in curl's form @FILE, or
    the standard input, or if it is a whole record."""
    name = value.removeprefix("@")
    if value == "-":
        output.warning("the value of the record is -; without a value, the standard input is read")
    elif os.path.isfile(name):  # noqa: PTH113 - Path.is_file raises an error for a long value
        what = f"{name} is a file, but the value of the record is its name"
        fix = (
            f"--file {shell_quote(name)} writes its lines, or with --whole all of it as one record"
        )
        output.warning(f"{what}; {fix}")
    elif _is_whole_record(os.fsencode(value)):
        _warn_of_envelopes(STANDARD_INPUT)


def _is_whole_record(line: bytes) -> bool:
    """Whether -i jsonl would accept this line."""
    try:
        parse_record(line, 1)
    except InvalidInput:
        return False
    return True


def _warn_of_envelopes(source: str) -> None:
    output.warning(
        f"{source} has envelopes of consume -o jsonl, and each whole envelope becomes a value;"
        " -i jsonl writes the records in them, and -i lines turns off this warning"
    )
