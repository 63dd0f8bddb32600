"""Send hostile bytes to brokers, and measure what that costs a well-behaved client.

    python -m tests.programs.measure.hostile_bytes                       a cluster of its own
    python -m tests.programs.measure.hostile_bytes --bootstrap HOST:PORT --pid PID,PID
                                                               any Kafka brokers
    python -m tests.programs.measure.hostile_bytes --only slow --slow 4000

`tests/support/live/hostile.py` describes the client and the course of each input. Prints one JSON
object. Ends with 11 when an input got an answer that its table does not allow.
"""

from __future__ import annotations

import argparse
import json
import os
import sys
from typing import Any

from tests.support.live.clusters import LiveCluster
from tests.support.live.hostile import HostileRun, start_hostile_run
from tests.support.live.hostile_frames import INPUTS

EXIT_WRONG = 11


def run(options: argparse.Namespace, hostile_run: HostileRun) -> list[dict[str, Any]]:
    results = []
    for name, input in INPUTS.items():
        if options.only in name:
            results.append(hostile_run.look(name, input, options.quiet, options.lasting))
            print(json.dumps(results[-1]), file=sys.stderr, flush=True)
    return results


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--bootstrap", default="")
    parser.add_argument("--pid", default="", help="of the brokers, for their memory")
    parser.add_argument("--only", default="", help="inputs whose name has this in it")
    parser.add_argument("--connections", type=int, default=300)
    parser.add_argument("--slow", type=int, default=300)
    parser.add_argument("--quiet", type=float, default=2.0, help="seconds before each input")
    parser.add_argument("--lasting", type=float, default=3.0, help="seconds that connections stay")
    parser.add_argument("--replicas", type=int, default=3)
    options = parser.parse_args()
    cluster = None
    if options.bootstrap:
        bootstrap = options.bootstrap
        pids = [int(pid) for pid in options.pid.split(",") if pid]
    else:
        cluster = LiveCluster(f"hostile-{os.getpid()}")
        bootstrap = cluster.bootstrap
        pids = [state.pid for state in cluster.states() if state.id > 0]
    try:
        with start_hostile_run(
            bootstrap, pids, options.connections, options.slow, options.replicas
        ) as hostile_run:
            before = hostile_run.memory.now_mib()
            results = run(options, hostile_run)
            after = hostile_run.memory.now_mib()
    finally:
        if cluster is not None:
            cluster.close()
    print(json.dumps({"schema": 1, "before_mib": before, "after_mib": after, "inputs": results}))
    is_wrong = any(one["unexpected"] or not one["is_served"] for one in results)
    return EXIT_WRONG if is_wrong else 0


if __name__ == "__main__":
    sys.exit(main())
