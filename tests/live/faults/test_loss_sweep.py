"""`kill-broker` names a loss exactly where a ledger of independent producers has one."""

from __future__ import annotations

import contextlib
import json
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from xml.etree import ElementTree

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from kcluster import CheckFailed, Cluster
from kcluster.basics.partitions import TopicPartition
from tests.support.commands import kcluster
from tests.support.live.command_line import ok
from tests.support.live.killing import await_isr, read_all
from tests.support.live.partition_writers import PartitionWriters
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.live,
    pytest.mark.long(target="advice"),
    pytest.mark.usefixtures("live_home"),
    pytest.mark.timeout(240),
]

REPLICAS = {"one": [2], "two": [2, 1], "three": [2, 1, 3]}
PARTITIONS = [TopicPartition(topic, index) for topic in REPLICAS for index in range(2)]

POWER_LOSSES = {
    "one broker": "2 --power-loss --wait recovered",
    "one broker, silently": "2 --power-loss --silent --wait recovered",
    "all brokers": "--all --power-loss --wait recovered",
    "the machine": "--all --coordinator --power-loss --restart-after 1s --check",
}


class Ledger:
    """The records that a producer of confluent-kafka with acks=all had acknowledged."""

    def __init__(self, cluster: Cluster, **config: str) -> None:
        self.cluster = cluster
        self.acknowledged: dict[tuple[TopicPartition, bytes], int] = {}
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
        topics = [
            NewTopic(name, 2, replica_assignment=[replicas] * 2, config=config)
            for name, replicas in (REPLICAS | {"unused": [2]}).items()
        ]
        for future in admin.create_topics(topics).values():
            future.result()

    def write(self, count: int = 2_000) -> None:
        settings = {"acks": "all", "batch.num.messages": 20, "log_level": 0}
        producer = Producer({"bootstrap.servers": self.cluster.bootstrap, **settings})
        first = len(self.acknowledged)
        for number in range(first, first + count):
            for topic, index in PARTITIONS:
                producer.produce(
                    topic, b"-%d" % (number + 1), partition=index, on_delivery=self._note
                )
        assert producer.flush(60) == 0

    def _note(self, error, message) -> None:
        assert error is None, error
        tp = TopicPartition(message.topic(), message.partition())
        self.acknowledged[tp, message.value()] = message.offset()

    def missing_offsets(self) -> dict[TopicPartition, list[int]]:
        missing = dict(self.acknowledged)
        for topic in REPLICAS:
            for record in read_all(self.cluster.bootstrap, topic):
                missing.pop((TopicPartition(topic, record.partition()), record.value()), None)
        offsets: dict[TopicPartition, list[int]] = {}
        for (tp, _), offset in missing.items():
            offsets.setdefault(tp, []).append(offset)
        return {tp: sorted(of_partition) for tp, of_partition in offsets.items()}

    def kill(self, line: str) -> dict[TopicPartition, list[int]]:
        """Return the offsets that the report names as lost."""
        result = kcluster("kill-broker", *line.split(), "-c", self.cluster.name, "-o", "json")
        losses = json.loads(result.stdout)["other_topics"]["losses"]
        assert all(loss["is_certain"] for loss in losses), losses
        named = {
            TopicPartition(loss["topic"], loss["partition"]): list(
                range(loss["first_offset"], loss["last_offset"] + 1)
            )
            for loss in losses
        }
        assert len(named) == len(losses)
        assert result.returncode == 11 if losses else result.returncode == 0, result.stderr
        return named


@pytest.fixture
def cluster(live_home: object) -> Iterator[Cluster]:
    with Cluster(3) as started:
        yield started


@contextlib.contextmanager
def busy_writers(cluster: Cluster, *, is_busy: bool) -> Iterator[PartitionWriters]:
    with PartitionWriters(cluster.bootstrap) as writers:
        writers.add(PARTITIONS if is_busy else [])
        writers.wait_for_writes()
        yield writers


def assert_agrees(named, ledger: Ledger, writers: PartitionWriters, *, is_busy: bool) -> None:
    missing = ledger.missing_offsets()
    if is_busy:
        writers.wait_for_writes()
        assert named.keys() == missing.keys() | writers.partitions_with_losses()
    else:
        assert named == missing
    counts = Counter()
    for topic, of_topic in ledger.cluster.status().lost_records.items():
        counts.update({TopicPartition(topic, index): count for index, count in of_topic.items()})
    assert {tp: counts[tp] for tp in PARTITIONS if counts[tp]} == {
        tp: len(offsets) for tp, offsets in named.items()
    }


