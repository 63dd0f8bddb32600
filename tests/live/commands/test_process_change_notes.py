"""The commands that end, pause and start brokers say what has changed for clients."""

from __future__ import annotations

import json
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from kcluster.cluster import Cluster
from kcluster.errors import UsageError
from kcluster.supervisor_client.process_commands import VERBS
from tests.support.commands import kcluster
from tests.support.live.clusters import LiveCluster
from tests.support.live.command_line import ok
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]


def notes_of(*words: object) -> str:
    result = kcluster(*map(str, words), "-c", "live")
    assert result.returncode == 0, result.stderr
    return result.stderr


def test_a_kill_names_leaders_isrs_refusals_and_the_way_back(cluster: LiveCluster) -> None:
    topic = "0-first-in-each-list"
    ok("topic", "create", topic, "-p", "1", "-r", "3", "-X", "min.insync.replicas=2", "-c", "live")
    first = cluster.leader(topic)
    notes = notes_of("kill-broker", first)
    second = cluster.leader(topic)
    [third] = {1, 2, 3} - {first, second}
    isr = ",".join(map(str, sorted([second, third])))
    assert "new leaders" in notes and f"broker {second} for {topic}-0" in notes
    assert f"(ISR) 1,2,3 → {isr}: {topic}-0" in notes
    assert f"start-broker -c live {first}" in notes

    assert f"writes with acks=all are refused: {topic}-0" in notes_of("stop-broker", second)
    assert "are refused" not in notes_of("start-broker", first, second)
    ok("topic", "delete", topic, "-c", "live")


@pytest.mark.extended
@pytest.mark.parametrize("words", [["pause-broker"], ["kill-broker", "--silent"]], ids=" ".join)
def test_an_election_that_cannot_come_soon_is_announced(cluster: LiveCluster, topic, words) -> None:
    notes = notes_of(*words, cluster.leader(topic))
    assert "whose leader does not run" in notes and "missed the heartbeats, in at most" in notes
    assert "new leaders" not in notes


@pytest.mark.extended
def test_no_note_says_that_writes_work_while_a_fault_is_active(cluster: LiveCluster, topic) -> None:
    ok("fault", "link", "1-2", "-c", "live")
    notes = notes_of("kill-broker", 3)
    ok("heal", "-c", "live")
    assert "may also fail because of fault" in notes and "each partition has" not in notes


@pytest.mark.extended
def test_scripts_get_no_notes(cluster: LiveCluster) -> None:
    result = kcluster("kill-broker", "2", "-o", "json", "-c", "live")
    assert (json.loads(result.stdout)["reached"], result.stderr) == ("died", "")


def test_a_broker_that_cannot_register_is_not_waited_for(cluster: LiveCluster) -> None:
    notes_of("kill-broker", 2, "--coordinator")
    for words in (["start-broker", "2"], ["restart-broker", "1", "--timeout", "1h"]):
        started_s = time.monotonic()
        refused = kcluster(*words, "-c", "live")
        assert time.monotonic() - started_s < 30, "that is the default of --timeout"
        assert refused.returncode == 1
        assert "because the coordinator is killed" in refused.stderr
        assert "start-broker --coordinator -c live" in refused.stderr
    assert cluster.status().brokers[0].state == "running"
    assert "start-broker -c live --coordinator" in notes_of("heal")
    notes_of("start-broker", "--all")
    cluster.wait_healthy()


@pytest.mark.parametrize("front_end", ["command", "python"])
def test_a_start_with_a_timeout_waits_for_the_coordinator(
    cluster: LiveCluster, front_end: str
) -> None:
    def start() -> None:
        if front_end == "command":
            assert "the coordinator was killed" in notes_of("start-broker", 2, "--timeout", "1m")
        else:
            with Cluster.attach("live") as attached:
                assert attached.start(2, timeout=60) == [2]

    notes_of("kill-broker", 2, "--coordinator")
    with ThreadPoolExecutor() as threads:
        started = threads.submit(start)
        wait_until(lambda: "starting" in [state.state for state in cluster.states()], "a start")
        notes_of("start-broker", "--coordinator")
        started.result()
    cluster.wait_healthy()


def test_a_broker_that_was_not_waited_for_joins_by_itself(cluster: LiveCluster) -> None:
    notes_of("kill-broker", 2, "--coordinator")
    with Cluster.attach("live") as attached:
        started_s = time.monotonic()
        with pytest.raises(UsageError, match="broker 2 is not ready yet"):
            attached.start(2)
        assert time.monotonic() - started_s < 30, "that is the default timeout"
        attached.start(controller=True)
    cluster.wait_healthy()


def test_all_commands_for_brokers_have_all_selectors() -> None:
    for wording in VERBS.values():
        text = ok(wording.name, "--help")
        for option in (
            "[ID]",
            "--coordinator",
            "--all",
            "--random",
            "--leader-of",
            "--followers-of",
            "--coordinator-of",
        ):
            assert option in text, wording.name


@pytest.mark.extended
def test_each_selector_takes_the_brokers_to_which_its_command_applies(
    cluster: LiveCluster, topic: str
) -> None:
    def ids_in(state: str) -> set[int]:
        return {broker.id for broker in cluster.status().brokers if broker.state == state}

    leader = cluster.leader(topic)
    followers = {1, 2, 3} - {leader}
    notes_of("kill-broker", "--followers-of", f"{topic}-0")
    assert ids_in("killed") == followers
    notes_of("start-broker", "--random")
    assert len(ids_in("killed")) == 1
    notes_of("start-broker", "--followers-of", f"{topic}-0")
    assert ids_in("running") == {1, 2, 3}
    notes_of("pause-broker", "--leader-of", f"{topic}-0")
    assert ids_in("paused") == {leader}
    notes_of("resume-broker", "--all")
    assert "no broker to choose" in kcluster("resume-broker", "--random", "-c", "live").stderr
    notes_of("stop-broker", "--all")
    assert ids_in("stopped") == {1, 2, 3}


def test_a_process_that_somebody_else_has_suspended_counts_as_paused(cluster: LiveCluster) -> None:
    os.kill(cluster.status().coordinator.pid, signal.SIGSTOP)
    cluster.wait(lambda status: status.problems == ["the coordinator is paused"], "it is noticed")
    notes_of("resume-broker", "--coordinator")
    cluster.wait_healthy()
