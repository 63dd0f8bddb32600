"""The comparison of two clusters, here of a real cluster with itself."""

from __future__ import annotations

import json
from unittest.mock import Mock

import pytest

from kcluster import Cluster
from kcluster.client import Admin
from kcluster.client.transport.connect import parse_bootstrap
from kcluster.tools.bench import topic
from kcluster.tools.bench.compare import BenchCluster, BenchPlan, BenchTarget
from kcluster.tools.bench.produce import ProduceSettings
from kcluster.tools.bench.workloads import compare_clusters, standard_workloads
from tests.support.commands import kcluster
from tests.support.live.clusters import LiveCluster

pytestmark = pytest.mark.live


@pytest.mark.extended
def test_each_workload_is_measured_with_the_processor_time_of_the_brokers(
    cluster: LiveCluster,
) -> None:
    target = BenchTarget(cluster.name, parse_bootstrap(cluster.bootstrap))
    notes: list[str] = []
    selected_workloads = [
        workload for workload in standard_workloads(0.05) if "1 MB" not in workload.name
    ]
    results = list(compare_clusters((target, target), selected_workloads, 2, 0.1, notes.append))
    assert {result.workload for result in results} == {
        workload.name for workload in selected_workloads
    }
    for result in results:
        assert len(result.values) == 2
        if "CPU" not in result.figure:
            # The kernel counts processor time in steps of 10 ms, which may be none here.
            assert all(result.values), result
        assert None not in result.values, result
    assert [note for note in notes if "not on this machine" in note] == []


def test_each_workload_has_the_leader_and_the_followers_of_the_warm_up(cluster, monkeypatch):
    roles = {"first": [], "second": []}

    def record_roles(target, name):
        """The topic stays, so that the cluster would give the next one another leader."""
        with Admin(cluster.bootstrap) as admin:
            [partition] = admin.topics([name])[0].partitions
        side = "first" if len(target.where) == 1 else "second"
        roles[side].append((partition.leader, *partition.replicas))

    monkeypatch.setattr(topic, "delete", record_roles)
    addresses = parse_bootstrap(cluster.bootstrap)
    targets = BenchTarget("first", addresses[:1]), BenchTarget("second", addresses)
    workloads = standard_workloads(0.01)[:2]
    list(compare_clusters(targets, workloads, 1, 0.2, print))
    assert len(roles["first"]) > len(workloads)
    assert [len(set(seen)) for seen in roles.values()] == [1, 1]


@pytest.mark.extended
@pytest.mark.parametrize("line", ["compare {0} {0} --only one", "produce -b {0} --vs {0}"])
def test_a_result_after_a_short_warm_up_is_marked(cluster, line):
    words = f"bench {line} --warm-up 50ms --duration 10ms --rounds 1".format(cluster.bootstrap)
    table = kcluster(*words.split())
    assert "0%*" in table.stdout
    assert "* not steady" in table.stderr
    assert "unfair" not in table.stderr
    result = json.loads(kcluster(*words.split(), "-o", "json").stdout)["results"][0]
    assert result.get("clusters", [result])[0]["steady"] is False


@pytest.mark.extended
@pytest.mark.parametrize("line", ["compare {} {} --only read", "produce -b {} --vs {}"])
def test_unequal_replication_factors_are_reported(cluster, line):
    with Cluster(brokers=1) as single:
        command = line.format(cluster.bootstrap, single.bootstrap)
        result = kcluster(*f"bench {command} --warm-up 0 --duration 0 --rounds 1 -o json".split())
    assert "was 3 in the first cluster, and 1 in the second" in result.stderr
    results = json.loads(result.stdout)["results"]
    sides = results[0].get("clusters", results)
    assert [side["replication_factor"] for side in sides] == [3, 1]


@pytest.mark.parametrize(
    ("line", "corrected"),
    [
        ("produce -c host:x", "produce -c dev"),
        ("produce -b host:x", "produce -b localhost:9092"),
        ("produce -b {} --vs dev", "produce -b {} --vs localhost:9092"),
        ("produce -b {} --vs host:x", "produce -b {} --vs localhost:9092"),
        ("compare {} host:x", "compare dev localhost:9092"),
    ],
)
def test_the_hint_for_an_invalid_address_corrects_the_argument(cluster, line, corrected):
    result = kcluster("bench", *line.format(cluster.bootstrap).split())
    assert result.returncode == 2
    assert result.stderr.rstrip().endswith(f"bench {corrected.format(cluster.bootstrap)}")


@pytest.mark.extended
def test_a_filter_that_matches_no_workload_is_reported(cluster):
    options = "--only READ --only wirte --warm-up 0 --duration 0 --rounds 1"
    result = kcluster("bench", "compare", cluster.bootstrap, cluster.bootstrap, *options.split())
    assert result.returncode == 0
    warnings = [line for line in result.stderr.splitlines() if "no workload" in line]
    assert warnings == ["warning: no workload has wirte in its name"]


@pytest.mark.extended
def test_a_result_is_not_steady_after_a_follower_has_died():
    warm_up = Mock(is_steady=lambda rounds: True)
    plan = BenchPlan(ProduceSettings())
    with Cluster(brokers=3) as cluster:
        measured = BenchCluster(BenchTarget("own", parse_bootstrap(cluster.bootstrap)))
        with measured.open_produce_benchmark(plan) as benchmark:
            benchmark.run(0.01)
        assert measured.is_steady([], warm_up)
        with measured.open_produce_benchmark(plan) as benchmark:
            cluster.kill(follower_of=f"{benchmark.topic}-0")
            benchmark.run(0.01)
        assert not measured.is_steady([], warm_up)
