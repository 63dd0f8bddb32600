"""A stall of a second or more leaves an event with its cause."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kcluster.core.traces import BrokerStalled
from kcluster.world import stall_causes


@pytest.mark.parametrize(
    ("gap_s", "disk_s", "cpu_s", "has_paused", "expected"),
    [
        pytest.param(0.75, 0.75, 0, False, None, id="short"),
        pytest.param(5.5, 5, 0, False, (5_000, True), id="disk"),
        pytest.param(5, 0, 0, True, (5_000, False), id="pause"),
        pytest.param(5, 5, 0, True, (5_000, False), id="pause within a write"),
        pytest.param(5, 0, 4.5, False, None, id="busy"),
        pytest.param(5, 5, 4.5, False, None, id="busy with copying"),
    ],
)
def test_the_event_names_where_the_time_went(
    gap_s, disk_s, cpu_s, has_paused, expected, monkeypatch
):
    traces = []
    world = SimpleNamespace(disk_s=0.0, trace=traces.extend)
    heartbeats = SimpleNamespace(has_paused_since=lambda since_s: has_paused)
    cpu_times_s = iter([0, cpu_s, cpu_s])
    monkeypatch.setattr(stall_causes, "time", SimpleNamespace(thread_time=cpu_times_s.__next__))
    reporter = stall_causes.StallReporter(2, world, heartbeats)
    reporter.before_turn(100)
    world.disk_s = disk_s
    reporter.before_turn(100 + gap_s)
    reporter.before_turn(100.5 + gap_s)
    assert traces == ([] if expected is None else [BrokerStalled(2, *expected)])
