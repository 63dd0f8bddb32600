"""`consume --exit` and `--until` print the records that exist, and commit nothing else."""

from __future__ import annotations

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from tests.support.commands import kcluster
from tests.support.live.clusters import LiveCluster

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]

FIRST_MS = 4_000_000_000_000


@pytest.fixture
def numbers(cluster: LiveCluster) -> str:
    """Partition 0 has the numbers 0 to 9 in one batch, a second apart. Partition 1 is empty."""
    topic = cluster.topic(num_partitions=2, configs={"message.timestamp.after.max.ms": str(2**62)})
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "linger.ms": 1_000})
    producer.list_topics(topic)
    for number in range(10):
        producer.produce(topic, str(number), partition=0, timestamp=FIRST_MS + 1_000 * number)
    assert producer.flush(30) == 0
    return topic


def consume(topic: str, options: str) -> str:
    result = kcluster("consume", topic, "-c", "live", *options.split())
    assert result.returncode == 0, result.stderr
    return "".join(result.stdout.split())


@pytest.mark.parametrize(
    ("options", "printed"),
    [
        ("-e", "0123456789"),
        ("--until 4", "0123"),
        (f"--from @{FIRST_MS + 2_000} --until @{FIRST_MS + 4_500}", "234"),
        pytest.param("-e --from end", "", marks=pytest.mark.extended),
        pytest.param("--until 0", "", marks=pytest.mark.extended),
        pytest.param("--until 500", "0123456789", marks=pytest.mark.extended),
        pytest.param("--from -5 --until -2", "567", marks=pytest.mark.extended),
        pytest.param("-p 0 --from 3 --until 5", "34", marks=pytest.mark.extended),
        pytest.param(f"--until @{FIRST_MS + 60_000}", "0123456789", marks=pytest.mark.extended),
        pytest.param("--grep 7 --until 7", "", marks=pytest.mark.extended),
        pytest.param("--grep 7 --until 8", "7", marks=pytest.mark.extended),
    ],
)
def test_the_range(numbers: str, options: str, printed: str) -> None:
    assert consume(numbers, options) == printed


@pytest.mark.extended
def test_a_group_commits_nothing_beyond_the_range(cluster: LiveCluster, numbers: str) -> None:
    assert consume(numbers, f"-g {numbers} --until 4") == "0123"
    assert consume(numbers, f"-g {numbers} --until 2") == ""
    witness = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": numbers})
    [committed] = witness.committed([TopicPartition(numbers, 0)], 30)
    witness.close()
    assert committed.offset == 4
    assert consume(numbers, f"-g {numbers} --from end --until 6") == "45"
    assert consume(numbers, f"-g {numbers} -e") == "6789"


@pytest.mark.parametrize("options", ["--from 5 --until 4", "--until 5 --share workers"])
def test_an_impossible_range_is_refused(options: str) -> None:
    assert kcluster("consume", "orders", "-c", "live", *options.split()).returncode == 2
