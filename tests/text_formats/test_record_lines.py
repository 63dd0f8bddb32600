"""The input of `produce` gives the same lines in each encoding and however it is cut into chunks,
or an error that names the line and the options."""

from __future__ import annotations

import codecs
import gzip

import pytest

from kcluster.cli.records.produce_input import make_line_reader
from kcluster.errors import UsageError
from kcluster.text_formats import record_lines
from kcluster.text_formats.record_lines import LineReader, normalize_encoding

TEXT = "naïve\tcafé\nzweite Zeile 😀\n\nlast"
LINES = TEXT.encode().split(b"\n")

WIDE = ["utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"]
CHUNK_SIZES = [1, 3, 7, 1 << 20]


def reader_for(
    encoding: str = "auto", *, is_json: bool = False, delimiter: bytes | None = None
) -> LineReader:
    encoding = normalize_encoding(encoding)
    return make_line_reader("in.txt", encoding, is_json=is_json, delimiter=delimiter)


def feed(reader: LineReader, content: bytes, chunk_size: int = 1 << 20) -> list[bytes]:
    """Return the lines that the reader gives before the end of the content or a problem."""
    chunks = [content[start : start + chunk_size] for start in range(0, len(content), chunk_size)]
    lines: list[bytes] = []
    for chunk in [*chunks, b""]:
        if reader.problem is None:
            lines += reader.feed(chunk, is_last=not chunk)
    return lines


@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize(
    ("mark", "encoding"), [("", "utf-8"), *(("\ufeff", name) for name in ["utf-8", *WIDE])]
)
def test_a_byte_order_mark_selects_the_encoding(mark: str, encoding: str, line_end: str) -> None:
    for text in (TEXT, TEXT + "\n"):
        content = (mark + text.replace("\n", line_end)).encode(encoding)
        for chunk_size in CHUNK_SIZES:
            assert feed(reader_for(), content, chunk_size) == LINES
            assert feed(reader_for("windows-1252" if mark else "utf-8"), content) == LINES


@pytest.mark.parametrize("encoding", ["windows-1252", "latin-1", "mac-roman", "gb18030", *WIDE])
def test_a_named_encoding_is_used(encoding: str) -> None:
    content = "naïve\r\ncafé".encode(encoding)
    assert feed(reader_for(encoding), content, 5) == ["naïve".encode(), "café".encode()]


@pytest.mark.parametrize("encoding", WIDE)
def test_only_json_needs_no_byte_order_mark(encoding: str) -> None:
    text = '{"value": "é"}\r\n{"value": "日本"}'
    content = text.encode(encoding)
    for chunk_size in CHUNK_SIZES:
        assert feed(reader_for(is_json=True), content, chunk_size) == text.encode().split(b"\r\n")
    reader = reader_for()
    assert feed(reader, content) == []
    assert reader.problem is not None


def test_json_whose_first_line_is_one_character_is_detected_in_any_chunks() -> None:
    content = "1\n2\n".encode("utf-16-le")
    for chunk_size in range(1, len(content)):
        assert feed(reader_for(is_json=True), content, chunk_size) == [b"1", b"2"]


@pytest.mark.parametrize(("content", "line"), [(b"a\rb\xe9c\nd\n", 1), (b"a\rb\rM\x9fller\r", 3)])
def test_a_cr_before_an_invalid_byte_ends_no_record(content: bytes, line: int) -> None:
    reader = reader_for()
    assert feed(reader, content) == []
    assert f"line {line} " in reader.problem.what


@pytest.mark.parametrize("is_json", [False, True])
@pytest.mark.parametrize("first", [b"\n", b"1\n", b"1\r\n", "\ufeff\n".encode("utf-16-le")])
def test_no_complete_line_waits_for_more_input(first: bytes, is_json: bool) -> None:
    assert len(reader_for(is_json=is_json).feed(first)) == 1


@pytest.mark.parametrize(
    ("content", "encoding", "before", "name"),
    [
        (b"a\nb\nM\xfcller\nc\n", "auto", [b"a", b"b"], "UTF-8"),
        (b"a\nb\xc3", "auto", [b"a"], "UTF-8"),
        (b"a\0b\0\n", "auto", [], "UTF-8"),
        (b"\0\0\0\0\x01\x02a\n", "auto", [], "UTF-8"),
        (gzip.compress(b"a\n" * 500, mtime=0), "auto", [], "UTF-8"),
        # PowerShell's >> adds UTF-16 to a file in UTF-8.
        (b"a\n" + "bcd\r\n".encode("utf-16-le"), "auto", [b"a"], "UTF-8"),
        (codecs.BOM_UTF8 + b"a\n\xff\n", "auto", [b"a"], "UTF-8"),
        (codecs.BOM_UTF16_LE + b"a\0\n\0b", "auto", [b"a"], "UTF-16"),
        (b"a\n\x81\n", "windows-1252", [b"a"], "CP1252"),
        ("ab\n".encode("utf-16-le"), "windows-1252", [], "CP1252"),
        ("ab\n".encode("utf-16-le"), "utf-16", [], "UTF-16"),
        (b"a\n+2D0-\n", "utf-7", [b"a"], "UTF-7"),
    ],
)
def test_the_lines_before_one_that_is_not_text_are_returned_and_the_error_names_it(
    content: bytes, encoding: str, before: list[bytes], name: str
) -> None:
    for chunk_size in CHUNK_SIZES:
        reader = reader_for(encoding)
        assert feed(reader, content, chunk_size) == before
        assert reader.problem is not None
        assert reader.problem.what == f"in.txt: line {len(before) + 1} is not {name} text"
        assert "--encoding binary" in reader.problem.why
        assert "--whole" in reader.problem.why


def test_binary_lines_are_not_changed() -> None:
    lines = [codecs.BOM_UTF8 + b"\xff\r", b"", b"a\0b\0", b"\r\x1a"]
    for chunk_size in CHUNK_SIZES:
        assert feed(reader_for("binary"), b"\n".join(lines), chunk_size) == lines


@pytest.mark.parametrize("is_json", [False, True])
def test_a_zero_byte_can_be_the_delimiter_of_keys(is_json: bool) -> None:
    reader = reader_for(is_json=is_json, delimiter=b"\0")
    assert feed(reader, b"k\x001\r\nl\x002") == [b"k\x001", b"l\x002"]


def test_a_cr_within_a_line_is_a_part_of_its_record() -> None:
    for chunk_size in CHUNK_SIZES:
        assert feed(reader_for(), b"a\rb\nc\rd", chunk_size) == [b"a\rb", b"c\rd"]


@pytest.mark.parametrize("encoding", ["auto", "binary"])
def test_a_line_that_is_too_long_for_a_record_is_refused(
    encoding: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(record_lines, "LINE_BYTES_MAX", 1 << 20)
    longest = b"x" * (1 << 20)
    reader = reader_for(encoding)
    assert feed(reader, longest + b"\n" + longest + b"x", 1 << 16) == [longest]
    assert reader.problem is not None
    assert reader.problem.what == "line 2 is longer than 1 MiB"


def test_input_with_cr_can_be_larger_than_a_line(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(record_lines, "LINE_BYTES_MAX", 1 << 20)
    lines = [b"x" * 1000] * 3000
    assert feed(reader_for(), b"\r".join(lines), 1 << 16) == lines


def test_an_unknown_encoding_is_refused() -> None:
    for name in ("foo", "base64", ""):
        with pytest.raises(UsageError, match="there is no encoding"):
            normalize_encoding(name)
