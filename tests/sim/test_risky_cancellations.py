"""In some seeds, a reassignment is cancelled while none of the original replicas runs."""

from __future__ import annotations

from kcluster.sim.random_options import draw_options
from kcluster.sim.simulation import Simulation

SEED = next(seed for seed in range(1, 100) if draw_options(seed).has_risky_cancellations)


def test_a_cancellation_that_would_remove_the_only_replica_in_sync_is_refused() -> None:
    simulation = Simulation(
        SEED, fault_ms=4_000, kinds=("hang up",), groups=0, transactions=0, share_groups=0
    )
    result = simulation.run()
    assert result.has_passed, result
    journal = "\n".join(simulation.cluster.journal)
    _, _, after_cancellation = journal.partition("orders-0: reassign to None")
    assert "orders-0: INVALID_REPLICA_ASSIGNMENT" in after_cancellation


def test_a_simulation_for_a_mutant_has_no_risky_cancellations() -> None:
    assert not Simulation(SEED, is_for_mutant=True).options.has_risky_cancellations
