"""Silent kills of real processes, in clusters with a short session."""

from __future__ import annotations

import json
import os
import signal
import socket
from collections.abc import Iterator

import pytest

from kcluster import Cluster
from kcluster.cluster import ClusterTimeout
from kcluster.errors import UsageError
from tests.support.commands import kcluster
from tests.support.waiting import wait_until

pytestmark = pytest.mark.live

SESSION_MS = 2_500
SHORT_SESSION = {"broker.session.timeout.ms": SESSION_MS}


@pytest.fixture(scope="module")
def used_cluster(live_home: object) -> Iterator[Cluster]:
    with Cluster(config=SHORT_SESSION) as cluster:
        yield cluster


def fencings(cluster: Cluster, after_seq: int = 0) -> list[str]:
    events = [event for event in cluster.events() if event.seq > after_seq]
    return [event.text for event in events if event.event == "BrokerFenced"]


@pytest.mark.extended
def test_the_dead_leader_leads_until_its_session_ends_although_it_is_started(
    cluster: Cluster,
) -> None:
    orders = cluster.topic("orders")
    orders.send("before")
    last_seq = cluster.events()[-1].seq
    dead = cluster.kill(leader_of="orders-0", silent=True)
    assert orders.leader == dead
    with pytest.raises(ClusterTimeout, match="was killed silently") as timed_out:
        cluster.wait_for_isr(timeout=0)
    assert "the coordinator has not noticed" in timed_out.value.why
    # The timeout counts from the end of the session.
    started = kcluster("start-broker", str(dead), "--timeout", "1s", "-c", cluster.name)
    assert started.returncode == 0, started.stderr
    [fenced] = fencings(cluster, last_seq)
    assert "session expired" in fenced
    cluster.wait_for_isr()
    assert [record.value for record in orders.records(count=1)] == [b"before"]


def test_kill_broker_shows_the_wait_and_compares_it_with_that_of_kafka(cluster: Cluster) -> None:
    def kill(*words: str) -> tuple[str, str]:
        done = kcluster("kill-broker", *words, "--wait", "detected", "-c", cluster.name)
        assert done.returncode == 0, done.stderr
        return done.stdout, done.stderr

    out, notes = kill("1", "--silent")
    assert "died silently" in out and "without a heartbeat" in out
    assert "broker.session.timeout.ms" in notes
    note = kill("2")[1].splitlines()[-1]
    assert "8 to 9 s" in note and "--silent" in note
    out, notes = kill("3", "-o", "json")
    assert json.loads(out)["timeline"] and not notes


def test_only_sigkill_of_a_broker_can_be_silent(cluster: Cluster) -> None:
    with pytest.raises(UsageError, match="only a broker can be killed silently"):
        cluster.kill(controller=True, silent=True)
    refused = kcluster("kill-broker", "1", "--silent", "--signal", "TERM", "-c", cluster.name)
    assert "cannot be used together" in refused.stderr
    assert cluster.status().is_healthy


@pytest.mark.extended
def test_like_kafka_a_kill_from_outside_is_silent_and_a_shutdown_is_not(live_home: object) -> None:
    with Cluster(2, SHORT_SESSION, like_kafka="4.3") as cluster:
        broker = cluster.status().brokers[1]
        assert broker.pid is not None
        os.kill(broker.pid, signal.SIGKILL)
        wait_until(lambda: any(event.type == "warning" for event in cluster.events()), "a refusal")
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((broker.host, broker.port)).close()
        cluster.reset()
        socket.create_connection((broker.host, broker.port)).close()
        cluster.stop(broker.id)
        wait_until(lambda: len(fencings(cluster)) == 2, "the broker is fenced again")
        first, second = fencings(cluster)
        assert "session expired" in first and "process ended" in second
