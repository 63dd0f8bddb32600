"""How long a broker takes until it coordinates groups whose log holds many records.

    python -m tests.programs.measure.group_load
        525,000 records of 10 groups
    python -m tests.programs.measure.group_load --batch 1
        each offset committed by itself
    python -m tests.programs.measure.group_load --groups 20000
        most records are the last of their key
    python -m tests.programs.measure.group_load --transactions
        each commit is a transaction

A broker of its own in this process, on a disk in memory, reads a partition of `__consumer_offsets`
that was never compacted: offsets of 12 partitions for each group, so many to a batch, and a record
of the group itself with every hundredth batch. Prints one JSON object: processor seconds until the
groups are served, and of the longest turn, in which nobody else is served. (Other programs make a
broker wait for the processor, but do not change what it needs.)
"""

from __future__ import annotations

import argparse
import json
import statistics
import time
from random import Random
from typing import Any

from kcluster.core.coordinators.groups.group import ClassicGroup
from kcluster.core.coordinators.groups.offsets import OffsetAndMetadata
from kcluster.core.coordinators.groups.records import group_record, offset_record
from kcluster.core.coordinators.shard import ShardPhase
from kcluster.core.turn import Event
from kcluster.wire.records.batches import TRANSACTIONAL, build_batch
from kcluster.wire.records.markers import Marker, build_marker
from tests.support.core.broker.groups_harness import OFFSETS, Groups

PARTITIONS = 12
WALL_MS = 1_700_000_000_000
GROUP_EVERY = 100
"""Batches."""
BATCHES_PER_TURN = 1000


def fill(groups: Groups, options: argparse.Namespace) -> None:
    member = groups.harness[1]
    log = member.core.replicas[OFFSETS].log
    chance = Random(1)
    number = 0
    while log.log_end_offset < options.records:
        name = f"group-{chance.randrange(options.groups)}"
        wall_ms = WALL_MS + number
        first = chance.randrange(PARTITIONS)
        records = [
            offset_record(
                name,
                ("orders", (first + index) % PARTITIONS),
                OffsetAndMetadata(number, 0, "", wall_ms),
                wall_ms,
            )
            for index in range(options.batch)
        ]
        if number % GROUP_EVERY == 0:
            records = [group_record(ClassicGroup(name), {}, wall_ms)]
            log.append_broker_batch(member.turn, build_batch(records), groups.epoch - 1)
        elif options.transactions:
            batch = build_batch(
                records,
                producer_id=1,
                producer_epoch=0,
                base_sequence=0,
                attributes=TRANSACTIONAL,
            )
            log.append_broker_batch(member.turn, batch, groups.epoch - 1)
            marker = build_marker(Marker(is_commit=True, coordinator_epoch=0), 1, 0, wall_ms)
            log.append_broker_batch(member.turn, marker, groups.epoch - 1)
        else:
            log.append_broker_batch(member.turn, build_batch(records), groups.epoch - 1)
        number += 1
        if number % BATCHES_PER_TURN == 0:
            member.run()
    member.run()


def load(groups: Groups) -> tuple[float, float]:
    """Processor seconds of all, and of the longest turn."""
    member = groups.harness[1]
    turns: list[float] = []
    run = member.run

    def timed(*events: Event) -> None:
        began = time.process_time()
        run(*events)
        turns.append(time.process_time() - began)

    member.run = timed  # type: ignore[method-assign]
    began = time.process_time()
    groups.lead(1)
    while groups.shard().phase is ShardPhase.LOADING:
        groups.harness.wait(1)
    took = time.process_time() - began
    member.run = run  # type: ignore[method-assign]
    assert groups.shard().phase is ShardPhase.ACTIVE, groups.shard()
    return took, max(turns)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--records", type=int, default=525_000)
    parser.add_argument("--groups", type=int, default=10)
    parser.add_argument("--batch", type=int, default=4, help="offsets of one commit")
    parser.add_argument("--transactions", action="store_true", help="write a marker after each")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    groups = Groups(segment_bytes=str(100 << 20))
    fill(groups, options)
    rounds = [load(groups) for _ in range(options.rounds)]
    figures: dict[str, Any] = {
        "schema": 1,
        "records": options.records,
        "groups": len(groups.shard().groups),
        "load_cpu_s": round(statistics.median(took for took, _ in rounds), 3),
        "longest_turn_cpu_ms": round(max(longest for _, longest in rounds) * 1000, 1),
    }
    print(json.dumps(figures))


if __name__ == "__main__":
    main()
