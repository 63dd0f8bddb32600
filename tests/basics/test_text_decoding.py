"""Each reader of users' files gives the same result in each encoding and with each line end, and
the same error for a file that is not text."""

from __future__ import annotations

import gzip
import re
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest

import kcluster
from kcluster.basics import user_files
from kcluster.cli.commands import reassign
from kcluster.cli.scripts import group_offsets
from kcluster.client.security import connection_security, key_stores, properties
from kcluster.errors import UsageError
from kcluster.registry import schema_files
from kcluster.supervisor_client.passwords import read_password_file
from kcluster.text_formats.record_file import read_records
from kcluster.tools.chaos.scenarios.scenario import read_scenario_text
from kcluster.tools.learn.lesson_files import read_lesson

PACKAGE = Path(kcluster.__file__).parent
LESSON = min((PACKAGE / "tools" / "learn").rglob("*.toml")).read_text("utf-8")
PEM = "# Zürich\n-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"


class Reader(NamedTuple):
    read: Callable[[Path], object]
    text: str


def read_trust_store(file: Path) -> str:
    return key_stores.load_trust_store({"ssl.truststore.location": str(file)}, lambda _: None)


def read_ca(file: Path) -> str:
    return key_stores.normalize_pem(connection_security.read_file_or_pem(str(file), "the CA"))


STRICT = {
    "TOML": Reader(user_files.read_toml, '[up]\nhost = "Zürich"\n'),
    "scenario": Reader(read_scenario_text, '# Zürich\nduration = "5s"\n'),
    "lesson": Reader(lambda file: read_lesson(file).lesson, LESSON),
    "records": Reader(lambda file: read_records(f"lines:{file}", 1), "Zürich\n\nKöln\n"),
    "schema": Reader(schema_files._read_schema_text, '{"type": "int",\n"doc": "Zürich"}\n'),
    "password": Reader(read_password_file, "grün\nnext\n"),
    "properties": Reader(properties.read_properties, "security.protocol=SSL\na=Zü\\\n  rich\n"),
    "offsets": Reader(
        lambda file: group_offsets._read_file(str(file), None), "\nbüro,a,0,4\n \nbüro,a,1,7\n\n"
    ),
    "reassignment": Reader(
        reassign._read_assignment,
        '{"partitions": [\n{"topic": "a", "partition": 0, "replicas": [3, 1]}]}\n',
    ),
}
LENIENT = {
    "trust store": Reader(read_trust_store, PEM),
    "CA": Reader(read_ca, PEM),
    "example data": Reader(
        lambda file: schema_files._is_data_file(file, False), '{"id": 1,\n"city": "Zürich"}\n'
    ),
}
"""These look for ASCII in a file, so its other bytes do not matter."""
READERS = STRICT | LENIENT

ENCODINGS = ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"]


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "file.json"


def read(name: str, file: Path, content: bytes) -> object:
    file.write_bytes(content)
    return READERS[name].read(file)


@pytest.mark.parametrize("encoding", ENCODINGS)
@pytest.mark.parametrize("name", READERS)
def test_each_encoding_and_line_end_gives_the_same_result(
    name: str, encoding: str, file: Path
) -> None:
    text = READERS[name].text
    expected = read(name, file, text.encode())
    assert expected
    for mark in ("", "\ufeff"):
        for line_end in ("\n", "\r\n", "\r"):
            content = (mark + text.replace("\n", line_end)).encode(encoding)
            assert read(name, file, content) == expected, (mark, line_end)


@pytest.mark.parametrize("name", [*LENIENT, "properties"])
def test_properties_and_comments_can_be_in_latin_1(name: str, file: Path) -> None:
    text = READERS[name].text
    assert read(name, file, text.encode("latin-1")) == read(name, file, text.encode())


NOT_TEXT = {
    "UTF-16 after UTF-8": (b"a\r\n" + "secret\r\n".encode("utf-16-le"), 2),
    "UTF-16 that is cut": ("a\nb\nsecret".encode("utf-16")[:-1], 3),
    "a mark before a code page": (b"\xef\xbb\xbfa\rsecret\xfc\r", 2),
    "gzip": (gzip.compress(b"a\n", mtime=0), 1),
}


@pytest.mark.parametrize("form", NOT_TEXT)
@pytest.mark.parametrize("name", STRICT)
def test_a_file_that_is_not_text_is_refused_with_its_line(name: str, form: str, file: Path) -> None:
    content, line = NOT_TEXT[form]
    with pytest.raises(UsageError, match=rf"^{file}: line {line} is not \S+ text") as raised:
        read(name, file, content)
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize("name", sorted(STRICT.keys() - {"properties"}))
def test_a_code_page_is_not_guessed(name: str, file: Path) -> None:
    with pytest.raises(UsageError, match="line 2 is not UTF-8 text"):
        read(name, file, "a\nGröße\n".encode("windows-1252"))


def test_properties_in_damaged_utf_16_are_not_taken_for_latin_1(file: Path) -> None:
    with pytest.raises(UsageError, match="line 1 is not"):
        read("properties", file, "security.protocol=SSL\n".encode("utf-16-le")[:-1])


@pytest.mark.parametrize(
    ("text", "character"),
    [
        ("[up]\nbrokers =\u00a05\n", "U+00A0 no-break space"),
        ("[up]\nhost = \u201c::1\u201d\n", "U+201C left double quotation mark"),
    ],
)
def test_characters_of_word_processors_are_named(text: str, character: str, file: Path) -> None:
    with pytest.raises(UsageError, match="is not valid TOML") as raised:
        read("TOML", file, text.encode())
    assert raised.value.why.endswith(f"there is {character}")


def test_no_other_module_detects_an_encoding() -> None:
    detects = re.compile(r"detect_encoding|codecs\.BOM|utf-8-sig").search
    found = [path.name for path in PACKAGE.rglob("*.py") if detects(path.read_text("utf-8"))]
    assert found == ["text_decoding.py"]
