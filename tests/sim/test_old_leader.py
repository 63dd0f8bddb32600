"""Some seeds begin with a run in which an old copy of a broker leads, and records are lost."""

from __future__ import annotations

import pytest

from kcluster.core.broker.replicas import LocalReplicas
from kcluster.guarantee_checks.observations import InvariantViolated
from kcluster.sim.mutants.mutant import Patch, always_return
from kcluster.sim.old_leader import LAST_FAULTS, OldLeaderRun
from kcluster.sim.random_options import OLD_LEADER, draw_options
from kcluster.sim.simulation import Simulation


def first_run(last_fault: str, *, allows_unclean: bool) -> OldLeaderRun:
    runs = map(OldLeaderRun, range(1, 1000))
    wanted = last_fault, allows_unclean
    return next(run for run in runs if (run.last_fault, run.allows_unclean) == wanted)


@pytest.mark.parametrize("allows_unclean", [False, True])
@pytest.mark.parametrize("last_fault", LAST_FAULTS)
def test_brokers_say_truly_which_records_are_kept_and_lost(
    last_fault: str, allows_unclean: bool
) -> None:
    run = first_run(last_fault, allows_unclean=allows_unclean)
    run.run()
    assert run.checker.kept


def test_a_loss_that_nobody_reports_is_noticed() -> None:
    silence = Patch(LocalReplicas, "report_lost_records", always_return(None))
    with silence.apply_temporarily(), pytest.raises(InvariantViolated, match="nobody reports"):
        # In a few runs, the old copy takes no write.
        for seed in range(1, 10):
            OldLeaderRun(seed).run()


@pytest.mark.extended
def test_the_run_does_not_change_the_rest_of_its_seed() -> None:
    seed = next(seed for seed in range(1, 100) if draw_options(seed).loss_run == OLD_LEADER)
    with_run = Simulation(seed, fault_ms=500)
    without_run = Simulation(seed, fault_ms=500, loss_run="")
    assert with_run.run().reached["committed records kept"]
    without_run.run()
    rest = without_run.cluster.journal
    assert with_run.cluster.journal[-len(rest) :] == rest
