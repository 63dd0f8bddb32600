"""Transactional producers and read_committed consumers of stock clients, on a real cluster."""

from __future__ import annotations

import contextlib
from typing import Any

import pytest

from tests.support.live.clusters import LiveCluster
from tests.support.live.transactional_clients import (
    AioKafka,
    ConfluentKafka,
    Fenced,
    KafkaPython,
    committed,
)

pytestmark = [pytest.mark.live, pytest.mark.timeout(120)]


CLIENTS = [ConfluentKafka, KafkaPython, AioKafka]


@pytest.mark.extended
@pytest.mark.parametrize("client", CLIENTS)
def test_consumers_read_what_was_committed_and_nothing_else(
    cluster: LiveCluster, client: Any
) -> None:
    topic = cluster.topic(num_partitions=2)
    with contextlib.closing(client(cluster.bootstrap, topic)) as producer:
        producer.begin(topic, [b"1", b"2"])
        producer.end(commits=True)
        producer.begin(topic, [b"aborted"])
        producer.end(commits=False)
        producer.begin(topic, [b"3"])
        producer.end(commits=True)
    values = [b"1", b"2", b"3"]
    assert committed(cluster.bootstrap, topic, b"3") == {0: values, 1: values}


@pytest.mark.parametrize("client", CLIENTS)
def test_a_new_producer_fences_the_old_one_and_aborts_its_transaction(
    cluster: LiveCluster, client: Any
) -> None:
    """TXN-5."""
    topic = cluster.topic(num_partitions=2)
    with contextlib.closing(client(cluster.bootstrap, topic)) as zombie:
        zombie.begin(topic, [b"of the zombie"])
        with contextlib.closing(client(cluster.bootstrap, topic)) as successor:
            successor.begin(topic, [b"1"])
            with pytest.raises(Fenced):
                zombie.end(commits=True)
            successor.end(commits=True)
    assert committed(cluster.bootstrap, topic, b"1") == {0: [b"1"], 1: [b"1"]}


@pytest.mark.extended
def test_transactions_survive_the_death_of_each_broker(cluster: LiveCluster) -> None:
    """TXN-1, TXN-2. One broker is the coordinator, and others lead the partitions."""
    topic = cluster.topic(num_partitions=2)
    producer = ConfluentKafka(cluster.bootstrap, topic)
    for broker in (1, 2, 3):
        producer.begin(topic, [b"%d" % broker])
        cluster.kill(broker)
        producer.end(commits=True)
        cluster.heal()
    values = [b"1", b"2", b"3"]
    assert committed(cluster.bootstrap, topic, b"3") == {0: values, 1: values}
