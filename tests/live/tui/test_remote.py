"""kcluster's own brokers, seen over TCP as any other Kafka."""

from __future__ import annotations

import json

from kcluster.client import Producer
from tests.support.commands import kcluster
from tests.support.live.clusters import LiveCluster


def test_status_with_an_address_shows_leaders_offsets_and_sizes(
    cluster: LiveCluster, topic: str
) -> None:
    with Producer(cluster.bootstrap) as producer:
        producer.send(topic, b"one")
    done = kcluster("status", "-b", cluster.bootstrap, "--wait-healthy", "-o", "json")
    assert done.returncode == 0, done.stderr
    found = json.loads(done.stdout)
    [partition] = [each for each in found["partitions"] if each["topic"] == topic]
    [leader] = [each for each in partition["replicas"] if each["role"] == "leader"]
    assert leader["high_watermark"] == 1 and leader["size"] > 0
    assert found["external"]["unknown"].keys() <= {"follower lag"}
