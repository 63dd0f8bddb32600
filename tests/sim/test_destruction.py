"""The ledger finds exactly the records that destructive faults have lost (INV-27)."""

from __future__ import annotations

from collections import Counter

import pytest

from kcluster.core.ledger.tree import LeadershipTree
from kcluster.guarantee_checks.observations import InvariantViolated
from kcluster.sim.destruction import DestructionRun
from kcluster.sim.mutants.mutant import Patch
from kcluster.sim.random_options import DESTRUCTION, draw_options
from kcluster.sim.simulation import Simulation
from kcluster.sim.state_checks.rare_states import RARE_STATES
from tests.support.seeds import quick_first

EMPTY_LOG_ACKNOWLEDGES = [1494, 1497, 1685]
"""In these seeds, a leader has lost all segments but still has the state of its producers. So it
acknowledges a repeated batch whose records are gone."""
RESPONSE_NEVER_ARRIVES = 2
"""In this seed, records are lost whose response was finished but has not reached its client."""


@pytest.mark.parametrize("seed", quick_first(range(1, 501), 5))
def test_the_ledger_finds_the_lost_records(seed: int) -> None:
    assert set(DestructionRun(seed).run()) <= set(RARE_STATES)


@pytest.mark.parametrize("seed", quick_first(EMPTY_LOG_ACKNOWLEDGES, 1, "extended"))
def test_an_empty_log_needs_a_parent(seed: int) -> None:
    DestructionRun(seed).run()
    no_parent = Patch(
        LeadershipTree,
        "_find_parent",
        lambda real: lambda tree, row: real(tree, row) if row.parent_epoch >= 0 else None,
    )
    with no_parent.apply_temporarily(), pytest.raises(InvariantViolated, match="misses offsets"):
        DestructionRun(seed).run()


def test_the_ledger_counts_records_whose_response_never_arrives() -> None:
    assert DestructionRun(RESPONSE_NEVER_ARRIVES).run()["loss without a response"]


@pytest.mark.extended
def test_most_runs_lose_records() -> None:
    runs = Counter(state for seed in range(1, 21) for state in DestructionRun(seed).run())
    assert runs["acknowledged record lost"] > 10


@pytest.mark.extended
def test_the_run_does_not_change_the_rest_of_its_seed() -> None:
    seed = next(seed for seed in range(2, 100) if draw_options(seed).loss_run == DESTRUCTION)
    with_run = Simulation(seed, fault_ms=500)
    without_run = Simulation(seed, fault_ms=500, loss_run="")
    with_run.run()
    without_run.run()
    rest = without_run.cluster.journal
    assert len(with_run.cluster.journal) > len(rest)
    assert with_run.cluster.journal[-len(rest) :] == rest
