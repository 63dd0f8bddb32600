"""A search through a topic of 1 GB: `kcluster consume --grep` beside `kcat | grep`.

    python -m tests.programs.measure.search_rate
    python -m tests.programs.measure.search_rate --megabytes 100 --codec zstd --texts all

It starts a cluster of three brokers, writes orders in JSON to six partitions with kcat, and removes
the cluster at the end. Both commands run in turns over TCP, and must print the same number of
lines. The times include their start. The memory is the peak of kcluster or kcat, without grep.

On the machine of docs/internals/benchmarks.md, with --megabytes 300 (1.5 million orders, not
compressed and in the page cache, of which two match):

    kcluster consume --grep                   421 MB/s    0.7 to 0.8 s     45 MB of memory
    kcat and grep -F                           40 MB/s    6.6 to 8.6 s    129 MB
    the same, with a queue of 2 GB in kcat    254 MB/s    0.9 to 1.2 s    544 MB

With its defaults, kcat pauses whenever its queue is full. kcluster decodes only the records that
contain the text, so kcat with the large queue is faster when all records match.
"""

from __future__ import annotations

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
import time
from typing import IO

from kcluster.client import Admin
from tests.programs.measure.clusters import own_cluster

TOPIC = "orders"
BLOCK = 10_000
"""How many orders are written at once."""

TEXTS = {
    "rare": ["customer-0004711"],
    "any-case": ["CUSTOMER-0004711", "--ignore-case"],
    "not-ascii": ["Örebro", "--ignore-case"],
    "some": ["sku-042"],
    "all": ["customer"],
}
"""The options after --grep. `rare` is in one order of a million, and `some` in one of 1,000."""


def orders(first: int) -> bytes:
    """BLOCK lines of about 200 bytes."""
    return b"".join(
        b'{"order":%d,"customer":"customer-%07d","items":[{"sku":"sku-%03d","count":%d}],'
        b'"trace":"%032x","city":"%b","status":"paid","currency":"EUR","channel":"web"}\n'
        % (
            n,
            n % 1_000_000,
            n % 1_000,
            n % 7,
            n * 0x9E3779B97F4A7C15F39CC0605CEDC835 % (1 << 128),
            "Örebro".encode() if n % 1_000_000 == 7 else b"Rotterdam",
        )
        for n in range(first, first + BLOCK)
    )


def fill(bootstrap: str, size_bytes: int, codec: str) -> tuple[int, int]:
    """Write at least this number of bytes. Returns the numbers of records and of bytes."""
    with Admin(bootstrap) as admin:
        admin.create_topic(TOPIC, num_partitions=6, replication_factor=1)
    count = written = 0
    command = ["kcat", "-P", "-b", bootstrap, "-t", TOPIC, "-z", codec]
    with subprocess.Popen(command, stdin=subprocess.PIPE) as kcat:
        assert kcat.stdin is not None
        while written < size_bytes:
            written += kcat.stdin.write(orders(count)) - BLOCK
            count += BLOCK
    assert kcat.returncode == 0
    return count, written


def run(reading: list[str], filtering: list[str]) -> tuple[float, int, int]:
    """Run `reading | filtering`. Returns the seconds, the peak memory of `reading` in MB, and the
    number of lines."""
    with tempfile.TemporaryFile() as printed:
        began = time.monotonic()
        out: IO[bytes] | int = subprocess.PIPE if filtering else printed
        with subprocess.Popen(reading, stdout=out) as reader:
            if filtering:
                environment = {**os.environ, "LC_ALL": "C.UTF-8"}
                subprocess.run(
                    filtering, stdin=reader.stdout, stdout=printed, env=environment, check=False
                )
            _, status, usage = os.wait4(reader.pid, 0)
        seconds = time.monotonic() - began
        assert status == 0, reading
        printed.seek(0)
        peak_mb = usage.ru_maxrss >> (20 if sys.platform == "darwin" else 10)
        return seconds, peak_mb, sum(1 for _ in printed)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=1_000)
    parser.add_argument("--codec", default="none")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--texts", nargs="+", choices=TEXTS, default=["rare"])
    options = parser.parse_args()
    with own_cluster(3, []) as brokers:
        at = ["-b", brokers.bootstrap]
        count, size = fill(brokers.bootstrap, options.megabytes * 10**6, options.codec)
        print(f"{count:,} records, {size / 1e6:,.0f} MB, compression {options.codec}", flush=True)
        ours = [sys.executable, "-m", "kcluster.cli.main", "consume", TOPIC, *at, "-e", "-q"]
        # With its defaults, kcat pauses for a second whenever 100,000 records wait in its queue.
        kcat = ["kcat", "-C", *at, "-t", TOPIC, "-e", "-q"]
        tuned = [
            *kcat,
            "-X",
            "queued.min.messages=10000000",
            "-X",
            "fetch.wait.max.ms=10",
            "-X",
            "queued.max.messages.kbytes=2097151",
        ]
        for name in options.texts:
            grep = ["grep", "-F", *reversed(TEXTS[name])]
            commands = {
                "consume --grep": ([*ours, "--grep", *TEXTS[name]], []),
                "kcat | grep": (kcat, grep),
                "kcat with a large queue | grep": (tuned, grep),
            }
            rounds = [
                [run(*command) for command in commands.values()] for _ in range(options.rounds)
            ]
            assert len({lines for results in rounds for _, _, lines in results}) == 1, rounds
            for command, results in zip(commands, zip(*rounds, strict=True), strict=True):
                times, peaks, lines = zip(*results, strict=True)
                print(
                    f"{name:<10}{command:<31}{size / 1e6 / statistics.median(times):5.0f} MB/s"
                    f"  {min(times):.1f} to {max(times):.1f} s  {max(peaks)} MB of memory"
                    f"  {lines[0]:,} matches",
                    flush=True,
                )


if __name__ == "__main__":
    main()
