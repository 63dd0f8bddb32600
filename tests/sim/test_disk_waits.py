"""A broker that waits for its disk keeps its session, and does its work late."""

from __future__ import annotations

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core import traces as t
from kcluster.core.broker.controller_channel import CONFIRMATION_WAIT_MS
from kcluster.core.turn import EXCUSED_WAITS
from kcluster.guarantee_checks.history import OK, ClientHistory
from kcluster.guarantee_checks.observations import InvariantViolated
from kcluster.sim import liveness_phase
from kcluster.sim.clients.admin import create_topic
from kcluster.sim.clients.sim_client import SimClient, SimProducer
from kcluster.sim.cluster import SimCluster
from kcluster.sim.liveness_phase import LivenessPhase
from kcluster.sim.mutants.catalog import ALL_MUTANTS
from kcluster.sim.network import MessageLoss
from kcluster.sim.random_options import SETTINGS
from kcluster.sim.scheduler import MS
from kcluster.sim.simulation import Simulation
from kcluster.sim.state_machines import make_broker, make_controller

ORDERS = TopicPartition("orders", 0)
LAG_MS = 2_000


def started_cluster(settings: dict[str, str]) -> SimCluster:
    cluster = SimCluster(
        "disk", make_broker=make_broker, make_controller=make_controller, settings=settings
    )
    cluster.start_all()
    return cluster


class Orders:
    """A cluster of three brokers with one partition, which broker 1 leads."""

    def __init__(self) -> None:
        self.cluster = cluster = started_cluster({"replica.lag.time.max.ms": str(LAG_MS)})
        self.client = client = SimClient(cluster, "client", ClientHistory())
        client.run_task(create_topic(client, "orders", 1, 3, assignments=[[1, 2, 3]]))
        cluster.run_until(lambda: not client.running, 10_000, "the topic is created")
        cluster.run(100)
        self.traces: list[t.Trace] = []
        cluster.listeners.append(lambda process, trace: self.traces.append(trace))

    @property
    def state(self):
        return self.cluster.processes[COORDINATOR].image.partition(ORDERS)

    def write_steadily(self) -> None:
        """Write with acks=0, so that the producer does not wait for a slow broker."""
        self.client.leaders[ORDERS] = 1
        producer = SimProducer(self.client, ORDERS, acks=0, is_idempotent=False, pause_ms=(50, 100))
        self.client.run_task(producer.produce_loop())


def test_no_leader_moves_and_no_isr_shrinks() -> None:
    orders = Orders()
    orders.cluster.processes[1].wait_for_disk(20_000 * MS)
    orders.cluster.run(25_000)
    changes = (t.BrokerFenced, t.Elected, t.IsrShrunk)
    assert [trace for trace in orders.traces if isinstance(trace, changes)] == []
    assert orders.cluster.processes[1].broker.state.may_serve


def test_a_cut_link_still_ends_the_session_and_only_a_heartbeat_starts_another() -> None:
    orders = Orders()
    orders.cluster.processes[1].wait_for_disk(14_000 * MS)
    orders.cluster.run(5_000)
    orders.cluster.cut_link(1, COORDINATOR)
    orders.cluster.run(3_100)
    assert orders.state.leader != 1
    orders.cluster.heal_network()
    orders.cluster.run(5_000)
    assert not orders.cluster.processes[COORDINATOR].image.is_alive(1)
    orders.cluster.run(3_000)
    assert orders.cluster.processes[COORDINATOR].image.is_alive(1)


@pytest.mark.parametrize("delay_ms", [100, 1_000, 5_000])
def test_a_slow_leader_drops_only_the_follower_that_is_cut_off(delay_ms: int) -> None:
    orders = Orders()
    orders.cluster.set_write_delay(1, delay_ms * MS)
    orders.write_steadily()
    orders.cluster.run(10 * delay_ms)
    assert orders.state.isr == [1, 2, 3]
    orders.cluster.cut_link(3, 1)
    bound_ms = 2 * LAG_MS + (EXCUSED_WAITS + 3) * delay_ms
    orders.cluster.run_until(lambda: orders.state.isr == [1, 2], bound_ms, "broker 3 has left")
    orders.cluster.heal_network()
    orders.cluster.run_until(lambda: len(orders.state.isr) == 3, bound_ms, "broker 3 is back")
    assert {trace.broker_id for trace in orders.traces if isinstance(trace, t.FellBehind)} == {3}


