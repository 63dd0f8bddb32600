"""Consumer groups with simulated faults: no committed offset is lost."""

import pytest

from kcluster.core.broker.confirmation_wait import ConfirmationWait
from kcluster.core.coordinators.groups.sessions import SessionDeadlines
from kcluster.guarantee_checks.observations import InvariantViolated
from kcluster.sim.simulation import Simulation
from tests.support.seeds import quick_first


@pytest.mark.extended
@pytest.mark.parametrize("seed", quick_first([2, 3, 1], 1))
def test_groups_survive_the_faults_of_a_seed(seed):
    simulation = Simulation(seed, groups=2)
    try:
        result = simulation.run()
    except BaseException:
        print(f"\nreplay: Simulation({seed}, groups=2).run()")
        raise
    assert result.has_passed, result
    groups = result.history.groups
    assert {group for group, _, _ in groups.owners} == {"group-0", "group-1"}
    assert any(commit.acknowledged for commits in groups.commits.values() for commit in commits)
    # At the end, the groups have committed the end of each partition.
    for (_, tp), reads in groups.reads.items():
        log = next(iter(result.history.logs[tp].values()))
        if log and log[-1][0] >= result.history.deleted.get(tp, 0):
            # Compaction or retention may have taken the last records.
            assert reads[-1].client_name == "auditor"
            assert reads[-1].offset >= log[-1][0] + 1


def test_a_coordinator_that_removes_members_right_after_a_pause_is_noticed(monkeypatch):
    monkeypatch.setattr(SessionDeadlines, "on_stall", lambda self, turn, gap_ms: None)
    # Otherwise a broker that was fenced gives up its groups before it looks at their sessions.
    monkeypatch.setattr(ConfirmationWait, "select_events", lambda self, events: events)
    with pytest.raises(InvariantViolated, match="unheard-member"):
        for seed in range(2, 20):
            Simulation(seed, kinds=("pause",), groups=2, topics={"orders": 1}, fault_ms=8000).run()
