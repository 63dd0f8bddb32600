"""A JSON line that can be read in two ways gets one warning, whose advice works."""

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
from kcluster.cli.commands import produce
from kcluster.client_core.consumer_types import ConsumerRecord
from kcluster.errors import InvalidInput, UsageError
from kcluster.text_formats import jsonl
from kcluster.text_formats.ambiguous_lines import AS_VALUE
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
"""Lines that are read as whole records, with the values that 0.5.0 stores."""

EXPORTS = {
    "kcat": '{"topic":"t","partition":0,"offset":3,"ts":1,"key":"ada","payload":"tea"}',
    "kafka-ui": '{"Value":"tea","Offset":3,"Key":"ada","Partition":0,"Headers":{}}',
    "old kafka-ui": '{"Content":"tea","Offset":3,"Key":"ada","Partition":0,"Headers":{}}',
    "Kafdrop": '{"partition":0,"offset":3,"message":"tea","key":"ada","headers":{}}',
    "SQL": '{"PARTITION_ID":0,"OFFSET":3,"KEY":"ada","VALUE":"tea"}',
}


def read(tmp_path: Path, *lines: str) -> tuple[list[tuple[Any, Any]], list[str]]:
    """Return the keys and values of a seed file with these lines, and its warnings."""
    path = tmp_path / "seed.jsonl"
    path.write_text("\n".join(lines))
    warnings: list[str] = []
    records = read_records(path, 1, warn=warnings.append)
    return [(record.key, record.value) for record in records], warnings


def spell_as_value(warning: str, line: str) -> str:
    [spelling] = re.findall(r"as (\{.*?LINE\})", warning)
    return str(spelling).replace("LINE", line)


@pytest.mark.parametrize("line", OWN_DATA)
def test_own_data_that_is_read_as_a_record_gets_both_spellings(line: str, tmp_path: Path) -> None:
    stored, [warning] = read(tmp_path, '{"key": "a", "value": 1}', "", line, line)
    assert stored[1:] == [(None, OWN_DATA[line])] * 2
    assert warning.startswith(f"{tmp_path}/seed.jsonl: line 3 ")
    assert read(tmp_path, spell_as_value(warning, line)) == ([(None, line.encode())], [])
    [field] = re.findall("add (.*) to it", warning)
    assert read(tmp_path, f"{{{field}, {line[1:]}") == ([(None, OWN_DATA[line])], [])


@pytest.mark.parametrize("line", EXPORTS.values(), ids=list(EXPORTS))
def test_an_export_that_is_read_as_a_value_gets_both_spellings(line: str, tmp_path: Path) -> None:
    stored, [warning] = read(tmp_path, "tea", "", line, line)
    assert stored[1:] == [(None, line.encode())] * 2
    assert warning.startswith(f"{tmp_path}/seed.jsonl: line 3 ")
    assert read(tmp_path, spell_as_value(warning, line)) == ([(None, line.encode())], [])
    assert read(tmp_path, run_jq(warning, line)) == ([(b"ada", b"tea")], [])


def run_jq(warning: str, text: str) -> str:
    if shutil.which("jq") is None:
        pytest.skip("jq is not installed")
    [program] = re.findall("jq -c '(.*?)'", warning)
    return subprocess.check_output(["jq", "-c", program], input=text, text=True)


def test_the_advice_keeps_the_keys_after_a_first_line_without_one(tmp_path: Path) -> None:
    text = '{"Value":"milk","Offset":2,"Partition":0,"Headers":{}}\n' + EXPORTS["kafka-ui"]
    _, [warning] = read(tmp_path, text)
    assert read(tmp_path, run_jq(warning, text)) == ([(None, b"milk"), (b"ada", b"tea")], [])


@pytest.mark.parametrize(
    "line",
    [
        '{"key":"a","value":{"id":1},}',
        '{"key":"a","value":{"id":1}},',
        "{'key': 'a', 'value': 1}",
        '{"value":1}{"value":2}',
    ],
)
def test_a_record_with_a_slip_in_its_json_gets_a_warning(line: str, tmp_path: Path) -> None:
    stored, [warning] = read(tmp_path, line, line, '{"key":"c","value":3}')
    assert stored[0] == (None, line.encode())
    assert "line 1 " in warning
    assert "is not one JSON object" in warning
    spelled = AS_VALUE.replace("LINE", json.dumps(line))
    assert read(tmp_path, spelled) == ([(None, line.encode())], [])


