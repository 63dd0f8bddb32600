"""Quotas in the simulation: clients that are over their quota are delayed, and lose nothing."""

from __future__ import annotations

import pytest

from kcluster.sim.random_options import QUOTAS, draw_options
from kcluster.sim.simulation import Simulation

THROTTLING_SEED = 38


def test_throttled_clients_finish_and_the_cluster_converges() -> None:
    assert QUOTAS in draw_options(THROTTLING_SEED).changes
    result = Simulation(THROTTLING_SEED, fault_ms=8_000).run()
    assert result.has_passed, result
    assert result.reached["client throttled"] > 0
    assert result.reached["fetch withheld"] > 0


@pytest.mark.extended
def test_some_seeds_have_quotas_and_most_have_none() -> None:
    count = sum(QUOTAS in draw_options(seed).changes for seed in range(1, 1001))
    assert 100 < count < 250
