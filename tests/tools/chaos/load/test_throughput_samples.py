from __future__ import annotations

import pytest

from kcluster.tools.chaos.load.throughput_samples import INTERVAL_MS, LoadSampler

MS = 1_000_000


def test_each_interval_has_its_own_figures() -> None:
    sampler = LoadSampler()
    sampler.latency_histogram_at(10).add(5 * MS, 3)
    sampler.count_received(20, 2)
    sampler.latency_histogram_at(3 * INTERVAL_MS).add(50 * MS)
    samples = sampler.samples()
    assert samples.acknowledged == [3, 0, 0, 1]
    assert samples.received == [2, 0, 0, 0]
    assert samples.p50_ms == [pytest.approx(5, rel=0.03), None, None, pytest.approx(50, rel=0.03)]


def test_a_long_load_has_no_more_intervals_than_a_short_one() -> None:
    sampler = LoadSampler(intervals_max=10)
    for at_ms in range(0, 100 * INTERVAL_MS, INTERVAL_MS):
        sampler.latency_histogram_at(at_ms).add(MS, 2)
        sampler.count_received(at_ms, 1)
    samples = sampler.samples()
    assert (samples.interval_ms, len(samples.acknowledged)) == (16 * INTERVAL_MS, 7)
    assert (sum(samples.acknowledged), sum(samples.received)) == (200, 100)
    assert samples.acknowledged[:6] == [32] * 6
