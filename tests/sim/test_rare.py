"""Rare states and faults have descriptions, and a single fault can be left out."""

from __future__ import annotations

import pytest

from kcluster.sim.faults import KINDS
from kcluster.sim.simulation import Simulation
from kcluster.sim.state_checks.rare_states import RARE_STATES

FAULT_MS = 4_000


@pytest.mark.extended
def test_all_counted_faults_and_rare_states_have_a_description() -> None:
    result = Simulation(3, fault_ms=FAULT_MS, kinds=("kill", "weather", "isolate")).run()
    assert result.has_passed, result
    assert set(result.faults) <= set(KINDS)
    assert set(result.reached) <= set(RARE_STATES)
    assert result.reached["crash return"] > 0
    assert result.reached["fenced broker"] > 0


@pytest.mark.extended
def test_leaving_out_a_strike_does_not_change_the_others() -> None:
    full_run, less = (
        Simulation(90, fault_ms=FAULT_MS, skipped=skipped) for skipped in (set(), {1})
    )
    full_run.run()
    less.run()
    assert len(full_run.faults.done) > 10
    assert less.faults.done == [fault for fault in full_run.faults.done if fault.number != 1]
