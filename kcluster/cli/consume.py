"""`kcluster consume`: read topics from any position, alone or as a member of a consumer group."""

from __future__ import annotations

import enum
import shlex
import signal
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from functools import partial

import typer

from kcluster.cli import login, output, records, waiting
from kcluster.cli.grep import Grep
from kcluster.cli.kafka import note_deleted, where
from kcluster.cli.options import DEFAULT_CLUSTER, Bootstrap, ClusterName, Decodes, RegistryUrl
from kcluster.cli.parameters import argument, flag, option
from kcluster.client.consumer import Consumer
from kcluster.client.driver import Transport
from kcluster.client_core.consumer import Consumed, From, Place
from kcluster.client_core.exchange import Patience
from kcluster.errors import EXIT_UNKNOWN, ApiError, ErrorCode, UsageError
from kcluster.files.record_json import json_line
from kcluster.model import counted

app = typer.Typer()

WAIT_FOR_TOPIC = Patience(topic_ms=1 << 50)
"""Waits without limit for a topic that does not exist yet."""

NEW_TOPIC_DELAY_S = 0.1
"""How long after its creation a topic may still be unknown to some brokers."""

IDLE_S = 2.0
"""After this time without records, the command prints that it waits for new ones."""

CATCH_UP_S = 0.1
"""With --rate, records that were late by up to this time are made up for. After a longer wait for
new records, the next ones are not printed all at once."""

ALONE_POLL_MS = 500
MEMBER_POLL_MS = 100
"""How long a poll may take. A member of a group notices Ctrl-C only between two polls."""


_GROUP_ERRORS = {
    ErrorCode.INCONSISTENT_GROUP_PROTOCOL:
        "group {group} uses neither the range nor the cooperative-sticky assignor",
    ErrorCode.GROUP_MAX_SIZE_REACHED: "group {group} has reached its maximum number of members",
    ErrorCode.INVALID_GROUP_ID: "{group!r} cannot be the name of a group",
}  # fmt: skip


class Output(enum.StrEnum):
    TEXT = "text"
    JSONL = "jsonl"


class Isolation(enum.StrEnum):
    READ_COMMITTED = "read_committed"
    READ_UNCOMMITTED = "read_uncommitted"


@app.command()
def consume(
    topics: list[str] = argument("TOPIC...", "Topics to read."),
    cluster: ClusterName = DEFAULT_CLUSTER,
    group: str | None = option(
        "-g, --group GROUP",
        "Join this consumer group: share the partitions with its other members, and start"
        " at its committed offsets.",
    ),
    start: str | None = option(
        "--from POSITION",
        "Where to start: start, end, an offset, -100 (the last 100 records of each"
        " partition), @12:00, @2026-01-31T12:00, or @-5m. The default is end, and with --grep"
        " start. With -g, this applies only to partitions without a committed offset.",
    ),
    text: str | None = option(
        "--grep TEXT",
        "Print only records that have this text in their key, their value or a header. It is no"
        " pattern, and upper and lower case differ.",
    ),
    ignores_case: bool = flag("--ignore-case", "With --grep, ignore upper and lower case."),
    count: int | None = option("-n, --count N", "Exit after N records are printed.", min=1),
    partition: list[int] | None = option(
        "-p, --partition N", "Read only this partition; can be repeated.", min=0
    ),
    rate: float | None = option(
        "--rate RATE", "Maximum records per second; no limit by default.", min=0.001
    ),
    exit_at_end: bool = flag("-e, --exit", "Exit when the end of all partitions is reached."),
    output_format: Output = option(
        "-o, --output", "text: print values only. jsonl: print whole records as JSON.", Output.TEXT
    ),
    template: str | None = option(
        "-f, --format TEXT",
        "Format of a record: %t topic, %p partition, %o offset, %k key, %s value,"
        " %T timestamp in ms, %h headers, \\n newline, \\t tab.",
    ),
    isolation_level: Isolation = option(
        "--isolation-level",
        "read_committed: leave out records of aborted transactions, and wait for the"
        " end of open ones. read_uncommitted: print all records.",
        Isolation.READ_UNCOMMITTED,
    ),
    decode: Decodes = True,
    registry: RegistryUrl = None,
    bootstrap: Bootstrap = None,
) -> None:
    """Read records from topics.

    With -g, offsets are committed after the records have been printed, so each record is printed
    at least once by a member of the group.

    With a schema registry, values of Avro, JSON Schema and Protobuf are printed as JSON. The
    options -f and --grep use the stored bytes.

    \b
    kcluster consume orders --from start -e
    kcluster consume orders -g billing              # as a member of a group
    kcluster consume orders --grep customer-7 -e    # search the whole topic
    kcluster consume orders -f '%p %o %k %s\\n'
    """
    if start is None:
        start = "end" if text is None else "start"
    position, at = records.position(start), where(cluster, bootstrap)
    if template is not None and output_format is Output.JSONL:
        raise UsageError("-f and -o jsonl exclude each other", "-f prints text, not JSON",
                         "kcluster consume TOPIC -o jsonl", 2)  # fmt: skip
    if group is not None and partition:
        raise UsageError(
            "-g and -p exclude each other",
            "the group decides which partitions this member reads",
            f"kcluster consume {' '.join(topics)} -g {group}",
            2,
        )

    _check_grep(text, group, f"kcluster consume {' '.join(topics)}{at}", ignores_case=ignores_case)
    grep = None if text is None else Grep(text, ignores_case=ignores_case)
    is_json = output_format is Output.JSONL
    line: Callable[[Consumed], bytes] = json_line if is_json else _value_line
    if template is not None:
        line = partial(records.formatted, records.format_of(template))
    elif decode and (client := login.registry(cluster, bootstrap, registry)) is not None:
        from kcluster.cli.schema_records import Decoder

        decoder = Decoder(client)
        line = decoder.json_line if is_json else decoder.text

    def write(taken: list[Consumed]) -> None:
        output.raw(b"".join(map(line, taken)))

    reading = _Reading(
        topics, position, at, write, count, rate, exits_at_end=exit_at_end,
        isolation=isolation_level, grep=grep,
    )  # fmt: skip
    with records.reach(cluster, bootstrap) as transport:
        try:
            if group is None:
                _alone(transport, reading, partition)
            else:
                _as_member(transport, reading, group)
        except ApiError as problem:
            if group is not None and problem.code in _GROUP_ERRORS:
                what = _GROUP_ERRORS[problem.code].format(group=group)
                hint = f"kcluster group describe {group}{at}"
                raise UsageError(what, problem.code.name, hint) from None
            raise records.refusal(problem.code, str(problem), " ".join(topics), at) from None
        except KeyboardInterrupt:
            reading.report()
            raise