def test_own_data_that_is_refused_as_a_record_gets_its_spelling(tmp_path: Path) -> None:
    line = '{"timestamp":"2014-04-01 00:00:00","value":18.3}'
    with pytest.raises(InvalidInput) as raised:
        read(tmp_path, line)
    assert read(tmp_path, spell_as_value(raised.value.why, line)) == ([(None, line.encode())], [])


def test_a_whole_record_among_values_gets_a_warning(tmp_path: Path) -> None:
    record = '{"key":"ada","value":"tea"}'
    stored, [warning] = read(tmp_path, "1", "2", record)
    assert (stored[2], "line 3 " in warning) == ((None, record.encode()), True)
    lines = [spell_as_value(warning, "1"), spell_as_value(warning, "2"), record]
    assert read(tmp_path, *lines) == ([(None, b"1"), (None, b"2"), (b"ada", b"tea")], [])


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
def test_a_line_with_one_reading_gets_no_warning(line: str, tmp_path: Path) -> None:
    assert read(tmp_path, line)[1] == []


def test_no_line_with_a_key_and_a_value_gets_a_warning(tmp_path: Path) -> None:
    others: dict[str, Any] = {"topic": "t", "offset": 1, "timestamp": 1, "headers": {}}
    lines = [
        json.dumps({**key, "value": 1, **dict(fields)})
        for key in ({"key": "a"}, {"key": ""}, {"key": None}, {"key": 0}, {"key_base64": ""})
        for count in range(len(others) + 1)
        for fields in itertools.combinations(others.items(), count)
    ]
    assert read(tmp_path, *lines)[1] == []


def test_the_output_of_consume_gets_no_warning(tmp_path: Path) -> None:
    for value, key, headers in KINDS:
        record = ConsumerRecord(TopicPartition("t", 0), Record(value, key, headers))
        assert read(tmp_path, format_json_line(record).decode()) == ([(key, value)], [])


def test_our_own_files_and_the_lines_of_the_manual_get_no_warning(tmp_path: Path) -> None:
    files = [*ROOT.glob("examples/*/*.jsonl"), *ROOT.glob("tests/**/*.jsonl")]
    texts = [path.read_text() for path in files]
    for page in (ROOT / "README.md", *ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/*/*.md")):
        texts += re.findall(r"""(?m)(?:^|')(\{".*\})(?:$|')""", page.read_text())
    read_count = 0
    for text in texts:
        try:
            warnings = read(tmp_path, text)[1]
        except UsageError:
            continue
        read_count += 1
        assert warnings == [], text[:200]
    assert read_count > len(files)


def test_a_warning_has_no_control_character_and_nothing_of_the_line(tmp_path: Path) -> None:
    path = tmp_path / "a\x1b[2J\n.jsonl"
    for line in (READING, EXPORTS["kcat"]):
        fields = {**json.loads(line), "topic": "[red]\x1b" * 10_000}
        path.write_text(json.dumps(fields))
        warnings: list[str] = []
        read_records(path, 1, warn=warnings.append)
        [warning] = warnings
        assert (warning.isprintable(), "[red]" in warning) == (True, False)


def test_produce_warns_once_and_takes_a_lone_value_as_meant(
    capsys: pytest.CaptureFixture[str],
) -> None:
    parse = produce._make_line_parser(produce.InputFormat.JSONL, None, "a.jsonl")
    for number, line in enumerate([b'{"value": 1}', *[READING.encode()] * 100], 1):
        assert parse(line, number) == jsonl.parse_record(line, number)
    printed = capsys.readouterr()
    [warning] = printed.err.splitlines()
    assert (printed.out, warning.startswith("warning: a.jsonl: line 2 ")) == ("", True)


def test_run_trials_logs_the_warning_of_an_input(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    path = tmp_path / "in.jsonl"
    path.write_text(f"{READING}\n" * 10)
    # The missing file ends the call before a cluster starts.
    with pytest.raises(UsageError, match="cannot read"):
        kcluster.run_trials(["true"], {"in": path, "other": tmp_path / "missing"})
    [entry] = caplog.records
    assert (entry.name, "in.jsonl: line 1 " in entry.message) == ("kcluster.cluster", True)
