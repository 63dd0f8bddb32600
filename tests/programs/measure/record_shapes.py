"""The processor time and the memory of `kcluster test-app` for records of several shapes.

    python -m tests.programs.measure.record_shapes
    python -m tests.programs.measure.record_shapes --shape embeddings --all-trials

Each shape has a tenth of the largest input, and then the largest: 16 MB or 20,000 records. A
program copies the records, and adds a field that differs in each run. The trials are `hold-one` and
`no-commit`, of which the second has duplicates. The figures are those of the command's own process,
without brokers and without the program. On two cores, the largest input takes up to about a minute
and 500 MB.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

PROGRAM = """
import os, sys, uuid
from confluent_kafka import Consumer, Producer
servers = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
reading = {"group.id": "copy", "auto.offset.reset": "earliest", "enable.auto.commit": False}
consumer = Consumer(servers | reading)
producer = Producer(servers | {"enable.idempotence": True})
consumer.subscribe(["in"])
while True:
    if records := [record for record in consumer.consume(5000, 0.2) if not record.error()]:
        errors = []
        for value in (record.value() or b"" for record in records):
            if value.startswith(b"{"):
                copy = b'{"copy": "%s", %s' % (uuid.uuid4().hex.encode(), value[1:])
                producer.produce("out", copy, on_delivery=lambda error, _: errors.append(error))
        producer.flush()
        if any(errors):
            sys.exit(1)
        consumer.commit(asynchronous=False)
"""

MEASURE = """
import resource, sys
from kcluster.cli import main
code = main.run(sys.argv[1:])
usage = resource.getrusage(resource.RUSAGE_SELF)
print(code, usage.ru_utime + usage.ru_stime, usage.ru_maxrss)
"""

RANDOM = random.Random(1)


def word() -> str:
    return RANDOM.randbytes(4).hex()


def nested(depth: int) -> dict[str, object]:
    value: dict[str, object] = {}
    for _ in range(depth):
        value = {"name": word(), "child": value}
    return value


SHAPES: dict[str, tuple[int, Callable[[], dict[str, object]]]] = {
    "ordinary": (20_000, lambda: {f"column_{index}": word() for index in range(20)}),
    "embeddings": (1000, lambda: {"vector": [round(RANDOM.random(), 6) for _ in range(1536)]}),
    "lists of objects": (
        1000,
        lambda: {"track": [{"x": RANDOM.randrange(9999), "at": word()} for _ in range(500)]},
    ),
    "deep nesting": (1000, lambda: nested(500)),
    "different names": (1000, lambda: {word(): RANDOM.randrange(9999) for _ in range(850)}),
    "large texts": (100, lambda: {"text": ", ".join(word() for _ in range(15_000))}),
}
"""For each shape: how many records the largest input has, and how one is made."""


def measure(shape: str, count: int, trials: list[str]) -> str:
    _, make_record = SHAPES[shape]
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "in.jsonl")
        with file.open("w") as lines:
            lines.writelines(json.dumps({"id": n, **make_record()}) + "\n" for n in range(count))
        options = ["-q", "-i", "in=in.jsonl", "--topic", "out", *trials]
        result = subprocess.run(
            [
                sys.executable,
                "-c",
                MEASURE,
                "test-app",
                *options,
                "--",
                sys.executable,
                "-c",
                PROGRAM,
            ],
            cwd=folder,
            env=os.environ | {"KCLUSTER_HOME": f"{folder}/home"},
            stdout=subprocess.PIPE,
            text=True,
            check=True,
        )
        input_mb = file.stat().st_size / 1e6
    code, cpu_s, peak = map(float, result.stdout.splitlines()[-1].split())
    if code:
        sys.exit(result.stdout)
    peak_mb = peak / (1e6 if sys.platform == "darwin" else 1e3)
    return f"{shape:<17} {count:>6} records {input_mb:5.1f} MB {cpu_s:6.1f} s {peak_mb:5.0f} MB"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--shape", action="append", choices=SHAPES)
    parser.add_argument("--all-trials", action="store_true")
    options = parser.parse_args()
    trials = [] if options.all_trials else ["--trial", "hold-one", "--trial", "no-commit"]
    for shape in options.shape or SHAPES:
        largest_count, _ = SHAPES[shape]
        for count in (largest_count // 10, largest_count):
            print(measure(shape, count, trials), flush=True)


if __name__ == "__main__":
    main()