def _value_line(consumed: Consumed) -> bytes:
    return (consumed.record.value or b"") + b"\n"


def _check_grep(text: str | None, group: str | None, command: str, *, ignores_case: bool) -> None:
    """Raise UsageError for options that make no search. `command` begins the hints."""
    if text == "" or (text is None and ignores_case):
        raise UsageError(
            "there is no text to search for",
            "--ignore-case needs --grep" if text is None else "the text of --grep is empty",
            f"{command} --grep TEXT -e",
            2,
        )
    if text is not None and group is not None:
        raise UsageError(
            "-g and --grep exclude each other",
            f"group {group} would commit the records that do not match, and never get them",
            f"{command} --grep {shlex.quote(text)} -e",
            2,
        )


class _Reading:
    """What the command reads, and how many records it has printed."""

    def __init__(
        self,
        topics: list[str],
        position: From,
        at: str,
        write: Callable[[list[Consumed]], None],
        limit: int | None,
        rate: float | None,
        *,
        exits_at_end: bool,
        isolation: Isolation,
        grep: Grep | None = None,
    ) -> None:
        """`at`: the result of `kafka.where`, for hints. `limit`: most records to print. `rate`:
        most records per second."""
        self.topics = topics
        self.position = position
        self.isolation = isolation
        self.grep = grep
        self._at = at
        self._write = write
        self._limit = limit
        self._exits_at_end = exits_at_end
        self._rate = rate
        self._due = time.monotonic()
        """When the next record may be printed, with `rate`."""
        self._count = 0
        self._missing: set[str] = set()
        """Topics that did not exist when the command began."""
        self._idle_at: float | None = time.monotonic() + IDLE_S
        """When to print that the command waits for records. None when that has been printed, or a
        record was read without --grep."""

    def is_over(self, consumer: Consumer) -> bool:
        return self._count == self._limit or (self._exits_at_end and consumer.is_at_end)

    def poll(self, consumer: Consumer, timeout_ms: int) -> list[Consumed]:
        """Print the records that arrive within this time, and return them."""
        left = None if self._limit is None else self._limit - self._count
        if self._rate is not None:
            now = time.monotonic()
            self._due = max(self._due, now - CATCH_UP_S)
            if self._due > now:
                # A member still has to take part in rebalances.
                consumer.poll(min(timeout_ms, int((self._due - now) * 1000) + 1), limit=0)
                return []
            allowed = int((now - self._due) * self._rate) + 1
            left = allowed if left is None else min(left, allowed)
        taken = consumer.poll(timeout_ms, limit=left, stops_at_end=self._exits_at_end)
        deleted = consumer.take_deleted()
        if self.grep is not None and (deleted or (taken and sys.stdout.isatty())):
            self.grep.erase()
        note_deleted(deleted)
        if taken:
            if self._rate is not None:
                self._due += len(taken) / self._rate
            self._write(taken)
            self._count += len(taken)
            if self.grep is None:
                self._idle_at = None
        if self.grep is not None:
            self.grep.count(len(taken), sum(deleted.values()))
        if not taken and self._idle_at is not None and time.monotonic() >= self._idle_at:
            self._print_idle(consumer)
        return taken

    def _print_idle(self, consumer: Consumer) -> None:
        if consumer.is_at_end and consumer.assignment and not self._exits_at_end:
            self._idle_at = None
            if self.grep is not None:
                self.grep.report()
            begins_at_end = self.position.place is Place.END
            also = "; use --from start to read existing ones" if begins_at_end else ""
            if self.grep is not None and not begins_at_end:
                also = "; use -e to exit at the end"
            output.note(f"waiting for new records{also}")
            if self.isolation is Isolation.READ_COMMITTED:
                command = f"kcluster transaction ls{self._at}"
                output.note(f"records of open transactions follow after their commit: {command}")

    def report(self) -> None:
        """Print the number of records when Ctrl-C ends the command. A search reports itself."""
        if self.grep is None:
            output.note(f"\n{counted(self._count, 'record')} read")

    def look_for_topics(self, consumer: Consumer) -> None:
        """Print which topics do not exist yet, with similar names. With --exit that is a
        UsageError, because the command would wait for them without end."""
        try:
            known = consumer.topics()
        except ApiError as error:
            if error.code is ErrorCode.REQUEST_TIMED_OUT and not self._exits_at_end:
                return  # no broker answers; the consumer waits for them
            raise
        if not set(self.topics) <= set(known):
            time.sleep(NEW_TOPIC_DELAY_S)
            known = consumer.topics()
        self._missing = set(self.topics) - set(known)
        for topic in self.topics:
            if topic not in self._missing:
                continue
            near = records.near(topic, known)
            if not self._exits_at_end:
                similar = f" (did you mean {' or '.join(near)}?)" if near else ""
                waiting.say(f"topic {topic} does not exist", f"{similar}; waiting for it")
                continue
            hint = f"topic create {topic}"
            if near:
                hint = f"consume {near[0]} --from start -e"
            raise UsageError(
                f"there is no topic {topic}",
                f"similar names: {', '.join(near)}" if near else "UNKNOWN_TOPIC_OR_PARTITION",
                f"kcluster {hint}{self._at}",
                EXIT_UNKNOWN,
            )

    def has_topics(self, consumer: Consumer) -> bool:
        """Whether at least one of the topics exists."""
        if self._missing:
            self._missing -= set(consumer.topics())
        return len(self._missing) < len(set(self.topics))


