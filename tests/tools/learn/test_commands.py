"""Commands of a lesson run in the background, one after the other."""

from __future__ import annotations

import time

import pytest

from kcluster.tools.learn import commands as c
from kcluster.tools.learn.commands import Commands
from kcluster.tools.learn.conditions import Ended, Printed

WAIT_S = 30


def news_until_idle(commands: Commands) -> list[Printed | Ended]:
    found = []
    deadline = time.monotonic() + WAIT_S
    while commands.is_busy:
        assert time.monotonic() < deadline
        found += commands.news()
    return found + commands.news()


def test_commands_run_in_their_order_until_one_fails() -> None:
    commands = Commands("no-such-cluster")
    missing = "kill -9 consume learn-first"
    commands.prepare(["version"])
    first = news_until_idle(commands)
    assert first[-1] == Ended("version", 0)
    assert isinstance(first[0], Printed) and not first[0].is_note
    assert commands.run([missing, "version"])
    [said, ended] = news_until_idle(commands)
    assert isinstance(said, Printed) and said.is_note
    assert ended == Ended(missing, 1)
    assert commands.shown(missing) == "kill -9 PID"
    commands.close()
    assert not commands.run(["version"])


def test_a_command_that_prints_too_fast_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(c, "NEWS_MAX", 2)
    commands = Commands("no-such-cluster")
    assert commands.run(["--help"])
    deadline = time.monotonic() + WAIT_S
    found = 0
    while commands.is_busy:
        new = commands.news()
        assert len(new) <= 4
        found += len(new)
        assert time.monotonic() < deadline
    assert found + len(commands.news()) > 20
    commands.close()
