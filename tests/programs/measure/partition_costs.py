"""How the costs of a cluster grow with the number of its partitions (Linux only).

    python -m tests.programs.measure.partition_costs
    python -m tests.programs.measure.partition_costs --partitions 3000 --steps trim \\
        --directory /var/tmp

Three brokers have a replica of each partition, with one record of an idempotent producer. For each
step, the program prints how long it took, the CPU time of all processes of the cluster, the bytes
that they wrote with system calls, and the number of brokers that were fenced. A step lasts until no
file has changed for `QUIET_S`, so that work that a broker has put off counts too. It exits with 1
if a broker was fenced, or if an idle cluster has changed a file.

A run takes about five minutes. On two cores, with 100 and with 1,000 partitions:

    step                                     CPU time         written
    start after a clean shutdown             1.0 s, 5.5 s     6.3 MB, 9.9 MB
    an idle minute                           0.5 s, 2.1 s     no file
    a broker returns with an old directory   1.1 s, 6.1 s     0.37 MB, 4.4 MB
    DeleteRecords for all partitions         1.3 s, 3.1 s     0.57 MB, 3.1 MB
"""

from __future__ import annotations

import argparse
import contextlib
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import psutil

from kcluster import Cluster
from kcluster.basics.partitions import TopicPartition

TOPIC = "orders-of-the-shop"
OLD_BROKER = 3
TIMEOUT_S = 180
QUIET_S = 6
"""This is longer than the interval of the checkpoint of high watermarks."""
IDLE_S = 60


@dataclass(frozen=True, slots=True)
class Usage:
    cpu_s: float
    written_bytes: int


def read_usage() -> Usage:
    """Return what the running processes of the cluster have used since their start."""
    cpu_s = 0.0
    written_bytes = 0
    for process in psutil.Process().children(recursive=True):
        times = process.cpu_times()
        cpu_s += times.user + times.system
        written_bytes += process.io_counters().write_chars
    return Usage(cpu_s, written_bytes)


class Steps:
    """A cluster with many partitions. Each public method is a step, which measures itself."""

    def __init__(self, directory: Path, partitions: int) -> None:
        self._directory = directory / "cluster"
        self._copy = directory / "copy"
        self._partitions = partitions
        self.has_failed = False
        self.cluster = self._open_cluster()

    def fill(self) -> None:
        self.cluster.topic(TOPIC, self._partitions, replication_factor=3)
        with self.cluster.producer() as producer:
            for partition in range(self._partitions):
                producer.send(TOPIC, b"x", partition=partition)
            producer.flush()
        self._await_quiet()

    def start(self) -> None:
        """Start the cluster after a clean shutdown, and wait until all replicas are in sync."""
        self.cluster.close()
        with self._measured("start"):
            self.cluster = self._open_cluster()
            self.cluster.wait_for_isr(timeout=TIMEOUT_S)

    def idle(self) -> None:
        before = self._last_change_ns()
        with self._measured("idle", awaits_quiet=False):
            time.sleep(IDLE_S)
        for path, changed_ns in self._change_times():
            if changed_ns > before:
                print(f"the idle cluster has changed {path}", flush=True)
                self.has_failed = True

    def old_directory(self) -> None:
        """Start a broker with the files of an earlier run, so that it copies all logs again."""
        directory = self._directory / f"broker-{OLD_BROKER}"
        self.cluster.stop(OLD_BROKER, timeout=TIMEOUT_S)
        shutil.copytree(directory, self._copy)
        self.cluster.start(OLD_BROKER, timeout=TIMEOUT_S)
        self.cluster.wait_for_isr(timeout=TIMEOUT_S)
        self.cluster.stop(OLD_BROKER, timeout=TIMEOUT_S)
        directory.rename(self._copy.with_name("newer"))
        self._copy.rename(directory)
        self._await_quiet()
        with self._measured("old_directory"):
            self.cluster.start(OLD_BROKER, timeout=TIMEOUT_S)
            self.cluster.wait_for_isr(timeout=TIMEOUT_S)

    def trim(self) -> None:
        """Delete the records of all partitions, with one DeleteRecords request for each leader."""
        before = {TopicPartition(TOPIC, partition): 1 for partition in range(self._partitions)}
        with self.cluster.admin(timeout_ms=TIMEOUT_S * 1000) as admin, self._measured("trim"):
            results = admin.delete_records(before, TIMEOUT_S * 1000)
        errors = [result for result in results.values() if isinstance(result, Exception)]
        assert not errors, errors[0]

    def _open_cluster(self) -> Cluster:
        return Cluster(3, directory=self._directory, file=False, timeout=TIMEOUT_S)

    @contextlib.contextmanager
    def _measured(self, step: str, *, awaits_quiet: bool = True) -> Iterator[None]:
        before = read_usage()
        began_ns = time.monotonic_ns()
        yield
        took_s = (time.monotonic_ns() - began_ns) / 1e9
        if awaits_quiet:
            self._await_quiet()
        after = read_usage()
        events = [event for event in self.cluster.events() if event.monotonic_ns > began_ns]
        fenced = sum("session expired" in event.text for event in events)
        self.has_failed |= fenced > 0
        print(
            f"{self._partitions:6} partitions  {step:14}{took_s:6.2f} s"
            f"{after.cpu_s - before.cpu_s:8.2f} s of CPU"
            f"{(after.written_bytes - before.written_bytes) / 1000:10.1f} kB  {fenced} fenced",
            flush=True,
        )

    def _change_times(self) -> Iterator[tuple[Path, int]]:
        for path in self._directory.rglob("*"):
            with contextlib.suppress(FileNotFoundError):
                yield path, path.stat().st_mtime_ns

    def _last_change_ns(self) -> int:
        return max(changed_ns for _, changed_ns in self._change_times())

    def _await_quiet(self) -> None:
        while (rest_s := self._last_change_ns() / 1e9 + QUIET_S - time.time()) > 0:
            time.sleep(rest_s)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--partitions", default="100,1000")
    parser.add_argument("--steps", default="start,idle,old_directory,trim")
    parser.add_argument("--directory", help="where the cluster's directory is created")
    options = parser.parse_args()
    has_failed = False
    for partitions in map(int, options.partitions.split(",")):
        with tempfile.TemporaryDirectory(dir=options.directory) as directory:
            steps = Steps(Path(directory), partitions)
            try:
                steps.fill()
                for name in options.steps.split(","):
                    getattr(steps, name)()
            finally:
                steps.cluster.close()
            has_failed |= steps.has_failed
    sys.exit(has_failed)


if __name__ == "__main__":
    main()
