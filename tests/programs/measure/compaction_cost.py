"""What compaction costs clients: latencies of a producer beside compactors at work, and without.

    python -m tests.programs.measure.compaction_cost
    python -m tests.programs.measure.compaction_cost --rounds 10 --mb 100

A cluster of its own, in turns. A topic of replication factor 3 is filled with keyed records; a
producer of another one, one request in flight, acks=all, is measured while nothing is compacted,
and then while brokers compact the first, in all of that time.

Prints one JSON object: latencies in us, the median of the rounds and the lowest and highest.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import statistics
import sys
import time
from dataclasses import replace
from typing import Any

import psutil

from kcluster.client import Admin, Producer
from kcluster.client.transport.connect import parse_bootstrap
from kcluster.tools.bench import topic as topics
from kcluster.tools.bench.produce import ProduceBenchmark, ProduceSettings, RoundResult
from kcluster.wire.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from tests.programs.measure.clusters import parse, reach
from tests.support.raw_connection import Connection, connect_any
from tests.support.waiting import wait_until

MEASURED = "compaction-cost"
COMPACTED = "compaction-cost-compacted"
TOPIC_RESOURCE = 2
SET = 0
LAG = "min.compaction.lag.ms"
NEVER_MS = 10**12
COMPACTED_CONFIGS = {
    "cleanup.policy": "compact",
    "segment.bytes": str(16 << 20),
    "min.cleanable.dirty.ratio": "0.01",
    LAG: str(NEVER_MS),
}
SOON_MS = 100
"""How often brokers look for something to compact."""
KEYS = 400_000
VALUE_BYTES = 100
WARM_UP_S = 3.0
REST_S = 1.5
"""For what writing has left to do."""
DEADLINE_S = 120.0
REPLICAS = 3

PRODUCER = ProduceSettings(batch_bytes=1200, in_flight=1)


def compactors() -> int:
    return sum(
        process.info["name"].startswith("kc-compact-") for process in psutil.process_iter(["name"])
    )


def fill(bootstrap: str, size: int) -> None:
    """Write about `size` bytes of keyed records."""
    chance = random.Random(1)
    with Producer(bootstrap) as producer:
        for _ in range(size // VALUE_BYTES):
            producer.send(COMPACTED, chance.randbytes(VALUE_BYTES), b"%d" % chance.randrange(KEYS))


def set_lag(connection: Connection, lag_ms: int) -> None:
    config = AlterableConfig(name=LAG, config_operation=SET, value=str(lag_ms))
    resource = AlterConfigsResource(
        resource_type=TOPIC_RESOURCE, resource_name=COMPACTED, configs=[config]
    )
    answer = connection.ask(
        IncrementalAlterConfigsRequest(resources=[resource]), IncrementalAlterConfigsResponse
    )
    assert answer.responses[0].error_code == 0, answer


def measure(bootstrap: str, options: argparse.Namespace) -> dict[str, Any]:
    connection = connect_any(parse_bootstrap(bootstrap))
    with Admin(bootstrap) as admin:
        topics.create(admin, MEASURED, 1, REPLICAS, {})
        topics.create(admin, COMPACTED, 1, REPLICAS, COMPACTED_CONFIGS)
        leaders = topics.wait_for_leaders(admin, MEASURED, 1).leaders
    load = replace(PRODUCER, round_bytes=sys.maxsize)
    producing = ProduceBenchmark(load, MEASURED, leaders)
    produce = producing.run
    produce(WARM_UP_S)
    quiet: list[RoundResult] = []
    beside: list[RoundResult] = []
    for _ in range(options.rounds):
        fill(bootstrap, options.mb << 20)
        os.sync()
        time.sleep(REST_S)
        quiet.append(produce(options.seconds))
        set_lag(connection, 0)
        wait_until(lambda: compactors() > 0, "a broker compacts", DEADLINE_S)
        beside.append(produce(options.seconds))
        assert compactors() > 0, "all was compacted before the end: give it more --mb"
        set_lag(connection, NEVER_MS)
        wait_until(lambda: compactors() == 0, "the end of compaction", DEADLINE_S)
    producing.close()
    connection.close()
    return {"schema": 1, "quiet": said(quiet), "compacting": said(beside)}


def said(rounds: list[RoundResult]) -> dict[str, Any]:
    figures: dict[str, Any] = {"requests": sum(report.batches for report in rounds)}
    for name in ("latency_p50_us", "latency_p99_us"):
        values = [getattr(report, name) for report in rounds]
        figures[name] = {
            "median": round(statistics.median(values)),
            "lowest": round(min(values)),
            "highest": round(max(values)),
        }
    return figures


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=6)
    parser.add_argument("--seconds", type=float, default=3.0, help="of each measurement")
    parser.add_argument("--mb", type=int, default=60, help="written and compacted in each round")
    options = parse(parser)
    options.X.append(f"log.cleaner.backoff.ms={SOON_MS}")
    with reach(options) as brokers:
        print(json.dumps(measure(brokers.bootstrap, options)))
    return 0


if __name__ == "__main__":
    sys.exit(main())
