"""Runs `kcluster copy` from kcluster to Apache Kafka, and from there to a second kcluster.

In each direction the copy, a broker of the source and a broker of the target are killed three times
each. confluent-kafka then reads all three clusters, the copies with read_uncommitted.

With --mirror JARS, nothing is killed, and the rate is measured beside MirrorMaker 2's.
The Kafka cluster must be empty, and have the brokers 1 to 3.

On the machine of docs/internals/benchmarks.md, one such run copied 200 MB from kcluster to Apache
Kafka: 12 partitions, and records of 1,000 bytes that are not compressed. MirrorMaker 2 was that of
Kafka 4.3.1, with 12 tasks and batches of 256 KiB. The rate counts from the first record in the
target to the last.

    in the order of the run               MB/s    last record after    CPU time      memory
    kcluster copy, to a new Kafka           23               13.1 s       1.2 s       87 MB
    MirrorMaker 2                           14               27.4 s      23.9 s    1,160 MB
    kcluster copy again                     59                4.5 s       1.0 s       85 MB

The copy passes large batches on without decoding them. It decodes and joins batches below 48 KiB,
which takes more CPU time. At most 16 partitions at a time have records in memory.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import random
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import confluent_kafka as ck
import psutil

from kcluster import Cluster
from kcluster.basics.partitions import TopicPartition
from kcluster.client import Admin
from kcluster.errors import ApiError
from tests.support.live.killing import PeerBrokers

TOPICS = {"orders": 12, "payments": 3, "customers": 3}
PARTITIONS = [
    TopicPartition(name, index) for name, count in TOPICS.items() for index in range(count)
]
GROUPS = ("early", "middle", "late", "done")
RECORD_BYTES = 1000

MIRROR = """
clusters = a, b
a.bootstrap.servers = {source}
b.bootstrap.servers = {target}
a->b.enabled = true
a->b.topics = orders
emit.heartbeats.enabled = false
offset-syncs.topic.location = target
replication.policy.class = org.apache.kafka.connect.mirror.IdentityReplicationPolicy
replication.factor = 3
tasks.max = 12
b.producer.batch.size = 262144
b.producer.linger.ms = 20
a.consumer.max.poll.records = 5000
"""


def write_orders(cluster: Cluster, count: int) -> None:
    """The records are three days old, which lets Kafka forget their producer."""
    cluster.topic("orders", TOPICS["orders"])
    producer = ck.Producer({"bootstrap.servers": cluster.bootstrap, "linger.ms": 50})
    noise = random.Random(1).randbytes(1 << 20)
    then_ms = int(time.time() - 3 * 86400) * 1000
    for number in range(count):
        at = number * 997 % (len(noise) - RECORD_BYTES)
        producer.produce(
            "orders",
            noise[at : at + RECORD_BYTES],
            b"%d" % number,
            timestamp=then_ms + number // 100,
            headers=[("shop", b"%d" % (number % 7))],
        )
        while number % 1000 == 0 and len(producer) > 50_000:
            producer.poll(0.01)
    assert not producer.flush(60)


def write_the_rest(cluster: Cluster) -> None:
    """Aborted transactions, a compacted topic, a deleted range, and the offsets of groups."""
    chance = random.Random(2)
    settings = {"bootstrap.servers": cluster.bootstrap}
    cluster.topic("payments", TOPICS["payments"])
    producer = ck.Producer(settings | {"transactional.id": "pay", "compression.type": "zstd"})
    producer.init_transactions()
    for number in range(120):
        producer.begin_transaction()
        for item in range(chance.randrange(1, 300)):
            producer.produce("payments", b"%d.%d" % (number, item), b"%d" % item)
        producer.flush()
        (producer.abort_transaction if number % 3 == 1 else producer.commit_transaction)()
    with cluster.admin() as admin:
        configs = {"cleanup.policy": "compact", "segment.ms": "500"}
        admin.create_topic("customers", TOPICS["customers"], configs=configs)
        producer = ck.Producer(settings | {"compression.type": "lz4"})
        for numbers in (range(50_000), range(50_000, 50_100)):
            time.sleep(1)  # The second part begins a new segment, so the first can be compacted.
            for number in numbers:
                value = None if number % 50 == 0 else b"%d" % number
                producer.produce("customers", value, b"%d" % chance.randrange(20_000))
            producer.flush()
        cluster.clean_up("customers")
        admin.alter_configs("customers", {"segment.ms": "604800000"})
        ends = admin.offsets(PARTITIONS)
        for group, share in zip(GROUPS, (0.001, 0.5, 0.93, 1), strict=True):
            admin.commit(group, {tp: int(end.offset * share) for tp, end in ends.items()})
        admin.delete_records(dict.fromkeys(PARTITIONS[:15:2], 1001))


def content(bootstrap: str, isolation: str) -> dict[str, Any]:
    """Return each partition's records, their hash, and how many precede each group's offset."""
    settings = {"bootstrap.servers": bootstrap, "enable.auto.commit": False}
    everything = [ck.TopicPartition(*tp, ck.OFFSET_BEGINNING) for tp in PARTITIONS]
    committed: dict[Any, list[int]] = {tp: [] for tp in PARTITIONS}
    for group in GROUPS:
        with ck.Consumer(settings | {"group.id": group}) as consumer:
            for partition_offset in consumer.committed(
                [ck.TopicPartition(*tp) for tp in PARTITIONS], 30
            ):
                assert partition_offset.offset >= 0, f"{group} has no offset in {partition_offset}"
                committed[partition_offset.topic, partition_offset.partition].append(
                    partition_offset.offset
                )
    hashes = {tp: hashlib.sha256() for tp in committed}
    counts = {tp: [0] * (len(GROUPS) + 1) for tp in committed}
    settings |= {"group.id": "check", "isolation.level": isolation, "enable.partition.eof": True}
    with ck.Consumer(settings | {"fetch.queue.backoff.ms": 10, "check.crcs": True}) as consumer:
        consumer.assign(everything)
        left = set(committed)
        while left:
            for one in consumer.consume(2000, 0.2):
                tp = (one.topic(), one.partition())
                if (error := one.error()) is not None:
                    assert error.code() == ck.KafkaError._PARTITION_EOF, error
                    left.discard(tp)
                    continue
                value = one.value()
                fields = (one.timestamp(), one.key(), one.headers(), value is None)
                hashes[tp].update(repr(fields).encode() + (value or b""))
                counts[tp][-1] += 1
                for index, offset in enumerate(committed[tp]):
                    counts[tp][index] += (one.offset() or 0) < offset
    return {str(tp): [*counts[tp], hashes[tp].hexdigest()] for tp in committed}


def written(admin: Admin) -> int:
    """The sum of the end offsets of `orders`; 0 before it exists."""
    with suppress(ApiError):
        if any(topic.name == "orders" for topic in admin.topics()):
            return sum(listed.offset for listed in admin.offsets(PARTITIONS[:12]).values())
    return 0


def wait_for_replicas(bootstrap: str) -> None:
    with Admin(bootstrap) as admin:
        while any(len(one.isr) < 3 for topic in admin.topics() for one in topic.partitions):
            time.sleep(0.2)


class Watched:
    """A process, with the most memory and the processor time that it was seen to use."""

    def __init__(self, *command: str, **given: Any) -> None:
        self.process = psutil.Popen(command, stdout=subprocess.DEVNULL, **given)
        self.peak_mb = self.cpu_s = 0.0

    def runs(self) -> bool:
        time.sleep(0.02)
        with suppress(psutil.Error):
            self.peak_mb = max(self.peak_mb, self.process.memory_info().rss / 1e6)
            self.cpu_s = sum(self.process.cpu_times()[:2])
        return self.process.poll() is None

    def kill(self) -> None:
        if self.process.poll() is None:
            self.process.kill()
        self.process.wait()


def start_copy(source: str, target: str) -> Watched:
    command = ("-m", "kcluster.cli.main", "copy", "--from", source, "--to", target)
    return Watched(sys.executable, *command)


Brokers = tuple[str, Callable[[int], object], Callable[[int], object]]
"""Bootstrap addresses, and the functions that kill and start a broker."""


def copy_with_kills(source: Brokers, target: Brokers, count: int) -> dict[str, Any]:
    copy = start_copy(source[0], target[0])
    kills = []
    peak_mb = 0.0
    before = 0
    try:
        with Admin(target[0]) as admin:
            for number, (name, brokers) in enumerate(
                [("source", source), ("target", target), ("copy", None)] * 3
            ):
                while (now := written(admin)) < before + count // 25:
                    assert copy.runs(), "the copy has ended before all kills"
                kills.append(f"{name} at {now / count:.0%}")
                if brokers is None:
                    copy.kill()
                    before = written(admin)
                    peak_mb = max(peak_mb, copy.peak_mb)
                    copy = start_copy(source[0], target[0])
                    continue
                bootstrap, kill, start = brokers
                kill(number // 3 + 1)
                # The copy is held, or it would end while the broker starts.
                time.sleep(0.2)
                copy.process.send_signal(signal.SIGSTOP)
                start(number // 3 + 1)
                wait_for_replicas(bootstrap)
                before = written(admin)
                copy.process.send_signal(signal.SIGCONT)
        while copy.runs():
            pass
    finally:
        copy.kill()
    peak_mb = round(max(peak_mb, copy.peak_mb))
    return {"kills": kills, "exit code": copy.process.returncode, "peak MB": peak_mb}


def rate(copy: Watched, admin: Admin, count: int) -> dict[str, float]:
    began = time.monotonic()
    first = 0.0
    while (now := written(admin)) < count:
        assert copy.runs(), "it has ended early"
        first = first or (time.monotonic() if now else 0)
    last = time.monotonic()
    return {
        "first record s": round(first - began, 1),
        "last record s": round(last - began, 1),
        "MB/s": round(count * RECORD_BYTES / 1e6 / (last - first)),
        "processor s": round(copy.cpu_s, 1),
    }


def beside_mirror_maker(source: str, target: str, count: int, jars: str) -> None:
    with Admin(target) as admin, tempfile.TemporaryDirectory() as directory:
        file = Path(directory, "mirror.properties")
        file.write_text(MIRROR.format(source=source, target=target))
        java = ("java", "-Xmx1G", "-cp", f"{jars}/*", "org.apache.kafka.connect.mirror.MirrorMaker")
        # The first round also lets Kafka's Java compile its code.
        for name in ("copy", "MirrorMaker 2", "copy"):
            began = time.monotonic()
            copy = start_copy(source, target) if name == "copy" else Watched(*java, str(file))
            try:
                figures = rate(copy, admin, count)
                while name == "copy" and copy.runs():
                    figures["with comparison s"] = round(time.monotonic() - began, 1)
            finally:
                copy.kill()
            print(name, json.dumps(figures | {"peak MB": round(copy.peak_mb)}), flush=True)
            admin.delete_topics("orders")
            time.sleep(2)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bootstrap", required=True, help="of the Kafka cluster")
    parser.add_argument("--peer-script", help="takes `kill N` and `start N`")
    parser.add_argument("--megabytes", type=int, default=1000)
    parser.add_argument("--mirror", metavar="JARS", help="the directory with Kafka's jars")
    options = parser.parse_args()
    if not (options.peer_script or options.mirror):
        parser.error("either --peer-script or --mirror is required")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    count = options.megabytes * 1_000_000 // RECORD_BYTES
    peer = options.bootstrap
    script = PeerBrokers(peer, options.peer_script)
    kafka: Brokers = (peer, lambda one: script.kill([one]), lambda one: script.start([one]))
    with Cluster(3) as first:
        write_orders(first, count)
        if options.mirror:
            beside_mirror_maker(first.bootstrap, peer, count, options.mirror)
            return
        write_the_rest(first)
        expected = content(first.bootstrap, "read_committed")
        records: Counter[str] = Counter()
        for tp in PARTITIONS:
            records[tp.topic] += expected[str(tp)][-2]
        print("records", dict(records), flush=True)
        assert records["customers"] < 25_000, "the topic was not compacted"
        ours: Brokers = (first.bootstrap, first.kill, first.start)
        is_right = report("to Kafka", copy_with_kills(ours, kafka, count), peer, expected)
    with Cluster(3) as second:
        figures = copy_with_kills(kafka, (second.bootstrap, second.kill, second.start), count)
        is_right &= report("back", figures, second.bootstrap, expected)
    sys.exit(0 if is_right else 1)


def report(name: str, figures: dict[str, Any], target: str, expected: dict[str, Any]) -> bool:
    copied = content(target, "read_uncommitted")
    wrong = {tp: (copied[tp], wanted) for tp, wanted in expected.items() if copied[tp] != wanted}
    print(name, json.dumps(figures | {"partitions that differ": wrong}), flush=True)
    return not wrong and not figures["exit code"]


if __name__ == "__main__":
    main()
