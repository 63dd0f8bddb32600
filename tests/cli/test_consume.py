"""How fast `consume --rate` reads, which options it refuses, and what a terminal receives."""

from __future__ import annotations

import json
import sys
from types import SimpleNamespace
from typing import Any

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.cli import main
from kcluster.cli.commands.consume import _block_formatter
from kcluster.cli.records.consume_conflicts import RULES
from kcluster.cli.records.consume_session import ConsumeSession, Isolation
from kcluster.client_core.consumer import ConsumerRecord, OffsetSpec
from kcluster.text_formats import record_template
from kcluster.wire.records.batches import Record


class Clock:
    def __init__(self) -> None:
        self.now = 100.0

    def monotonic(self) -> float:
        return self.now


class Full:
    """A consumer that always has more records, and needs 1 ms for each poll."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._core = SimpleNamespace(group=None)

    def poll(self, timeout_ms: int, max_records: int | None, **_: bool) -> list[int]:
        assert max_records is not None
        self._clock.now += 0.001 if max_records else timeout_ms / 1000
        return [0] * min(max_records, 500)

    def take_deleted(self) -> dict[object, int]:
        return {}


@pytest.mark.parametrize("rate", [0.5, 3, 1_000, 20_000])
def test_a_slow_reader_keeps_its_rate_after_a_long_wait_for_records(
    monkeypatch: pytest.MonkeyPatch, rate: float
) -> None:
    clock = Clock()
    monkeypatch.setattr("kcluster.cli.records.consume_session.time", clock)
    session = ConsumeSession(
        topics=["orders"],
        position=OffsetSpec(),
        at="",
        write=lambda records: None,
        limit=None,
        rate=rate,
        exits_at_end=False,
        isolation=Isolation.READ_UNCOMMITTED,
    )
    clock.now += 60
    consumer: Any = Full(clock)
    count = 0
    while clock.now < 180:
        count += len(session.poll_and_print(consumer, 100))
    assert rate * 20 - 1 <= count <= rate * 20.2 + 2


VALUES = {
    "-g": "-g billing",
    "--share": "--share workers",
    "--ack": "--ack release",
    "--from POSITION": "--from 5",
    "--until": "--until 9",
    "--grep": "--grep ann",
    "-p": "-p 0",
    "-f": "-f %s",
    "%d": "-f %d",
    "--mask": "--mask m.toml",
}
"""How the options of the rules are typed, if they need a value."""


@pytest.mark.parametrize("rule", RULES, ids=lambda rule: f"{rule.option} {rule.other}")
def test_options_that_conflict_are_refused_by_name(rule, capsys) -> None:
    if rule.relation == "excludes":
        options = [rule.option, rule.other]
        error = f"{rule.option} and {rule.other} cannot be used together"
    else:
        options = [rule.option]
        error = f"{rule.option} needs {rule.other}"
    words = " ".join(VALUES.get(option, option) for option in options).split()
    assert main.run(["consume", "orders", *words]) == 2
    printed = capsys.readouterr().err
    assert error in printed
    assert "try: the same command with" in printed


def test_records_are_text_on_a_terminal_and_unchanged_in_a_pipe(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    value = "\x1b]0;é\a\r\x9b2J\t\n".encode()
    key = b"\x9b"
    consumed = ConsumerRecord(TopicPartition("orders", 0), Record(value, key, [("\x1b", b"\x08")]))

    def printed(*, is_terminal: bool) -> list[bytes]:
        monkeypatch.setattr(sys.stdout, "isatty", lambda: is_terminal)
        forms = [
            (None, False),
            (record_template.parse_template(r"\x1b[1m%k %h %s"), False),
            (None, True),
        ]
        return [
            _block_formatter(form, None, is_json=is_json)([consumed]) for form, is_json in forms
        ]

    *texts, line = printed(is_terminal=False)
    assert texts == [value + b"\n", b"\x1b[1m\x9b \x1b=\x08 " + value]
    *texts, shown_line = printed(is_terminal=True)
    escaped = "\\x1b]0;é\\x07\\x0d\\u009b2J\t\n".encode()
    assert texts == [escaped + b"\n", b"\x1b[1m\\x9b \\x1b=\\x08 " + escaped]
    assert shown_line.decode().strip().isprintable()
    assert json.loads(shown_line) == json.loads(line)
