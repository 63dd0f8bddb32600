"""After a silent kill, only the end of the broker's session tells the controller of it."""

from __future__ import annotations

from typing import Any

import pytest

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.core import traces as t
from kcluster.guarantee_checks.history import ClientHistory
from kcluster.sim import random_options
from kcluster.sim.clients.admin import create_topic
from kcluster.sim.clients.sim_client import SimClient
from kcluster.sim.cluster import SimCluster
from kcluster.sim.simulation import Simulation
from kcluster.sim.state_machines import make_broker, make_controller

ORDERS = TopicPartition("orders", 0)
SESSION_MS = 3_000


class SilentKill:
    """A cluster of three brokers, in which the leader of a partition was just killed silently."""

    def __init__(self) -> None:
        self.cluster = cluster = SimCluster(
            "silent", make_broker=make_broker, make_controller=make_controller
        )
        cluster.start_all()
        client = SimClient(cluster, "client", ClientHistory())
        client.run_task(create_topic(client, "orders", 1, 3))
        cluster.run_until(lambda: not client.running, 10_000, "the topic is created")
        self.traces: list[Any] = []
        cluster.listeners.append(lambda process, trace: self.traces.append(trace))
        self.dead: int = self.core(COORDINATOR).image.partition(ORDERS).leader
        cluster.silent_share = 1
        cluster.kill(self.dead)

    def core(self, id: int) -> Any:
        return self.cluster.processes[id].core

    def assert_unnoticed(self) -> None:
        for id in set(self.cluster.broker_ids) - {self.dead}:
            assert self.core(id).image.partition(ORDERS).leader == self.dead
            assert not self.core(id).context.peers.has_dead_brokers()

    def assert_back_after_its_session(self) -> None:
        self.cluster.run(1_500)
        fenced = [trace for trace in self.traces if isinstance(trace, t.BrokerFenced)]
        assert fenced == [t.BrokerFenced(self.dead, t.ControllerCause.SESSION_EXPIRED, SESSION_MS)]
        assert len(self.core(COORDINATOR).image.partition(ORDERS).isr) == 3

    @property
    def refusals(self) -> int:
        return sum("DUPLICATE_BROKER_REGISTRATION" in str(trace) for trace in self.traces)


def test_a_broker_that_starts_again_early_is_refused_and_warns_once() -> None:
    kill = SilentKill()
    kill.cluster.start(kill.dead)
    kill.cluster.run(1_900)
    kill.assert_unnoticed()
    kill.assert_back_after_its_session()
    assert kill.refusals == 1


def test_a_broker_that_starts_again_after_its_session_registers_at_once() -> None:
    kill = SilentKill()
    kill.cluster.run(1_900)
    kill.assert_unnoticed()
    kill.cluster.run(1_200)
    kill.cluster.start(kill.dead)
    kill.assert_back_after_its_session()
    assert kill.refusals == 0


@pytest.mark.parametrize("is_started", [False, True])
def test_a_controller_that_restarts_meanwhile_waits_for_a_full_session(is_started: bool) -> None:
    kill = SilentKill()
    kill.cluster.run(1_000)
    kill.cluster.kill(COORDINATOR)
    if is_started:
        kill.cluster.start(kill.dead)
    kill.cluster.start(COORDINATOR)
    kill.cluster.run(SESSION_MS - 100)
    kill.assert_unnoticed()
    kill.cluster.start(kill.dead)
    kill.assert_back_after_its_session()


def test_a_seed_with_silent_kills_restarts_brokers_before_their_sessions_end() -> None:
    seed = next(
        seed for seed in range(1, 100) if random_options.draw_options(seed).silent_share == 1
    )
    result = Simulation(
        seed, fault_ms=4_000, kinds=("kill",), groups=0, transactions=0, share_groups=0
    ).run()
    assert result.has_passed, result
    assert result.reached["session awaited"] > 0
