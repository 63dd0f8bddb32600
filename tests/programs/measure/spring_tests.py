"""The time of a Spring Boot test class with kcluster, and of the same class with `@EmbeddedKafka`.

    python -m tests.programs.measure.spring_tests --rounds 5

`SpringTests.java` has four tests of the service in `examples/java`, and the last one ends the
leader of a partition. Each side has three brokers and replication factor 3. Maven compiles the
class once. Each run is then a new JVM with JUnit's launcher, and the two sides take turns after one
run each that is not measured. The time goes from the start of the JVM to JUnit's summary. It
includes the start of the cluster and of Spring, but neither Maven nor the end of the cluster.

Prints the median of each side with the lowest and the highest, and the ratio of the medians. A run
is an error unless all four tests pass and Spring starts its context exactly once. It needs Java 25
and Maven.

On a virtual machine with two cores, with Spring Boot 4.2.0 and Kafka 4.4.0, five rounds give the
figures below. The ratio depends on the machine: one that needs twice as long has given 0.52.

    kcluster         4.2 s (4.0 to 4.3)
    @EmbeddedKafka  11.7 s (11.6 to 12.3)
    ratio           0.35
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from itertools import takewhile
from pathlib import Path

import psutil

from tests.compat.clients import examples

SIDES = {"kcluster": "WithKcluster", "@EmbeddedKafka": "WithEmbeddedKafka"}
"""The subclass of `SpringTests` for each side."""

TESTS = 4

LAST_LINE = re.compile(r"\[ +\d+ tests failed")
"""This line ends the summary of JUnit's launcher."""

DEPENDENCIES = (
    ("org.springframework.kafka", "spring-kafka-test"),
    ("org.junit.platform", "junit-platform-console"),
)

TOPICS = """\
[topics.orders]
partitions = 1
replicas = 3

[topics.invoices]
partitions = 1
replicas = 3
"""
"""These are the topics that the annotation `@EmbeddedKafka` creates."""


def build(folder: Path) -> str:
    """Add the tests to this copy of the example, compile them, and return their class path."""
    shutil.copy(Path(__file__).with_name("SpringTests.java"), folder / "src/test/java/billing")
    (folder / "kcluster.toml").write_text(TOPICS)
    added = "".join(
        f"<dependency><groupId>{group}</groupId><artifactId>{name}</artifactId></dependency>"
        for group, name in DEPENDENCIES
    )
    examples.replace_in(folder / "pom.xml", "</dependencies>", f"{added}</dependencies>")
    goals = ["test-compile", "dependency:build-classpath", "-Dmdep.outputFile=jars.txt"]
    subprocess.run(["mvn", "-B", "-q", *goals], cwd=folder, check=True)
    jars = (folder / "jars.txt").read_text()
    return os.pathsep.join(["target/classes", "target/test-classes", jars])


def run_s(side: str, folder: Path, class_path: str) -> float:
    """Run the class of this side once, and return the time until JUnit has printed its summary."""
    command = [
        *("java", f"-Djava.io.tmpdir={folder}", "-cp", class_path),
        *("org.junit.platform.console.ConsoleLauncher", "execute", "--disable-ansi-colors"),
        f"--select-class=billing.SpringTests${SIDES[side]}",
    ]
    program = str(Path(sys.executable).with_name("kcluster"))
    started_s = time.monotonic()
    with subprocess.Popen(
        command,
        cwd=folder,
        env={**os.environ, "KCLUSTER_BIN": program},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as process:
        assert process.stdout is not None
        limit = threading.Timer(examples.RUN_S, process.kill)
        limit.start()
        try:
            text = "".join(takewhile(lambda line: not LAST_LINE.match(line), process.stdout))
            took_s = time.monotonic() - started_s
            children = psutil.Process(process.pid).children(recursive=True)
        finally:
            limit.cancel()
            process.kill()
    psutil.wait_procs(children, examples.END_S)  # kcluster ends by itself after the JVM.
    if not re.search(rf"\b{TESTS} tests successful", text):
        raise SystemExit(f"{text}\nNot all {TESTS} tests have passed with {side}.")
    if (starts := examples.spring_starts(text)) != 1:
        raise SystemExit(f"Spring has started its context {starts} times with {side}.")
    return took_s


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=5)
    rounds = parser.parse_args().rounds
    if rounds < 1:
        parser.error("--rounds must be at least 1")
    times_s: dict[str, list[float]] = {side: [] for side in SIDES}
    with tempfile.TemporaryDirectory() as temporary:
        folder = examples.copy("java", Path(temporary))
        class_path = build(folder)
        for side in SIDES:
            run_s(side, folder, class_path)
        for number in range(rounds):
            sides = reversed(SIDES) if number % 2 else SIDES
            for side in sides:
                times_s[side].append(run_s(side, folder, class_path))
    medians_s = {side: statistics.median(side_times_s) for side, side_times_s in times_s.items()}
    for side, side_times_s in times_s.items():
        print(
            f"{side:16}{medians_s[side]:.1f} s ({min(side_times_s):.1f} to {max(side_times_s):.1f})"
        )
    print(f"{'ratio':16}{medians_s['kcluster'] / medians_s['@EmbeddedKafka']:.2f}")


if __name__ == "__main__":
    main()
