"""One round of a soak: operations of every day, and faults while records are written."""

from __future__ import annotations

import contextlib
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import confluent_kafka
import psutil

from kcluster.client import Admin, Consumer, Producer, TopicPartition
from kcluster.client.consumer_machines import GroupProtocol
from kcluster.tools.chaos.load.load import CheckedLoad, LoadPlan
from kcluster.wire.bus import control as c
from tests.support.live.clusters import LiveCluster
from tests.support.live.load_faults import await_acknowledgements

OPTIONS = {
    "log.retention.check.interval.ms": "1000",
    "log.segment.delete.delay.ms": "1000",
    "log.cleaner.backoff.ms": "1000",
    "offsets.topic.num.partitions": "3",
    "offsets.topic.segment.bytes": str(1 << 20),
}
"""What can be deleted is deleted within seconds, and the offsets of groups reach the size at which
compaction keeps them within minutes."""

RETAINED = "retained"
EXPIRING = "expiring"
COMPACTED = "compacted"
RETAINED_CONFIGS = {"retention.ms": "5000", "segment.bytes": str(1 << 20)}
"""Written all the time: complete segments expire."""
EXPIRING_CONFIGS = {"retention.ms": "500"}
"""Written once a round: everything expires, the active segment as well."""
COMPACTED_CONFIGS = {
    "cleanup.policy": "compact",
    "segment.bytes": str(1 << 20),
    "min.cleanable.dirty.ratio": "0.1",
}

TOPICS = 10
"""Created and deleted in each round."""
PARTITIONS = 3
RECORDS = 2000
KEYS = 200
FREEZE_S = 5.0
"""Longer than the session of a broker."""
PATIENCE_S = 60.0


class Broken(Exception):
    """An acknowledged record is missing, a file is left over, or a process ended by itself."""


