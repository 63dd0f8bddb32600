"""Fills a topic of a live cluster with records."""

from __future__ import annotations

from kcluster.client.producer import Producer
from kcluster.client.transport.connect import connect_over_tcp

VALUE = b"v" * 10_000


def write(bootstrap: str, topic: str, count: int, *, keys: int = 0) -> None:
    with Producer(connect_over_tcp(bootstrap)) as producer:
        for number in range(count):
            key = b"%d" % (number % keys) if keys else None
            producer.send(topic, VALUE + b"%d" % number, key, partition=0)
        assert producer.flush(30)