def _alone(transport: Transport, reading: _Reading, partitions: list[int] | None) -> None:
    consumer = Consumer(transport, isolation_level=reading.isolation.value, patience=WAIT_FOR_TOPIC)
    reading.look_for_topics(consumer)
    with nullcontext() if reading.grep is None else reading.grep.searching(consumer):
        for topic in reading.topics:
            consumer.assign(topic, partitions, reading.position)
        while not reading.is_over(consumer):
            reading.poll(consumer, ALONE_POLL_MS)


def _as_member(transport: Transport, reading: _Reading, group: str) -> None:
    """Read as a member of a group, and leave the group at the end, also after Ctrl-C. A second
    Ctrl-C ends the command at once."""
    from kcluster.client_core.group_consumer import Assigned

    consumer = Consumer(
        transport, reading.topics, group=group, start=reading.position, auto_commit=False,
        isolation_level=reading.isolation.value, patience=WAIT_FOR_TOPIC,
    )  # fmt: skip
    is_idle = False
    """Whether it was printed that this member has no partition."""
    try:
        reading.look_for_topics(consumer)
        with _signals() as received:
            while not received and not reading.is_over(consumer):
                consumer.done(reading.poll(consumer, MEMBER_POLL_MS))
                for event in consumer.take_events():
                    names = ", ".join(map(str, event.partitions))
                    if not names:
                        if not is_idle and reading.has_topics(consumer):
                            is_idle = True
                            output.note(
                                f"group {group}: no partition is left for this member; it waits"
                                " until another one leaves"
                            )
                        continue
                    is_idle = False
                    if isinstance(event, Assigned):
                        output.note(f"group {group}: assigned {names}")
                    else:
                        verb = "lost" if event.is_lost else "revoked"
                        output.note(f"group {group}: {verb} {names}")
    finally:
        consumer.close()
    if received:
        reading.report()
        raise typer.Exit(128 + received[0])


@contextmanager
def _signals() -> Iterator[list[int]]:
    """A list that receives the number of the first SIGINT or SIGTERM, so that the command can
    finish its work. A second signal raises KeyboardInterrupt."""
    received: list[int] = []

    def note(number: int, _: object) -> None:
        if received:
            raise KeyboardInterrupt
        received.append(number)

    before = {each: signal.signal(each, note) for each in (signal.SIGINT, signal.SIGTERM)}
    try:
        yield received
    finally:
        for each, handler in before.items():
            signal.signal(each, handler)