def test_a_stalled_broker_that_hears_no_controller_replicates_and_serves_nobody() -> None:
    orders = Orders()
    orders.cluster.kill(COORDINATOR)
    orders.cluster.processes[2].wait_for_disk(4_000 * MS)
    orders.cluster.run(3_900)
    orders.client.leaders[ORDERS] = 1
    producer = SimProducer(orders.client, ORDERS, is_idempotent=False, limit=1)
    orders.client.run_task(producer.produce_loop())
    orders.cluster.run(CONFIRMATION_WAIT_MS + 200)
    assert [sent.outcome for sent in orders.client.history.sends] == [OK]
    assert not orders.cluster.processes[2].broker.state.may_serve


def test_a_slow_broker_serves_although_its_link_to_the_controller_is_slow_too() -> None:
    orders = Orders()
    slow_link = MessageLoss(("HeartbeatReply",), COORDINATOR, 1, late_us=(1_200 * MS, 1_200 * MS))
    orders.cluster.network.losses.append(slow_link)
    orders.client.run_task(create_topic(orders.client, "other", 1, 3, assignments=[[2, 1, 3]]))
    orders.cluster.run(2_000)
    other = TopicPartition("other", 0)
    orders.client.leaders[other] = 2
    pushes = SimProducer(orders.client, other, acks=0, is_idempotent=False, pause_ms=(50, 100))
    orders.client.run_task(pushes.produce_loop())
    orders.cluster.set_write_delay(1, 4_000 * MS)
    orders.cluster.run(5_000)
    state = orders.cluster.processes[1].broker.state
    assert not state.may_serve
    orders.cluster.run_until(lambda: state.may_serve, 15_000, "the broker is confirmed")


def test_the_followers_of_a_slow_leader_keep_up_with_more_than_their_credit() -> None:
    orders = Orders()
    orders.cluster.processes[1].broker.parts.outgoing.credit_bytes = 1_000
    orders.cluster.set_write_delay(1, 1_000 * MS)
    orders.write_steadily()
    orders.cluster.run(30_000)
    assert [trace for trace in orders.traces if isinstance(trace, t.FellBehind)] == []


def run_liveness_phase(delay_ms: int, monkeypatch: pytest.MonkeyPatch) -> list[SimClient]:
    monkeypatch.setattr(liveness_phase, "DELAYS_MS", (delay_ms,))
    cluster = started_cluster(SETTINGS)
    clients = []

    def new_client(name: str) -> SimClient:
        clients.append(SimClient(cluster, name, ClientHistory()))
        return clients[-1]

    LivenessPhase(cluster, new_client).run()
    return clients


@pytest.mark.parametrize("delay_ms", liveness_phase.DELAYS_MS)
def test_a_cluster_makes_progress_while_a_disk_stays_slow(delay_ms, monkeypatch) -> None:
    clients = run_liveness_phase(delay_ms, monkeypatch)
    assert [error for client in clients for error in client.unexpected_errors] == []


@pytest.mark.parametrize("name", ["blocks-before-confirmation", "blames-followers-for-own-wait"])
def test_the_liveness_phase_notices_the_bugs_of_slow_disks(name, monkeypatch) -> None:
    mutant = ALL_MUTANTS[name]
    with mutant.apply_temporarily(), pytest.raises(InvariantViolated, match=mutant.breaks):
        run_liveness_phase(2_500, monkeypatch)


@pytest.mark.long
@pytest.mark.timeout(300)
@pytest.mark.parametrize("seed", range(1, 5))
def test_the_invariants_hold_when_brokers_wait_among_other_faults(seed: int) -> None:
    kinds = ("slow disk", "slow disk", "pause", "cut", "kill", "weather")
    simulation = Simulation(seed, fault_ms=8_000, kinds=kinds)
    result = simulation.run()
    assert result.has_passed, result
    assert any("writes block" in line for line in simulation.cluster.journal)
