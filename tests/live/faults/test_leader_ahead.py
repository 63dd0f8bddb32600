"""A leader is killed while its followers lack records that it has confirmed."""

from __future__ import annotations

import json
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from kcluster.client import Producer
from kcluster.cluster.operations.leader_ahead import kill_leader_ahead_of_isr
from kcluster.errors import ApiError
from kcluster.supervisor_client.find import connect
from tests.support.commands import kcluster
from tests.support.live import killing
from tests.support.live.clusters import LiveCluster
from tests.support.live.command_line import ok

pytestmark = [pytest.mark.live, pytest.mark.timeout(60)]


def test_confirmed_records_are_lost_with_acks_1_and_no_broker_stays_paused(
    cluster: LiveCluster, topic: str
) -> None:
    confirmed: list[str] = []
    has_begun = threading.Event()
    is_over = threading.Event()

    def write() -> None:
        with Producer(cluster.bootstrap, acks=1, enable_idempotence=False) as producer:
            while not is_over.wait(0.002):
                value = str(len(confirmed))
                try:
                    producer.wait(producer.send(topic, value))
                except ApiError:
                    continue
                confirmed.append(value)
                has_begun.set()

    writer = threading.Thread(target=write)
    writer.start()
    try:
        assert has_begun.wait(30)
        result = ok(
            "kill-broker",
            "--leader-of",
            f"{topic}-0",
            "--pause-followers",
            "--restart-after",
            "100ms",
            "-c",
            "live",
            "-o",
            "json",
        )
    finally:
        is_over.set()
        writer.join()
    happened = json.loads(result)
    assert {happened["killed"], *happened["paused"]} == {1, 2, 3}
    assert happened["leader"] in happened["paused"]
    assert "paused" not in {state.state for state in cluster.states()}
    left = {record.value() for record in killing.read_all(cluster.bootstrap, topic)}
    lost = [value for value in confirmed if value.encode() not in left]
    assert 0 < len(lost) <= happened["lost"]


def test_a_single_record_does_not_wait_in_the_sockets_of_the_paused_followers(
    cluster: LiveCluster, topic: str
) -> None:
    """A follower that goes on reads its sockets in turn. It would find the first push before it
    learns that the leader has died."""
    with (
        Producer(cluster.bootstrap, acks=1, enable_idempotence=False) as producer,
        connect(cluster.name) as control,
        ThreadPoolExecutor() as threads,
    ):
        with Producer(cluster.bootstrap) as careful:
            careful.wait(careful.send(topic, "kept"))
        producer.wait(producer.send(topic, "first"))  # so that it is connected
        events = control.follow_events(-1, 200)
        next(events)
        killed = threads.submit(kill_leader_ahead_of_isr, cluster.name, f"{topic}-0", 100)
        paused = (event for event_list in events for event in event_list if event.event == "Paused")
        next(paused), next(paused)
        producer.wait(producer.send(topic, "lost"))
        assert killed.result().lost > 0
        assert control.describe().faults == []
    left = {record.value() for record in killing.read_all(cluster.bootstrap, topic)}
    assert b"kept" in left and b"lost" not in left


def test_followers_are_paused_by_the_name_of_their_partition(
    cluster: LiveCluster, topic: str
) -> None:
    leader = cluster.leader(topic)
    ok("pause-broker", "--followers-of", f"{topic}-0", "--for", "10s", "-c", "live")
    paused = {state.id for state in cluster.states() if state.state == "paused"}
    assert paused == {1, 2, 3} - {leader}
    none = kcluster("pause-broker", "--followers-of", f"{topic}-0", "-c", "live")
    assert none.returncode == 10 and "has no running follower" in none.stderr
    for words in (
        ["kill-broker", "--pause-followers", "--leader-of"],
        ["pause-broker", "--followers-of"],
    ):
        assert kcluster(*words, "missing-0", "-c", "live").returncode == 4


def test_a_dry_run_names_the_partitions_that_could_lose_records(
    cluster: LiveCluster, topic: str
) -> None:
    words = ["kill-broker", "-c", "live", "--leader-of", f"{topic}-0", "--dry-run", "-o", "json"]
    assert f"{topic}-0" not in json.loads(ok(*words))["possible_losses"]
    assert f"{topic}-0" in json.loads(ok(*words, "--pause-followers"))["possible_losses"]
