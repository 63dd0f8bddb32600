"""Simulations with random faults: no acknowledged record is lost, and the cluster recovers (C5).

These few seeds find serious bugs quickly, and `make sim` runs as many as you like. CI runs
the first two. `KCLUSTER_SEEDS=100:200` selects other seeds. Seed 1 is among the last here and in
other files, because it creates a topic with many partitions and takes as long as ten others.
"""

import os
import subprocess
import sys

import pytest

from kcluster.sim.simulation import Simulation
from kcluster.sim.trial import SimTrial
from tests.support.seeds import quick_first

FIRST, LAST = (int(n) for n in os.environ.get("KCLUSTER_SEEDS", "2:7").split(":"))


@pytest.mark.parametrize("seed", quick_first([*range(FIRST, LAST + 1), 1], 2))
def test_a_cluster_survives_the_faults_of_a_seed(seed):
    try:
        result = Simulation(seed).run()
    except BaseException:
        print(f"\nreplay: {SimTrial(seed).replay_command('--trace')}")
        raise
    assert result.has_passed, f"{result}\nreplay: {SimTrial(seed).replay_command('--trace')}"


@pytest.mark.long
@pytest.mark.parametrize("seed", [166, 401])
def test_a_deletion_in_the_first_turn_of_a_leader_is_no_loss(seed):
    assert Simulation(seed).run().has_passed


@pytest.mark.extended
@pytest.mark.parametrize("seed", quick_first([2, 3, 8, 9, 14, 15], 1))
def test_a_seed_gives_the_same_result_with_any_hash_seed(seed):
    program = (
        "from kcluster.sim.simulation import Simulation;"
        f"print(Simulation({seed}, fault_ms=2000).run().digest)"
    )
    digests = {
        subprocess.run(
            [sys.executable, "-c", program],
            env=os.environ | {"PYTHONHASHSEED": hash_seed},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for hash_seed in ("0", "1", "12345")
    }
    assert len(digests) == 1
