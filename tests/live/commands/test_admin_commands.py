"""`topic config|offsets|trim`, `elect-leaders`, `restart --rolling` as a person types them."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from kcluster.client import Producer
from tests.support.commands import kcluster
from tests.support.live import killing
from tests.support.live.administration import write
from tests.support.live.clusters import LiveCluster
from tests.support.live.command_line import ok
from tests.support.live.killing import KclusterBrokers, Writer

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]


def as_json(*words: str) -> Any:
    return json.loads(ok(*words, "-c", "live", "-o", "json"))


def test_configs_are_shown_set_and_deleted(cluster: LiveCluster, topic: str) -> None:
    def source(name: str, configs: list[dict[str, str]]) -> tuple[str, str]:
        [config] = [entry for entry in configs if entry["name"] == name]
        return config["value"], config["source"]

    configs = as_json("topic", "config", topic)["configs"]
    assert source("segment.ms", configs) == ("604800000", "default")
    changed = as_json("topic", "config", topic, "-X", "segment.ms=60000")["configs"]
    assert source("segment.ms", changed) == ("60000", "topic")
    table = ok("topic", "config", topic, "-c", "live").splitlines()
    assert table[0].split() == ["CONFIG", "VALUE", "FROM"]
    assert table[1].split() == ["segment.ms", "60000", "topic"]
    back = as_json("topic", "config", topic, "-d", "segment.ms")["configs"]
    assert source("segment.ms", back) == ("604800000", "default")
    result = kcluster("topic", "config", topic, "-X", "segment.ms=soon", "-c", "live")
    assert result.returncode == 1 and "Not a number of type LONG" in result.stderr


@pytest.mark.extended
def test_offsets_are_shown_and_records_trimmed(cluster: LiveCluster, topic: str) -> None:
    write(cluster, topic)

    def offsets(*words: str) -> dict[str, Any]:
        [part] = as_json("topic", "offsets", topic, *words)["partitions"]
        partition_json: dict[str, Any] = part
        return partition_json

    offset_rows = offsets("--at", "@-1h")
    assert (offset_rows["earliest"], offset_rows["latest"], offset_rows["at"]) == (0, 10, 0)
    assert 0 <= offset_rows["max_timestamp_offset"] < 10 and offset_rows["max_timestamp"] > 0
    [trimmed] = as_json("topic", "trim", f"{topic}-0", "--before", "4")["partitions"]
    assert trimmed == {"partition": 0, "before": 4, "log_start": 4, "error": None}
    assert offsets()["earliest"] == 4
    far = kcluster("topic", "trim", topic, "--before", "99", "-c", "live")
    assert far.returncode == 1
    assert far.stderr.splitlines() == [
        f"error: {topic}-0 was not trimmed",
        "OFFSET_OUT_OF_RANGE: the partition ends before that offset",
        f"try: kcluster topic offsets {topic} -c live",
    ]
    as_json("topic", "trim", topic, "--before", "@-1h")
    assert offsets()["earliest"] == 4
    as_json("topic", "trim", topic, "--before", "@-0s")
    as_json("topic", "trim", topic, "--before", "end")
    assert (offsets()["earliest"], offsets()["max_timestamp"]) == (10, None)
    assert killing.read_all(cluster.bootstrap, topic) == []


def test_topics_and_partitions_that_do_not_exist_are_errors(cluster: LiveCluster) -> None:
    topic = cluster.topic(num_partitions=2)
    for words, why in (
        (("offsets", "never-made"), "UNKNOWN_TOPIC_OR_PARTITION"),
        (("offsets", f"{topic}-2"), f"{topic} has 2 partitions, numbered from 0"),
        (("trim", f"{topic}-7", "--before", "end"), f"{topic} has 2 partitions, numbered from 0"),
    ):
        result = kcluster("topic", *words, "-c", "live")
        assert result.returncode == 4, result.stderr
        assert why in result.stderr
    result = kcluster("topic", "trim", topic, "--before", "3", "-c", "live")
    assert result.returncode == 2
    assert f"try: kcluster topic trim -c live {topic}-0 --before 3" in result.stderr


def test_leaders_are_elected_by_name_and_all_at_once(cluster: LiveCluster, topic: str) -> None:
    cluster.stop(cluster.leader(topic))
    away = cluster.leader(topic)
    cluster.heal()
    output = as_json("elect-leaders", f"{topic}-0")
    assert [row["result"] for row in output["results"]] in (["elected"], ["not needed"])
    assert cluster.leader(topic) != away
    as_json("elect-leaders")
    assert as_json("elect-leaders", topic)["results"][0]["result"] == "not needed"
    assert kcluster("elect-leaders", "never-made", "-c", "live").returncode == 4


def test_an_election_that_cannot_be_fails_with_its_reason(cluster: LiveCluster, topic: str) -> None:
    preferred = cluster.leader(topic)
    cluster.kill(preferred)
    cluster.wait(lambda _: cluster.leader(topic) not in (preferred, -1), "another leader")
    result = kcluster("elect-leaders", topic, "-c", "live")
    assert result.returncode == 1
    assert f"Broker {preferred} is not in sync" in result.stderr


@pytest.mark.extended
def test_a_rolling_restart_is_not_noticed_by_a_writer(cluster: LiveCluster, topic: str) -> None:
    before = {state.id: state.incarnation for state in cluster.states() if state.id > 0}
    with Writer(cluster.bootstrap, topic, rate=500) as writer:
        writer.await_acknowledgements(100)
        output = as_json("restart", "--rolling")
        writer.await_acknowledgements(100)
    assert killing.audit(cluster.bootstrap, writer).is_clean
    assert [step["id"] for step in output["brokers"]] == [1, 2, 3]
    after = {state.id: state.incarnation for state in cluster.states() if state.id > 0}
    assert all(after[id] > before[id] for id in before)
    assert cluster.status().is_healthy


def test_a_rolling_restart_does_not_begin_with_a_broker_down(cluster: LiveCluster) -> None:
    KclusterBrokers(cluster.bootstrap, cluster.control).kill([2])
    result = kcluster("restart", "--rolling", "-c", "live")
    assert result.returncode == 10
    assert result.stderr.splitlines() == [
        "error: broker 2 is killed",
        "a rolling restart needs all brokers to be running",
        "try: kcluster start-broker 2 -c live",
    ]


def test_internal_topics_are_listed_when_asked_for(cluster: LiveCluster) -> None:
    name = "__transaction_state"
    # The first transactional producer creates the topic.
    with Producer(cluster=cluster.name, transactional_id="internal"):
        pass
    topic_names = [topic["topic"] for topic in as_json("topic", "ls")["topics"]]
    everything = [topic["topic"] for topic in as_json("topic", "ls", "--internal")["topics"]]
    assert name not in topic_names
    assert name in everything


def test_a_topic_is_described_with_only_a_properties_file(
    cluster: LiveCluster, topic: str, tmp_path: Path
) -> None:
    (file := tmp_path / "client.properties").write_text(f"bootstrap.servers={cluster.bootstrap}")
    result = kcluster("topic", "describe", topic, "--client-config", str(file))
    assert (result.returncode, "HIGH WATERMARK" in result.stdout) == (0, True), result.stderr
