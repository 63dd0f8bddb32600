"""Input in the encodings of editors, Windows and spreadsheets gives the same lines as a UTF-8 file,
or an error that names the line and the option."""

from __future__ import annotations

import bz2
import codecs
import gzip
import lzma
import zlib
from pathlib import Path

import pytest

from kcluster.cli.framework import option_defaults
from kcluster.errors import UsageError
from kcluster.text_formats import encodings
from kcluster.text_formats.encodings import BINARY, LineReader
from kcluster.text_formats.record_file import read_records

TEXT = "naïve\tcafé\nzweite Zeile\n\nlast"
LINES = [line.encode() for line in TEXT.split("\n")]


def read(
    content: bytes, encoding: str = "auto", *, chunk: int = 1 << 20, is_json: bool = False
) -> list[bytes]:
    """The lines of the content, read in chunks of this size. Raises its problem."""
    reader = LineReader(encoding, is_json=is_json, source="kcluster produce t")
    lines: list[bytes] = []
    for begin in range(0, len(content), chunk):
        lines += reader.feed(content[begin : begin + chunk])
        if reader.problem is not None:
            raise reader.problem
    lines += reader.feed(b"", is_last=True)
    if reader.problem is not None:
        raise reader.problem
    return lines


FORMS = {
    "clean": TEXT.encode(),
    "last newline": TEXT.encode() + b"\n",
    "bom": codecs.BOM_UTF8 + TEXT.encode(),
    "crlf": TEXT.replace("\n", "\r\n").encode(),
    "notepad": codecs.BOM_UTF8 + TEXT.replace("\n", "\r\n").encode() + b"\r\n",
    "ctrl-z": TEXT.replace("\n", "\r\n").encode() + b"\x1a",
    "ctrl-z on a line of its own": TEXT.replace("\n", "\r\n").encode() + b"\r\n\x1a",
    "cr": TEXT.replace("\n", "\r").encode(),
    "cr with the last": TEXT.replace("\n", "\r").encode() + b"\r",
    "powershell": codecs.BOM_UTF16_LE + TEXT.replace("\n", "\r\n").encode("utf-16-le"),
    "utf-16-be": codecs.BOM_UTF16_BE + TEXT.encode("utf-16-be"),
    "utf-32-le": codecs.BOM_UTF32_LE + TEXT.encode("utf-32-le"),
    "utf-32-be": codecs.BOM_UTF32_BE + TEXT.encode("utf-32-be"),
    "utf-16 and cr": codecs.BOM_UTF16_LE + TEXT.replace("\n", "\r").encode("utf-16-le"),
}


@pytest.mark.parametrize("chunk", [1, 3, 7, 1 << 20])
@pytest.mark.parametrize("form", FORMS)
def test_encodings_with_a_byte_order_mark_give_the_same_lines(form: str, chunk: int) -> None:
    assert read(FORMS[form], chunk=chunk) == LINES


@pytest.mark.parametrize("encoding", ["windows-1252", "latin-1", "mac-roman", "utf-16-le"])
def test_a_named_encoding_is_used(encoding: str) -> None:
    content = TEXT.encode(encoding)
    assert read(content, encodings.normalize_encoding(encoding), chunk=5) == LINES


def test_a_byte_order_mark_comes_before_a_named_encoding() -> None:
    assert read(codecs.BOM_UTF8 + TEXT.encode(), "cp1252") == LINES


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
def test_json_needs_no_byte_order_mark(encoding: str) -> None:
    text = '{"value": "é"}\r\n{"value": "日本"}'
    assert read(text.encode(encoding), is_json=True, chunk=3) == text.encode().split(b"\r\n")


@pytest.mark.parametrize(
    ("content", "encoding", "message", "hint"),
    [
        ("a\nMüller\n".encode("cp1252"), "auto", "line 2 is not UTF-8", "windows-1252"),
        ("Grüße\r\nb".encode("utf-16-le"), "auto", "line 1 looks like UTF-16", "utf-16-le"),
        ("Grüße\r\nb".encode("utf-16-be"), "auto", "line 1 looks like UTF-16", "utf-16-be"),
        # PowerShell's >> adds UTF-16 to a file in UTF-8.
        (b"a\n" + "bcd\r\n".encode("utf-16-le"), "auto", "line 2 looks like UTF-16", "utf-16-le"),
        (b"a\nb\xff\n", "utf-8", "line 2 is not UTF-8", "binary"),
        (codecs.BOM_UTF16_LE + b"a\0\n\0b", "auto", "line 2 is not UTF-16-LE", "binary"),
    ],
)
def test_text_in_another_encoding_is_refused_with_its_line(
    content: bytes, encoding: str, message: str, hint: str
) -> None:
    with pytest.raises(UsageError, match=message) as raised:
        read(content, encoding)
    assert raised.value.hint.startswith(f"kcluster produce t --encoding {hint}")


