"""Each front end reports the losses that independent producers have seen, and no others.

A case has a topic for each combination of acks=1, acks=all and transactions with 1 to 3 replicas.
`tests/support/live/loss_checks.py` has the comparisons.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree

import pytest
from confluent_kafka import Consumer, TopicPartition

from kcluster import CheckFailed
from tests.live.tui.test_top import Screen, make_top
from tests.support.commands import kcluster
from tests.support.live.loss_checks import check_cluster, check_report
from tests.support.live.loss_faults import FAULTS, Scene, prepared_scene, stop_writing
from tests.support.live.loss_front_ends import FRONT_ENDS, kill_broker, totals_in, totals_of

pytestmark = [pytest.mark.live, pytest.mark.usefixtures("live_home"), pytest.mark.timeout(240)]

long = pytest.mark.long(target="advice")

SCENARIOS = ("chaos-run", "Cluster.chaos")
PLAIN_KILLS = ("plain-json", "plain-text", "Cluster.kill", "Cluster.failover")
ONE_KILL = ("recovered", "check", "max-outage", *SCENARIOS, *PLAIN_KILLS)
"""These front ends fit a fault that has to be prepared for each kill."""
EVERY = (*ONE_KILL, "times")

FRONT_ENDS_OF_FAULTS = {
    "power-of-one": EVERY,
    "power-of-one-silently": ("recovered", "check"),
    "power-of-all": EVERY,
    "power-of-all-when-idle": ("recovered",),
    "power-of-the-machine": ("recovered", "check", "chaos-run"),
    "power-in-three-commands": ONE_KILL,
    "unclean-election": ONE_KILL,
    "unclean-election-and-power": ("recovered",),
    # --pause-followers allows neither --wait nor --check.
    "paused-followers": ("max-outage", *SCENARIOS, *PLAIN_KILLS),
    "delayed-link": EVERY,
    "split": SCENARIOS,
    "deleted-directories": ONE_KILL,
    "cut-segments": ONE_KILL,
    "removed-first-segment": ONE_KILL,
    "deleted-directories-after-error": ("recovered", "Cluster.failover"),
    "deleted-directories-after-close": ("recovered", "Cluster.failover"),
    "ordinary-kill": EVERY,
    "synced-power-of-all": EVERY,
    "unclean-election-when-idle": ("recovered",),
    "trim": ("recovered", "times", "Cluster.chaos", "plain-text"),
    "trim-and-power-of-all": ("recovered",),
    "retention": ("check", "times", "chaos-run", "Cluster.kill"),
    "retention-and-power-of-all": ("recovered",),
    "compaction": ("max-outage", "times", "Cluster.chaos", "plain-json"),
    "reassignment": ("recovered", "chaos-run", "plain-json"),
    "re-created-topics": ("recovered", "Cluster.chaos", "Cluster.failover"),
    "only-unacknowledged-after-error": ("recovered", "Cluster.failover"),
    "only-unacknowledged-after-close": ("recovered", "Cluster.failover"),
}

EXTENDED = {
    ("power-of-all", "recovered"),
    ("delayed-link", "Cluster.failover"),
    ("deleted-directories", "Cluster.chaos"),
    ("trim", "recovered"),
}


def cases() -> Iterator[object]:
    for fault in FAULTS:
        for front_end in FRONT_ENDS_OF_FAULTS[fault]:
            mark = pytest.mark.extended if (fault, front_end) in EXTENDED else long
            yield pytest.param(fault, front_end, marks=mark, id=f"{fault}/{front_end}")


@pytest.mark.parametrize(("fault", "front_end"), list(cases()))
def test_a_front_end_reports_what_the_producers_have_lost(
    fault: str, front_end: str, tmp_path: Path
) -> None:
    with prepared_scene(FAULTS[fault]) as scene:
        report = FRONT_ENDS[front_end](scene, tmp_path)
        check_report(scene, report, check_cluster(scene))


@long
def test_the_tui_warns_of_the_same_losses() -> None:
    async def read_warnings(cluster: str) -> str:
        app = make_top(cluster)
        async with app.run_test(size=(250, 50)) as pilot:
            screen = Screen(app, pilot)
            await screen.until_seen("warning", "acknowledged records are lost in")
            return "\n".join(text for text, _ in app.view.warnings)

    with prepared_scene(FAULTS["deleted-directories"]) as scene:
        assert kill_broker(scene, "--wait elected").returncode == 0
        ranges = check_cluster(scene)
        assert totals_in(asyncio.run(read_warnings(scene.cluster.name))) == totals_of(ranges)


@long
def test_lost_commits_are_a_warning_that_names_the_group() -> None:
    """The topics are synced, so the lost commits alone decide the exit code."""
    fault = replace(
        FAULTS["synced-power-of-all"],
        prepare=None,
        topic_config={"flush.messages": "1"},
        cluster_config={},
    )
    with prepared_scene(fault) as scene:
        settings = {"bootstrap.servers": scene.cluster.bootstrap, "log_level": 0}
        consumer = Consumer(settings | {"group.id": "billing", "enable.auto.commit": False})
        try:
            for offset in range(1, 101):
                commit = TopicPartition("all.r3", 0, offset, metadata="x" * 4_000)
                consumer.commit(offsets=[commit], asynchronous=False)
            result = kill_broker(scene, "--wait recovered")
            [committed] = consumer.committed([TopicPartition("all.r3", 0)], timeout=30)
        finally:
            consumer.close()
        lost_commits = 100 - max(committed.offset, 0)
        assert lost_commits > 0
        assert result.returncode == 0, result.stdout
        [line] = [line for line in result.stdout.splitlines() if "billing" in line]
        assert line.startswith("! group billing may have lost commits")
        assert f" lost {lost_commits} acknowledged record" in line
        status = kcluster("status", "-c", scene.cluster.name)
        assert "group billing may have lost commits" in status.stdout + status.stderr
        check_cluster(scene)


@long
@pytest.mark.parametrize("options", ["--check", "--times 1", "--max-outage 5m"])
def test_a_run_is_incomplete_while_the_only_replica_is_down(options: str) -> None:
    fault = replace(FAULTS["power-of-one"], prepare=stop_writing)
    with prepared_scene(fault) as scene:
        result = kcluster(*f"kill-broker 2 --power-loss {options} -c {scene.cluster.name}".split())
        assert result.returncode == 10, result.stdout
        [line] = [line for line in result.stdout.splitlines() if line.startswith("! not checked")]
        assert line.endswith(": acks1.r1-0, all.r1-0 and transactions.r1-0")
        check_cluster(scene)


@long
def test_a_plain_kill_does_not_call_an_unknown_loss_zero() -> None:
    with prepared_scene(replace(FAULTS["power-of-one"], prepare=stop_writing)) as scene:
        fields = json.loads(scene.run("kill-broker 2 -o json"))
        assert (fields["losses"], fields["are_losses_known"]) == ([], False)
        scene.cluster.repair()
        assert scene.cluster.failover(2, power_loss=True, wait="detected").lost is None


@long
def test_a_late_setting_of_flush_messages_is_no_evidence(tmp_path: Path) -> None:
    def set_flush_messages(scene: Scene) -> None:
        stop_writing(scene)
        for topic in scene.topics:
            scene.run(f"topic alter {topic} -X flush.messages=1")

    fault = replace(
        FAULTS["power-of-one"],
        prepare=set_flush_messages,
        must_lose="none",
        has_responses_under_way=False,
    )
    with prepared_scene(fault) as scene:
        report = FRONT_ENDS["recovered"](scene, tmp_path)
        check_report(scene, report, check_cluster(scene))


@long
def test_a_scenario_fails_in_python_and_in_junit(tmp_path: Path) -> None:
    scenario = tmp_path / "power.toml"
    step = 'when = "the load is writing"\nrun = "kill-broker 2 --power-loss --wait recovered"'
    scenario.write_text(f'duration = "4s"\n[[steps]]\n{step}')
    with prepared_scene(replace(FAULTS["power-of-one"], prepare=stop_writing)) as scene:
        chaos = scene.cluster.chaos(scenario)
        with pytest.raises(CheckFailed, match=r"\w+\.r1 lost .*acknowledged records"):
            chaos.wait()
        with pytest.raises(KeyError), chaos:
            raise KeyError
        with pytest.raises(CheckFailed), chaos:
            raise SystemExit(0)
        assert (chaos.report["verdict"], chaos.report["failed_steps"]) == ("lost", [])
        junit = ElementTree.fromstring(scene.run("chaos report -o junit"))
        failed = [case for case in junit.iter("testcase") if case[0].tag == "failure"]
        *topics, run = failed  # The block has raised an exception, too.
        assert topics and all(f"{case.get('name')} lost " in case[0].text for case in topics)
        assert run.get("name") == "the run"
        scene.run("topic delete acks1.r1 all.r1 transactions.r1")
        with pytest.raises(CheckFailed, match="exceeded --max-outage"):
            scene.cluster.chaos(scenario, max_outage=0.5).wait()
