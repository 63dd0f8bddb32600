"""The time of `kcluster produce`, `consume` and short commands beside kcat's, on one cluster.

    python -m tests.programs.measure.command_rate
    python -m tests.programs.measure.command_rate --previous DIRECTORY  # also DIRECTORY/kcluster
    python -m tests.programs.measure.command_rate --lines 10000000 --rounds 1

It needs kcat and GNU's `time`. The programs take turns, and each writes to a new topic with three
replicas. Then they all read the topic of `produce`. A short round warms them up. Each figure
is a median of the rounds, and each ratio compares the runs of one round.
"""

from __future__ import annotations

import argparse
import compileall
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from kcluster import Cluster

SHORT_REPEATS = 5
"""How often a short command runs in each round."""


class Workload(NamedTuple):
    name: str
    partitions: int
    line: Callable[[int], str]
    """Returns the line with this number, which has 100 bytes."""
    produce: str
    kcat_produce: str
    consume: str
    kcat_consume: str


WORKLOADS = (
    Workload("plain lines", 1, lambda number: f"{number:099}\n", "", "", "", ""),
    Workload(
        name="lines with keys",
        partitions=6,
        line=lambda number: f"{number:09}:{number:089}\n",
        produce="-K :",
        kcat_produce="-K : -X partitioner=murmur2_random",
        consume=r"-f %k:%s\n",
        kcat_consume=r"-f %k:%s\n",
    ),
    Workload(
        name="JSON lines",
        partitions=1,
        line=lambda number: f'{{"key": "{number % 1000:09}", "value": {{"id": "{number:058}"}}}}\n',
        produce="-i jsonl",
        kcat_produce="",  # kcat cannot parse JSON, so it writes each line as a value.
        consume="-o jsonl",
        kcat_consume="-J",
    ),
)


class Run(NamedTuple):
    seconds: float
    peak_mib: float


def run(command: list[str], stdin: Path, stdout: Path) -> Run:
    """GNU's `time` starts the command, because a child of this process would inherit its peak."""
    with stdin.open("rb") as lines, stdout.open("wb") as printed:
        started_s = time.monotonic()
        result = subprocess.run(
            ["time", "--format=%M", *command],
            stdin=lines,
            stdout=printed,
            stderr=subprocess.PIPE,
            check=True,
        )
    return Run(time.monotonic() - started_s, int(result.stderr.split()[-1]) / 1024)


class Comparison:
    def __init__(self, cluster: Cluster, directory: Path, previous: Path | None) -> None:
        self._cluster = cluster
        self._admin = cluster.admin()
        self._directory = directory
        self._printed = directory / "printed"
        packages = {"kcluster": Path(__file__).parents[3], "previous": previous}
        self._releases = {name: package for name, package in packages.items() if package}
        for package in self._releases.values():
            compileall.compile_dir(package / "kcluster", quiet=1)  # as an installation does
        self.runs: dict[str, dict[str, list[Run]]] = defaultdict(lambda: defaultdict(list))

    def _commands(self, ours: str, kcats: str) -> dict[str, list[str]]:
        commands = {"kcat": ["kcat", "-b", self._cluster.bootstrap, *kcats.split()]}
        for name, package in self._releases.items():
            python = ["env", f"PYTHONPATH={package}", sys.executable, "-P"]
            commands[name] = [*python, "-m", "kcluster.cli.main", *ours.split()]
            commands[name] += ["-c", self._cluster.name]
        return commands

    def write_and_read(self, workload: Workload, lines: Path, count: int) -> None:
        topic = f"rate-{time.monotonic_ns()}"
        ours = f"produce {topic}-kcluster {workload.produce}"
        kcats = f"-P -t {topic}-kcat {workload.kcat_produce}"
        for name, command in self._commands(ours, kcats).items():
            target = self._cluster.topic(f"{topic}-{name}", num_partitions=workload.partitions)
            words = [word.replace(f"{topic}-kcluster", target.name) for word in command]
            self.runs[f"write {workload.name}"][name].append(run(words, lines, self._printed))
            ends = self._admin.offsets([(target.name, n) for n in range(workload.partitions)])
            assert sum(end.offset for end in ends.values()) == count
        ours = f"consume {topic}-kcluster --from start -n {count} {workload.consume}"
        kcats = f"-C -t {topic}-kcluster -o beginning -c {count} {workload.kcat_consume}"
        commands = self._commands(ours, kcats)
        # By default, librdkafka pauses for a second whenever 100,000 records wait in its queue.
        commands["kcat, long queue"] = [*commands["kcat"], "-X", "queued.min.messages=10000000"]
        commands["kcat, long queue"] += ["-X", "queued.max.messages.kbytes=2000000"]
        for name, command in commands.items():
            self.runs[f"read {workload.name}"][name].append(run(command, lines, self._printed))
            with self._printed.open("rb") as printed:
                assert sum(1 for _ in printed) == count
        self._admin.delete_topics([f"{topic}-{name}" for name in ("kcat", *self._releases)])

    def short_commands(self) -> None:
        self._cluster.topic("short", num_partitions=1)
        line = self._directory / "line"
        line.write_text("tea\n")
        rows = {
            "list topics": self._commands("topic ls", "-L"),
            "write one record": self._commands("produce short", "-P -t short"),
        }
        for row, commands in list(rows.items()) * SHORT_REPEATS:
            for name, command in commands.items():
                self.runs[row][name].append(run(command, line, self._printed))

    def print_table(self) -> None:
        for row, runs_by_name in self.runs.items():
            print(row)
            for name, runs in runs_by_name.items():
                seconds = statistics.median(one.seconds for one in runs)
                peak_mib = statistics.median(one.peak_mib for one in runs)
                pairs = zip(runs_by_name["kcluster"], runs, strict=True)
                ratios = sorted(ours.seconds / theirs.seconds for ours, theirs in pairs)
                ratio = f"{statistics.median(ratios):.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f})"
                print(f"  {name:17} {seconds:6.2f} s {peak_mib:5.0f} MiB   kcluster takes {ratio}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--lines", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--previous", type=Path, help="a directory with another kcluster package")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name, Cluster(name=f"rate-{os.getpid()}") as cluster:
        directory = Path(name)
        comparison = Comparison(cluster, directory, options.previous)
        lines = directory / "lines"
        for count, rounds in ((1000, 1), (options.lines, options.rounds)):
            comparison.runs.clear()
            for workload in WORKLOADS:
                with lines.open("w") as file:
                    file.writelines(map(workload.line, range(count)))
                for _ in range(rounds):
                    comparison.write_and_read(workload, lines, count)
        for _ in range(options.rounds):
            comparison.short_commands()
        comparison.print_table()


if __name__ == "__main__":
    main()
