"""`kafka-producer-perf-test`, as Kafka's `ProducerPerformance`.

Only acknowledged records count as sent. A failure is reported on standard error, and as with
Kafka's tool, the exit code is then still 0.
"""

from __future__ import annotations

import itertools
import math
import random
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from kcluster.cli.framework import output
from kcluster.cli.scripts import console_producer
from kcluster.cli.scripts.clients import COMMAND_CONFIG, ClientProperties, read_client_config
from kcluster.cli.scripts.console import Signalled, raise_on_signals
from kcluster.cli.scripts.console_producer import CODECS, ProducerPlan, Writer, make_plan
from kcluster.cli.scripts.patterns import java_pattern
from kcluster.cli.scripts.script import Arguments, MissingOption, Option, Script, parse_integer
from kcluster.client_core.producer import Delivery
from kcluster.errors import ApiError, InvalidInput, UsageError
from kcluster.wire.records.batches import Record

DEFAULTS: Final = {"client.id": "perf-producer-client", "retries": str(2**31 - 1)}
"""The properties whose defaults differ from those of the console producer."""

PAYLOAD_OPTIONS: Final = ("--record-size", "--payload-file", "--payload-monotonic")

LETTERS: Final = bytes(ord("A") + byte % 26 for byte in range(256))
"""Translates random bytes into the capital letters of which Kafka's payloads consist."""

PERCENTILES: Final = {"50th": 0.5, "95th": 0.95, "99th": 0.99, "99.9th": 0.999}


class _Period:
    """The records that were acknowledged since this object was created."""

    def __init__(self) -> None:
        self.started_s = time.monotonic()
        self.size_bytes = 0
        self.latencies_ms: Counter[int] = Counter()

    def describe(self, rate_digits: int, latency_digits: int) -> str:
        """Return the part that the lines of `Stats.printWindow` and `printTotal` share."""
        elapsed_s = time.monotonic() - self.started_s
        count = self.latencies_ms.total()
        total_ms = sum(ms * records for ms, records in self.latencies_ms.items())
        average = f"{total_ms / count:.{latency_digits}f}" if count else "NaN"
        return (
            f"{count} records sent, {count / elapsed_s:.{rate_digits}f} records/sec"
            f" ({self.size_bytes / elapsed_s / 2**20:.2f} MB/sec), {average} ms avg latency,"
            f" {max(self.latencies_ms, default=0):.{latency_digits}f} ms max latency"
        )

    def percentile_ms(self, fraction: float) -> int:
        rank = int(fraction * self.latencies_ms.total())
        for latency_ms, records in sorted(self.latencies_ms.items()):
            rank -= records
            if rank < 0:
                return latency_ms
        return 0


class _Report:
    """Counts the results of records, and prints Kafka's lines."""

    def __init__(self, interval_ms: int) -> None:
        self._interval_s = interval_ms / 1000
        self._total = _Period()
        self._window = _Period()
        self._last_error = ""

    def on_delivery(self, sent_s: float, size_bytes: int, delivery: Delivery) -> None:
        if (error := delivery.error) is not None:
            self.on_failure(error)
            return
        now_s = time.monotonic()
        latency_ms = round(1000 * (now_s - sent_s))
        for period in (self._total, self._window):
            period.size_bytes += size_bytes
            period.latencies_ms[latency_ms] += 1
        if now_s - self._window.started_s >= self._interval_s:
            output.print_line(f"{self._window.describe(rate_digits=1, latency_digits=1)}.")
            self._window = _Period()

    def on_failure(self, error: ApiError | UsageError) -> None:
        """Print an error, unless it repeats the previous one."""
        if str(error) != self._last_error:
            self._last_error = str(error)
            output.print_error(error)

    def print_total(self, count: int) -> None:
        parts = [self._total.describe(rate_digits=6, latency_digits=2)]
        parts += [f"{self._total.percentile_ms(at)} ms {name}" for name, at in PERCENTILES.items()]
        output.print_line(f"{', '.join(parts)}.")
        if failed := count - self._total.latencies_ms.total():
            output.print_error(UsageError(f"{failed} of {count} records have failed"))


def run(arguments: Arguments) -> int:
    count = _positive("--num-records", arguments.required("--num-records"))
    interval_ms = _positive(
        "--reporting-interval", arguments.value("--reporting-interval") or "5000"
    )
    pause_s = _read_pause_s(arguments)
    plan = _read_plan(arguments)
    payloads = _read_payloads(arguments, plan.settings.request_bytes)
    output.note("this script is a Python client, which bounds the rate; brokers may take far more")
    if arguments.has("--print-metrics"):
        output.warning("--print-metrics has no effect, because only Java's client has them")
    try:
        with raise_on_signals(), closing(Writer(plan)) as writer:
            writer.check_address()
            report = _Report(interval_ms)
            started_s = time.monotonic()
            for number, payload in zip(range(count), payloads, strict=False):
                writer.wait_until(started_s + number * pause_s)
                on_delivery = partial(report.on_delivery, time.monotonic(), len(payload or b""))
                try:
                    writer.send(None if payload is None else Record(payload), on_delivery)
                except (ApiError, UsageError) as error:
                    report.on_failure(error)
    except Signalled as signalled:
        return signalled.exit_code
    report.print_total(count)
    return 0


