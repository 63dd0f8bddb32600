"""The commands warn when acknowledged records may be lost, and only then."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster import Cluster
from kcluster.observe.loss_texts import REASONS
from kcluster.supervisor_client.directories import cluster_directory
from kcluster.wire.bus.losses import LossCause
from tests.support.commands import kcluster

pytestmark = [pytest.mark.live, pytest.mark.extended, pytest.mark.timeout(180)]

NAME = "loss-warning"
WARNING = "(shown until the cluster stops)"


def warning(what: str, cause: LossCause) -> str:
    return f"{what} lost in a-b-0, because {REASONS[cause]} {WARNING}: kcluster why a-b-0"


POWER_LOSS = warning("acknowledged records are", "power_loss")


def run(command: str) -> str:
    """Run a command that must succeed, and return all that it has printed as one line."""
    result = kcluster(*command.split(), "-c", NAME)
    assert result.returncode == 0, result.stderr
    return " ".join((result.stdout + result.stderr).split())


def healthy_status() -> str:
    return run("status --wait-healthy")


def write_unsynced_records() -> None:
    """Write so many pages that a power loss is all but certain to damage one."""
    with Cluster.attach(NAME) as cluster, cluster.producer() as producer:
        for _ in range(2_000):
            producer.send("a-b", "x" * 200)


@pytest.fixture(autouse=True)
def cluster(live_home: Path) -> Iterator[None]:
    run("up -d --any-port")
    yield
    run("down --force")
    directory = cluster_directory(NAME)
    run(f"purge --confirm {NAME}")
    assert not directory.exists()


def test_only_a_power_loss_of_all_replicas_is_warned_of_until_a_restore() -> None:
    run("topic create a-b -p 1 -r 3")
    run("produce a-b first")
    run("snapshot save before")
    for harmless in ("--all", "--all --coordinator", "--leader-of a-b-0 --power-loss"):
        run(f"kill-broker {harmless}")
        assert WARNING not in run("start-broker --all") + healthy_status()
    write_unsynced_records()
    run("kill-broker --all --coordinator --power-loss")
    for printed in (run("start-broker --all"), healthy_status(), run("repair")):
        assert printed.count(POWER_LOSS) == 1
    why = run("why a-b-0")
    assert "unclean recovery" in why and "acknowledged records are lost, offsets" in why
    assert WARNING not in run("restart-broker 1")
    assert POWER_LOSS in healthy_status()
    assert not list(cluster_directory(NAME).glob("snapshots/**/ledger"))
    run("snapshot restore before")
    assert WARNING not in healthy_status()


def test_the_loss_of_a_single_replica_is_warned_of_until_its_topic_or_cluster_ends() -> None:
    run("topic create a-b -p 1 -r 1")
    run("kill-broker --leader-of a-b-0 --power-loss")
    assert WARNING not in run("start-broker --all") + healthy_status()
    write_unsynced_records()
    run("kill-broker --leader-of a-b-0 --power-loss")
    assert POWER_LOSS in run("start-broker --all")
    run("topic delete a-b")
    run("topic create a-b -p 1 -r 1")
    run("produce a-b first")
    assert WARNING not in healthy_status()
    run("stop-broker --leader-of a-b-0")
    [segment] = cluster_directory(NAME).glob("broker-*/a-b-0/*.log")
    segment.write_bytes(b"")
    assert warning("1 acknowledged record is", "files") in run("start-broker --all")
    assert "a-b-0 is damaged" in healthy_status()
    run("down")
    run("up -d --any-port")
    assert WARNING not in healthy_status()


def test_an_unclean_election_is_warned_of_and_leaves_a_doubt_after_a_restart() -> None:
    run("topic create a-b -p 1 -r 3")
    run("stop-broker 2 3")
    run("produce a-b first")
    run("stop-broker 1")
    assert WARNING not in run("start-broker 2")
    run("elect-leaders --unclean a-b-0")
    status = json.loads(kcluster("status", "-c", NAME, "-o", "json").stdout)
    assert list(status["possible_losses"]["a-b"]) == ["0"]
    assert status["lost_records"] == {"a-b": {"0": 1}}
    assert [loss["causes"] for loss in status["losses"]] == [["unclean_election"]]
    run("down")
    run("up -d --any-port")
    assert warning("acknowledged records may be", "before_start") in healthy_status()
    assert "first" not in run("consume a-b --from start --exit")
    run("topic delete a-b")
    run("topic create a-b -p 1 -r 3")
    run("produce a-b second")
    assert "lost" not in healthy_status()


def test_brokers_serve_without_their_ledger_and_no_run_passes_until_a_restart() -> None:
    run("topic create a-b -p 1 -r 3")
    shutil.rmtree(cluster_directory(NAME) / "ledger")
    result = kcluster("kill-broker", "1", "--wait", "recovered", "-c", NAME)
    assert (result.returncode, "it is unknown whether acknowledged" in result.stdout) == (10, True)
    run("produce a-b first")
    assert "is incomplete (No such file or directory): kcluster down" in healthy_status()
    run("down")
    run("up -d --any-port")
    assert "unknown" not in run("kill-broker 1 --wait recovered") + healthy_status()
