"""Kills and what they cause, against real processes: the timeline, the causes, the check."""

from __future__ import annotations

import json
import re
import signal
import subprocess
from collections.abc import Callable
from typing import Any

import pytest

from kcluster.observe.outage_texts import describe_outage
from kcluster.observe.timeline.timeline import Timeline
from kcluster.processes.datadir.journal import read_events
from tests.support import commands
from tests.support.commands import COMMAND_S, kcluster
from tests.support.live.clusters import LiveCluster
from tests.support.live.command_line import ok

pytestmark = [pytest.mark.live, pytest.mark.timeout(180)]

JsonObject = dict[str, Any]

ORDER = [
    "signalled", "died", "detected", "elected", "first_write", "registered", "in_sync", "recovered",
]  # fmt: skip


def kill(*words: str) -> JsonObject:
    kill_json: JsonObject = json.loads(ok("kill-broker", "-c", "live", "-o", "json", *words))
    return kill_json


def history(topic: str, *words: str) -> JsonObject:
    why_json: JsonObject = json.loads(ok("why", f"{topic}-0", "-c", "live", "-o", "json", *words))
    return why_json


@pytest.mark.extended
def test_the_timeline_of_a_kill_is_whole_and_in_order_and_why_names_its_cause(
    cluster: LiveCluster, topic: str
) -> None:
    victim = cluster.leader(topic)
    with subprocess.Popen(
        [*commands.program(), "load", "-c", "live", "-t", topic,
         "--duration", "0", "--rate", "500", "-q"],
        stdout=subprocess.DEVNULL,
    ) as load:  # fmt: skip
        try:
            cluster.wait(lambda status: written(cluster, topic) > 100, "the load writes")
            kill_json = kill(str(victim), "--wait", "recovered", "--restart-after", "200ms")
        finally:
            load.send_signal(signal.SIGINT)
            assert load.wait(COMMAND_S) == 0
    steps = kill_json["timeline"]
    assert kill_json["reached"] == "recovered"
    assert [step["event"] for step in steps] == ORDER
    assert {step["id"] for step in steps} == {victim}
    times = [step["ms"] for step in steps]
    assert times == sorted(times)
    by_name = {step["event"]: step for step in steps}
    assert by_name["elected"]["partitions"] >= 1
    assert 0 < by_name["elected"]["first_ms"] <= by_name["elected"]["ms"]
    assert by_name["elected"]["first_ms"] <= by_name["first_write"]["ms"]
    assert by_name["in_sync"]["partitions"] >= 1
    assert not any(step["is_late"] for step in steps)
    timeline = Timeline()
    timeline.apply(read_events(cluster.directory / "logs"))
    outage = timeline.outages.recent[-1]
    assert outage.is_over
    assert len(outage.moved_leaders) == by_name["elected"]["partitions"]
    elected_ms = (max(outage.moved_leaders.values()) - outage.begun_ns) / 1e6
    assert elected_ms == pytest.approx(by_name["elected"]["ms"], abs=0.1)
    assert re.match(
        rf"broker {victim} killed: \d+ leaders? moved in .+, no writes for up to ",
        describe_outage(outage),
    )

    why_json = history(topic)
    assert why_json["is_whole"]
    changes = why_json["changes"]
    [elected] = [change for change in changes if change["kind"] == "leader"][:1]
    assert elected["text"].startswith(f"leader {victim} → {elected['leader']}, epoch 0 → 1")
    assert elected["causes"][0].startswith(f"broker {victim} was fenced ")
    assert elected["causes"][1] == "SIGKILL by kill-broker"
    isr = [change for change in changes if change["kind"] == "isr"]
    assert isr[0]["causes"] == elected["causes"]
    assert sorted(isr[-1]["isr"]) == [1, 2, 3]
    assert isr[-1]["causes"][0].startswith(f"broker {victim} caught up, ")
    committed = [change for change in changes if change["kind"] == "committed"]
    assert committed[-1]["high_watermark"] > committed[0]["high_watermark"] > 0
    printed = ok("why", f"{topic}-0", "-c", "live")
    assert f"{elected['text']}: {': '.join(elected['causes'])}" in printed
    assert "cause not in the journal" not in printed


def written(cluster: LiveCluster, topic: str) -> int:
    return sum(
        replica.log_end or 0
        for partition in cluster.status().partitions
        if partition.topic == topic
        for replica in partition.replicas
        if replica.role == "leader"
    )


@pytest.mark.extended
def test_a_pause_is_the_cause_of_what_follows(cluster: LiveCluster, topic: str) -> None:
    victim = cluster.leader(topic)
    cluster.pause(victim)
    cluster.wait(lambda status: cluster.leader(topic) not in (victim, -1), "another one leads")
    cluster.resume(victim)
    cluster.wait_healthy()
    changes = history(topic)["changes"]
    [elected] = [change for change in changes if change["kind"] == "leader"][:1]
    assert f"broker {victim} was fenced: no heartbeat for " in elected["causes"][0]
    assert elected["causes"][1].startswith("paused by pause-broker since ")
    back = [change for change in changes if change["kind"] == "isr"][-1]
    assert sorted(back["isr"]) == [1, 2, 3]
    assert back["causes"][0].startswith(f"broker {victim} caught up, ")


def test_a_kill_of_the_coordinator_is_followed_until_it_serves(
    cluster: LiveCluster, topic: str
) -> None:
    kill_json = kill("--coordinator", "--wait", "recovered", "--restart-after", "50ms")
    assert [step["event"] for step in kill_json["timeline"]] == ["signalled", "died", "recovered"]


