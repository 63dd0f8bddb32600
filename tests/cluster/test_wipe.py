"""Kills that empty the directories of real brokers."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster import Cluster
from kcluster.basics import clock
from kcluster.errors import InvalidInput, UsageError
from kcluster.supervisor_client.deletion import Caller
from kcluster.supervisor_client.find import connect
from tests.support.commands import kcluster
from tests.support.live.command_line import ok

pytestmark = pytest.mark.live


@pytest.fixture(scope="module")
def used_cluster(live_home: object) -> Iterator[Cluster]:
    with Cluster(brokers=3, racks=["a", "b", "c"]) as cluster:
        yield cluster


def values(cluster: Cluster, topic: str) -> list[bytes | None]:
    return [record.value for record in cluster.topic(topic).records()]


def test_a_wipe_leaves_only_the_users_files_and_the_broker_copies_its_logs_again(
    cluster: Cluster,
) -> None:
    cluster.topic("broker", num_partitions=2).send("tea")  # The partition broker-1 is no broker.
    directory = cluster.directory / "broker-2"
    (directory / "notes.txt").write_text("mine")
    assert cluster.failover(2, wipe=True).lost == 0
    assert [path.name for path in directory.iterdir()] == ["notes.txt"]
    cluster.repair()
    assert "its directory was wiped" in ok("why", "broker-0", "-c", cluster.name)
    assert "its directory was wiped" in ok("events", "-c", cluster.name)
    cluster.kill(1, 3, wipe=True, signal="TERM")
    cluster.repair()
    assert values(cluster, "broker") == [b"tea"]


def test_the_loss_of_a_rack_fails_only_for_a_topic_without_replicas_elsewhere(
    cluster: Cluster,
) -> None:
    cluster.topic("orders").send("tea")
    kill = ["kill-broker", "--wipe", "-c", cluster.name, "-o", "json"]
    recover = ["--restart-after", "0s", "--wait", "recovered"]
    assert json.loads(ok(*kill, "--rack", "a", "--dry-run"))["possible_losses"] == []
    ok(*kill, "--rack", "a", *recover)
    single = cluster.topic(
        "single", num_partitions=1, replication_factor=1, config={"flush.messages": 1}
    )
    single.send("tea")
    rack = "abc"[single.leader - 1]
    assert json.loads(ok(*kill, "--rack", rack, "--dry-run"))["possible_losses"] == ["single-0"]
    assert values(cluster, "single") == [b"tea"]
    assert kcluster(*kill, "--rack", rack, *recover).returncode == 11
    why = ok("why", "single-0", "-c", cluster.name)
    assert "1 acknowledged record is lost" in why and "its directory was wiped" in why
    assert values(cluster, "orders") == [b"tea"]


def test_the_forecast_counts_the_records_of_a_paused_broker(cluster: Cluster) -> None:
    cluster.topic("single", num_partitions=1, replication_factor=1).send("tea")
    paused = cluster.pause(leader_of="single-0")
    forecast = ok("kill-broker", str(paused), "--wipe", "--dry-run", "-c", cluster.name)
    assert "single-0 could lose acknowledged records" in forecast


def test_a_snapshot_restores_what_a_wipe_has_deleted(cluster: Cluster) -> None:
    large = b"x" * 300_000  # The snapshot shares a segment of this size with the brokers.
    cluster.topic("orders", num_partitions=1).send(large)
    cluster.snapshot("before")
    assert cluster.failover(1, 2, 3, wipe=True, restart_after=0, wait="recovered").lost == 1
    assert values(cluster, "orders") == []
    cluster.restore("before")
    assert values(cluster, "orders") == [large]


def test_a_wipe_is_a_step_of_a_scenario(cluster: Cluster, tmp_path: Path) -> None:
    scenario = tmp_path / "zone.toml"
    scenario.write_text(
        '[[steps]]\nwhen = "the load is writing"\n'
        'run = "kill-broker --rack b --wipe --restart-after 0s"\n'
    )
    last_seq = cluster.events()[-1].seq
    cluster.chaos(scenario, duration=3).wait()
    events = [event for event in cluster.events() if event.seq > last_seq]
    assert [event.broker for event in events if event.event == "Wiped"] == [2]


def test_a_refused_wipe_kills_nothing(cluster: Cluster) -> None:
    for words, what in [
        (["1", "--coordinator"], "only a broker can be wiped"),
        (["0", "--dry-run"], "only a broker can be wiped"),
        (["1", "--power-loss"], "--wipe and --power-loss cannot be used together"),
        (["--leader-of", "t-0", "--pause-followers"], "--wipe and --pause-followers cannot"),
    ]:
        refused = kcluster("kill-broker", "--wipe", *words, "-c", cluster.name)
        assert refused.returncode == 2 and what in refused.stderr
    with pytest.raises(InvalidInput, match="only a broker can be wiped"):
        cluster.kill(controller=True, wipe=True)
    assert cluster.status().is_healthy


def test_a_variable_cannot_turn_a_kill_into_a_wipe(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KCLUSTER_KILL_BROKER_WIPE", "1")
    assert "would kill broker 1" in ok("kill-broker", "1", "--dry-run", "-c", cluster.name)


def test_a_fixture_may_not_wipe_a_lasting_cluster(live_home: object, tmp_path: Path) -> None:
    with Cluster(brokers=1, directory=tmp_path / "data") as lasting:
        lasting._caller = Caller.UNASKED
        with pytest.raises(UsageError, match="a wipe would delete data"):
            lasting.kill(1, wipe=True)
        assert lasting.status().is_healthy


def test_events_go_on_after_a_wipe_during_which_nobody_has_read_them(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The wipe of thousands of partitions takes longer than a supervisor may be silent."""
    with connect(cluster.name) as control:
        events = control.follow_events(-1, 10)
        next(events)
        monotonic = clock.monotonic
        with monkeypatch.context() as patch:
            patch.setattr(clock, "monotonic", lambda: monotonic() + 60)
            assert isinstance(next(events), list)
