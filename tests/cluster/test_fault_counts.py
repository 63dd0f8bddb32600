"""Each command that breaks something counts as one fault."""

from __future__ import annotations

import sys

import pytest

from kcluster import Cluster
from kcluster.observe.timeline.faults import count_injected_faults
from tests.support.live.command_line import ok

pytestmark = pytest.mark.live


def count_faults(cluster: Cluster, *lines: str) -> int:
    last_seq = cluster.events()[-1].seq
    for line in lines:
        ok(*line.split(), "-c", cluster.name)
    events = [event for event in cluster.events() if event.seq > last_seq]
    return count_injected_faults(events, 0, sys.maxsize)


@pytest.mark.parametrize(
    "line",
    [
        "kill-broker --all",
        "kill-broker --leader-of orders-0 --pause-followers --restart-after 0s",
        "pause-broker 1 2",
        "restart-broker 1 2",
        "restart --rolling",
    ],
)
def test_a_command_counts_once(cluster: Cluster, line: str) -> None:
    cluster.topic("orders")
    assert count_faults(cluster, line) == 1


def test_each_of_repeated_kills_counts(cluster: Cluster) -> None:
    line = "kill-broker 1 --times 2 --interval 0s --restart-after 0s --wait recovered"
    assert count_faults(cluster, line) == 2


def test_a_command_counts_each_time_that_it_runs(cluster: Cluster) -> None:
    lines = ["pause-broker 1", "restart-broker 2", "kill-broker 3", "start-broker 3"]
    assert count_faults(cluster, *lines, *lines) == 6
