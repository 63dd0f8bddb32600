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
