"""Records per second that a share group of Java's client reads and accepts.

    python -m tests.programs.measure.share_rate --bootstrap HOST:PORT --bootstrap HOST:PORT

The clusters take turns, with members in one JVM that have the default settings. In a round, records
are written first, and then read; only the reading is timed. Each figure is the median of all
rounds, with the slowest and the fastest. The ratio is that of the first cluster to the last.

On the machine of docs/internals/benchmarks.md, four members read three partitions at so many
thousands of records per second, after a warm-up of 45 s:

    records      kcluster            Apache Kafka        ratio in the same round
    100 bytes    432 (350 to 574)    157 (136 to 193)    2.4 (2.2 to 4.0)
    1 KiB        350 (304 to 361)    141 (124 to 167)    2.2 (2.0 to 2.9)
"""

from __future__ import annotations

import argparse
import statistics
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from confluent_kafka import Producer

from kcluster.client import Admin
from tests.compat.java import tools
from tests.programs.measure.client_rate import TIMEOUT_S, has_leaders

RECORDS = {100: 300_000, 1024: 100_000}
"""The number of records in a round, by their size in bytes."""
WRITING = {"batch.size": 65_536, "linger.ms": 50, "queue.buffering.max.messages": 0}
WRITING["enable.idempotence"] = True  # a record that is written twice would spoil the count


class Cluster:
    def __init__(self, bootstrap: str, topic: str, partitions: int, stack: ExitStack) -> None:
        self.bootstrap = bootstrap
        self.topic = topic
        self.partitions = partitions
        admin = stack.enter_context(Admin(bootstrap))
        admin.create_topic(topic, partitions, configs={"file.delete.delay.ms": "1000"})
        stack.callback(admin.delete_topics, topic)
        admin.alter_configs(topic, {"share.auto.offset.reset": "earliest"}, kind="group")
        while not has_leaders(admin, topic):
            time.sleep(0.01)
        self.producer = Producer({"bootstrap.servers": bootstrap, **WRITING})

    def round(self, members: subprocess.Popen[str], size: int) -> float:
        """Records per second."""
        value = bytes(size)
        for number in range(RECORDS[size]):
            self.producer.produce(self.topic, value, partition=number % self.partitions)
        assert self.producer.flush(TIMEOUT_S) == 0
        print(self.bootstrap, RECORDS[size], file=members.stdin, flush=True)
        assert members.stdout is not None
        seconds, repeated = members.stdout.readline().strip().split(",")
        if int(repeated):
            print(f"{self.bootstrap} has delivered {repeated} records again", flush=True)
        return RECORDS[size] / float(seconds)


def spread(values: list[float], digits: int) -> str:
    low = min(values)
    median = statistics.median(values)
    high = max(values)
    return f"{median:,.{digits}f} ({low:,.{digits}f} to {high:,.{digits}f})"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bootstrap", action="append", required=True)
    parser.add_argument("--partitions", type=int, default=3)
    parser.add_argument("--members", type=int, default=4)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--warm-up", type=float, default=120, help="seconds, for the last cluster")
    options = parser.parse_args()
    topic = f"share-rate-{time.time_ns()}"
    with ExitStack() as stack:
        classes = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        tools.compiled(tools.LIST.with_name("ShareRate.java"), classes)
        command = tools.java("ShareRate", topic, str(options.members), heap="1G", classes=classes)
        command.remove("-XX:TieredStopAtLevel=1")
        clusters = [
            Cluster(bootstrap, topic, options.partitions, stack) for bootstrap in options.bootstrap
        ]
        members = stack.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        )
        deadline = time.monotonic() + options.warm_up
        for cluster in clusters:
            cluster.round(members, min(RECORDS))
        while time.monotonic() < deadline:
            for size in RECORDS:
                clusters[-1].round(members, size)
        for size in RECORDS:
            rounds = [[c.round(members, size) for c in clusters] for _ in range(options.rounds)]
            for place, cluster in enumerate(clusters):
                print(f"{size} bytes, {cluster.bootstrap}:", spread([r[place] for r in rounds], 0))
            print(f"{size} bytes, ratio:", spread([r[0] / r[-1] for r in rounds], 2), flush=True)


if __name__ == "__main__":
    main()
