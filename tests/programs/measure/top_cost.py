"""What the TUI costs, and how fast it is.

    python -m tests.programs.measure.top_cost --partitions 1000 --rate 5000 --rounds 5

A cluster of its own under a load; in turns the screen is there and is not. Then the screen is
opened and a broker killed, again and again. Prints JSON, as the median and the range of all rounds
but the first: the processor time of the screen, of all brokers and of the other servers, in percent
of one core, and the time from the command, and from the death of a broker, to the picture in ms.
"""

from __future__ import annotations

import argparse
import fcntl
import json
import os
import pty
import select
import signal
import statistics
import struct
import subprocess
import sys
import tempfile
import termios
import time
from collections.abc import Collection
from pathlib import Path

from kcluster.basics.process_ids import COORDINATOR
from kcluster.tui.terminal.background_colour import QUERY
from tests.support.live.clusters import LiveCluster

NAME = "cost"
COMMAND = [sys.executable, "-m", "kcluster.cli.main"]
SEEN_S = 60
WARM_S = 10
"""In this time the load opens all segments, and the readers catch up."""


class Screen:
    """`kcluster top` in a terminal of 120x40 cells, whose output is read as it comes."""

    def __init__(self) -> None:
        self.started_s = time.monotonic()
        self.pid, self._terminal = pty.fork()
        if self.pid == 0:
            os.environ["TERM"] = "xterm-256color"
            os.execv(sys.executable, [*COMMAND, "top", "-c", NAME])
        fcntl.ioctl(self._terminal, termios.TIOCSWINSZ, struct.pack("HHHH", 40, 120, 0, 0))

    def until_seen(self, word: str) -> float:
        """The time at which the word was drawn."""
        text = b""
        while word.encode() not in text:
            text += self._read(SEEN_S)
            if text.endswith(QUERY):
                os.write(self._terminal, b"\x1b]11;rgb:00/00/00\x07\x1b[?62c")
        return time.monotonic()

    def _read(self, timeout_s: float) -> bytes:
        if not select.select([self._terminal], [], [], timeout_s)[0]:
            raise SystemExit("the screen draws nothing")
        return os.read(self._terminal, 1 << 16)

    def watch(self, seconds: float) -> None:
        """Let it run for so long, and read what it draws."""
        end = time.monotonic() + seconds
        while (left := end - time.monotonic()) > 0:
            if select.select([self._terminal], [], [], left)[0]:
                os.read(self._terminal, 1 << 16)

    def close(self) -> None:
        os.kill(self.pid, signal.SIGKILL)
        os.waitpid(self.pid, 0)
        os.close(self._terminal)


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--partitions", type=int, default=1000)
    parser.add_argument("--rate", type=int, default=5000, help="records per second")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=5.0, help="of each half of a round")
    chosen = parser.parse_args()
    with tempfile.TemporaryDirectory() as home:
        os.environ["KCLUSTER_HOME"] = home
        cluster = LiveCluster(NAME)
        try:
            cluster.topic("many", partitions=chosen.partitions)
            cluster.wait_healthy()
            figures = cost(cluster, chosen) | speed(cluster, chosen.rounds)
        finally:
            cluster.close()
    told = {"schema": 2, "partitions": chosen.partitions}
    print(json.dumps(told | {name: spread(values[1:]) for name, values in figures.items()}))
    return 0


def cost(cluster: LiveCluster, chosen: argparse.Namespace) -> dict[str, list[float]]:
    words = ["load", "-c", NAME, "-t", "many", "--duration", "0", "--rate", str(chosen.rate), "-q"]
    load = subprocess.Popen([*COMMAND, *words], stdout=subprocess.DEVNULL)
    brokers = [state.pid for state in cluster.states() if state.id != COORDINATOR]
    others = [state.pid for state in cluster.states() if state.id == COORDINATOR]
    others.append(cluster.control.describe().supervisor_pid)
    rates: dict[str, list[float]] = {"records_per_s": [], "screen": []}
    try:
        time.sleep(WARM_S)
        for _ in range(chosen.rounds + 1):
            for is_watched in (False, True):
                screen = Screen() if is_watched else None
                if screen is not None:
                    screen.until_seen("HEALTHY")
                records = written(cluster)
                pids = {"brokers": brokers, "others": others}
                before = {name: cpu_s(own) for name, own in pids.items()}
                if screen is None:
                    time.sleep(chosen.seconds)
                else:
                    own = cpu_s([screen.pid])
                    screen.watch(chosen.seconds)
                    rates["screen"].append((cpu_s([screen.pid]) - own) / chosen.seconds * 100)
                    screen.close()
                for name, was in before.items():
                    share = (cpu_s(pids[name]) - was) / chosen.seconds * 100
                    key = f"{name}_{'watched' if is_watched else 'alone'}"
                    rates.setdefault(key, []).append(share)
                rates["records_per_s"].append((written(cluster) - records) / chosen.seconds)
    finally:
        load.kill()
        load.wait()
    return rates


def speed(cluster: LiveCluster, rounds: int) -> dict[str, list[float]]:
    starts = []
    deaths = []
    for number in range(rounds + 1):
        victim = number % 3 + 1
        screen = Screen()
        starts.append((screen.until_seen("HEALTHY") - screen.started_s) * 1000)
        screen.watch(1)
        [signalled] = [event for event in cluster.kill(victim) if event.event == "signalled"]
        deaths.append(screen.until_seen("KILLED") * 1000 - signalled.monotonic_ns / 1e6)
        screen.close()
        cluster.start(victim)
        cluster.wait_healthy()
    return {"start_ms": starts, "death_ms": deaths}


def written(cluster: LiveCluster) -> int:
    """The number of records that the brokers have received so far."""
    counters = [broker.counters for broker in cluster.status().brokers]
    return sum(counter.traffic.records_in for counter in counters if counter is not None)


def cpu_s(pids: Collection[int]) -> float:
    """The processor time of these processes so far, of all threads."""
    return sum(
        int(path.read_text().split()[0]) / 1e9
        for pid in pids
        for path in Path(f"/proc/{pid}/task").glob("*/schedstat")
    )


def spread(values: list[float]) -> dict[str, float]:
    shares = sorted(values)
    middle = round(statistics.median(shares), 1)
    return {"median": middle, "least": round(shares[0], 1), "most": round(shares[-1], 1)}


if __name__ == "__main__":
    sys.exit(main())
