"""The Overview shows how many records each partition gets in a second."""

from __future__ import annotations

import re

import pytest

from tests.support.tui.written_cluster import ALL, WrittenCluster


def rates_of(cluster: WrittenCluster) -> list[str]:
    overview = cluster.overview()
    assert "REC/S" in overview
    return re.findall(r"orders-\d [^│]* (\S+) │", overview)


def test_each_partition_has_its_own_rate() -> None:
    cluster = WrittenCluster()
    cluster.run(0.25)
    assert rates_of(cluster) == ["-"] * 6
    cluster.run(8, (0, 5))
    assert rates_of(cluster) == ["40", "0", "0", "0", "0", "40"]
    cluster.run(6)
    assert rates_of(cluster) == ["0"] * 6


def test_the_rate_is_not_known_without_a_leader_and_is_0_in_a_stall() -> None:
    cluster = WrittenCluster()
    cluster.run(8, (0, 1))
    cluster.pause(1)
    cluster.run(3)
    assert rates_of(cluster) == ["0", "0", "0", "-", "0", "0"]


def test_old_records_of_a_leader_that_returns_are_no_writes() -> None:
    cluster = WrittenCluster()
    cluster.pause(1)
    cluster.run(8)
    cluster.resume(1)
    cluster.log_ends[0] = 5_000
    cluster.run(2)
    assert rates_of(cluster) == ["0"] * 6


@pytest.mark.parametrize(("width", "has_rate"), [(80, False), (120, True), (200, True)])
def test_the_rate_is_shown_where_the_width_allows(width: int, has_rate: bool) -> None:
    cluster = WrittenCluster()
    cluster.run(2, ALL)
    [heading] = re.findall("PARTITION.*", cluster.overview((width, 40)))
    assert ("REC/S" in heading) == has_rate
    assert heading.count("lag") == 3
