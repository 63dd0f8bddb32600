"""Measure what clients notice when a broker gets SIGKILL from outside, and nobody is told.

    python -m tests.programs.measure.silent_kill --like-kafka 4.3        a cluster of its own
    python -m tests.programs.measure.silent_kill --bootstrap HOST:PORT --peer-script admin_access.py
                                                                Apache Kafka, for comparison

confluent-kafka and Java's client work at the same time, with their default settings. In each round
one of three brokers is killed, and stays down until the end of the round. It has two roles:

- It leads the partition to which each client sends 20 records a second for 20 s, with a timeout of
  5 s for a record. The kill comes after 3 s. `failed` is the number of records that failed, and
  `write_gap_s` the longest time between two acknowledgements.
- It is the group coordinator of a consumer of each client, which commits synchronously after each
  poll. The broker has no replica of the topic that they read, so only the coordinator is missed.
  `read_gap_s` and `commit_gap_s` are the longest times between records and successful commits.

A process of Apache Kafka can also be the active controller. That one is spared, unless
`--active-controller` chooses it. The program prints a JSON object for each round, and the means.
"""

from __future__ import annotations

import argparse
import itertools
import json
import os
import random
import signal
import statistics
import subprocess
import tempfile
import threading
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer

from kcluster.client import Admin
from kcluster.wire.messages import create_topics as create
from kcluster.wire.messages import describe_quorum_request as quorum
from tests.compat.java import applications, tools
from tests.programs.measure.clusters import parse, reach
from tests.support.live import killing
from tests.support.live.killing import Brokers, KclusterBrokers, Writer
from tests.support.waiting import wait_until

RECORDS = 400
RATE = 20
TIMEOUT_MS = 5000
KILL_AFTER_S = 3
HEARTBEAT_S = 2
"""Kafka's broker.heartbeat.interval.ms. A round begins at a random point of this interval."""

OFFSETS = "__consumer_offsets"
SOURCE = Path(tools.__file__).with_name("CrashClients.java")


class Events:
    """The times at which things have happened to the producer and the consumer of one client."""

    def __init__(self) -> None:
        self.times: dict[str, list[float]] = defaultdict(list)

    def add(self, name: str) -> None:
        self.times[name].append(time.monotonic())

    def is_done(self, killed_at: float) -> bool:
        """Whether each record has a result, and the consumer commits again."""
        results = len(self.times["acknowledged"]) + len(self.times["failed"])
        return results == RECORDS and self.times["committed"][-1] > killed_at + 1

    def gap_s(self, name: str, killed_at: float) -> float:
        """If the events did not resume after the kill, the gap lasts until now."""
        times = self.times[name]
        if times[-1] < killed_at + 1:
            times = [*times, time.monotonic()]
        return round(max(b - a for a, b in itertools.pairwise(times) if b > killed_at), 2)

    def figures(self, killed_at: float) -> dict[str, float]:
        return {
            "failed": len(self.times["failed"]),
            "write_gap_s": self.gap_s("acknowledged", killed_at),
            "read_gap_s": self.gap_s("read", killed_at),
            "commit_gap_s": self.gap_s("committed", killed_at),
            "failed_commits": len(self.times["commit_failed"]),
        }


def produce(bootstrap: str, topic: str, events: Events) -> None:
    def report(error: object, _: object) -> None:
        events.add("failed" if error else "acknowledged")

    producer = Producer({"bootstrap.servers": bootstrap, "message.timeout.ms": TIMEOUT_MS})
    began = time.monotonic()
    for number in range(RECORDS):
        while (wait_s := began + number / RATE - time.monotonic()) > 0:
            producer.poll(wait_s)
        producer.produce(topic, b"record", on_delivery=report)
    producer.flush()


def consume(bootstrap: str, topic: str, group: str, events: Events, stops: threading.Event) -> None:
    settings = {"bootstrap.servers": bootstrap, "group.id": group, "enable.auto.commit": False}
    with closing(Consumer(settings)) as consumer:
        consumer.subscribe([topic])
        while not stops.is_set():
            if any(not record.error() for record in consumer.consume(500, 0.05)):
                events.add("read")
                try:
                    consumer.commit(asynchronous=False)
                    events.add("committed")
                except KafkaException:
                    events.add("commit_failed")


def listen(java: subprocess.Popen[bytes], events: Events) -> None:
    assert java.stdout
    for line in java.stdout:
        events.add(line.decode().strip())


def choose_victim(brokers: Brokers, admin: Admin, wants_controller: bool) -> int:
    controller = None
    if not isinstance(brokers, KclusterBrokers):
        topic = quorum.TopicData("__cluster_metadata", [quorum.PartitionData(0)])
        [described] = admin.ask(quorum.DescribeQuorumRequest([topic])).topics
        controller = described.partitions[0].leader_id
    return random.choice(
        [id for id in admin.broker_ids() if (id == controller) == wants_controller]
    )


