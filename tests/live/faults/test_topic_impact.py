"""`kill-broker --check` and `chaos run` name the topics that have suffered, and write to none."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from kcluster import Cluster
from tests.support.live.command_line import ok

pytestmark = [pytest.mark.live, pytest.mark.extended, pytest.mark.timeout(120)]

KILL = "kill-broker --leader-of orders-0 --restart-after 1s"
OUTAGE = (
    r"! orders-0 had no leader for ([\d.]+) s: only 1 replica;"
    " a replication factor of 2 would have prevented this"
)
NOTE = "these times do not include the retries of clients"


@pytest.fixture
def cluster(live_home: object) -> Iterator[Cluster]:
    with Cluster(3) as started:
        started.topic("orders", num_partitions=1, replication_factor=1)
        started.topic("payments", num_partitions=3, replication_factor=3)
        yield started
        assert started.topic("orders").records() == started.topic("payments").records() == []


def assert_names_only_orders(report: str) -> None:
    """Only that topic has a row beside the load, and the lines below the table explain it."""
    verdict, _, _, orders, load, outage, note, heading, *_ = report.splitlines()
    assert verdict.startswith("✓ ") and "(kcluster's load)" in load, report
    match = re.fullmatch(OUTAGE, outage)
    assert match is not None, report
    assert 1 <= float(match[1]) < 10
    cells = re.split(" {2,}", orders.rstrip())
    assert cells == ["orders", "0", "0", f"{match[1]} s", "only 1 replica"]
    assert (note, heading) == (NOTE, "kcluster's load:")


def test_the_check_lists_the_outage_between_its_verdict_and_its_counts(cluster: Cluster) -> None:
    assert_names_only_orders(ok(*KILL.split(), "--check", "-c", cluster.name))


def test_a_chaos_run_lists_the_outage(cluster: Cluster, tmp_path: Path) -> None:
    scenario = tmp_path / "mine.toml"
    scenario.write_text(f'[[steps]]\nwhen = "the load is writing"\nrun = "{KILL}"')
    text = ok("chaos", "run", str(scenario), "--duration", "3s", "-c", cluster.name)
    assert_names_only_orders(text)