def _positive(name: str, text: str) -> int:
    number = parse_integer(text, name)
    if number <= 0:
        raise InvalidInput(f"{name} cannot be {number}", "it must be at least 1")
    return number


def _read_pause_s(arguments: Arguments) -> float:
    """Return the time from one record to the next. Kafka's tool waits for ever at a rate of 0."""
    text = arguments.required("--throughput")
    with suppress(ValueError, ZeroDivisionError):
        if math.isfinite(pause_s := 1 / float(text)):
            return max(0.0, pause_s)
    why = "it takes the records per second, or -1 for no limit"
    raise InvalidInput(f"--throughput cannot be {text!r}", why)


def _read_plan(arguments: Arguments) -> ProducerPlan:
    topic = arguments.required("--topic")
    config = read_client_config(
        arguments,
        applied=(*console_producer.APPLIED, "compression.type"),
        refused=console_producer.REFUSED,
        overrides=arguments.pairs("--command-property"),
        reads_bootstrap_property=True,
    )
    codec = CODECS[ClientProperties(config.properties).choice("compression.type", "none", CODECS)]
    return make_plan(replace(config, properties={**DEFAULTS, **config.properties}), topic, codec)


def _read_payloads(arguments: Arguments, limit_bytes: int) -> Iterator[bytes | None]:
    """Return values without end. None stands for random letters of more than `limit_bytes`."""
    if sum(map(arguments.has, PAYLOAD_OPTIONS)) != 1:
        raise InvalidInput(f"this script needs exactly one of {', '.join(PAYLOAD_OPTIONS)}")
    chance = random.Random(0)  # As with Kafka's tool, each run writes the same values.
    if arguments.has("--payload-monotonic"):
        return (b"%d" % number for number in itertools.count())
    if (file := arguments.value("--payload-file")) is not None:
        payloads = _read_payload_file(Path(file), arguments.value("--payload-delimiter") or "\n")
        return map(chance.choice, itertools.repeat(payloads))
    size = _positive("--record-size", arguments.required("--record-size"))
    if size > limit_bytes:
        return itertools.repeat(None)
    return (chance.randbytes(size).translate(LETTERS) for _ in itertools.count())


def _read_payload_file(path: Path, delimiter: str) -> list[bytes]:
    """Split a file as Java's `Scanner` does, which skips a delimiter at either end."""
    pattern = java_pattern(delimiter)
    output.print_line(f"Reading payloads from: {path.absolute()}")
    try:
        # Kafka's tool takes a device or a pipe for an empty file, too.
        text = path.read_bytes().decode() if path.stat().st_size else ""
    except (OSError, UnicodeDecodeError) as error:
        why = error.strerror if isinstance(error, OSError) else "it is not UTF-8"
        raise InvalidInput(f"cannot read {path}", why or "") from None
    parts = pattern.split(text)[:: pattern.groups + 1]
    payloads = [part.encode() for at, part in enumerate(parts) if part or 0 < at < len(parts) - 1]
    if not payloads:
        raise InvalidInput(f"{path} has no payload")
    output.print_line(f"Number of records read: {len(payloads)}")
    return payloads


SCRIPT: Final = Script(
    name="kafka-producer-perf-test",
    summary="Write generated records to a topic, and print their rate and latency.",
    run=run,
    options=(
        Option(
            "--bootstrap-server HOST:PORT",
            "The brokers to connect to first. It replaces the property bootstrap.servers.",
        ),
        Option("--topic NAME", "The topic. This option is required."),
        Option(
            "--num-records COUNT",
            "How many records to write. This option is required.",
            old_names=("--num-record",),
        ),
        Option(
            "--throughput RATE",
            "The most records per second, or -1 for no limit. This option is required.",
        ),
        Option("--record-size BYTES", "Each value has this many random capital letters."),
        Option("--payload-monotonic", "The values are the numbers from 0 on."),
        Option("--payload-file FILE", "Each value is a random line of this UTF-8 file."),
        Option(
            "--payload-delimiter PATTERN",
            "This regular expression divides --payload-file, in place of line breaks.",
        ),
        replace(COMMAND_CONFIG, old_names=("--producer.config",)),
        Option(
            "--command-property NAME=VALUE...",
            "Properties of the client, such as acks=1. They replace those of --command-config.",
            old_names=("--producer-props",),
            is_repeatable=True,
        ),
        Option("--reporting-interval MS", "How often the progress is printed; 5000 by default."),
        Option("--print-metrics", "Has no effect, because its metrics are those of Java's client."),
    ),
    missing=(
        *(
            MissingOption(name, console_producer.REFUSED["transactional.id"])
            for name in ("--transactional-id", "--transaction-duration-ms")
        ),
        *(
            MissingOption(name, "this script writes no keys, but kcluster produce can")
            for name in ("--key-distribution", "--record-key-range")
        ),
        MissingOption("--warmup-records", "a Python client does not get faster as it runs"),
        MissingOption("--random-seed", "each run writes the same values"),
    ),
    notes=(
        "This script is a Python client, which bounds the rate. To measure a cluster, use kcluster"
        " bench.\n\n"
        "A record that fails is reported on standard error, and does not count as sent. As with"
        " Kafka's script, the exit code is still 0."
    ),
)
