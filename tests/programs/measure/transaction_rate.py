"""Transactions per second of our client beside confluent-kafka, with one cluster or several.

    python -m tests.programs.measure.transaction_rate
        its own cluster
    python -m tests.programs.measure.transaction_rate --bootstrap HOST:PORT
        any Kafka, over TCP
    python -m tests.programs.measure.transaction_rate --bootstrap HOST:PORT --bootstrap HOST:PORT
        both

One producer commits one transaction after the other. The clients and the clusters take turns, and
each figure is the median of all rounds with the slowest and the fastest. The warm-up uses the same
topics and transactional ids, and so the same leaders and transaction coordinators.
"""

from __future__ import annotations

import argparse
import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from typing import Any

from kcluster.client import Admin, Producer
from tests.programs.measure.client_rate import TIMEOUT_S, cluster, has_leaders

VALUE = b"x" * 100
RECORDS = (1, 100, 10_000)
"""How many records a transaction has."""

Commit = Callable[[int], None]
"""Commits a transaction with this number of records."""


@contextmanager
def ours(topic: str, **where: Any) -> Iterator[Commit]:
    with Producer(**where, transactional_id=f"rate-{time.time_ns()}") as producer:

        def commit(records: int) -> None:
            with producer.transaction():
                for _ in range(records):
                    producer.send(topic, VALUE)

        yield commit


@contextmanager
def confluent(topic: str, bootstrap: str) -> Iterator[Commit]:
    import confluent_kafka

    producer = confluent_kafka.Producer(
        {"bootstrap.servers": bootstrap, "transactional.id": f"rate-{time.time_ns()}"}
    )
    producer.init_transactions(TIMEOUT_S)

    def commit(records: int) -> None:
        producer.begin_transaction()
        for _ in range(records):
            producer.produce(topic, VALUE)
        producer.commit_transaction(TIMEOUT_S)

    yield commit


def per_second(commit: Commit, records: int, seconds: float) -> float:
    count = 0
    began = time.perf_counter()
    while time.perf_counter() < began + seconds:
        commit(records)
        count += 1
    return count / (time.perf_counter() - began)


@contextmanager
def contenders(bootstrap: str | None) -> Iterator[dict[str, Commit]]:
    """Both clients, with a new topic of one partition."""
    topic = f"rate-{time.time_ns()}"
    with cluster(bootstrap) as (address, _, _), closing(Admin(address)) as admin:
        admin.create_topic(topic, num_partitions=1)
        while not has_leaders(admin, topic):
            time.sleep(0.1)
        with ours(topic, bootstrap_servers=address) as first, confluent(topic, address) as second:
            first_broker = address.split(",")[0]
            yield {
                f"kcluster to {first_broker}": first,
                f"confluent-kafka to {first_broker}": second,
            }
        admin.delete_topics(topic)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--bootstrap", action="append", help="any Kafka instead of a cluster of its own"
    )
    parser.add_argument("--seconds", type=float, default=2.0, help="of a round")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--warm-up", type=float, default=120, help="seconds")
    options = parser.parse_args()
    with ExitStack() as stack:
        clients: dict[str, Commit] = {}
        for bootstrap in options.bootstrap or [None]:
            clients |= stack.enter_context(contenders(bootstrap))
        deadline = time.monotonic() + options.warm_up
        while time.monotonic() < deadline:
            for records in RECORDS:
                for commit in clients.values():
                    per_second(commit, records, options.seconds)
        width = max(map(len, clients))
        for records in RECORDS:
            rates_by_client: dict[str, list[float]] = {name: [] for name in clients}
            for _ in range(options.rounds):
                for name, commit in clients.items():
                    rates_by_client[name].append(per_second(commit, records, options.seconds))
            for name, rates in rates_by_client.items():
                middle = statistics.median(rates)
                print(
                    f"{name:{width}} {records:6} records: {middle:7.1f} transactions/s"
                    f" ({min(rates):.1f} to {max(rates):.1f})"
                )


if __name__ == "__main__":
    main()
