"""A running load reports the gap of a partition that takes no writes, while others do."""

from __future__ import annotations

import signal
import subprocess

import pytest

from kcluster import Cluster
from kcluster.tools.chaos.load.status_files import list_loads
from tests.support.commands import COMMAND_S, program
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.live, pytest.mark.extended, pytest.mark.timeout(120)]


def test_the_gap_grows_while_one_partition_refuses_all_records(live_home: object) -> None:
    def shows_gap() -> bool:
        return any(
            load.figures.longest_partition_gap_ms > load.figures.longest_gap_ms + 1_000
            for load in list_loads(cluster.name)
        )

    with Cluster(1) as cluster:
        cluster.topic("orders", num_partitions=3)
        cluster.fault.request("Produce", error="NOT_ENOUGH_REPLICAS", topic="orders", partition=0)
        options = ["-t", "orders", "--rate", "100", "--duration", "2m", "-c", cluster.name]
        with subprocess.Popen([*program(), "load", *options]) as process:
            try:
                wait_until(shows_gap, "the gap of partition 0")
            finally:
                cluster.heal()
                process.send_signal(signal.SIGINT)
                process.wait(COMMAND_S)
