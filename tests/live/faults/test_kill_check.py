"""`kill-broker --check` writes through the whole outage, and waits only for what can come."""

from __future__ import annotations

import json
import re
import shlex
import signal
import subprocess
from collections.abc import Iterator

import pytest

from kcluster import Cluster
from kcluster.supervisor_client.find import connect
from tests.support.commands import COMMAND_S, kcluster, program
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.live,
    pytest.mark.extended,
    pytest.mark.usefixtures("live_home"),
    pytest.mark.timeout(120),
]

COUNTS = "lost 0  duplicated 0  reordered 0  diverged 0"
TOTALS = "your topics: 0 records acknowledged during the run, 0 lost"


@pytest.fixture
def cluster(live_home: object) -> Iterator[Cluster]:
    with Cluster(3) as started:
        yield started


def kill(cluster: Cluster, line: str) -> subprocess.CompletedProcess[str]:
    return kcluster("kill-broker", *line.split(), "-c", cluster.name)


def start_kill(cluster: Cluster, line: str) -> subprocess.Popen[str]:
    command = [*program(), "kill-broker", *line.split(), "-c", cluster.name, "-o", "json"]
    return subprocess.Popen(command, stdout=subprocess.PIPE, text=True)


def state_of(cluster: Cluster, id: int) -> str:
    with connect(cluster.name) as control:
        return next(process.state for process in control.process_states() if process.id == id)


def follow_hint(text: str, before: str) -> None:
    [command] = re.findall(rf"{before}.*?kcluster (.*)", text)
    assert kcluster(*shlex.split(command)).returncode == 0


def test_the_report_begins_with_the_verdict_and_names_the_new_leaders(cluster: Cluster) -> None:
    orders = cluster.topic("orders", num_partitions=1)
    result = kill(cluster, "--leader-of orders-0 --restart-after 2s --check")
    verdict, faults, _, row, other_topics, *of_load = result.stdout.splitlines()
    pattern = rf"✓ {TOTALS}; topic load: ([\d,]+) records acknowledged, none of them lost"
    match = re.fullmatch(pattern, verdict)
    assert match is not None, result.stdout
    assert int(match[1].replace(",", "")) > 2_000, "it has written while the broker was down"
    assert (result.returncode, faults) == (0, "1 fault was triggered during the run")
    assert row.split()[:5] == ["load", "(kcluster's", "load)", match[1], "0"]
    assert f"  {COUNTS}" in of_load
    assert other_topics == "no other topic had more than an ordinary failover"
    assert re.search(r"new leaders.*orders-0", result.stderr)
    assert "only to its own topic, load" in result.stderr
    assert orders.records() == []


def test_the_check_stays_out_of_a_users_topic(cluster: Cluster) -> None:
    load = cluster.topic("load", num_partitions=1, replication_factor=1)
    load.send("truck 1")
    result = kill(cluster, "--leader-of load-0 --restart-after 100ms --check")
    assert result.returncode == 0
    assert result.stdout.startswith(f"✓ {TOTALS}; topic kcluster-load: ")
    assert "so the load uses topic kcluster-load" in result.stderr
    stored = json.loads(kcluster("chaos", "report", "-c", cluster.name, "-o", "json").stdout)
    assert stored["load"]["topic"] == "kcluster-load"
    assert len(cluster.topic("kcluster-load").records()) == stored["acknowledged"]
    assert [record.value for record in load.records()] == [b"truck 1"]


def test_the_wide_report_has_all_figures(cluster: Cluster) -> None:
    text = kill(cluster, "2 --restart-after 100ms --check -o wide").stdout
    lines = [line.lstrip() for line in text.splitlines()]
    beginnings = ["kill 1 of 1", "✓ your topics", "1 kill", "1 fault", "sent ", COUNTS, "18 of 18"]
    beginnings += ["time to acknowledge", "longest time", "time without service for writers"]
    assert [b for b in beginnings if not any(line.startswith(b) for line in lines)] == []


def test_a_loss_at_the_return_of_the_broker_fails_the_check(cluster: Cluster) -> None:
    config = {"unclean.leader.election.enable": "true", "min.insync.replicas": "2"}
    cluster.topic("load", num_partitions=1, config=config)
    with start_kill(cluster, "2 --restart-after 3s --check") as process:
        wait_until(lambda: state_of(cluster, 2) == "killed", "the kill")
        # The broker cannot catch up, and is the only one left as soon as it has returned.
        assert kcluster("fault", "link", "2/1,3", "-c", cluster.name).returncode == 0
        wait_until(lambda: state_of(cluster, 2) == "running", "the return of the broker")
        cluster.kill(1, 3, restart_after=2)
        cluster.heal()
        check = json.loads(process.communicate(timeout=COMMAND_S)[0])["check"]
    assert process.returncode == 11
    assert check["lost"] > 1_000


@pytest.mark.parametrize("victims", ["1 2", "--all", "2 --coordinator"])
def test_the_check_does_not_wait_for_replicas_that_nothing_brings_back(
    cluster: Cluster, victims: str
) -> None:
    result = kill(cluster, f"{victims} --check --timeout 1h")
    assert result.returncode == 10
    assert re.match("! your topics: .*; incomplete: ", result.stdout)
    assert "could not be read" not in result.stdout
    assert re.search(r"  (failed|unknown) [1-9]", result.stdout), "the writers gave up records"
    follow_hint(result.stderr, "nothing will bring back enough replicas")
    cluster.wait_for_isr()


