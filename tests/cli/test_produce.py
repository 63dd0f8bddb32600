"""Which input `produce` warns of, and which files it refuses."""

from __future__ import annotations

import os
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from kcluster.cli import main
from kcluster.cli.records import produce_input, sender, target_topic
from kcluster.client.transport.connect import ConnectionTarget
from kcluster.client_core.producer_settings import ProducerSettings
from kcluster.errors import ApiError, ErrorCode, InvalidInput
from kcluster.text_formats.jsonl import InputRecord


def read(file: Path) -> list[tuple[int, bytes]]:
    def read_chunk(descriptor: int) -> bytes:
        return os.read(descriptor, 1000)

    with produce_input.open_input(file) as stream:
        reader = produce_input.make_line_reader(stream.name, "auto", is_json=False, delimiter=None)
        chunks = produce_input.read_lines(stream, reader, read_chunk, checks_format=True)
        return [line for lines in chunks for line in lines]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize(
    ("name", "text", "warning"),
    [
        ("a.json", '\n{\n  "a": 1\n}\n', "is a JSON document"),
        ("a.json", '[ {\n  "a" : 1\n} ]', "is a JSON document"),
        ("a.json", '{"a": 1,\n "b": 2}\n', "is a JSON document"),
        ("a.json", '[{"a": 1}, {"a": 2}]', "is a JSON document"),
        ("a.jsonl", '{"topic":"t","partition":0,"offset":0,"value":"x"}\n', "-i jsonl"),
        ("a.jsonl", '{"topic":"t","partition":0,"offset":0,"payload":"x"}\n', "kcat -J"),
        ("a.jsonl", '\n{"Value":"x","Offset":0,"Key":"k","Partition":0}\n', "a.jsonl: line 2 "),
        ("a.CSV", "id;name\n1;tea\n", "begin with a header"),
        ("a.jsonl", '{"sensor": 1, "value": 2}\n{"sensor": 2, "value": 3}\n', ""),
        ("a.jsonl", '{"timestamp": "2014-04-01", "value": 2}\n', ""),
        ("a.jsonl", '[{"a": 1}]\n[{"a": 2}]\n', ""),
        ("a.log", "[INFO] started\n[1] stopped\n", ""),
    ],
)
def test_lines_in_another_format_get_one_warning_and_are_still_read(
    name: str,
    text: str,
    warning: str,
    encoding: str,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    (tmp_path / name).write_text(text, encoding=encoding, newline="\r\n")
    lines = enumerate(text.encode().splitlines(), 1)
    assert read(tmp_path / name) == [(number, line) for number, line in lines if line]
    printed = capsys.readouterr().err
    assert warning in printed
    assert printed.count("warning: ") == (1 if warning else 0)


@pytest.mark.parametrize(
    ("value", "warning"),
    [
        ("a.json", "--file a.json"),
        ("@a.json", "--file a.json"),
        ('{"key": "k", "value": 1}', "-i jsonl"),
        ('{\n"a": 1\n}', ""),
        (".", ""),
        ("", ""),
        pytest.param("x" * 5000, "", id="longer than a path"),
    ],
)
def test_a_value_that_names_a_file_or_is_a_record_gets_a_warning(
    value: str,
    warning: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "a.json").touch()
    produce_input.warn_of_value(value)
    printed = capsys.readouterr().err
    assert warning in printed
    assert bool(printed) == bool(warning)


@pytest.mark.parametrize(("name", "why"), [("missing", "No such file"), (".", "Is a directory")])
def test_a_file_that_cannot_be_read_is_named(name: str, why: str, tmp_path: Path) -> None:
    with pytest.raises(InvalidInput, match="cannot read") as raised:
        read(tmp_path / name)
    assert why in raised.value.why


def test_a_value_and_a_file_exclude_each_other(capsys: pytest.CaptureFixture[str]) -> None:
    assert main.run(["produce", "orders", "tea", "--file", "a.txt"]) == 2
    assert "a value and --file cannot be used together" in capsys.readouterr().err


def test_a_retention_that_cannot_be_read_is_taken_as_the_default(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def refuse(*_: Any) -> None:
        raise ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)

    monkeypatch.setattr(target_topic, "connect_admin", refuse)
    topic = target_topic.TargetTopic("orders", ConnectionTarget(), "", session=Mock())
    topic.check_sent_records([InputRecord(3, b"tea", timestamp_ms=1_600_000_000_000)])
    assert "not known (TOPIC_AUTHORIZATION_FAILED) but is 7d" in capsys.readouterr().err


def test_a_rate_does_not_make_up_for_a_pause_of_the_input(monkeypatch: pytest.MonkeyPatch) -> None:
    now_s = 0.0

    def poll(timeout_ms: int) -> list[object]:
        nonlocal now_s
        now_s += timeout_ms / 1000
        return []

    monkeypatch.setattr(sender, "time", SimpleNamespace(monotonic=lambda: now_s))
    session = sender.ProduceSession(
        Mock(poll=poll), ProducerSettings(), topic="orders", at="", rate=10_000, key_hint=""
    )
    now_s = 60.0
    for _ in range(20_000 // session.block_records):
        session.send_block([InputRecord(1, b"tea")] * session.block_records, None, [], None)
    assert now_s == pytest.approx(62 - sender.CATCH_UP_S, abs=0.01)
