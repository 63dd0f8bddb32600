"""Start, memory and `close` of a group member that reads ten records a second from a full topic:
our client, confluent-kafka and Java's, each with its default settings in a process of its own.

    python -m tests.programs.measure.consumer_scale --partitions 1000 --megabytes 1000
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from kcluster.client import Admin, Consumer, Producer
from tests.compat.java import tools
from tests.programs.measure.clusters import own_cluster

TOPIC = "full"


def read_slowly(client: str, bootstrap: str, topic: str, group: str, seconds: str) -> None:
    """Prints the seconds until the first record, those that `close` takes, and what Linux says
    about this process."""
    began = time.monotonic()
    consumer: Any
    arguments: tuple[float, ...]
    if client == "kcluster":
        consumer = Consumer(bootstrap, topic, group=group)
        arguments = (100, 1)
    else:
        import confluent_kafka

        consumer = confluent_kafka.Consumer(
            {"bootstrap.servers": bootstrap, "group.id": group, "auto.offset.reset": "earliest"}
        )
        consumer.subscribe([topic])
        arguments = (0.1,)
    while not consumer.poll(*arguments):
        pass
    start_s = time.monotonic() - began
    for _ in range(int(seconds) * 10):
        consumer.poll(*arguments)
        time.sleep(0.1)
    began = time.monotonic()
    consumer.close()
    print(start_s, time.monotonic() - began, Path("/proc/self/status").read_text())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--partitions", type=int, default=60)
    parser.add_argument("--megabytes", type=int, default=100)
    parser.add_argument("--size", type=int, default=10_000, help="bytes of a record")
    parser.add_argument("--seconds", type=int, default=3, help="of slow reading")
    parser.add_argument("--read", nargs=5, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.read:
        read_slowly(*options.read)
        return
    with own_cluster(3, []) as cluster, tempfile.TemporaryDirectory() as classes:
        with Admin(cluster.bootstrap, timeout_ms=120_000) as admin:
            admin.create_topic(TOPIC, options.partitions, 1)
        with Producer(cluster.bootstrap) as producer:
            value = os.urandom(options.size)
            for number in range(options.megabytes * 10**6 // options.size):
                producer.send(TOPIC, value, partition=number % options.partitions)
        tools.compiled(Path(tools.__file__).with_name("SlowConsumer.java"), Path(classes))
        python = [sys.executable, "-m", __spec__.name, "--read"]
        for name, command in {
            "kcluster": [*python, "kcluster"],
            "confluent-kafka": [*python, "confluent"],
            "Java": tools.java("SlowConsumer", heap="2G", classes=Path(classes)),
        }.items():
            arguments = [cluster.bootstrap, TOPIC, name, str(options.seconds)]
            words = subprocess.check_output([*command, *arguments], text=True).split()
            start_s, close_s = map(float, words[:2])
            peak_mib = int(words[words.index("VmHWM:") + 1]) >> 10
            print(f"{name:16} start {start_s:6.2f} s  close {close_s:6.2f} s  {peak_mib:5} MiB")


if __name__ == "__main__":
    main()
