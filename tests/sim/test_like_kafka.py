"""The invariants hold with `--like-kafka`, where brokers refuse requests that otherwise wait."""

import pytest

from kcluster.sim import random_options
from kcluster.sim.simulation import Simulation
from tests.support.seeds import quick_first


@pytest.mark.parametrize("seed", quick_first([3, 5, 7, 9, 14, 27], 1))
def test_a_cluster_like_kafka_survives_the_faults_of_a_seed(seed, monkeypatch):
    monkeypatch.setitem(random_options.SETTINGS, "like.kafka", "4.4")
    result = Simulation(seed, fault_ms=4000, groups=1, transactions=2).run()
    assert not result.anomalies, result
    # Some seeds have segments of a few hundred bytes, which users cannot set.
    assert all("RECORD_LIST_TOO_LARGE" in error for error in result.unexpected_errors), result
