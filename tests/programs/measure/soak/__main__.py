"""Use a cluster as in weeks of everyday work, and look whether anything of it grows.

    make soak                                20 minutes
    python -m tests.programs.measure.soak --minutes 4

Each round makes topics, writes, reads in groups, alters and deletes; then a broker is killed or
paused, or the whole cluster is frozen, while records are written. The coordinator is killed and
all brokers are restarted before the first measured round and after the last one: in between they
live on, so that what they leak adds up.

Prints what each process and directory held in the first measured rounds and in the last. Exit
status 10: something grew. 11: an acknowledged record was lost, a process ended by itself, or a
round could not be completed; then the cluster's directory is kept.
"""

from __future__ import annotations

import argparse
import logging
import os
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from pathlib import Path

from kcluster.supervisor_client.find import running_cluster
from tests.programs.measure.soak import growth, measure
from tests.programs.measure.soak.rounds import OPTIONS, RETAINED, Rounds
from tests.support.live.clusters import LiveCluster

NAME = "soak"
EXIT_GROWN = 10
EXIT_BROKEN = 11


class Soak:
    def __init__(self, cluster: LiveCluster) -> None:
        self._cluster = cluster
        self._rounds = Rounds(cluster)
        self._count = 0

    def run(self, seconds: float) -> list[growth.Sample]:
        """Samples of the measured rounds."""
        rounds = self._rounds
        lasting = [rounds.kill_broker, rounds.freeze, rounds.pause_broker]
        every = [*lasting, rounds.kill_coordinator, rounds.restart_brokers]
        deadline = time.monotonic() + seconds
        samples: list[growth.Sample] = []
        with rounds.writing(RETAINED, rate=200, size=1000):
            for fault in every:
                self._round(fault)
            while time.monotonic() < deadline or not samples:
                samples += [self._round(fault) for fault in lasting]
            for fault in every:
                self._round(fault)
        return samples

    def _round(self, fault: Callable[[], None]) -> growth.Sample:
        self._count += 1
        began = time.monotonic()
        self._rounds.everyday(self._count)
        operations_s = time.monotonic() - began
        self._rounds.fault(self._count, fault)
        self._rounds.settle()
        directory = self._cluster.directory
        sample = {
            "round": {"time": operations_s},
            **measure.of_processes(self._cluster.control.describe().supervisor_pid),
            **measure.of_directories(directory),
            "sockets": measure.of_directory(Path(running_cluster(NAME).sockets)),
        }
        memory = sum(figures.get("memory", 0) for figures in sample.values())
        disk = sum(figures.get("disk", 0) for figures in sample.values())
        print(
            f"round {self._count}: {operations_s:.1f} s of operations, then"
            f" {fault.__name__.replace('_', ' ')}; the cluster holds {memory:.0f} MiB of memory and"
            f" {disk:.0f} MiB of disk",
            file=sys.stderr,
            flush=True,
        )
        return sample


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--minutes", type=float, default=20.0)
    chosen = parser.parse_args()
    # Clients tell that they wait for brokers, which is what faults are for.
    logging.getLogger("kcluster").setLevel(logging.ERROR)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    home = Path(tempfile.mkdtemp(prefix="kcluster-soak-"))
    os.environ["KCLUSTER_HOME"] = str(home)
    os.environ["XDG_CONFIG_HOME"] = str(home / "config")
    cluster = LiveCluster(NAME, options=OPTIONS, is_ephemeral=False)
    is_kept = False
    try:
        samples = Soak(cluster).run(chosen.minutes * 60)
    except Exception:
        traceback.print_exc()
        is_kept = True
        print(f"the cluster's data and logs are kept in {home / NAME}", file=sys.stderr)
        return EXIT_BROKEN
    finally:
        cluster.close()
        if not is_kept:
            shutil.rmtree(home)
    return report(samples)


def report(samples: list[growth.Sample]) -> int:
    """Print what was held in the first rounds and in the last; the exit status."""
    figures = growth.compare(samples)
    print("\nHeld in the first third of the measured rounds -> in the last third; ! has grown\n")
    print(growth.table(figures))
    print(f"\n{len(samples)} rounds were measured. No acknowledged record was lost.")
    grown = [figure for figure in figures if figure.has_grown]
    for figure in grown:
        print(
            f"{figure.place}: {figure.measure} grew from {figure.start:.1f} to {figure.end:.1f};"
            f" {figure.limit:.1f} is allowed."
        )
    if not grown:
        print("Nothing grew.")
    return EXIT_GROWN if grown else 0


if __name__ == "__main__":
    sys.exit(main())
