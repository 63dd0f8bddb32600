"""A stall of a second or more leaves an event with its cause."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kcluster.core.traces import BrokerStalled
from kcluster.world import heartbeat_thread, stall_causes


@pytest.mark.parametrize(
    ("gap_s", "disk_s", "cpu_s", "paused_s", "expected"),
    [
        pytest.param(0.75, 0.75, 0, 0, [], id="short"),
        pytest.param(5.5, 5, 0, 0, [(5_000, True)], id="disk"),
        pytest.param(5, 0, 0, 5, [(5_000, False)], id="pause"),
        pytest.param(5, 5, 0, 5, [(5_000, False)], id="pause within a write"),
        pytest.param(7, 7, 0, 5, [(2_000, True), (5_000, False)], id="pause within a slow write"),
        pytest.param(5, 0, 4.5, 0, [], id="busy"),
        pytest.param(5, 5, 4.5, 0, [], id="busy with copying"),
    ],
)
def test_the_event_names_where_the_time_went(gap_s, disk_s, cpu_s, paused_s, expected, monkeypatch):
    traces = []
    world = SimpleNamespace(disk_s=0.0, trace=traces.extend)
    heartbeats = SimpleNamespace(paused_s_since=lambda since_s: paused_s)
    cpu_times_s = iter([0, cpu_s, cpu_s])
    monkeypatch.setattr(stall_causes, "time", SimpleNamespace(thread_time=cpu_times_s.__next__))
    reporter = stall_causes.StallReporter(2, world, heartbeats)
    reporter.before_turn(100)
    world.disk_s = disk_s
    reporter.before_turn(100 + gap_s)
    reporter.before_turn(100.5 + gap_s)
    assert traces == [BrokerStalled(2, *stall) for stall in expected]


def test_a_pause_counts_only_from_the_beginning_of_the_turn(monkeypatch):
    """After a pause, the loop may begin its turn before the thread of the heartbeats has woken."""
    clock = SimpleNamespace(monotonic=lambda: 100)
    monkeypatch.setattr(heartbeat_thread, "time", clock)
    thread = heartbeat_thread.HeartbeatThread(bus=None, interval_ms=500)
    clock.monotonic = lambda: 105
    assert thread.paused_s_since(99) == 5
    for now_s in (105.25, 105.75, 106.25):
        thread.note_waking(now_s)
    clock.monotonic = lambda: 106.5
    assert thread.paused_s_since(105) == 0.25
    assert thread.paused_s_since(106) == 0
