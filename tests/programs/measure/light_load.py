"""The processor time of brokers while a program writes and reads a few hundred records a second.

    python -m tests.programs.measure.light_load --bootstrap HOST:PORT --bootstrap HOST:PORT \\
        --rate 300

confluent-kafka writes records of 100 bytes with keys to a topic with 6 partitions, and reads them
in a consumer group. The clusters take turns. Prints the processor time of all brokers in percent
of one core, as the median of all rounds with the lowest and the highest, and beside it what they
need while the consumer waits. The brokers have to run on this machine.

These figures are from the machine of docs/internals/benchmarks.md, after `kcluster bench compare`,
with `--rate 50 --warm-up 60 --seconds 4 --rounds 3`. Three brokers need:

    records per second       kcluster                Apache Kafka
    0, the consumer waits    1.5 (1.2 to 1.5)        11.2 (7.7 to 13.5)
    50                       15.7 (14.7 to 15.7)     33.5 (29.0 to 37.0)

A record that arrives alone wakes a broker six times. The processor's caches are cold each time, so
the same code takes several times as long as under load.
"""

from __future__ import annotations

import argparse
import statistics
import threading
import time
from collections import defaultdict

import confluent_kafka

from kcluster.client import Admin
from kcluster.tools.bench import server_cpu
from tests.programs.measure.client_rate import TIMEOUT_S, has_leaders

PARTITIONS = 6
VALUE = b"x" * 100
WARM_UP_RATE = 1000
"""Records per second. A JVM compiles its code only after thousands of requests."""
SETTLED_S = 3
"""In this time a consumer has joined its group, and brokers have opened their segments."""


class Reader(threading.Thread):
    def __init__(self, bootstrap: str, topic: str) -> None:
        super().__init__(daemon=True)
        self.count = 0
        self.ends = threading.Event()
        self._consumer = confluent_kafka.Consumer(
            {"bootstrap.servers": bootstrap, "group.id": topic, "auto.offset.reset": "earliest"}
        )
        self._consumer.subscribe([topic])

    def run(self) -> None:
        while not self.ends.is_set():
            message = self._consumer.poll(0.2)
            self.count += message is not None and message.error() is None
        self._consumer.close()


def cpu_ms(pids: dict[tuple[str, int], int]) -> int:
    return sum(server_cpu.read_cpu_ms(pids).values())


def share(
    pids: dict[tuple[str, int], int], bootstrap: str, topic: str, rate: float, seconds: float
) -> float:
    """What the brokers need at this rate, in percent of one core."""
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap})
    before = cpu_ms(pids)
    began = time.monotonic()
    sent = 0
    while (passed := time.monotonic() - began) < seconds:
        if sent < passed * rate:
            producer.produce(topic, VALUE, key=str(sent))
            producer.poll(0)
            sent += 1
        else:
            time.sleep((sent / rate if rate else seconds) - passed)
    needed_ms = cpu_ms(pids) - before
    assert producer.flush(TIMEOUT_S) == 0
    return needed_ms / passed / 10


def measure(bootstrap: str, rates: list[float], seconds: float) -> list[float]:
    """What the brokers need at each of these rates, with a new topic and a new consumer."""
    with Admin(bootstrap) as admin:
        topic = f"light-load-{time.time_ns()}"
        admin.create_topic(topic, PARTITIONS)
        while not has_leaders(admin, topic):
            time.sleep(0.01)
        listed = confluent_kafka.Producer({"bootstrap.servers": bootstrap}).list_topics(topic)
        pids = server_cpu.find_broker_pids(
            (broker.host, broker.port) for broker in listed.brokers.values()
        )
        reader = Reader(bootstrap, topic)
        reader.start()
        time.sleep(SETTLED_S)
        cpu_shares = [share(pids, bootstrap, topic, rate, seconds) for rate in rates]
        reader.ends.set()
        reader.join()
        admin.delete_topics(topic)
    assert reader.count >= sum(rates) * seconds * 0.9, "the consumer did not keep up"
    return cpu_shares


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--bootstrap", action="append", required=True)
    parser.add_argument("--rate", type=float, default=300, help="records per second")
    parser.add_argument("--seconds", type=float, default=10, help="of each half of a round")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--warm-up", type=float, default=120, help="seconds")
    options = parser.parse_args()
    deadline = time.monotonic() + options.warm_up
    while time.monotonic() < deadline:
        for bootstrap in options.bootstrap:
            measure(bootstrap, [WARM_UP_RATE], options.seconds)
    rounds_by_bootstrap = defaultdict(list)
    for _ in range(options.rounds):
        for bootstrap in options.bootstrap:
            shares = measure(bootstrap, [0, options.rate], options.seconds)
            rounds_by_bootstrap[bootstrap].append(shares)
    for bootstrap, rounds in rounds_by_bootstrap.items():
        for half, name in enumerate(("waiting", f"{options.rate:g}/s")):
            shares = [round_shares[half] for round_shares in rounds]
            median = statistics.median(shares)
            print(f"{bootstrap} {name}: {median:.1f} % ({min(shares):.1f} to {max(shares):.1f})")


if __name__ == "__main__":
    main()
