"""Stop a cluster and its consumers for a while, as a suspended machine does, and count how long
each consumer group gets nothing when they go on.

    python -m tests.programs.measure.group_freeze
        a cluster of its own, sessions of 6 s
    python -m tests.programs.measure.group_freeze --freeze-s 60 --session-ms 45000
    python -m tests.programs.measure.group_freeze --what servers
        only the cluster, not the consumers
    python -m tests.programs.measure.group_freeze --what clients
        only the consumers
    python -m tests.programs.measure.group_freeze --what coordinator
        the broker that coordinates a group
    python -m tests.programs.measure.group_freeze --kill
        kill that broker right after the freeze
    python -m tests.programs.measure.group_freeze --groups confluent-kafka:static,java:consumer

Each group has two members of one client library, and a topic and a writer of its own; the writer
is never stopped. A group is named by its library and, behind a colon, `consumer` for the consumer
protocol (KIP-848) or `static` for members with an instance id.

Prints one JSON object: for each group the ms from the end of the freeze until records of all
partitions that were sent after it had arrived, and how often a member was assigned partitions.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import signal
import sys
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor

import psutil

from tests.programs.measure.clusters import parse, reach
from tests.support.live import killing
from tests.support.live.group_members import CLASSIC, CONSUMER
from tests.support.live.group_run import Plan, Run, new_topic
from tests.support.live.killing import Brokers, KclusterBrokers

GROUPS = (
    "confluent-kafka,confluent-kafka:static,confluent-kafka:consumer,kafka-python,aiokafka,kcluster"
)
STATIC = "static"
MEMBERS = 2
PARTITIONS = 4
RATE = 100
STEADY_S = 7
"""Before the freeze: the coordinator learns how often members send heartbeats."""


def plan(name: str, session_ms: int) -> Plan:
    library, _, kind = name.partition(":")
    assert kind in ("", STATIC, CONSUMER), name
    return Plan(
        clients=[library],
        members=MEMBERS,
        partitions=PARTITIONS,
        rate=RATE,
        is_static=kind == STATIC,
        session_ms=0 if kind == CONSUMER else session_ms,
        protocol=CONSUMER if kind == CONSUMER else CLASSIC,
    )


def signal_all(pids: Iterable[int], number: signal.Signals) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def freeze(brokers: Brokers, runs: list[Run], what: str, seconds: float) -> int:
    """Monotonic ns of the end."""
    if what == "coordinator":
        victim = killing.coordinator_of(brokers.bootstrap, runs[0].group.name)
        brokers.pause([victim])
        time.sleep(seconds)
        brokers.resume([victim])
        return time.monotonic_ns()
    pids = []
    if what != "servers":
        pids += [member.process.pid for run in runs for member in run.group.members.values()]
    if what != "clients":
        assert isinstance(brokers, KclusterBrokers), "only processes of this machine"
        supervisor = psutil.Process(brokers.control.describe().supervisor_pid)
        pids += [supervisor.pid, *(child.pid for child in supervisor.children(recursive=True))]
    signal_all(pids, signal.SIGSTOP)
    try:
        time.sleep(seconds)
    finally:
        signal_all(pids, signal.SIGCONT)
    return time.monotonic_ns()


def measure(brokers: Brokers, options: argparse.Namespace) -> dict[str, object]:
    names = options.groups.split(",")
    with contextlib.ExitStack() as stack, ThreadPoolExecutor(len(names)) as threads:
        runs = [Run(brokers, plan(name, options.session_ms), new_topic()) for name in names]
        for run in runs:
            stack.enter_context(run.group)
            stack.enter_context(run.writer)
        list(threads.map(Run.begin, runs))
        time.sleep(STEADY_S)
        before = [run.group.live.assignments for run in runs]
        ended_ns = freeze(brokers, runs, options.what, options.freeze_s)
        if options.kill:
            brokers.kill([killing.coordinator_of(brokers.bootstrap, runs[0].group.name)])
        gaps = list(threads.map(lambda run: run.flow(ended_ns)[0], runs))
        group_figures = {
            name: {"gap_ms": round(gap), "assignments": run.group.live.assignments - earlier}
            for name, run, gap, earlier in zip(names, runs, gaps, before, strict=True)
        }
        for run in runs:
            run.group.leave_all()
    return {
        "schema": 1,
        "what": options.what,
        "freeze_s": options.freeze_s,
        "session_ms": options.session_ms,
        "groups": group_figures,
    }


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--groups", default=GROUPS)
    parser.add_argument("--freeze-s", type=float, default=9.0)
    parser.add_argument("--session-ms", type=int, default=6000)
    parser.add_argument(
        "--what", choices=["all", "servers", "clients", "coordinator"], default="all"
    )
    parser.add_argument("--kill", action="store_true", help="the coordinator, after the freeze")
    options = parse(parser)
    with reach(options) as brokers:
        print(json.dumps(measure(brokers, options)))
    return 0


if __name__ == "__main__":
    sys.exit(main())
