"""Simulations with transactions: some are committed and some aborted, whatever fails meanwhile."""

from kcluster.guarantee_checks.history import FAIL, OK
from kcluster.sim.clients.transactions import PAYMENTS
from kcluster.sim.simulation import Simulation


def test_transactions_are_committed_and_aborted_during_faults() -> None:
    simulation = Simulation(18, transactions=2, groups=0, fault_ms=5_000)
    result = simulation.run()
    assert result.has_passed, str(result)
    outcomes = [sent.outcome for sent in result.history.sends if sent.tp.topic == PAYMENTS]
    assert min(outcomes.count(OK), outcomes.count(FAIL)) > 10
    assert result.reached["producer fenced"] > 0
