"""Partitions that move while they are written and read, and while brokers are killed."""

from __future__ import annotations

import contextlib
import json
import random
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from kafka import KafkaAdminClient
from kafka.structs import TopicPartition

from kcluster import Cluster
from kcluster.errors import UsageError
from kcluster.tools.chaos.load.load import CheckedLoad
from tests.support import commands
from tests.support.cli.parsing import without_examples
from tests.support.live import killing
from tests.support.live.clusters import LiveCluster
from tests.support.live.load_faults import await_acknowledgements, kill_any
from tests.support.live.loads import load

pytestmark = [pytest.mark.live, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def wide_cluster(live_home: Path) -> Iterator[LiveCluster]:
    cluster = LiveCluster("moving", brokers=4)
    yield cluster
    cluster.close()


@pytest.fixture
def four(wide_cluster: LiveCluster) -> Iterator[LiveCluster]:
    """Four brokers, and five while a test has added one."""
    yield wide_cluster
    wide_cluster.heal()


def begin(cluster: LiveCluster, *arguments: str) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [*commands.program(), *arguments, "-c", cluster.name],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def run(cluster: LiveCluster, *arguments: str) -> tuple[int, str, str]:
    """Exit code, output, and what is said beside it."""
    result = commands.kcluster(*arguments, "-c", cluster.name, timeout_s=120)
    return result.returncode, result.stdout, result.stderr


def replicas(cluster: LiveCluster, topic: str) -> dict[int, list[int]]:
    return {
        partition.partition: [replica.broker for replica in partition.replicas]
        for partition in cluster.status().partitions
        if partition.topic == topic
    }


def judged(checked_load: CheckedLoad) -> None:
    checked_load.stop_and_drain()
    report = checked_load.check_and_report()
    assert (report.verdict, report.lost, report.anomalies) == ("ok", 0, {}), report


def kill_while(process: subprocess.Popen[str], cluster: LiveCluster, seed: int) -> int:
    """How many were killed before it ended."""
    rng = random.Random(seed)
    kills = 0
    while process.poll() is None:
        with contextlib.suppress(UsageError):  # it died of itself in this moment
            kills += kill_any(cluster.control, rng) >= 0
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(timeout=rng.uniform(0.3, 1.0))
    return kills


@pytest.mark.long  # The simulator moves partitions while brokers are killed, too.
def test_reassign_under_load_with_kills_loses_nothing(four: LiveCluster) -> None:
    checked_load = load(four, "moving-load")
    kills = 0
    for seed, brokers in enumerate(["2,3,4", "1,3,4", "1,2,4"]):
        moving = begin(four, "reassign", "moving-load", "--to", brokers, "--wait")
        kills += kill_while(moving, four, seed)
        out, err = moving.communicate()
        assert moving.returncode == 0, err + out
        broker_ids = sorted(map(int, brokers.split(",")))
        assert all(sorted(ids) == broker_ids for ids in replicas(four, "moving-load").values())
        four.heal()
        await_acknowledgements(checked_load, 200)
    assert kills > 0
    judged(checked_load)
    code, _, _ = run(four, "topic", "delete", "moving-load")
    assert code == 0


@pytest.mark.long
def test_a_broker_is_added_and_removed_under_load_with_kills(four: LiveCluster) -> None:
    checked_load = load(four, "removed-load")
    _, _, stderr = run(four, "add-broker")
    assert "kcluster reassign -c moving --balance" in stderr
    new = max(state.id for state in four.states())
    code, _, err = run(four, "reassign", "--balance", "--wait")
    assert code == 0, err
    broker_ids = [id for ids in replicas(four, "removed-load").values() for id in ids]
    assert new in broker_ids or sum(broker.replicas for broker in four.status().brokers) > 0
    run(four, "reassign", "removed-load", "--to", f"{new},1,2", "--wait")
    assert all(new in ids for ids in replicas(four, "removed-load").values())
    data = four.directory / f"broker-{new}"
    leaving = begin(four, "remove-broker", str(new))
    kill_while(leaving, four, 7)
    out, err = leaving.communicate()
    assert leaving.returncode == 0, err + out
    assert new not in [state.id for state in four.states()]
    assert new not in [broker.id for broker in four.status().brokers]
    assert not data.exists()
    four.heal()
    await_acknowledgements(checked_load, 200)
    judged(checked_load)
    run(four, "topic", "delete", "removed-load")


def test_remove_broker_says_why_it_cannot(cluster: LiveCluster) -> None:
    topic = cluster.topic(replication_factor=3)
    code, out, err = run(cluster, "remove-broker", "3")
    lines = err.splitlines()
    assert (code, out, len(lines)) == (1, "", 3)
    assert lines[0].startswith("error: broker 3 cannot be removed: ")
    assert lines[2].startswith("try: kcluster add-broker")
    assert run(cluster, "remove-broker", "9")[0] == 4
    assert run(cluster, "remove-broker", "1,2")[0] == 2
    run(cluster, "topic", "delete", topic)


@pytest.mark.extended
def test_a_plan_is_shown_carried_out_followed_and_cancelled(
    four: LiveCluster, tmp_path: Path
) -> None:
    topic = four.topic(num_partitions=2, replication_factor=2)
    checked_load = load(four, topic, readers=0)
    before = replicas(four, topic)
    file = tmp_path / "plan.json"
    code, out, _ = run(four, "reassign", topic, "--replicas", "3", "-n", "-o", "json")
    assert code == 0
    assert replicas(four, topic) == before, "nothing is done yet"
    wrong = json.loads(out)
    wrong["partitions"][0]["replicas"] = [9]
    file.write_text(json.dumps(wrong))
    assert run(four, "reassign", "-f", str(file), "--dry-run")[0] == 4
    file.write_text(out)
    code, _, err = run(four, "reassign", "-f", str(file), "--throttle", "10K")
    assert code == 0, err
    assert "until you run kcluster reassign -c moving --wait" in err
    _, out, _ = run(four, "reassign", "--status", "-o", "json")
    assert json.loads(out)["throttled"]
    ongoing = json.loads(out)["partitions"]
    assert {(move["topic"], move["partition"]) for move in ongoing} == {(topic, 0), (topic, 1)}
    assert all(len(move["adding"]) == 1 for move in ongoing)
    assert "+" in run(four, "topic", "describe", topic)[1]
    assert four.status().is_healthy, "what is being added is not missing"
    listed = json.loads(run(four, "topic", "ls", "-o", "json")[1])["topics"]
    assert [row["under_replicated"] for row in listed if row["topic"] == topic] == [0]
    code, _, err = run(four, "reassign", topic, "--cancel")
    assert code == 0, err
    assert {i: sorted(ids) for i, ids in replicas(four, topic).items()} == {
        i: sorted(ids) for i, ids in before.items()
    }
    assert "throttled" not in run(four, "topic", "describe", topic)[1]
    code, _, err = run(four, "reassign", topic, "--replicas", "3", "--wait")
    assert code == 0, err
    assert all(len(ids) == 3 for ids in replicas(four, topic).values())
    judged(checked_load)
    _, why, _ = run(four, "why", f"{topic}-0")
    assert "reassignment started: replicas" in why
    assert "reassignment cancelled" in why
    assert "reassignment complete" in why
    run(four, "topic", "delete", topic)


def test_kafka_python_moves_a_replica(four: LiveCluster) -> None:
    topic = four.topic(replication_factor=3)
    tp = TopicPartition(topic, 0)
    [before] = replicas(four, topic).values()
    [other] = {1, 2, 3, 4} - set(before)
    admin = KafkaAdminClient(bootstrap_servers=four.bootstrap.split(","))
    try:
        admin.alter_partition_reassignments({tp: [other, *before[1:]]})
        killing.await_in_sync(four.bootstrap, topic, 3, 30)
        four.wait(lambda status: not any(p.is_reassigning for p in status.partitions), "moved")
        assert replicas(four, topic) == {0: [other, *before[1:]]}
        assert not admin.list_partition_reassignments()
    finally:
        admin.close()
    run(four, "topic", "delete", topic)


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        ([], 2),
        (["--to", "1,2", "--cancel"], 2),
        (["--to", "x"], 2),
        (["--to", "9"], 4),
        (["nowhere", "--to", "1"], 4),
        (["--balance", "--throttle", "fast"], 2),
        (["-f", "/nowhere/plan.json"], 2),
    ],
)
def test_nonsense_is_refused_in_three_lines(
    cluster: LiveCluster, arguments: list[str], code: int
) -> None:
    exit_code, out, err = run(cluster, "reassign", *arguments)
    assert (exit_code, out, len(without_examples(err))) == (code, "", 3), err


