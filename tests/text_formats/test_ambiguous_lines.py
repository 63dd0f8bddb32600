"""A JSON line that can be read in two ways is refused, and the hint of the error works."""

from __future__ import annotations

import itertools
import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

import kcluster
from kcluster.basics.partitions import TopicPartition
from kcluster.client_core.consumer_types import ConsumerRecord
from kcluster.errors import InvalidInput, UsageError
from kcluster.text_formats.record_file import read_records
from kcluster.text_formats.record_json import format_json_line
from kcluster.wire.records.batches import Record
from tests.text_formats.test_jsonl import KINDS

ROOT = Path(__file__).parents[2]
READING = '{"timestamp":1767000000,"value":21.5}'

OWN_DATA = {
    READING: b"21.5",
    '{"topic":"hall/door","value":"open"}': b"open",
    '{"offset":0,"value":{"x":1}}': b'{"x":1}',
    '{"timestamp":0,"value":null}': None,
    '{"value":21.5}': b"21.5",
    '{"value":"on"}': b"on",
}
"""Lines that may be whole records, with the values that they then have."""

EXPORTS = {
    "kcat": '{"topic":"t","partition":0,"offset":3,"ts":1,"key":"ada","payload":"tea"}',
    "kafka-ui": '{"Value":"tea","Offset":3,"Key":"ada","Partition":0,"Headers":{}}',
    "old kafka-ui": '{"Content":"tea","Offset":3,"Key":"ada","Partition":0,"Headers":{}}',
    "Kafdrop": '{"partition":0,"offset":3,"message":"tea","key":"ada","headers":{}}',
    "SQL": '{"PARTITION_ID":0,"OFFSET":3,"KEY":"ada","VALUE":"tea"}',
}


def read(tmp_path: Path, *lines: str, name: str = "seed.txt") -> list[tuple[Any, Any]]:
    """Return the keys and values of a seed file with these lines."""
    (tmp_path / name.rpartition(":")[2]).write_text("\n".join(lines))
    return [(record.key, record.value) for record in read_records(name, 1, directory=tmp_path)]


def refusal(tmp_path: Path, *lines: str, name: str = "seed.txt") -> InvalidInput:
    """Return the error for these lines, after checking that its hint stores each as a value."""
    with pytest.raises(InvalidInput) as raised:
        read(tmp_path, *lines, name=name)
    [as_lines] = re.findall(r"lines:\S+", raised.value.hint)
    values = [(None, line.encode()) for line in lines if line]
    assert read(tmp_path, *lines, name=as_lines) == values
    return raised.value


@pytest.mark.parametrize("line", OWN_DATA)
def test_own_data_that_may_be_a_record_is_refused(line: str, tmp_path: Path) -> None:
    error = refusal(tmp_path, '{"key": "a", "value": 1}', "", line)
    assert error.what.startswith(f"{tmp_path}/seed.txt: line 3 ")
    [as_jsonl] = re.findall(r"jsonl:\S+", error.hint)
    assert read(tmp_path, line, name=as_jsonl) == [(None, OWN_DATA[line])]
    assert read(tmp_path, f'{{"key": null, {line[1:]}') == [(None, OWN_DATA[line])]


@pytest.mark.parametrize("line", EXPORTS.values(), ids=list(EXPORTS))
def test_the_export_of_another_tool_is_refused(line: str, tmp_path: Path) -> None:
    error = refusal(tmp_path, "tea", "", line, line)
    assert ("line 3 " in error.what, "jsonl:" in error.hint) == (True, False)
    assert read(tmp_path, run_jq(error.why, line)) == [(b"ada", b"tea")]


def run_jq(advice: str, text: str) -> str:
    if shutil.which("jq") is None:
        pytest.skip("jq is not installed")
    [program] = re.findall("jq -c '(.*?)'", advice)
    return subprocess.check_output(["jq", "-c", program], input=text, text=True)


def test_the_advice_keeps_the_keys_after_a_first_line_without_one(tmp_path: Path) -> None:
    text = '{"Value":"milk","Offset":2,"Partition":0,"Headers":{}}\n' + EXPORTS["kafka-ui"]
    why = refusal(tmp_path, *text.splitlines()).why
    assert read(tmp_path, run_jq(why, text)) == [(None, b"milk"), (b"ada", b"tea")]


