"""How long a warm-up lasts, and which results count as steady."""

from __future__ import annotations

from contextlib import nullcontext

import pytest

from kcluster.tools.bench import warm_up
from kcluster.tools.bench.produce import RoundResult
from kcluster.tools.bench.warm_up import WarmUp, run_warm_ups


class Clock:
    now = 0.0

    def monotonic(self):
        return self.now

    def load(self, speed_at):
        """The warm-up of a load whose MB/s are a function of the time."""

        def run_round(seconds):
            self.now += seconds
            return round_at(speed_at(self.now))

        return WarmUp(lambda: nullcontext(run_round))


def round_at(mb_per_s):
    return RoundResult(1, 1, int(mb_per_s * 1e6), 1, 0, 0)


@pytest.fixture
def clock(monkeypatch):
    clock = Clock()
    monkeypatch.setattr(warm_up, "time", clock)
    return clock


@pytest.mark.parametrize(("measured", "is_steady"), [(30, False), (52, True), (70, False)])
def test_a_result_is_steady_if_it_agrees_with_the_warm_up(clock, measured, is_steady):
    load = clock.load(lambda now: 50)
    run_warm_ups([load], 300)
    assert clock.now == 60
    assert load.is_steady([round_at(measured)]) is is_steady


def test_the_warm_up_goes_on_while_one_load_gets_faster(clock):
    jvm = clock.load(lambda now: 10 if now < 40 else 50)
    run_warm_ups([clock.load(lambda now: 50), jvm], 300)
    assert 100 < clock.now < 300
    assert jvm.is_steady([round_at(50)])


@pytest.mark.parametrize(("limit_s", "is_steady"), [(120, False), (300, True)])
def test_a_load_that_got_faster_needs_the_whole_warm_up_of_a_jvm(clock, limit_s, is_steady):
    jvm = clock.load(lambda now: min(now, 200))
    run_warm_ups([jvm], limit_s)
    assert jvm.is_steady(jvm.rounds[len(jvm.rounds) // 2 :]) is is_steady


@pytest.mark.parametrize("limit_s", [1, 10, 121])
def test_all_loads_share_the_limit(clock, limit_s):
    loads = [clock.load(lambda now: now) for _ in range(12)]
    run_warm_ups(loads, limit_s)
    assert clock.now == pytest.approx(limit_s, abs=0.5)
    assert all(load.rounds for load in loads)


@pytest.mark.parametrize("limit_s", [0, 30])
def test_a_short_warm_up_proves_nothing(clock, limit_s):
    load = clock.load(lambda now: 50)
    run_warm_ups([load], limit_s)
    assert not load.is_steady([round_at(50)])