def test_the_lines_before_a_refused_one_are_returned() -> None:
    reader = LineReader()
    assert reader.feed(b"a\nb\nM\xfcller\nc\n") == [b"a", b"b"]
    assert reader.problem is not None


@pytest.mark.parametrize(
    ("name", "module"), [("gzip", gzip), ("bzip2", bz2), ("xz", lzma), ("zlib", zlib)]
)
def test_a_compressed_file_is_refused_unless_its_bytes_are_wanted(name, module, tmp_path) -> None:
    content = module.compress(b'{"id": 1}\n' * 500)
    reader = LineReader()
    assert reader.feed(content, is_last=True) == []
    assert f"compressed with {name}" in reader.problem.what
    assert LineReader(BINARY).feed(content, is_last=True)
    (tmp_path / "orders").write_bytes(content)
    with pytest.raises(UsageError, match=f"compressed with {name}"):
        read_records(tmp_path / "orders", 1)


def test_binary_lines_are_not_changed() -> None:
    """Without an option, lines with control characters that are not UTF-8 count as binary."""
    data = b"\x08\x96\x01\xff"
    assert read(data + b"\n\xfcber\n" + data) == [data, b"\xfcber", data]
    mixed = codecs.BOM_UTF8 + b"\xff\r\n\x1a"
    assert read(mixed, BINARY, chunk=2) == [codecs.BOM_UTF8 + b"\xff\r", b"\x1a"]


def test_a_line_that_is_too_long_for_a_record_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(encodings, "LINE_BYTES_MAX", 1 << 20)
    with pytest.raises(UsageError, match="line 2 is longer than 1 MiB"):
        read(b"a\n" + b"x" * (2 << 20), chunk=1 << 16)
    long = b"\r".join([b"x" * 1000] * 3000)
    assert read(long, chunk=1 << 16) == long.split(b"\r")


def test_an_unknown_encoding_is_refused() -> None:
    for name in ("foo", "base64", ""):
        with pytest.raises(UsageError, match="there is no encoding"):
            encodings.normalize_encoding(name)


# --- kcluster.toml --------------------------------------------------------------------------

TOML = '# Größe\n[up]\nbrokers = 5\nhost = "::1"\n'


@pytest.mark.parametrize(
    "content",
    [
        codecs.BOM_UTF8 + TOML.encode(),
        TOML.replace("\n", "\r\n").encode() + b"\x1a",
        TOML.replace("\n", "\r").encode(),
        codecs.BOM_UTF16_LE + TOML.replace("\n", "\r\n").encode("utf-16-le"),
        TOML.encode("utf-16-le"),
        TOML.rstrip().encode(),
    ],
)
def test_config_files_are_read_in_all_these_encodings(tmp_path: Path, content: bytes) -> None:
    place = tmp_path / "kcluster.toml"
    place.write_bytes(content)
    assert {key: value for key, (value, _) in option_defaults.read_values([place]).items()} == {
        ("up", "brokers"): 5,
        ("up", "host"): "::1",
    }


def test_characters_of_word_processors_are_named(tmp_path: Path) -> None:
    place = tmp_path / "kcluster.toml"
    for text, character_name in (
        ("[up]\nbrokers =\u00a05\n", "U+00A0 no-break space"),
        ("[up]\nhost = \u201c::1\u201d\n", "U+201C left double quotation mark"),
    ):
        place.write_text(text, "utf-8")
        with pytest.raises(UsageError, match="is not valid TOML") as raised:
            option_defaults.read_values([place])
        assert raised.value.why.endswith(f"there is {character_name}")


def test_a_config_file_in_a_legacy_code_page_is_refused_with_its_line(tmp_path: Path) -> None:
    place = tmp_path / "kcluster.toml"
    place.write_bytes(b"[up]\n" + TOML.encode("cp1252"))
    with pytest.raises(UsageError, match=r"kcluster\.toml: line 2 is not UTF-8"):
        option_defaults.read_values([place])