@pytest.mark.parametrize(
    "line",
    [
        '{"key":"a","value":{"id":1},}',
        '{"key":"a","value":{"id":1}},',
        "{'key': 'a', 'value': 1}",
        '{"value":1}{"value":2}',
    ],
)
def test_a_record_with_a_slip_in_its_json_is_refused(line: str, tmp_path: Path) -> None:
    error = refusal(tmp_path, line, line, '{"key":"c","value":3}')
    assert ("line 1 " in error.what, "is not one JSON object" in error.why) == (True, True)


def test_own_data_that_is_no_valid_record_can_be_named_as_lines(tmp_path: Path) -> None:
    refusal(tmp_path, '{"timestamp":"2014-04-01 00:00:00","value":18.3}')


def test_a_whole_record_among_values_is_refused(tmp_path: Path) -> None:
    assert "line 3 " in refusal(tmp_path, "1", "2", '{"key":"ada","value":"tea"}').what


@pytest.mark.parametrize("name", ["a.json", "a.JSONL", "a.ndjson"])
@pytest.mark.parametrize("line", ["// orders", '{"id": 2},', '{"id": 2}{"id": 3}', "tea"])
def test_only_a_json_file_must_have_json_lines(line: str, name: str, tmp_path: Path) -> None:
    assert "line 2 is not JSON" in refusal(tmp_path, '{"id": 1}', line, name=name).what
    assert len(read(tmp_path, '{"id": 1}', line)) == 2
    assert len(read(tmp_path, '{"id": 1}', '"tea"', "[1]", "9" * 5000, name=name)) == 4


@pytest.mark.parametrize(
    "line",
    [
        '{"sensor": 1, "timestamp": 1767000000, "value": 21.5}',
        '{"Key": "team", "Value": "shop"}',
        '{"key": "order-1", "topic": "orders", "payload": {"id": 1}}',
        '{"partition": "sda1", "offset": 2048, "content": "boot"}',
        '{"message": "consumed", "topic": "orders", "partition": 0, "offset": 3}',
        '{"id": 1, "source": {"key": "a", "value": 1, "partition": 0, "offset": 3}}',
        '["key", "value", "partition", "offset"]',
        'the "key" is not JSON',
        '{"value": {"sensor": 1, "value": 21.5}}',
        '{"value": null}',
        '{"value": 1, "headers": {"source": "web"}}',
        '{"value": 1, "partition": 0, "timestamp": 1}',
        '{"value_base64": "/w==", "timestamp": 1}',
    ],
)
def test_a_line_with_one_reading_is_read(line: str, tmp_path: Path) -> None:
    assert len(read(tmp_path, line)) == 1


def test_no_line_with_a_key_and_a_value_is_refused(tmp_path: Path) -> None:
    others: dict[str, Any] = {"topic": "t", "offset": 1, "timestamp": 1, "headers": {}}
    lines = [
        json.dumps({**key, "value": 1, **dict(fields)})
        for key in ({"key": "a"}, {"key": ""}, {"key": None}, {"key": 0}, {"key_base64": ""})
        for count in range(len(others) + 1)
        for fields in itertools.combinations(others.items(), count)
    ]
    assert len(read(tmp_path, *lines)) == len(lines)


def test_the_output_of_consume_is_read(tmp_path: Path) -> None:
    for value, key, headers in KINDS:
        record = ConsumerRecord(TopicPartition("t", 0), Record(value, key, headers))
        assert read(tmp_path, format_json_line(record).decode()) == [(key, value)]


def test_the_files_of_the_examples_are_read() -> None:
    files = list(ROOT.glob("examples/*/*.jsonl"))
    assert files
    for file in files:
        assert read_records(file, 1)


def test_an_error_has_no_control_character_and_nothing_of_the_line(tmp_path: Path) -> None:
    for line in (READING, EXPORTS["kcat"]):
        fields = {**json.loads(line), "topic": "[red]\x1b" * 10_000}
        with pytest.raises(InvalidInput) as raised:
            read(tmp_path, json.dumps(fields), name="a\x1b[2J\n.jsonl")
        text = raised.value.what + raised.value.why + raised.value.hint
        assert (text.isprintable(), "[red]" in text) == (True, False)


def test_run_trials_takes_the_format_of_an_input(tmp_path: Path) -> None:
    path = tmp_path / "in.jsonl"
    path.write_text(f"{READING}\n" * 10)
    # The missing file ends the call before a cluster starts.
    for file, error in ((path, "two ways"), (f"lines:{path}", "cannot read .*missing")):
        with pytest.raises(UsageError, match=error):
            kcluster.run_trials(["true"], {"in": file, "other": tmp_path / "missing"})