def test_a_kill_of_coordinator_and_leader_together_is_followed(
    cluster: LiveCluster, topic: str
) -> None:
    victim = cluster.leader(topic)
    kill_json = kill("--coordinator", str(victim), "--wait", "recovered", "--restart-after", "50ms")
    assert kill_json["reached"] == "recovered"
    steps = {step["event"] for step in kill_json["timeline"] if step["id"] == victim}
    assert {"signalled", "died", "detected", "elected", "registered", "recovered"} <= steps
    cluster.wait_healthy()
    assert cluster.leader(topic) > 0


def test_who_leads_nothing_is_noticed_all_the_same(
    own_cluster: Callable[..., LiveCluster],
) -> None:
    cluster = own_cluster("idle", brokers=2)
    kill_json = json.loads(ok("kill-broker", "2", "-c", "idle", "--wait", "elected", "-o", "json"))
    elected = kill_json["timeline"][-1]
    assert (elected["event"], elected["partitions"], elected["first_ms"]) == ("elected", 0, None)
    # It stays dead: time runs out, and what is known by then is told.
    cluster.start(2)
    result = kcluster(
        "kill-broker",
        "2",
        "-c",
        "idle",
        "--wait",
        "recovered",
        "--restart-after",
        "1h",
        "--timeout",
        "1s",
    )
    assert result.returncode == 124
    assert [line.split()[-1] for line in result.stdout.splitlines()[:2]] == ["signalled", "died"]
    kill, *error = result.stderr.splitlines()
    assert kill.endswith("kill 1 of 1  broker 2")
    assert error == [
        "error: the step 'recovered' was not reached within 1s",
        "the last step was elected: broker 2 is not back; broker 2 was killed",
        "try: kcluster start-broker 2 -c idle",
    ]


@pytest.mark.extended
def test_random_kills_under_a_checked_load_lose_nothing(cluster: LiveCluster) -> None:
    kill_json = kill(
        "--random",
        "--times",
        "3",
        "--interval",
        "0",
        "--restart-after",
        "100ms",
        "--wait",
        "recovered",
        "--check",
        "--seed",
        "7",
    )
    assert (kill_json["schema"], kill_json["seed"], kill_json["is_interrupted"]) == (1, 7, False)
    assert len(kill_json["kills"]) == 3
    for entry in kill_json["kills"]:
        assert 0 < entry["detected_ms"] <= entry["elected_ms"] < entry["recovered_ms"]
    assert kill_json["summary"]["recovered"]["kills"] == 3
    assert (
        kill_json["summary"]["detected"]["p50_ms"] <= kill_json["summary"]["detected"]["worst_ms"]
    )
    check = kill_json["check"]
    assert (check["verdict"], check["lost"], check["anomalies"]) == ("ok", 0, {})
    assert check["acknowledged"] > 0


@pytest.mark.extended
def test_a_check_is_incomplete_and_says_why_when_the_broker_stays_down(
    own_cluster: Callable[..., LiveCluster],
) -> None:
    own_cluster("down", brokers=3)
    result = kcluster("kill-broker", "2", "-c", "down", "--check", "-o", "json")
    check = json.loads(result.stdout)["check"]
    assert (result.returncode, check["verdict"], check["lost"]) == (10, "incomplete", 0)
    assert "broker 2 stayed down; try --restart-after 1s" in check["notes"]
    assert not [note for note in check["notes"] if "and ISR" in note], "it has waited for the ISR"


def test_ctrl_c_ends_repeated_kills_with_their_report(cluster: LiveCluster) -> None:
    process = subprocess.Popen(
        [*commands.program(), "kill-broker", "-c", "live", "--random",
         "--times", "9", "--interval", "1h", "--restart-after", "100ms", "--wait", "recovered",
         "--seed", "1"],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )  # fmt: skip
    assert process.stdout is not None
    assert process.stdout.readline().startswith("kill 1 of 9  broker ")
    process.send_signal(signal.SIGINT)
    rest, errors = process.communicate(timeout=COMMAND_S)
    assert process.returncode == 130
    assert rest.splitlines()[0].endswith("; the run was interrupted")
    assert "1 of 9 kills, --seed 1" in rest.splitlines()
    assert "to choose the same brokers again: --seed 1" in errors
    assert "Traceback" not in errors


def test_a_partition_that_never_was_is_unknown(cluster: LiveCluster, topic: str) -> None:
    result = kcluster("why", f"{topic}-1", "-c", "live")
    assert result.returncode == 4
    assert result.stderr.splitlines() == [
        f"error: there is no partition {topic}-1",
        f"the last partition of that topic is {topic}-0",
        f"try: kcluster why {topic} -c live",
    ]
    lines = ok("why", f"{topic}-0", "-c", "live", "--since", "0").splitlines()
    assert [line for line in lines[1:] if " to follower " not in line] == []


def test_why_says_that_a_dead_leader_has_not_been_replaced(
    cluster: LiveCluster, topic: str
) -> None:
    leader = cluster.leader(topic)
    assert "does not run" not in ok("why", topic, "-c", "live")
    kill("--coordinator")
    kill(str(leader))
    lines = ok("why", topic, "-c", "live").splitlines()
    assert f"now: writes and reads get no response: {topic}-0, whose leader does not run" in lines
    assert lines[-1] == f"next: kcluster start-broker -c live --coordinator {leader}"


def test_why_explains_a_partition_while_no_broker_runs(cluster: LiveCluster, topic: str) -> None:
    cluster.kill(1, 2, 3)
    cluster.wait(lambda status: status.partition(topic, 0).is_offline, "no leader")
    assert f"{topic}-0: no leader" in ok("why", f"{topic}-0", "-c", "live")
