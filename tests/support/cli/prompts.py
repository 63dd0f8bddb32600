"""Types the answer to a prompt of a command."""

from __future__ import annotations

import io
from types import SimpleNamespace

import pytest


def answer(monkeypatch: pytest.MonkeyPatch, text: str) -> None:
    """Make standard input a terminal on which the user types this."""
    terminal = SimpleNamespace(isatty=lambda: True, readline=io.StringIO(text).readline)
    monkeypatch.setattr("sys.stdin", terminal)