def test_a_dead_follower_that_stays_in_the_isr_is_no_pass(cluster: Cluster) -> None:
    cluster.topic("load", num_partitions=1)
    result = kill(cluster, "--coordinator --followers-of load-0 --check")
    assert result.returncode == 10
    assert re.match("! your topics: .*; incomplete: ", result.stdout)


def test_kills_that_end_early_are_counted_in_the_verdict(cluster: Cluster) -> None:
    result = kill(cluster, "2 --times 2 --interval 0 --restart-after 2s --check")
    assert result.returncode == 1
    verdict, faults, *_ = result.stdout.splitlines()
    assert re.match(f"✗ {TOTALS}; .* none of them lost; kill 2 of 2 has failed", verdict)
    assert faults == "1 fault was triggered during the run"
    assert "error: kill 2 of 2 has failed" in result.stderr
    assert result.stderr.endswith("try: the same command with --wait recovered\n")


def test_a_step_that_times_out_is_no_pass_and_its_error_is_up_to_date(cluster: Cluster) -> None:
    result = kill(cluster, "2 --wait recovered --timeout 1s --restart-after 2s --check")
    assert result.returncode == 124
    assert re.match("✗ your topics: .*; the step 'recovered' was not reached", result.stdout)
    error = result.stderr.partition("error: ")[2]
    assert error.startswith("the step 'recovered' was not reached within 1s")
    assert "broker 2" not in error and "start-broker" not in error


def test_an_error_says_how_to_start_a_broker_that_is_still_down(cluster: Cluster) -> None:
    result = kill(cluster, "2 --times 2 --interval 0 --check")
    assert result.returncode == 1
    follow_hint(result.stderr, "try: ")
    assert state_of(cluster, 2) == "running"


def test_records_after_a_power_loss_are_found_below_the_old_end(cluster: Cluster) -> None:
    load = cluster.topic("load", num_partitions=1)
    earlier = kcluster("load", "--duration", "2s", "--rate", "5000", "-c", cluster.name)
    assert earlier.returncode == 0
    result = kill(cluster, "--all --power-loss --restart-after 1s --check -o json")
    check = json.loads(result.stdout)["check"]
    run = check["load"]["run"].encode()
    readable = {record.value for record in load.records() if record.value.startswith(run)}
    assert readable
    assert check["lost"] == check["acknowledged"] - len(readable)
    assert "unseen" not in check["anomalies"]


def test_the_timeout_counts_from_the_planned_restart(cluster: Cluster) -> None:
    assert kill(cluster, "2 --restart-after 6s --timeout 5s --check").returncode == 0


def test_the_timeout_of_a_step_does_not_cut_the_check_short(cluster: Cluster) -> None:
    with start_kill(cluster, "2 --wait elected --timeout 1s --restart-after 2s --check") as process:
        wait_until(lambda: state_of(cluster, 2) == "killed", "the kill")
        assert kcluster("fault", "link", "2/1,3", "--for", "5s", "-c", cluster.name).returncode == 0
        check = json.loads(process.communicate(timeout=COMMAND_S)[0])["check"]
    assert process.returncode == 0, check["notes"]


def test_a_check_whose_broker_does_not_catch_up_is_incomplete(cluster: Cluster) -> None:
    with start_kill(cluster, "2 --restart-after 2s --timeout 2s --check") as process:
        wait_until(lambda: state_of(cluster, 2) == "killed", "the kill")
        assert kcluster("fault", "link", "2/1,3", "-c", cluster.name).returncode == 0
        check = json.loads(process.communicate(timeout=COMMAND_S)[0])["check"]
    assert (process.returncode, check["verdict"]) == (10, "incomplete")
    assert any(note.startswith("the check waited 2s for") for note in check["notes"])


def test_the_check_waits_for_a_broker_that_another_command_has_paused(cluster: Cluster) -> None:
    with start_kill(cluster, "2 --restart-after 2s --check") as process:
        wait_until(lambda: state_of(cluster, 2) == "killed", "the kill")
        assert kcluster("pause-broker", "3", "--for", "5s", "-c", cluster.name).returncode == 0
        check = json.loads(process.communicate(timeout=COMMAND_S)[0])["check"]
    assert process.returncode == 0, check["notes"]
    assert check["load"]["seconds"] > 5


def test_ctrl_c_ends_the_wait_for_a_restart_without_a_pass(cluster: Cluster) -> None:
    with start_kill(cluster, "2 --restart-after 1h --check") as process:
        wait_until(lambda: state_of(cluster, 2) == "killed", "the kill")
        process.send_signal(signal.SIGINT)
        result = json.loads(process.communicate(timeout=COMMAND_S)[0])
    assert (process.returncode, result["is_interrupted"]) == (130, True)
    assert (result["verdict"], result["check"]["load_verdict"]) == ("interrupted", "incomplete")


def test_a_kill_that_cannot_affect_the_topic_of_the_check_is_no_pass(cluster: Cluster) -> None:
    cluster.topic("load", num_partitions=1, replication_factor=1)
    [partition] = cluster.status().partitions
    line = f"{partition.leader % 3 + 1} --restart-after 100ms --check"
    result = kill(cluster, line)
    assert result.returncode == 10
    topic_id = partition.topic_id
    follow_hint(result.stdout, "has no replica on")
    assert [partition.topic_id for partition in cluster.status().partitions] == [topic_id]
    assert kill(cluster, line).returncode == 0


def test_repeated_kills_say_that_no_broker_runs(cluster: Cluster) -> None:
    cluster.topic("orders")
    result = kill(cluster, "--random --times 3 --interval 0")
    assert "because no broker runs" in result.stderr
    follow_hint(result.stderr, "will stay down until you run")
    cluster.wait_for_isr()
