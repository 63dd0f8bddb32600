"""What a cluster needs for the transactional ids that a Flink job leaves behind.

    python -m tests.programs.measure.transactional_ids
        a day of 16 subtasks, a checkpoint a second
    python -m tests.programs.measure.transactional_ids --hours 1

The last state of each id is written straight into `__transaction_state` of a new cluster with 3
brokers, which are then restarted. Prints the memory for each id, the seconds that commands take
while one transaction is open, and how long the ids of a killed broker have no coordinator.

On two cores, a day of ids takes about 1 GB. Loading them takes seconds after the kill of one
broker, and half a minute after that of all.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager

import confluent_kafka
import psutil

from kcluster import Cluster
from kcluster.basics.partitions import TRANSACTIONS_TOPIC
from kcluster.client import Admin, Producer
from kcluster.client_core.transaction_operations import describe_open_transactions
from kcluster.core.broker.apis.produce import ADMIN_CLIENT_ID
from kcluster.core.coordinators.id_partitioning import partition_of
from kcluster.core.coordinators.transactions.records import state_record
from kcluster.core.coordinators.transactions.transaction import (
    ProducerIdAndEpoch,
    State,
    TransactionMetadata,
)
from kcluster.core.metadata.records import GroupHashScheme
from kcluster.supervisor_client.find import connect

SUBTASKS = 16
PARTITIONS = 12
FIRST_PRODUCER_ID = 1_000_000
FLUSH_EVERY = 50_000
LOAD_MS = 120_000
COMMANDS = (
    "status",
    "why orders-0",
    "transaction ls --open",
    "transaction ls",
    "transaction describe open",
)


def write_ids(cluster: Cluster, count: int) -> None:
    now_ms = time.time_ns() // 1_000_000
    counts = [0] * PARTITIONS
    settings = {"bootstrap.servers": cluster.bootstrap, "client.id": ADMIN_CLIENT_ID}
    producer = confluent_kafka.Producer(settings)
    for number in range(count):
        id = f"orders-sink-{number % SUBTASKS}-{number // SUBTASKS}"
        state = TransactionMetadata(
            producer=ProducerIdAndEpoch(FIRST_PRODUCER_ID + number, 1),
            timeout_ms=900_000,
            state=State.COMPLETE_COMMIT,
            updated_ms=now_ms,
            started_ms=now_ms,
        )
        record = state_record(id, state)
        partition = partition_of(id, PARTITIONS, GroupHashScheme.ABSOLUTE_HASH)
        counts[partition] += 1
        producer.produce(TRANSACTIONS_TOPIC, record.value, record.key, partition)
        if number % FLUSH_EVERY == 0:
            producer.flush()
    producer.flush()
    print(f"{count:,} ids, at most {max(counts):,} in a partition")


def memory_bytes(cluster: Cluster) -> int:
    """Return the resident memory of all processes of the cluster."""
    with connect(cluster.name) as control:
        processes = control.describe().processes
    return sum(psutil.Process(process.state.pid).memory_info().rss for process in processes)


@contextmanager
def timed(what: str) -> Iterator[None]:
    began_s = time.monotonic()
    yield
    print(f"{time.monotonic() - began_s:6.2f} s  {what}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--hours", type=float, default=24)
    count = int(parser.parse_args().hours * 3600) * SUBTASKS
    with Cluster(brokers=3) as cluster, Admin(cluster=cluster.name) as admin:
        cluster.topic("orders", num_partitions=1)
        admin.fence_producer("open")  # This creates the topic.
        empty_bytes = memory_bytes(cluster)
        write_ids(cluster, count)
        with timed("restart of all brokers"):
            cluster.kill(1, 2, 3)
            cluster.repair(timeout=LOAD_MS / 1000)
            admin.do(describe_open_transactions(), LOAD_MS)
        last_id = f"orders-sink-{SUBTASKS - 1}-{count // SUBTASKS - 1}"
        assert admin.describe_transactions([last_id]), "the brokers have not loaded the ids"
        print(f"{(memory_bytes(cluster) - empty_bytes) // count} bytes for each id")
        producer = Producer(cluster=cluster.name, transactional_id="open")
        with producer, producer.transaction():
            producer.wait(producer.send("orders", b"1"))
            for command in COMMANDS:
                words = [sys.executable, "-m", "kcluster.cli.main", *command.split()]
                with timed(command):
                    subprocess.run(
                        [*words, "-c", cluster.name], check=True, stdout=subprocess.DEVNULL
                    )
        with timed("failover"):
            cluster.kill(1)
            admin.do(describe_open_transactions(), LOAD_MS)


if __name__ == "__main__":
    main()
