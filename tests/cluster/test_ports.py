"""Which clusters get ports that no recent cluster has had."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from kcluster import Cluster
from kcluster.tools.trials import engine
from kcluster.tools.trials.plan import TrialPlan
from tests.support.commands import program

pytestmark = [pytest.mark.live, pytest.mark.usefixtures("live_home")]

ROTATING_PORTS = range(20000, 29000)


def output_of(*arguments: str) -> str:
    command = [*program(), *arguments]
    return subprocess.run(command, input="", capture_output=True, text=True, check=True).stdout


def first_port(bootstrap: str) -> int:
    return int(bootstrap.split(",", maxsplit=1)[0].rpartition(":")[2])


def test_temporary_clusters_get_new_ports_whatever_their_home(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Cluster(brokers=1) as first:
        first.add_broker()
        assert first.bootstrap == f"127.0.0.1:{first.port},127.0.0.1:{first.port + 1}"
    for name in ("KCLUSTER_HOME", "XDG_STATE_HOME", "XDG_DATA_HOME"):
        monkeypatch.setenv(name, str(tmp_path))
    attached = json.loads(output_of("up", "--ephemeral", "--attached", "--brokers", "1"))
    port = first_port(attached["bootstrap"])
    assert first.port in ROTATING_PORTS
    assert port in ROTATING_PORTS
    assert port != first.port


def test_the_clusters_of_test_app_get_new_ports() -> None:
    plan = TrialPlan(program=["app"], inputs={}, cluster={"brokers": 1})
    with Cluster._from_spec(engine._make_cluster_spec(plan, print)) as cluster:
        assert cluster.port in ROTATING_PORTS


def test_a_cluster_with_a_directory_keeps_the_usual_ports(tmp_path: Path) -> None:
    with Cluster(brokers=1, directory=tmp_path / "data") as cluster:
        assert 19092 <= cluster.port < ROTATING_PORTS.start


@pytest.mark.extended
def test_run_keeps_the_usual_ports() -> None:
    bootstrap = output_of("run", "--brokers", "1", "--", "printenv", "KAFKA_BOOTSTRAP_SERVERS")
    assert 19092 <= first_port(bootstrap) < ROTATING_PORTS.start


@pytest.mark.extended
def test_a_given_port_is_used() -> None:
    with Cluster(brokers=1, port=30900) as cluster:
        assert cluster.port == 30900
