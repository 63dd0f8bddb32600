"""Compares what expires after days in a cluster whose clock is moved, and in Apache Kafka.

    python -m tests.programs.measure.expiry
        a cluster of its own: 7 days, 15 minutes
    python -m tests.programs.measure.expiry --bootstrap HOST:PORT
        a Kafka with small values, which waits

The output has one line for each observation, and has to be the same. The Kafka needs the settings
offsets.retention.minutes=1, offsets.retention.check.interval.ms=1000,
log.retention.check.interval.ms=500, log.initial.task.delay.ms=500 and
transaction.abort.timed.out.transaction.cleanup.interval.ms=500.
"""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from typing import Final

from kcluster import Cluster
from kcluster.basics.partitions import TopicPartition
from kcluster.client import Admin, Consumer, Producer
from kcluster.client_core.argument_types import IsolationLevel
from kcluster.errors import ApiError

DAY_S: Final = 86_400
LONG: Final = {"retention": 7 * DAY_S, "offsets": 7 * DAY_S, "transaction": 900}
SHORT: Final = {"retention": 14, "offsets": 60, "transaction": 15}
"""How many seconds each limit has, in our cluster and in Kafka."""

Wait = Callable[[str, float], None]
"""Lets a share of a limit pass."""


def values(bootstrap: str, topic: str, isolation: IsolationLevel = "read_uncommitted") -> list[str]:
    with Consumer(bootstrap, topic, isolation_level=isolation) as consumer:
        return sorted((record.value or b"").decode() for record in consumer.read_to_end())


def retention(bootstrap: str, wait: Wait) -> Iterable[object]:
    with Producer(bootstrap) as producer:
        producer.wait(producer.send("records", "old", partition=0))
        wait("retention", 0.7)
        producer.wait(producer.send("records", "new", partition=1))
        yield values(bootstrap, "records")
        wait("retention", 0.6)
        yield values(bootstrap, "records")
        wait("retention", 0.7)
        yield values(bootstrap, "records")


def offsets(bootstrap: str, wait: Wait) -> Iterable[object]:
    with Admin(bootstrap) as admin:
        admin.commit("billing", {TopicPartition("records", 0): 1})
        for share in (0.6, 0.6):
            wait("offsets", share)
            yield {str(tp): offset for tp, offset in admin.committed("billing").items()}
        yield [group.group for group in admin.groups()]


def transaction(bootstrap: str, wait: Wait, timeout_s: int) -> Iterable[object]:
    with Producer(bootstrap, transactional_id="t", transaction_timeout_ms=timeout_s * 1000) as own:
        try:
            with own.transaction(), Producer(bootstrap) as other:
                own.wait(own.send("payments", "in the transaction"))
                other.wait(other.send("payments", "after it"))
                for share in (0.6, 0.6):
                    wait("transaction", share)
                    yield values(bootstrap, "payments", "read_committed")
        except ApiError as error:
            yield error.code.name


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bootstrap", help="address of a Kafka with small values")
    bootstrap = parser.parse_args().bootstrap
    with ExitStack() as opened:
        limits = SHORT if bootstrap else LONG
        if bootstrap:

            def wait(limit: str, share: float) -> None:
                time.sleep(limits[limit] * share)

        else:
            cluster = opened.enter_context(Cluster())
            bootstrap = cluster.bootstrap

            def wait(limit: str, share: float) -> None:
                cluster.advance(seconds=limits[limit] * share)

        admin = opened.enter_context(Admin(bootstrap))
        admin.create_topic("records", 2, 3, {"retention.ms": str(limits["retention"] * 1000)})
        admin.create_topic("payments", 1, 3, {"retention.ms": "-1"})
        for name, lines in (
            ("retention", retention(bootstrap, wait)),
            ("offsets", offsets(bootstrap, wait)),
            ("transaction", transaction(bootstrap, wait, limits["transaction"])),
        ):
            began = time.monotonic()
            for line in lines:
                print(f"{name}: {line}", flush=True)
            print(f"{name} took {time.monotonic() - began:.2f} s", file=sys.stderr)


if __name__ == "__main__":
    main()