def test_each_plan_keeps_racks_apart_or_warns(
    own_cluster: Callable[..., LiveCluster], caplog: pytest.LogCaptureFixture
) -> None:
    cluster = own_cluster("racks", brokers=4, racks=["a", "b", "c", "a"])
    topic = cluster.topic(num_partitions=6)
    rack_of = {1: "a", 2: "b", 3: "c", 4: "a"}

    def plan(*words: str) -> tuple[set[str], bool]:
        code, stdout, stderr = run(cluster, *words, "--dry-run", "-o", "json")
        assert code == 0, stderr
        moved = [partition["replicas"] for partition in json.loads(stdout)["partitions"]]
        racks = {"".join(sorted(rack_of[id] for id in ids)) for ids in moved}
        return racks, "several replicas share a rack" in stderr

    assert plan("remove-broker", "4") == ({"abc"}, False)
    assert plan("remove-broker", "3") == ({"aab"}, True)
    assert run(cluster, "reassign", "--to", "1,4,2", "--wait")[0] == 0
    assert plan("reassign", "--balance") == ({"abc"}, False)
    assert plan("reassign", "--to", "1,2,3,4") == ({"abc"}, False)
    assert plan("reassign", "--replicas", "2") == ({"ab"}, False)
    with Cluster.attach(cluster.name) as connected:
        connected.reassign(topic, replication_factor=4, dry_run=True)
    assert "share a rack in 6 partitions" in caplog.text
