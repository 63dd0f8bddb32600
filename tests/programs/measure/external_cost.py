"""What following any Kafka costs that cluster: requests and answer bytes in a second.

    python -m tests.programs.measure.external_cost --partitions 1000 20000 --groups 0

The cluster is made up: three brokers, ten partitions in a topic, three replicas, and two members in
a group. Requests and answers are real frames, and time is simulated. 40 partitions are visible.
Prints a line of JSON for each size, for the first round and for the time after it.

Without groups, the results are:

    partitions    metadata every    offsets every    requests per second    kB per second
     1,000         2 s                6 s            7.5                     57
    20,000        15 s              100 s            6.2                    105
"""

from __future__ import annotations

import argparse
import json

from tests.support.remote.fake_watched_cluster import FakeWatchedCluster, Group


def measure(partitions: int, groups: int, seconds: int) -> dict[str, object]:
    kafka = FakeWatchedCluster(max(1, partitions // 10), 10)
    kafka.groups = {
        f"some-application-{number}": Group({f"{at}-{'m' * 50}": [at] for at in range(2)})
        for number in range(groups)
    }
    watch = kafka.watch()
    snapshots = watch.snapshots(seconds * 1000)
    first = next(snapshots)
    assert first.external is not None and not first.external.unknown
    watch.set_visible_partitions(
        [(partition.topic, partition.partition) for partition in first.partitions[:40]]
    )
    figures: dict[str, object] = {
        "partitions": partitions,
        "groups": groups,
        "metadata_every_ms": first.external.every_ms,
        "offsets_every_ms": first.external.offsets_every_ms,
        "first_requests": len(kafka.requests),
        "first_bytes": kafka.answer_bytes.total(),
    }
    began_ms = kafka.now_ms
    kafka.requests.clear()
    kafka.answer_bytes.clear()
    next(snapshots)
    passed_s = (kafka.now_ms - began_ms) / 1000
    return figures | {
        "requests_per_s": round(len(kafka.requests) / passed_s, 1),
        "bytes_per_s": round(kafka.answer_bytes.total() / passed_s),
        "of_these": {
            api: round(size / passed_s) for api, size in kafka.answer_bytes.most_common(5)
        },
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--partitions", type=int, nargs="+", default=[1_000, 20_000])
    parser.add_argument("--groups", type=int, default=0)
    parser.add_argument("--seconds", type=int, default=620, help="simulated time")
    arguments = parser.parse_args()
    for partitions in arguments.partitions:
        print(json.dumps(measure(partitions, arguments.groups, arguments.seconds)), flush=True)


if __name__ == "__main__":
    main()
