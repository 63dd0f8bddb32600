"""Measure consumer groups of real clients: rebalances, and kills of their coordinator.

    python -m tests.programs.measure.group_rebalances --client confluent-kafka
                                                       a cluster of its own
    python -m tests.programs.measure.group_rebalances --client kafka-python,aiokafka \\
        --kills 2 --rebalances 2
    python -m tests.programs.measure.group_rebalances --client confluent-kafka,java --each --quick
                                                       one after the other, 2 of each
    python -m tests.programs.measure.group_rebalances --client java --cluster dev
                                                       one that runs
    python -m tests.programs.measure.group_rebalances --client java --bootstrap HOST:PORT \\
        --peer-script FILE
                                                       any other Kafka cluster, for comparison

`tests/support/live/group_run.py` describes a run and its report, which is printed as one JSON
object a run.

Kills in quick succession tell more of a client than of the cluster. When librdkafka loses a broker
that it connected to less than 10 s before, it waits up to 10 s until it tries again, and its
FindCoordinator request waits as well. `--calm-s 12` gives partitions back to their preferred
leaders and waits 12 s, before each kill.

Ends with 11 when a record was lost or skipped, or a partition was given to two members.
"""

from __future__ import annotations

import argparse
import json
import sys
import time
from dataclasses import replace
from pathlib import Path

from tests.programs.measure.clusters import EXIT_LOST, parse, reach
from tests.support.live.group_figures import conclusion
from tests.support.live.group_history import MemberEvent
from tests.support.live.group_members import CLASSIC, CONSUMER, LIBRARIES
from tests.support.live.group_run import (
    QUICK_HEARTBEAT_MS,
    QUICK_KILLS,
    QUICK_REBALANCES,
    QUICK_SESSION_MS,
    Plan,
    Run,
    new_topic,
)
from tests.support.live.killing import Brokers


def write_lines(path: Path, events: list[MemberEvent]) -> None:
    lines = sorted(events, key=lambda event: event.at_ns)
    texts = (
        json.dumps({"member": line.member, **line.line, "at_ns": line.at_ns}) + "\n"
        for line in lines
    )
    path.write_text("".join(texts))


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--client", required=True, metavar="NAME[,NAME]", help=", ".join(LIBRARIES))
    parser.add_argument("--members", type=int, default=3)
    parser.add_argument("--partitions", type=int, default=12)
    parser.add_argument("--kills", type=int)
    parser.add_argument("--rebalances", type=int)
    parser.add_argument("--rate", type=float, default=600)
    parser.add_argument("--strategy", default="", help="range, cooperative-sticky, ...")
    parser.add_argument(
        "--protocol", choices=[CLASSIC, CONSUMER], default=CLASSIC, help="of the group (KIP-848)"
    )
    parser.add_argument("--static", action="store_true", help="with group.instance.id")
    parser.add_argument("--session-ms", type=int, help="instead of the library's own")
    parser.add_argument("--heartbeat-ms", type=int, help="instead of the library's own")
    parser.add_argument(
        "--each", action="store_true", help="a run for each client, not a group of them all"
    )
    parser.add_argument(
        "--quick",
        action="store_true",
        help=f"{QUICK_KILLS} kills, {QUICK_REBALANCES} rebalances, short sessions and heartbeats",
    )
    parser.add_argument("--calm-s", type=float, default=0, help="seconds before each kill")
    parser.add_argument(
        "--revive",
        action="store_true",
        help="start a killed broker again at once, as a supervisor does whose broker died",
    )
    parser.add_argument("--lines", metavar="FILE", help="write everything that members said there")
    options = parse(parser)
    clients = options.client.split(",")
    if unknown := set(clients) - set(LIBRARIES):
        parser.error(f"no such client: {', '.join(sorted(unknown))}")
    plan = plan_of(options, clients)
    plans = [replace(plan, clients=[client]) for client in clients] if options.each else [plan]
    is_sound = True
    with reach(options) as brokers:
        for round_plan in plans:
            is_sound &= run_and_print(brokers, round_plan, options.lines)
    return 0 if is_sound else EXIT_LOST


def plan_of(options: argparse.Namespace, clients: list[str]) -> Plan:
    def given(name: str, quick: int, otherwise: int) -> int:
        value: int | None = getattr(options, name)
        return value if value is not None else quick if options.quick else otherwise

    return Plan(
        clients=clients,
        members=options.members,
        partitions=options.partitions,
        kills=given("kills", QUICK_KILLS, 10),
        rebalances=given("rebalances", QUICK_REBALANCES, 10),
        rate=options.rate,
        strategy=options.strategy,
        is_static=options.static,
        session_ms=given("session_ms", QUICK_SESSION_MS, 0),
        heartbeat_ms=given("heartbeat_ms", QUICK_HEARTBEAT_MS, 0),
        calm_s=options.calm_s,
        protocol=options.protocol,
        is_revived=options.revive,
    )


def run_and_print(brokers: Brokers, plan: Plan, lines: str | None) -> bool:
    """Whether nothing was lost, skipped or given to two."""
    began = time.monotonic()
    run = Run(brokers, plan, new_topic())
    try:
        report = run.go()
    finally:
        if lines:
            write_lines(Path(lines), run.group.snapshot())
    report["seconds"] = round(time.monotonic() - began, 1)
    print(json.dumps(report), flush=True)
    print(conclusion(report), file=sys.stderr, flush=True)
    return bool(report["is_sound"])


if __name__ == "__main__":
    sys.exit(main())
