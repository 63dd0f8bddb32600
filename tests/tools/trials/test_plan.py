"""The input files of `kcluster test-app`, and options that do not fit together."""

from __future__ import annotations

import codecs
import json
from pathlib import Path
from typing import Any

import pytest

from kcluster.errors import InvalidInput, UsageError
from kcluster.text_formats.record_file import FILE_BYTES_MAX, RECORDS_MAX
from kcluster.tools.trials.plan import (
    RECORDS_MIN,
    InputFile,
    TrialPlan,
    read_input_file,
)

VALUES = [f'{{"id":{n},"city":"Köln"}}' for n in range(RECORDS_MIN)]
RECORDS = [f'{{"key":"k{n}","value":{value}}}' for n, value in enumerate(VALUES)]


def read(directory: Path, content: bytes | list[str], least: int = RECORDS_MIN) -> InputFile:
    path = directory / "orders.txt"
    path.write_bytes(content if isinstance(content, bytes) else "\n".join(content).encode())
    return read_input_file("in", path, least)


def refusal(directory: Path, content: bytes | list[str]) -> str:
    with pytest.raises(UsageError) as error:
        read(directory, content)
    assert str(directory / "orders.txt") in error.value.what
    return f"{error.value.what}: {error.value.why}"


@pytest.mark.parametrize("lines", [VALUES, RECORDS], ids=["values", "records"])
@pytest.mark.parametrize("end", ["\n", "\r\n"], ids=["LF", "CRLF"])
@pytest.mark.parametrize(
    ("mark", "encoding"),
    [
        (b"", "utf-8"),
        (codecs.BOM_UTF8, "utf-8"),
        (codecs.BOM_UTF16_LE, "utf-16-le"),
        (codecs.BOM_UTF16_BE, "utf-16-be"),
    ],
    ids=["UTF-8", "BOM", "UTF-16LE", "UTF-16BE"],
)
def test_files_of_any_editor_have_the_same_records(
    tmp_path: Path, lines: list[str], end: str, mark: bytes, encoding: str
) -> None:
    file = read(tmp_path, mark + (end.join(lines) + end).encode(encoding))
    assert [record.value for record in file.records] == [value.encode() for value in VALUES]
    assert file.records[0].key == (b"k0" if lines is RECORDS else None)
    assert file.is_json


def test_empty_lines_are_no_records_and_count_in_the_numbers_of_lines(tmp_path: Path) -> None:
    file = read(tmp_path, ["", RECORDS[0], " \t", "\r", *RECORDS[1:], "", ""])
    assert [record.number for record in file.records] == [2, *range(5, 14)]
    assert "it has 9 records" in refusal(tmp_path, ["", *RECORDS[1:], " ", ""])


def test_a_line_of_consume_keeps_its_key_headers_partition_and_time(tmp_path: Path) -> None:
    line = {
        "topic": "old",
        "partition": 1,
        "offset": 7,
        "timestamp": 5,
        "key": "k",
        "value_base64": "/w==",
        "headers": {"source": "web"},
    }
    [record] = read(tmp_path, [json.dumps(line)], least=1).records
    assert (record.value, record.key, record.headers) == (b"\xff", b"k", [("source", b"web")])
    assert (record.partition, record.timestamp_ms) == (1, 5)


@pytest.mark.parametrize(
    "line", ['{"sensor": 1, "value": 20}', '{"key": "k"}', "[1]", " plain text ", "[" * 5000]
)
def test_a_line_that_consume_would_not_print_is_a_value(tmp_path: Path, line: str) -> None:
    [record] = read(tmp_path, [line], least=1).records
    assert (record.key, record.value) == (None, line.encode())


def test_the_input_is_json_only_if_all_values_are_objects_or_tombstones(tmp_path: Path) -> None:
    assert read(tmp_path, [*RECORDS, '{"key": "k", "value": null}']).is_json
    assert not read(tmp_path, [*VALUES, "17"]).is_json
    assert not read(tmp_path, [*VALUES, "text"]).is_json


@pytest.mark.parametrize("line", ["text", '{"key": "k"}', '{"value": 1, "kee": "k"}'])
def test_a_wrong_line_among_records_is_named(tmp_path: Path, line: str) -> None:
    assert "line 12 is not a record" in refusal(tmp_path, ["", *RECORDS, line])


def test_a_file_in_utf_16_that_is_cut_is_refused(tmp_path: Path) -> None:
    assert "UTF-16" in refusal(tmp_path, "\n".join(VALUES).encode("utf-16")[:-1])


@pytest.mark.extended
def test_the_number_of_records_has_bounds(tmp_path: Path) -> None:
    assert len(read(tmp_path, ["x"] * RECORDS_MAX).records) == RECORDS_MAX
    for count in (0, RECORDS_MIN - 1, RECORDS_MAX + 1):
        assert "between 10 and 20,000" in refusal(tmp_path, ["x"] * count)


def test_the_size_of_a_file_has_a_bound(tmp_path: Path) -> None:
    content = (b"x" * 65_535 + b"\n") * (FILE_BYTES_MAX // 65_536)
    assert len(read(tmp_path, content).records) == FILE_BYTES_MAX // 65_536
    assert "more than 16 MiB" in refusal(tmp_path, content + b"x")


@pytest.mark.parametrize(("name", "why"), [("missing", "No such file"), (".", "directory")])
def test_a_file_that_cannot_be_read_is_named(tmp_path: Path, name: str, why: str) -> None:
    with pytest.raises(InvalidInput, match="cannot read") as error:
        read_input_file("in", tmp_path / name)
    assert why in error.value.why


def plan(**options: Any) -> TrialPlan:
    return TrialPlan(**{"program": ["app"], "inputs": {"in": "orders.jsonl"}} | options)


@pytest.mark.parametrize(
    ("options", "why"),
    [
        ({"program": "python app.py"}, "a list of words"),
        ({"program": []}, "a list of words"),
        ({"inputs": {}}, "needs a file"),
        ({"inputs": {"a": "a", "b": "b"}, "feed": "curl"}, "one file"),
        ({"inputs": {"": "a"}}, "TOPIC=FILE"),
        ({"lookups": {"": "a"}}, "TOPIC=FILE"),
        ({"lookups": {"in": "a"}}, "topic in is an input"),
        ({"outputs": ["in"]}, "topic in is an input"),
        ({"last_value": ["in"]}, "topic in is an input"),
        ({"expect": "exactly_once"}, "not 'exactly_once'"),
        ({"keep": True}, "one trial"),
        ({"keep": True, "trials": ["refuse", "leader"]}, "one trial"),
        ({"timeout": 0}, "above 0"),
        ({"settle": -1}, "above 0"),
    ],
    ids=str,
)
def test_wrong_options_are_refused(options: dict[str, Any], why: str) -> None:
    with pytest.raises(InvalidInput) as error:
        plan(**options).check()
    assert why in error.value.why


def test_options_that_fit_are_accepted() -> None:
    plan(inputs={"": "a"}, feed="curl").check()
    plan(keep=True, trials=["refuse"], lookups={"table": "b"}, outputs=["out"]).check()
