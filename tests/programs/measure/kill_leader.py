"""Kill leaders under a writer and count: how long writing stood still, and what was lost.

    python -m tests.programs.measure.kill_leader
        a cluster of its own, 20 kills
    python -m tests.programs.measure.kill_leader --fault pause
        SIGSTOP, noticed by heartbeats only
    python -m tests.programs.measure.kill_leader --fault two
        leader and another at one moment
    python -m tests.programs.measure.kill_leader --fault all
        every broker, and started again
    python -m tests.programs.measure.kill_leader --cluster dev
        one that runs
    python -m tests.programs.measure.kill_leader --bootstrap HOST:PORT --peer-script admin_access.py
        somebody else's, for comparison

Prints one JSON object: gaps in ms, p50 and worst, and the audit of everything acknowledged. Ends
with 11 when something was lost, duplicated or reordered.
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import sys
import time

from tests.programs.measure.clusters import EXIT_LOST, parse, reach
from tests.support.live import killing
from tests.support.live.killing import Brokers, Writer


def fault_once(brokers: Brokers, fault: str, topic: str, count: int, writer: Writer) -> int:
    """Break, wait until writing goes on, mend; when it was broken (monotonic ns)."""
    leader = killing.leader_of(brokers.bootstrap, topic)
    everybody = list(range(1, count + 1))
    match fault:
        case "kill":
            victims = [leader]
            at_ns = brokers.kill(victims)
        case "two":
            victims = [leader, next(id for id in everybody if id != leader)]
            at_ns = brokers.kill(victims)
        case "all":
            victims = everybody
            at_ns = brokers.kill(victims)
            brokers.start(victims)
        case _:
            victims = [leader]
            at_ns = brokers.pause(victims)
    writer.await_acknowledgements(200, 120)
    if fault == "pause":
        brokers.resume(victims)
    elif fault != "all":
        brokers.start(victims)
    return at_ns


def run(brokers: Brokers, options: argparse.Namespace) -> dict[str, object]:
    topic = f"kill-leader-{os.getpid()}"
    replicas = options.replicas or min(3, options.brokers)
    killing.create_topic(
        brokers.bootstrap,
        topic,
        options.partitions,
        replicas,
        min_insync_replicas=str(options.min_isr),
    )
    killing.await_in_sync(brokers.bootstrap, topic, replicas)
    gaps: list[float] = []
    with Writer(brokers.bootstrap, topic, rate=options.rate) as writer:
        writer.await_acknowledgements(int(options.rate))
        for number in range(options.times):
            at_ns = fault_once(brokers, options.fault, topic, options.brokers, writer)
            killing.await_in_sync(brokers.bootstrap, topic, replicas, 120)
            writer.await_acknowledgements(200)
            gaps.append(writer.gap_ms(at_ns))
            print(f"{options.fault} {number + 1}: {gaps[-1]:.0f} ms", file=sys.stderr, flush=True)
    audit = killing.audit(brokers.bootstrap, writer)
    return {
        "schema": 1,
        "fault": options.fault,
        "times": len(gaps),
        "gap_p50_ms": round(statistics.median(gaps), 1),
        "gap_worst_ms": round(max(gaps), 1),
        "gaps_ms": [round(gap, 1) for gap in gaps],
        "sent": writer.sent,
        "acknowledged": len(writer.acknowledged),
        "failed": len(writer.failures),
        "read": audit.read,
        "lost": len(audit.lost),
        "duplicated": len(audit.duplicated),
        "reordered": len(audit.reordered),
        "misplaced": len(audit.misplaced),
        "back_offs": killing.BACK_OFFS,
    }


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--times", type=int, default=20)
    parser.add_argument("--fault", choices=["kill", "pause", "two", "all"], default="kill")
    parser.add_argument("--replicas", type=int, default=0, help="0: the lesser of 3 and brokers")
    parser.add_argument("--min-isr", type=int, default=1)
    parser.add_argument("--partitions", type=int, default=1)
    parser.add_argument("--rate", type=float, default=2000)
    options = parse(parser)
    began = time.monotonic()
    with reach(options) as brokers:
        report = run(brokers, options)
    report["seconds"] = round(time.monotonic() - began, 1)
    print(json.dumps(report))
    counts = ("lost", "duplicated", "reordered", "misplaced", "failed")
    return EXIT_LOST if any(report[name] for name in counts) else 0


if __name__ == "__main__":
    sys.exit(main())