def create_topic(admin: Admin, name: str, replicas: list[int]) -> None:
    """The topic has one partition, which the first replica leads."""
    topic = create.CreatableTopic(name, -1, -1, [create.CreatableReplicaAssignment(0, replicas)])
    [created] = admin.ask(create.CreateTopicsRequest([topic], 15_000)).topics
    assert created.error_code == 0, created


def groups_of(bootstrap: str, broker: int, prefix: str) -> list[str]:
    """Two new groups that this broker coordinates, after it has got its partitions back."""
    killing.coordinator_of(bootstrap, prefix)  # The first request creates the topic.
    killing.await_in_sync(bootstrap, OFFSETS, 3)
    partitions = len(killing.partitions_of(bootstrap, OFFSETS))
    killing.elect_preferred_leaders(bootstrap, OFFSETS, partitions)

    def has_preferred_leaders() -> bool:
        partitions = killing.partitions_of(bootstrap, OFFSETS)
        return all(partition.leader_id == partition.replica_nodes[0] for partition in partitions)

    wait_until(has_preferred_leaders, "the preferred leaders")
    names = (f"{prefix}-{number}" for number in range(10_000))
    coordinated_names = (
        name for name in names if killing.coordinator_of(bootstrap, name) == broker
    )
    return [next(coordinated_names), next(coordinated_names)]


def kill(brokers: Brokers, victim: int) -> float:
    """Returns the time of the kill. The supervisor of kcluster is not asked to do it."""
    if not isinstance(brokers, KclusterBrokers):
        return brokers.kill([victim]) / 1e9
    os.kill(next(x.pid for x in brokers.control.process_states() if x.id == victim), signal.SIGKILL)
    return time.monotonic()


def one_round(brokers: Brokers, classes: Path, wants_controller: bool) -> dict[str, float]:
    at = brokers.bootstrap
    name = f"silent-{time.time_ns()}"
    written = f"{name}-written"
    read = f"{name}-read"
    with Admin(at) as admin:
        victim = choose_victim(brokers, admin, wants_controller)
        others = [id for id in admin.broker_ids() if id != victim]
        create_topic(admin, written, [victim, *others])
        create_topic(admin, read, others)
    groups = groups_of(at, victim, name)
    confluent = Events()
    java = Events()
    stops = threading.Event()
    arguments = map(str, [at, read, groups[1], written, RECORDS, RATE, TIMEOUT_MS])
    command = tools.java(SOURCE.stem, *arguments, classes=classes)
    with ExitStack() as stack:

        def start(work: Callable[..., None], *arguments: object) -> None:
            thread = threading.Thread(target=work, args=arguments)
            thread.start()
            stack.callback(thread.join)

        stack.enter_context(Writer(at, read, rate=RATE))
        process = stack.enter_context(applications.running(command, subprocess.PIPE))
        start(listen, process, java)
        stack.callback(process.kill)
        start(consume, at, read, groups[0], confluent, stops)
        stack.callback(stops.set)
        wait_until(
            lambda: confluent.times["committed"] and java.times["committed"], "first commits"
        )
        time.sleep(random.uniform(0, HEARTBEAT_S))
        assert process.stdin
        os.write(process.stdin.fileno(), b"\n")
        start(produce, at, written, confluent)
        time.sleep(KILL_AFTER_S)
        assert killing.leader_of(at, written) == victim
        assert all(killing.coordinator_of(at, group) == victim for group in groups)
        assert confluent.times["acknowledged"] and java.times["acknowledged"]
        killed_at = kill(brokers, victim)
        killing.await_leader(at, written, lambda leader: leader in others, 60)
        figures = {"new_leader_s": round(time.monotonic() - killed_at, 2)}
        wait_until(lambda: confluent.is_done(killed_at) and java.is_done(killed_at), "the results")
        for client, events in ("confluent", confluent), ("java", java):
            figures |= {f"{client}_{key}": x for key, x in events.figures(killed_at).items()}
    brokers.start([victim])
    killing.await_in_sync(at, written, 3)
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--times", type=int, default=8)
    parser.add_argument("--active-controller", action="store_true")
    options = parse(parser)
    if options.active_controller and not options.bootstrap:
        parser.error("--active-controller needs --bootstrap: no broker of kcluster is a controller")
    rounds = []
    with tempfile.TemporaryDirectory() as folder, reach(options, "--restart", "no") as brokers:
        classes = tools.compiled(SOURCE, Path(folder))
        for _ in range(options.times):
            rounds.append(one_round(brokers, classes, options.active_controller))
            print(json.dumps(rounds[-1]), flush=True)
    means = {key: round(statistics.mean(x[key] for x in rounds), 2) for key in rounds[0]}
    print(json.dumps({"rounds": len(rounds), "means": means}))


if __name__ == "__main__":
    main()
