"""The time of kcluster's scripts beside Kafka's, and the memory of its console scripts.

    python -m tests.programs.measure.script_costs --bootstrap HOST:PORT

The two programs take turns, and each time is the median of all rounds. Kafka's tools run with the
options for a quick start of the JVM that `make test-java` uses. The memory is the peak of the
process while it writes or reads lines of 100 bytes.

On the machine of docs/internals/benchmarks.md, `kafka-topics --list` takes 0.35 s against Kafka's
1.9 s, and reading ten records takes 0.45 s against 2.0 s. The console producer and the console
consumer need 33 and 34 MiB, for 100,000 lines as for a million.
"""

from __future__ import annotations

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from kcluster.client import Admin
from tests.compat.java import tools

TOPIC = f"script-costs-{os.getpid()}"
READING = f"--topic {TOPIC} --from-beginning --max-messages"
TIMED = {
    "kafka-topics": ("TopicCommand", "--list"),
    "kafka-console-consumer": ("consumer.ConsoleConsumer", f"{READING} 10"),
}


def seconds_of(command: list[str]) -> float:
    started_s = time.monotonic()
    subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=True)
    return time.monotonic() - started_s


def peak_kib_of(command: list[str], stdin: str = os.devnull) -> int:
    """GNU's `time` starts the command, because a child of this process would inherit its peak."""
    with Path(stdin).open("rb") as lines:
        timed = ["time", "--format=%M", *command]
        result = subprocess.run(
            timed, stdin=lines, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, check=True
        )
    return int(result.stderr.split()[-1])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--bootstrap", required=True)
    parser.add_argument("--rounds", type=int, default=5)
    arguments = parser.parse_args()
    address = ["--bootstrap-server", arguments.bootstrap]

    def ours(script: str, options: str) -> list[str]:
        return [sys.executable, "-m", "kcluster.cli.main", script, *options.split(), *address]

    with Admin(arguments.bootstrap) as admin, tempfile.NamedTemporaryFile("w") as file:
        admin.create_topic(TOPIC, 1)
        try:
            for count in (100_000, 1_000_000):
                file.seek(0)
                file.writelines(f"{number:099}\n" for number in range(count))
                file.flush()
                written = peak_kib_of(ours("kafka-console-producer", f"--topic {TOPIC}"), file.name)
                read = peak_kib_of(ours("kafka-console-consumer", f"{READING} {count}"))
                print(f"{count:,} lines: producer {written:,} KiB, consumer {read:,} KiB")
            for script, (tool, options) in TIMED.items():
                commands = ours(script, options), tools.java(tool, *options.split(), *address)
                rounds = [[seconds_of(each) for each in commands] for _ in range(arguments.rounds)]
                ours_s, kafkas_s = map(statistics.median, zip(*rounds, strict=True))
                print(f"{script}: {ours_s:.2f} s against {kafkas_s:.2f} s, {ours_s / kafkas_s:.2f}")
        finally:
            admin.delete_topics(TOPIC)


if __name__ == "__main__":
    main()