@pytest.mark.parametrize("is_busy", [False, True], ids=["idle", "busy"])
@pytest.mark.parametrize("name", POWER_LOSSES)
def test_a_power_loss(cluster: Cluster, name: str, is_busy: bool) -> None:
    ledger = Ledger(cluster)
    ledger.write()
    with busy_writers(cluster, is_busy=is_busy) as writers:
        named = ledger.kill(POWER_LOSSES[name])
        assert "one" in {tp.topic for tp in named}
        assert_agrees(named, ledger, writers, is_busy=is_busy)


@pytest.mark.parametrize("has_new_records", [False, True])
@pytest.mark.parametrize("options", ["", "--power-loss"])
def test_an_unclean_election(cluster: Cluster, options: str, has_new_records: bool) -> None:
    ledger = Ledger(cluster, **{"unclean.leader.election.enable": "true"})
    ledger.write()
    cluster.stop(1, 3)
    for topic in REPLICAS:
        await_isr(cluster.bootstrap, topic, {2})
    ledger.write(500 if has_new_records else 0)
    with ThreadPoolExecutor(1) as threads, busy_writers(cluster, is_busy=False) as writers:
        running = threads.submit(ledger.kill, f"2 {options} --restart-after 4s --wait recovered")
        wait_until(
            lambda: any(event.event == "Signalled" for event in cluster.events()), "the kill"
        )
        cluster.start(1, 3)
        named = running.result()
        assert ("three" in {tp.topic for tp in named}) == has_new_records
        assert_agrees(named, ledger, writers, is_busy=False)


@pytest.mark.parametrize("deletion", ["trim", "retention"])
def test_deleted_records_are_no_loss(cluster: Cluster, deletion: str) -> None:
    ledger = Ledger(cluster, **{"retention.ms": "3600000"})
    ledger.write()
    if deletion == "retention":
        ok("clock", "advance", "2h", "-c", cluster.name)
    for topic in REPLICAS:
        if deletion == "trim":
            ok("topic", "trim", topic, "--before", "end", "--yes", "-c", cluster.name)
        assert read_all(cluster.bootstrap, topic) == []
    assert ledger.kill(POWER_LOSSES["all brokers"]) == {}


@pytest.mark.parametrize("is_set_in_time", [True, False])
def test_the_setting_of_flush_messages_is_no_evidence(
    cluster: Cluster, is_set_in_time: bool
) -> None:
    ledger = Ledger(cluster, **({"flush.messages": "1"} if is_set_in_time else {}))
    ledger.write(200 if is_set_in_time else 2_000)
    ok("topic", "alter", "one", "-X", "flush.messages=1", "-c", cluster.name)
    named = ledger.kill(POWER_LOSSES["one broker"])
    assert named == ledger.missing_offsets()
    assert not (named and is_set_in_time)
    assert ("lost" in ok("status", "-c", cluster.name)) == bool(named)


def test_a_loss_whose_outcome_is_not_known_makes_the_check_incomplete(cluster: Cluster) -> None:
    Ledger(cluster).write()
    result = kcluster("kill-broker", "2", "--power-loss", "--check", "-c", cluster.name)
    assert result.returncode == 10
    assert "! one-0 and one-1 may have lost acknowledged records" in result.stdout
    assert "unused" not in result.stdout.partition("had no leader")[0].rpartition("\n")[0]


def test_a_scenario_fails_in_python_and_in_junit(cluster: Cluster, tmp_path) -> None:
    Ledger(cluster).write()
    scenario = tmp_path / "power.toml"
    step = 'when = "the load is writing"\nrun = "kill-broker 2 --power-loss --wait recovered"'
    scenario.write_text(f'duration = "4s"\n[[steps]]\n{step}')
    chaos = cluster.chaos(scenario)
    with pytest.raises(CheckFailed, match="acknowledged records lost in one"):
        chaos.wait()
    with pytest.raises(KeyError), chaos:
        raise KeyError
    with pytest.raises(CheckFailed), chaos:
        raise SystemExit(0)
    assert (chaos.report["verdict"], chaos.report["failed_steps"]) == ("lost", [])
    junit = ElementTree.fromstring(ok("chaos", "report", "-o", "junit", "-c", cluster.name))
    [failure] = junit.iter("failure")
    assert failure.text.startswith("one lost ")
    ok("topic", "delete", "one", "-c", cluster.name)
    with pytest.raises(CheckFailed, match="exceeded --max-outage"):
        cluster.chaos(scenario, max_outage=0.5).wait()