class Rounds:
    def __init__(self, cluster: LiveCluster) -> None:
        self._cluster = cluster
        self._last_broker = max(state.id for state in cluster.states())
        with self._admin() as admin:
            admin.create_topic(RETAINED, PARTITIONS, configs=RETAINED_CONFIGS)
            admin.create_topic(EXPIRING, PARTITIONS, configs=EXPIRING_CONFIGS)
            admin.create_topic(COMPACTED, PARTITIONS, configs=COMPACTED_CONFIGS)

    def _admin(self) -> Admin:
        return Admin(self._cluster.bootstrap)

    # --- every day

    def everyday(self, number: int) -> None:
        """Make topics, write, read in groups, alter, delete. Nothing of it stays."""
        topics = [f"orders-{number}-{index}" for index in range(TOPICS)]
        values = {b"%d-%d" % (number, index) for index in range(RECORDS)}
        with self._admin() as admin:
            for topic in topics:
                admin.create_topic(topic, PARTITIONS)
            with Producer(self._cluster.bootstrap) as producer:
                for index, value in enumerate(sorted(values)):
                    producer.send(topics[0], value, key=b"%d" % (index % KEYS))
                    producer.send(COMPACTED, value * 50, key=b"%d" % (index % KEYS))
                    producer.send(EXPIRING, bytes(1000))
            for protocol in ("classic", "consumer"):
                for read in (self._read, self._read_by_librdkafka):
                    group = f"{read.__name__}-{protocol}-{number}"
                    if missing := values - read(topics[0], group, protocol):
                        raise Broken(f"{group} was not given {len(missing)} acknowledged records")
                    admin.delete_group(group)
            admin.alter_configs(topics[0], {"retention.ms": "3600000"})
            admin.add_partitions(topics[0], PARTITIONS + 1)
            admin.delete_records({TopicPartition(topics[0], 0): 1})
            admin.delete_topics(*topics)

    def _read(self, topic: str, group: str, protocol: GroupProtocol) -> set[bytes]:
        """All of the topic, as a member of the group that commits and leaves."""
        read: set[bytes] = set()
        with Consumer(
            self._cluster.bootstrap, topic, group_id=group, group_protocol=protocol
        ) as consumer:
            deadline = time.monotonic() + PATIENCE_S
            while len(read) < RECORDS and time.monotonic() < deadline:
                read.update(record.value or b"" for record in consumer.poll())
            consumer.commit()
        return read

    def _read_by_librdkafka(self, topic: str, group: str, protocol: GroupProtocol) -> set[bytes]:
        read: set[bytes] = set()
        consumer = confluent_kafka.Consumer(
            {
                "bootstrap.servers": self._cluster.bootstrap,
                "group.id": group,
                "group.protocol": protocol,
                "auto.offset.reset": "earliest",
            }
        )
        try:
            consumer.subscribe([topic])
            deadline = time.monotonic() + PATIENCE_S
            while len(read) < RECORDS and time.monotonic() < deadline:
                taken = consumer.consume(500, 0.1)
                read.update(message.value() or b"" for message in taken if not message.error())
            consumer.commit(asynchronous=False)
        finally:
            consumer.close()
        return read

    # --- faults

    @contextlib.contextmanager
    def writing(self, topic: str, **plan: object) -> Iterator[CheckedLoad]:
        """A load whose records are all judged at the end. Raises Broken."""
        name = self._cluster.name
        load_plan = LoadPlan(topic=topic, partitions=PARTITIONS, duration_s=None, **plan)  # type: ignore[arg-type]
        load = CheckedLoad(load_plan, name)
        load.prepare()
        load.start()
        try:
            yield load
        finally:
            load.stop_and_drain()
        report = load.check_and_report()
        if report.verdict != "ok":
            examples = {kind: anomaly.examples[0] for kind, anomaly in report.anomalies.items()}
            raise Broken(f"the load of {topic} is {report.verdict}: {examples} {report.notes}")

    def fault(self, number: int, fault: Callable[[], None]) -> None:
        """While records are written and read by a group. All of them must be there afterwards."""
        topic = f"load-{number}"
        with self.writing(topic, rate=500, group=topic) as load:
            await_acknowledgements(load, 200)
            fault()
            await_acknowledgements(load, 200)
            self._cluster.heal()
        with self._admin() as admin:
            admin.delete_group(topic)
            admin.delete_topics(topic)
            admin.elect_leaders()

    def kill_broker(self) -> None:
        self._cluster.kill(self._last_broker)
        self._cluster.start(self._last_broker)

    def pause_broker(self) -> None:
        self._cluster.control.run_command(c.Pause([self._last_broker], int(FREEZE_S * 1000)))
        self._cluster.wait(lambda status: not status.is_healthy, "a paused broker is noticed")
        self._cluster.wait_healthy()

    def kill_coordinator(self) -> None:
        self._cluster.kill(0)
        self._cluster.start(0)

    def restart_brokers(self) -> None:
        """Restart the brokers cleanly, one after the other."""
        for state in self._cluster.states():
            if state.id > 0:
                self._cluster.control.run_command(c.Restart([state.id]))
                self._cluster.wait_healthy()

    def freeze(self) -> None:
        """All processes of the cluster stand still, as on a laptop that sleeps."""
        supervisor = psutil.Process(self._cluster.control.describe().supervisor_pid)
        pids = [str(process.pid) for process in (supervisor, *supervisor.children(recursive=True))]
        # A process of its own, so that the cluster goes on when this program is killed meanwhile.
        script = f'kill -STOP "$@"; sleep {FREEZE_S}; kill -CONT "$@"'
        subprocess.run(["sh", "-c", script, "freeze", *pids], check=True, start_new_session=True)

    # --- after

    def settle(self) -> None:
        """Until everything runs, and what was deleted or has expired is gone from each replica."""
        self._cluster.wait_healthy()
        for info in self._cluster.control.describe().processes:
            if info.last_end and not info.last_end.endswith("by command"):
                raise Broken(f"process {info.state.id} ended by itself: {info.last_end}")
        deadline = time.monotonic() + PATIENCE_S
        while left := self._leftovers():
            if time.monotonic() > deadline:
                raise Broken(f"still there after {PATIENCE_S:g} s: {', '.join(map(str, left))}")
            time.sleep(0.05)

    def _leftovers(self) -> list[Path]:
        directory = self._cluster.directory
        deleted = [
            path
            for path in directory.glob("broker-*/*")
            if path.name.startswith(("orders-", "load-"))
        ]
        expired = []
        for path in directory.glob(f"broker-*/{EXPIRING}-*/*.log*"):
            with contextlib.suppress(FileNotFoundError):  # deleted meanwhile
                if path.stat().st_size:
                    expired.append(path)
        return deleted + expired
