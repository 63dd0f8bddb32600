"""In some seeds, a follower uses up its credit, and its leader has to wait for acknowledgements."""

from __future__ import annotations

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.turn import Event
from kcluster.sim.process import SimProcess
from kcluster.sim.random_options import SMALL_CREDIT_BYTES, draw_options
from kcluster.sim.simulation import Simulation

SEED = next(seed for seed in range(1, 100) if draw_options(seed).has_small_credit)


def test_followers_use_up_a_small_credit_and_the_cluster_converges() -> None:
    simulation = Simulation(
        SEED, fault_ms=3_000, kinds=("lost acks",), groups=0, transactions=0, share_groups=0
    )
    waiting_followers: set[int] = set()

    def note_waiting_followers(process: SimProcess, events: list[Event]) -> None:
        if process.id == COORDINATOR:
            return
        for peer in process.broker.parts.outgoing.peers.values():
            if peer.queue and peer.unacknowledged_bytes >= SMALL_CREDIT_BYTES:
                waiting_followers.add(peer.broker_id)

    simulation.cluster.watchers.append(note_waiting_followers)
    result = simulation.run()
    assert result.has_passed, result
    assert waiting_followers


def test_a_simulation_for_a_mutant_has_no_small_credit() -> None:
    assert not Simulation(SEED, is_for_mutant=True).options.has_small_credit
