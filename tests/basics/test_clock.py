"""`kcluster.basics.clock` measures real time, whatever a test does with the functions of `time`."""

from __future__ import annotations

import runpy
import time

import pytest

from kcluster.basics import clock


def test_the_clock_goes_on_while_that_of_a_test_stands_still(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for name in ("monotonic", "monotonic_ns", "time_ns", "sleep"):
        monkeypatch.setattr(time, name, lambda *_: 5)
    imported_meanwhile = runpy.run_path(clock.__file__)
    for functions in (vars(clock), imported_meanwhile):
        before = functions["monotonic_ns"]()
        functions["sleep"](0.001)
        assert functions["monotonic_ns"]() - before >= 1_000_000
        assert functions["monotonic"]() >= before / 1e9
        assert functions["time_ns"]() > 1e18


def test_the_last_attempt_is_at_the_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    pauses: list[float] = []
    monkeypatch.setattr(clock, "sleep", pauses.append)
    monkeypatch.setattr(clock, "monotonic", lambda: sum(pauses))
    assert list(clock.attempts_within(5, pause_s=2)) == [5, 3, 1, 0]
    assert list(clock.attempts_within(0, pause_s=2)) == [0]
    assert pauses == [2, 2, 1]
