"""Registers Protobuf schemas in a subject with many versions, each time after a restart.

    python -m tests.programs.measure.registry_versions 10 100

It prints a line of JSON for each number of versions. Another client reads all the while.
"""

from __future__ import annotations

import argparse
import collections
import json
import time
from concurrent.futures import ThreadPoolExecutor, wait

from kcluster import Cluster
from tests.programs.measure.registry import Registry


def register(registry: Registry, subject: str, number: int) -> int:
    text = f'syntax = "proto3"; message M {{ string {subject}_{number} = {number}; }}'
    body = {"schemaType": "PROTOBUF", "schema": text}
    status, _ = registry.ask("POST", f"/subjects/{subject}/versions", body)
    return status


def timed(registry: Registry, subject: str, numbers: range) -> dict[str, object]:
    """Register these schemas at the same time."""
    registry.ask("GET", "/subjects")
    begin = time.monotonic()
    slowest_s = 0.0
    with ThreadPoolExecutor(len(numbers)) as pool:
        writes = [pool.submit(register, registry, subject, number) for number in numbers]
        while wait(writes, timeout=0.01).not_done:
            asked = time.monotonic()
            registry.ask("GET", "/subjects")
            slowest_s = max(slowest_s, time.monotonic() - asked)
    return {
        "ms": round((time.monotonic() - begin) * 1000),
        "slowest_read_ms": round(slowest_s * 1000),
        "statuses": collections.Counter(write.result() for write in writes),
    }


def measure(registry: Registry, count: int) -> dict[str, object]:
    subject = f"s{count}"
    for number in range(1, count + 1):
        assert register(registry, subject, number) == 200
    registry.restart()
    first = timed(registry, subject, range(count + 1, count + 2))
    second = timed(registry, subject, range(count + 2, count + 3))
    registry.restart()
    many = timed(registry, subject, range(count + 3, count + 33))
    return {"versions": count, "first": first, "second": second, "30_at_once": many}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("versions", type=int, nargs="+")
    counts = parser.parse_args().versions
    with Cluster(brokers=1) as cluster:
        registry = Registry(cluster.bootstrap)
        try:
            for count in counts:
                print(json.dumps(measure(registry, count)), flush=True)
        finally:
            registry.kill()


if __name__ == "__main__":
    main()
