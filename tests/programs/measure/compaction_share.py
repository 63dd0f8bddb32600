"""How long a compactor takes for the offsets of consumer groups while other programs are busy.

    python -m tests.programs.measure.compaction_share
        beside two busy loops
    python -m tests.programs.measure.compaction_share --busy 0
        on a machine that is otherwise quiet

A log of `__consumer_offsets` with 500,000 commits that nobody has compacted is written to a
temporary directory, and a compactor process gets it as the job that a broker would give. Prints one
JSON object: seconds until it is done, processor seconds that it needed, and the share of one
processor that this is.
"""

from __future__ import annotations

import argparse
import json
import multiprocessing
import os
import tempfile
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

from kcluster.basics.partitions import OFFSETS_TOPIC, TopicPartition
from kcluster.config import LogConfig
from kcluster.core.coordinators.groups.offsets import OffsetAndMetadata
from kcluster.core.coordinators.groups.records import offset_record
from kcluster.core.log.compaction import job_files as files
from kcluster.core.log.compaction import plan
from kcluster.core.log.partition_log import PartitionLog, RestartKind
from kcluster.core.turn import Append, Sync, SyncCompleted, Turn
from kcluster.processes.servers import compactor
from kcluster.wire.records.batches import build_batch
from kcluster.world.disk import RealDisk

WALL_MS = 1_700_000_000_000
PARTITIONS = 12
OFFSETS_OF_A_COMMIT = 4
GROUPS = 10
SEGMENT_BYTES = 8 << 20
"""`offsets.topic.segment.bytes`"""
MAP_BYTES = 128 << 20
DEADLINE_S = 600


def carry_out(disk: RealDisk, log: PartitionLog, turn: Turn) -> None:
    operations = turn.disk
    turn.disk = []
    for operation in operations:
        assert disk.perform(operation) == 0
        if isinstance(operation, Append):
            operation.owner.on_written(turn, operation)
        elif isinstance(operation, Sync):
            log.syncs.on_synced(SyncCompleted(operation.path, operation.token))


def write_job(root: str, records: int) -> None:
    """The log, and what a broker writes before it asks for a compactor."""
    tp = TopicPartition(OFFSETS_TOPIC, 0)
    disk = RealDisk(root)
    turn = Turn()
    disk.on_synced = lambda event: None
    config = LogConfig(segment_bytes=SEGMENT_BYTES, is_compacted=True, applies_retention=False)
    log = PartitionLog(tp, f"{OFFSETS_TOPIC}-0", disk, config)
    log.open(turn, RestartKind.CLEAN)
    for number in range(records // OFFSETS_OF_A_COMMIT):
        entry = OffsetAndMetadata(number, 0, "", WALL_MS + number)
        places = [("orders", (number + index) % PARTITIONS) for index in range(OFFSETS_OF_A_COMMIT)]
        group = f"group-{number % GROUPS}"
        batch = [offset_record(group, place, entry, entry.commit_ms) for place in places]
        log.append_broker_batch(turn, build_batch(batch), 0)
        if number % 1000 == 0:
            carry_out(disk, log, turn)
    log.roll(turn)
    carry_out(disk, log, turn)
    log.set_high_watermark(log.log_end_offset)
    compaction_plan = None
    while compaction_plan is None:
        # Each look asks for the sync of one more segment.
        compaction_plan = plan.plan_compaction(log, turn)
        if compaction_plan is not None and compaction_plan.segments[-1] is not log.chain.items[-2]:
            compaction_plan = None
        carry_out(disk, log, turn)
    assert compaction_plan.is_due
    job = files.encode_job_or_result(compaction_plan.make_job(1, WALL_MS, MAP_BYTES))
    Path(root, files.JOB_FILE).write_bytes(job)
    disk.close()


def compact(root: str) -> None:
    arguments = SimpleNamespace(id=1, data_dir=root, is_portable=False, parent=os.getppid())
    assert compactor.run(cast(Any, arguments)) == 0


def spin() -> None:
    while True:
        pass


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--records", type=int, default=500_000)
    parser.add_argument("--busy", type=int, default=2, help="busy loops beside it")
    options = parser.parse_args()
    fork = multiprocessing.get_context("fork")
    loops = [fork.Process(target=spin, daemon=True) for _ in range(options.busy)]
    with tempfile.TemporaryDirectory() as root:
        write_job(root, options.records)
        for loop in loops:
            loop.start()
        try:
            began = time.monotonic()
            cpu_before = os.times().children_user
            work = fork.Process(target=compact, args=(root,), daemon=True)
            work.start()
            work.join(DEADLINE_S)
            assert work.exitcode == 0, work.exitcode
            took_s = time.monotonic() - began
            cpu_s = os.times().children_user - cpu_before
        finally:
            for loop in loops:
                loop.kill()
    report = {
        "schema": 1,
        "records": options.records,
        "busy_loops": options.busy,
        "seconds": round(took_s, 1),
        "cpu_s": round(cpu_s, 1),
        "share": round(cpu_s / took_s, 3),
    }
    print(json.dumps(report))


if __name__ == "__main__":
    main()
