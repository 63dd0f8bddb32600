"""The progress says what is done and left, and how long that takes at the speed so far."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kcluster.tools.trials.printing import progress_log
from kcluster.tools.trials.printing.progress_log import ProgressLog


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now_s=0, monotonic=lambda: clock.now_s)
    monkeypatch.setattr(progress_log, "time", clock)
    return clock


@pytest.mark.parametrize(("jobs", "now_s", "minutes"), [(1, 60, 6), (1, 180, 12), (9, 60, 4)])
def test_the_estimate_follows_the_speed_and_the_longest_task(clock, jobs, now_s, minutes):
    lines = []
    log = ProgressLog(lines.append)
    log.begin(jobs)
    log.expect("trial", [60])
    log.expect("sweep", [120, 120])
    log.expect("other sweep", [120])
    with log.running("trial"):
        clock.now_s = now_s
        log.say_done("trial", "same")
    assert lines == [f"[1 of 4 done, about {minutes} min left] same"]


def test_a_wait_is_shown_only_after_a_silence(clock):
    lines = []
    log = ProgressLog(lines.append)
    for second in range(70):
        clock.now_s = second
        log.say_waiting(f"at {second}")
    assert lines == ["at 30", "at 60"]


def test_the_estimate_counts_down_and_an_overdue_run_has_none(clock):
    lines = []
    log = ProgressLog(lines.append)
    log.expect("trial", [180])
    with log.running("trial"):
        for second in (60, 120, 240):
            clock.now_s = second
            log.say_waiting("waiting")
    assert lines == [
        "[0 of 1 done, about 2 min left] waiting",
        "[0 of 1 done, about 1 min left] waiting",
        "[0 of 1 done] waiting",
    ]


def test_one_stalled_run_does_not_raise_the_estimate_of_the_others(clock):
    lines = []
    log = ProgressLog(lines.append)
    log.expect("sweep", [10, 10, 120])
    with log.running("sweep"):
        for second in (10, 170):
            clock.now_s = second
            log.say_done("sweep", "same")
    assert lines[-1] == "[2 of 3 done, about 2 min left] same"
