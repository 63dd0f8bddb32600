"""MB per second that confluent-kafka writes to clusters, and reads from them.

    python -m tests.programs.measure.cluster_rate --bootstrap HOST:PORT --bootstrap HOST:PORT

The client has its default settings, except `BACKOFF_MS`. The clusters take turns. Each figure is
the median of all rounds, with the slowest and the fastest. A JVM needs minutes of load before its
figures are steady: see `--warm-up`. Keep `--partitions` a multiple of the number of brokers, so
that each broker is a leader and a follower in each round.
"""

from __future__ import annotations

import argparse
import statistics
import time
from dataclasses import dataclass, field

import confluent_kafka

from kcluster.client import Admin
from tests.programs.measure.client_rate import TIMEOUT_S, has_leaders

TOPIC = "cluster-rate"
VALUE = bytes(range(256)) * 4
AT_ONCE = 1000
BACKOFF_MS = 1
"""librdkafka fetches nothing for 1 s by default when 64 MiB wait for the application. Most of the
time of a round would be such pauses, with any cluster."""


@dataclass
class Cluster:
    bootstrap: str
    written: list[float] = field(default_factory=list)
    """MB per second in each round."""
    read: list[float] = field(default_factory=list)

    def round(self, partitions: int, records: int) -> None:
        with Admin(self.bootstrap) as admin:
            topic = f"{TOPIC}-{time.time_ns()}"
            admin.create_topic(topic, partitions, configs={"file.delete.delay.ms": "1000"})
            while not has_leaders(admin, topic):
                time.sleep(0.01)
            try:
                self.written.append(self._write(topic, records))
                self.read.append(self._read(topic, records))
            finally:
                admin.delete_topics(topic)

    def _write(self, topic: str, records: int) -> float:
        producer = confluent_kafka.Producer({"bootstrap.servers": self.bootstrap})
        began = time.perf_counter()
        for _ in range(records):
            while True:
                try:
                    producer.produce(topic, VALUE)
                    break
                except BufferError:
                    producer.poll(0.01)
        assert producer.flush(TIMEOUT_S) == 0
        return rate(records, began)

    def _read(self, topic: str, records: int) -> float:
        """The rate from the first records on, because joining the group takes time."""
        consumer = confluent_kafka.Consumer(
            {
                "bootstrap.servers": self.bootstrap,
                "group.id": topic,
                "auto.offset.reset": "earliest",
                "fetch.queue.backoff.ms": BACKOFF_MS,
            }
        )
        consumer.subscribe([topic])
        first = len(consumer.consume(1, TIMEOUT_S))
        count = first
        began = time.perf_counter()
        while count < records:
            count += len(consumer.consume(min(AT_ONCE, records - count), TIMEOUT_S))
        read_rate = rate(records - first, began)
        consumer.close()
        return read_rate


def rate(records: int, began: float) -> float:
    return records * len(VALUE) / (time.perf_counter() - began) / 1e6


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bootstrap", action="append", required=True)
    parser.add_argument("--partitions", type=int, default=3)
    parser.add_argument("--records", type=int, default=200_000)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--warm-up", type=float, default=120, help="seconds")
    options = parser.parse_args()
    clusters = [Cluster(bootstrap) for bootstrap in options.bootstrap]
    deadline = time.monotonic() + options.warm_up
    while time.monotonic() < deadline:
        for cluster in clusters:
            cluster.round(options.partitions, options.records)
    for cluster in clusters:
        cluster.written.clear()
        cluster.read.clear()
    for _ in range(options.rounds):
        for cluster in clusters:
            cluster.round(options.partitions, options.records)
    for cluster in clusters:
        for name, rates in (("writes", cluster.written), ("reads", cluster.read)):
            median = statistics.median(rates)
            print(f"{cluster.bootstrap} {name} {median:.0f} ({min(rates):.0f}-{max(rates):.0f})")


if __name__ == "__main__":
    main()
