"""`kcluster load` under kills: of random processes, or of leaders whose followers were asleep.

    python -m tests.programs.measure.load_kills
        50 kills, the coordinator among them
    python -m tests.programs.measure.load_kills --fault mixed
        kills, and pauses up to twice a session
    python -m tests.programs.measure.load_kills --acks 1 --fault leader --kills 5 \\
        --rate 4000 --size 1000
    python -m tests.programs.measure.load_kills --cluster dev
        one that runs

`random` kills any process and has it started again up to a second later, whether or not the one
before is back: that is more than one at a time. `leader` stops the followers of partition 0 for a
moment, and kills its leader before they go on: what only the leader had is gone.

Prints one JSON object: the kills by process, and the report of the load. Ends as the load does.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import random
import resource
import sys
import time
from collections import Counter
from collections.abc import Iterator

import msgspec

from kcluster.basics.process_ids import process_name
from kcluster.cli.reports.verdict import exit_code
from kcluster.errors import UsageError
from kcluster.supervisor_client.control import ControlClient
from kcluster.supervisor_client.find import connect
from kcluster.tools.chaos.load.load import CheckedLoad, LoadPlan
from kcluster.wire.bus import control as c
from tests.programs.measure.clusters import own_cluster
from tests.support.live import killing
from tests.support.live.load_faults import (
    await_acknowledgements,
    await_running,
    kill_any,
    kill_with_followers_asleep,
)

NEXT_S = (0.3, 1.2)
PAUSE_MS = (100, 6000)


def pause_any(control: ControlClient, chance: random.Random) -> int | None:
    """The process that stands still for a while. None when none was running."""
    running = [
        info.state.id for info in control.describe().processes if info.state.state == "running"
    ]
    if not running:
        return None
    victim = chance.choice(running)
    control.run_command(c.Pause([victim], chance.randint(*PAUSE_MS)))
    return victim


def break_it(
    load: CheckedLoad, control: ControlClient, bootstrap: str, fault: str, kills: int, seed: int
) -> Counter[int]:
    """Kills by process."""
    chance = random.Random(seed)
    killed: Counter[int] = Counter()
    while killed.total() < kills:
        if fault == "leader":
            victim = kill_with_followers_asleep(control, bootstrap, load.plan.topic)
            killing.await_in_sync(bootstrap, load.plan.topic, 3, 120)
            await_acknowledgements(load, 200)
        else:
            time.sleep(chance.uniform(*NEXT_S))
            victim = None
            with contextlib.suppress(UsageError):  # it died of itself in this moment
                if fault == "mixed" and chance.random() < 0.5:
                    pause_any(control, chance)
                    continue
                victim = kill_any(control, chance)
        if victim is not None:
            killed[victim] += 1
    return killed


@contextlib.contextmanager
def _reach(cluster: str | None) -> Iterator[tuple[ControlClient, str]]:
    if cluster is None:
        with own_cluster(3, []) as brokers:
            yield brokers.control, brokers.bootstrap  # type: ignore[attr-defined]
        return
    with connect(cluster) as control:
        infos = [info for info in control.describe().processes if info.state.id > 0]
        yield control, ",".join(f"{info.host}:{info.port}" for info in infos)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--cluster")
    parser.add_argument("--fault", choices=["random", "mixed", "leader"], default="random")
    parser.add_argument("--kills", type=int, default=50)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--acks", type=int, choices=[-1, 1, 0], default=-1)
    parser.add_argument("--rate", type=float, default=16_000, help="the default has rounds of 5 ms")
    parser.add_argument("--size", type=int, default=100)
    parser.add_argument("--partitions", type=int, default=6)
    parser.add_argument("--producers", type=int, default=2)
    parser.add_argument("--no-idempotent", action="store_true")
    parser.add_argument("--group")
    parser.add_argument("--tcp", action="store_true", help="by address, as any Kafka cluster")
    options = parser.parse_args()
    plan = LoadPlan(
        topic=f"load-{os.getpid()}",
        partitions=options.partitions,
        acks=options.acks,
        rate=options.rate,
        duration_s=None,
        size=options.size,
        producers=options.producers,
        readers=2 if options.group else 1,
        group=options.group,
        is_idempotent=not options.no_idempotent,
        settle_s=120,
    )
    with _reach(options.cluster) as (control, bootstrap):
        load = CheckedLoad(plan, control.name, bootstrap=bootstrap if options.tcp else None)
        load.prepare()
        load.start()
        try:
            await_acknowledgements(load, 1000)
            killed = break_it(
                load=load,
                control=control,
                bootstrap=bootstrap,
                fault=options.fault,
                kills=options.kills,
                seed=options.seed,
            )
            await_running(control)
            await_acknowledgements(load, 1000)
        finally:
            load.stop_and_drain()
        report = load.check_and_report()
    names = {id: process_name(id) for id in killed}
    print(
        json.dumps(
            {
                "kills": {names[id]: count for id, count in sorted(killed.items())},
                "peak_mib": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024,
                "report": json.loads(msgspec.json.encode(report)),
            }
        )
    )
    sys.exit(exit_code(report))


if __name__ == "__main__":
    main()
