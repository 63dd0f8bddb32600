"""A broker that waits for its disk keeps its session, and the invariants hold meanwhile."""

from __future__ import annotations

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core import traces as t
from kcluster.guarantee_checks.history import ClientHistory
from kcluster.sim.clients.admin import create_topic
from kcluster.sim.clients.sim_client import SimClient
from kcluster.sim.cluster import SimCluster
from kcluster.sim.simulation import Simulation
from kcluster.sim.state_machines import make_broker, make_controller

ORDERS = TopicPartition("orders", 0)


class Stall:
    """A cluster of three brokers, in which the leader of a partition has begun to wait."""

    def __init__(self) -> None:
        self.cluster = cluster = SimCluster(
            "disk", make_broker=make_broker, make_controller=make_controller
        )
        cluster.start_all()
        client = SimClient(cluster, "client", ClientHistory())
        client.run_task(create_topic(client, "orders", 1, 3))
        cluster.run_until(lambda: not client.running, 10_000, "the topic is created")
        self.traces: list[t.Trace] = []
        cluster.listeners.append(lambda process, trace: self.traces.append(trace))
        self.id = self.leader
        cluster.wait_for_disk(self.id)

    @property
    def leader(self) -> int:
        return self.cluster.processes[COORDINATOR].image.partition(ORDERS).leader


def test_no_leader_moves_and_no_isr_shrinks() -> None:
    stall = Stall()
    stall.cluster.run(20_000)
    stall.cluster.resume(stall.id)
    stall.cluster.run(5_000)
    changes = (t.BrokerFenced, t.Elected, t.IsrShrunk)
    assert [trace for trace in stall.traces if isinstance(trace, changes)] == []
    assert stall.cluster.processes[stall.id].broker.state.may_serve


def test_a_cut_link_still_ends_the_session_and_only_a_heartbeat_starts_another() -> None:
    stall = Stall()
    stall.cluster.run(5_000)
    stall.cluster.cut_link(stall.id, COORDINATOR)
    stall.cluster.run(3_100)
    assert stall.leader != stall.id
    stall.cluster.heal_network()
    stall.cluster.run(5_000)
    assert not stall.cluster.processes[COORDINATOR].image.is_alive(stall.id)
    stall.cluster.resume(stall.id)
    stall.cluster.run(2_000)
    assert stall.cluster.processes[COORDINATOR].image.is_alive(stall.id)


@pytest.mark.long
@pytest.mark.timeout(300)
@pytest.mark.parametrize("seed", range(1, 5))
def test_the_invariants_hold_when_brokers_wait_among_other_faults(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    waits = []
    pause = SimCluster.pause

    def wait_in_place_of_a_pause(cluster: SimCluster, id: int) -> None:
        if id == COORDINATOR:
            pause(cluster, id)
        else:
            waits.append(id)
            cluster.wait_for_disk(id)

    monkeypatch.setattr(SimCluster, "pause", wait_in_place_of_a_pause)
    kinds = ("pause", "pause", "cut", "kill", "weather")
    result = Simulation(seed, fault_ms=8_000, kinds=kinds).run()
    assert result.has_passed, result
    assert waits
