"""The longest turn of a broker and the controller for each API, message and timer, at the limits.

    python -m tests.programs.measure.long_turns
    python -m tests.programs.measure.long_turns --cases 'acls|configs' --profile
    PYTHONPATH=DIRECTORY:. python -P -m tests.programs.measure.long_turns  # DIRECTORY/kcluster

A server does nothing else during a turn, so a long one delays all clients (INV-21). The cluster has
three brokers with a replica of 10,000 partitions each, and broker 1 leads them all. They belong to
5,000 topics, or to one. Each case runs in a forked copy of this cluster. The times are CPU time
with files in memory (`timed_cluster.py`), so real files add to turns that touch thousands of logs.
A full garbage collection, which can fall into any turn, is not included.

The program prints the longest turn of each case, and then that of each event. It exits with 1 if a
case has failed, or if an API or a timer has neither been measured nor is listed in `NOT_MEASURED`.

Most turns stay below half a second. docs/reference/kafka-apis.md lists the exceptions, and
`group_turns.py` measures large groups.
"""

from __future__ import annotations

import argparse
import cProfile
import gc
import importlib
import multiprocessing
import pkgutil
import pstats
import re
import sys
from multiprocessing.connection import Connection
from pathlib import Path

from kcluster import core
from kcluster.core.turn import Timer
from kcluster.wire.apis import APIS
from tests.programs.measure.long_turn_cases import CASES, Case, Shape, build_cluster
from tests.programs.measure.timed_cluster import TURN_MAX_S, TimedCluster, TurnTooLongError

LONG_S = 0.5

NEVER = 2**31 - 1
"""The threshold for full garbage collections. They would scan the objects of four servers, which no
real process has together."""

CALLED_LATER = re.compile(r"\.call_later\(.*?, (?:partial\()?[\w\[\]]+\.(\w+)")

NOT_MEASURED = {
    r".*Group.*|Heartbeat|(Txn)?Offset(Commit|Fetch|Delete)|Share.*|SessionExpiryDue": (
        "They belong to groups, whose turns depend on members and offsets."
    ),
    r"Sasl.*|PasswordCheckJob": "They concern one user, and a thread checks the password.",
    r"StartupWaitTimer": "It holds the same elections as the last heartbeat of a start.",
    r"ShutdownOverdue": "It closes the logs as Stop does.",
    r"ConfirmationOverdue": "It ends the wait after a stall, as a HeartbeatReply does.",
    r"serve": "It serves one request of a transactional producer again.",
    r"CallDue": "Each function that it calls counts as a timer.",
}
"""Why some APIs and timers have no case, by a pattern for their names."""


def measure(case: Case, cluster: TimedCluster, *, profiles: bool) -> dict[str, float]:
    """Run a case in a copy of the cluster, and return the longest turn for each event. Raises
    EOFError if the case fails."""
    receiver, sender = multiprocessing.Pipe(duplex=False)
    context = multiprocessing.get_context("fork")
    process = context.Process(target=_run_in_child, args=(case, cluster, sender, profiles))
    process.start()
    sender.close()
    try:
        return receiver.recv()
    finally:
        process.join()


def _run_in_child(case: Case, cluster: TimedCluster, sender: Connection, profiles: bool) -> None:
    gc.collect()  # This copies most of the shared pages before a turn is timed.
    cluster.longest_s.clear()
    profile = cProfile.Profile()
    try:
        if profiles:
            profile.enable()
        case.run(cluster)
    except TurnTooLongError:
        pass
    if profiles:
        pstats.Stats(profile).sort_stats("tottime").print_stats(20)
    sender.send(cluster.longest_s)


def unmeasured_names(events: list[str]) -> list[str]:
    """Return the APIs and timers that are neither among `events` nor in `NOT_MEASURED`."""
    for module in pkgutil.walk_packages(core.__path__, f"{core.__name__}."):
        importlib.import_module(module.name)
    names = {api.name for api in APIS.values()}
    names |= {timer.__name__ for timer in Timer.__subclasses__()}
    for file in Path(core.__file__).parent.rglob("*.py"):
        names.update(CALLED_LATER.findall(file.read_text()))
    names -= {event.split()[1] for event in events}
    return sorted(name for name in names if not re.fullmatch("|".join(NOT_MEASURED), name))


def format_seconds(seconds: float) -> str:
    return f"over {TURN_MAX_S} s" if seconds > 0.98 * TURN_MAX_S else f"{seconds:7.2f} s"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--cases", default="", help="a pattern for the shapes and names of cases")
    parser.add_argument("--profile", action="store_true", help="show where each case spends time")
    options = parser.parse_args()
    gc.set_threshold(*gc.get_threshold()[:2], NEVER)
    longest: dict[str, tuple[float, str]] = {}
    has_failed = False
    for shape in Shape:
        cases = [case for case in CASES if case.shape is shape]
        cases = [case for case in cases if re.search(options.cases, case.name)]
        if not cases:
            continue
        cluster = build_cluster(shape)
        for case in cases:
            try:
                turns = measure(case, cluster, profiles=options.profile)
            except EOFError:
                print(f"   failed  {case.name}", flush=True)
                has_failed = True
                continue
            for rank, event in enumerate(sorted(turns, key=turns.__getitem__, reverse=True)):
                if rank == 0 or turns[event] > LONG_S:
                    print(f"{format_seconds(turns[event])}  {case.name:47} {event}", flush=True)
                longest[event] = max((turns[event], case.name), longest.get(event, (0, "")))
    print("\nThe longest turn for each event:")
    for event in sorted(longest, key=longest.__getitem__, reverse=True):
        seconds, name = longest[event]
        print(f"{format_seconds(seconds)}  {event:48}{name}")
    missing = [] if options.cases else unmeasured_names(list(longest))
    if missing:
        print(f"\nThese need a case, or a reason in NOT_MEASURED: {', '.join(missing)}")
    sys.exit(has_failed or bool(missing))


if __name__ == "__main__":
    main()
