"""Whatever stops a broker says so when it had to kill the broker. Uses toy clusters."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from kcluster import Cluster
from kcluster.tui.actions import process_action
from kcluster.wire.bus import control as c
from tests.support.commands import kcluster
from tests.support.processes.toy_clusters import ToyCluster, misbehave

pytestmark = pytest.mark.live

WARNING = "broker 1 did not shut down cleanly within {}, and was killed"


@pytest.fixture(autouse=True)
def broker_1_ignores_stops(toys: Callable[..., ToyCluster], home: Path) -> None:
    misbehave(home, 1, "deaf")
    toys(brokers=2).wait_up()


def test_stop_broker_gives_a_check_mark_only_to_the_brokers_that_have_shut_down() -> None:
    result = kcluster("stop-broker", "1", "2", "--timeout", "1s", "-c", "toys")
    assert result.returncode == 0
    assert f"warning: {WARNING.format('1s')}\n" in result.stderr
    [line] = [line for line in (result.stdout + result.stderr).splitlines() if ": stopped" in line]
    assert line.endswith("broker 2: stopped") and "broker 1" not in line


def test_restart_broker_warns_also_with_quiet() -> None:
    result = kcluster("restart-broker", "1", "--timeout", "1s", "-q", "-c", "toys")
    assert (result.returncode, result.stderr) == (0, f"warning: {WARNING.format('1s')}\n")


@pytest.mark.extended
@pytest.mark.parametrize("options", [[], ["--rolling"]], ids=["at once", "rolling"])
def test_restart_warns_and_keeps_its_json(options: list[str]) -> None:
    result = kcluster("restart", *options, "--timeout", "1s", "-q", "-o", "json", "-c", "toys")
    assert (result.returncode, result.stderr) == (0, f"warning: {WARNING.format('1s')}\n")
    assert [broker["id"] for broker in json.loads(result.stdout)["brokers"]] == [1, 2]


@pytest.mark.parametrize(("option", "warns"), [("--timeout=50ms", True), ("--force", False)])
def test_down_warns_unless_it_was_told_to_kill(option: str, warns: bool) -> None:
    result = kcluster("down", option, "-c", "toys")
    assert result.returncode == 0
    assert ("broker 1" in result.stderr and "killed" in result.stderr) == warns
    assert "coordinator" not in result.stderr


@pytest.mark.parametrize(
    "method", ["stop", pytest.param("rolling_restart", marks=pytest.mark.extended)]
)
def test_the_methods_of_cluster_warn(method: str) -> None:
    with Cluster.attach("toys") as cluster, pytest.warns(match=WARNING.format("1s")) as caught:
        getattr(cluster, method)(1, timeout=1)
    assert [warning.filename for warning in caught] == [__file__]


def test_the_tui_shows_the_warning_as_the_result() -> None:
    view = Mock()
    view.name = "toys"
    action = process_action(view, c.Stop([1], timeout_ms=50))
    assert (action.carry_out(), action.result_is_warning) == (WARNING.format("50ms"), True)
