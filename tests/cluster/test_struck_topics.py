"""The supervisor knows which topics request faults have struck."""

from __future__ import annotations

import pytest

from kcluster import Cluster

pytestmark = pytest.mark.live


def test_the_number_of_a_topic_rises_with_each_strike_and_outlasts_the_fault(
    cluster: Cluster,
) -> None:
    struck = cluster.topic("struck")
    cluster.topic("spared").send("tea")
    numbers = []
    for _ in range(2):
        with cluster.fault.request("Produce", error="NOT_LEADER_OR_FOLLOWER", times=1) as fault:
            struck.send("tea")
            fault.wait()
        topics = cluster._local.control.describe().struck_topics
        assert "spared" not in topics
        numbers.append(topics["struck"])
    assert 0 < numbers[0] < numbers[1]
