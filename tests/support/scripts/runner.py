"""Runs a case through one of Kafka's tools or through kcluster's script, and records the outcome.

Each run begins on an empty cluster, which the functions in `Case.given` fill. So both programs see
the same state, and have to leave the same state.
"""

from __future__ import annotations

import json
import re
import shlex
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from kcluster.basics.partitions import TopicPartition
from kcluster.client import Admin, Consumer, Producer
from kcluster.client_core.results import NewTopic
from tests.support.live.clusters import LiveCluster
from tests.support.live.killing import KclusterBrokers
from tests.support.waiting import wait_until

RUN_S = 90
FIRST_TIMESTAMP = 1_700_000_000_000
"""The timestamp of the first record that `filled` writes."""


@dataclass
class CaseContext:
    """What the functions that prepare a case can use."""

    cluster: LiveCluster
    admin: Admin
    cleanups: ExitStack
    """It is closed when the program has ended, before the cluster's state is read."""


Given = Callable[[CaseContext], None]


@dataclass(frozen=True)
class Case:
    line: str
    """The command line. It gets `--bootstrap-server`, unless it has `{bootstrap}` itself."""
    given: Sequence[Given] = ()
    stdin: bytes = b""
    files: Mapping[str, str] = field(default_factory=dict)
    """The files in the program's working directory."""
    kafka_line: str = ""
    """The line for Kafka 4.4, if `line` has the spelling of an earlier release."""
    interrupt_when: Callable[[CaseContext, bytes], bool] | None = None
    """The program gets SIGINT when this holds for its output so far. Its input then stays open."""
    mask: Callable[[str], str] = str
    """Removes from standard output what may differ. docs/reference/scripts.md has to say why."""
    mask_record: Callable[[str], str] = str
    """Does the same for the text of each record that the cluster has afterwards."""
    label: str = ""
    """Tells cases with the same line apart."""

    @property
    def script(self) -> str:
        return self.line.split()[0]

    @property
    def name(self) -> str:
        return f"{self.line} ({self.label})" if self.label else self.line


def topic(name: str, *assignment: list[int], **configs: str) -> Given:
    """Create a topic with these replicas for each partition. A config's dots are underscores."""

    def create(context: CaseContext) -> None:
        dotted = {key.replace("_", "."): value for key, value in configs.items()}
        context.admin.create_topics(
            [NewTopic(name, configs=dotted, assignments=assignment or [[1]])]
        )

    return create


def filled(name: str, *counts: int) -> Given:
    """Write so many records to each partition, one second apart."""

    def write(context: CaseContext) -> None:
        with Producer(context.cluster.bootstrap) as producer:
            for partition, count in enumerate(counts):
                for number in range(count):
                    producer.send(
                        name,
                        f"value-{partition}-{number}",
                        key=f"key-{number}",
                        partition=partition,
                        timestamp_ms=FIRST_TIMESTAMP + 1000 * number,
                    )

    return write


def dead_broker(context: CaseContext) -> None:
    """Kill broker 3 until the program has ended."""
    brokers = KclusterBrokers(context.cluster.bootstrap, context.cluster.control)
    brokers.kill([3])
    context.cleanups.callback(context.cluster.wait_healthy)
    context.cleanups.callback(brokers.start, [3])

    def is_gone() -> bool:
        topics = context.admin.topics(internal=True)
        is_in_isr = any(3 in part.isr for topic in topics for part in topic.partitions)
        return 3 not in context.admin.broker_ids() and not is_in_isr

    wait_until(is_gone, "broker 3 is fenced")


def run_case(
    case: Case, line: str, program: Sequence[str], cluster: LiveCluster, directory: Path
) -> dict[str, object]:
    """Run `program` with the options of `line`, and return its exit code, output and effects."""
    for name, content in case.files.items():
        (directory / name).write_text(content)
    words = shlex.split(line.replace("{bootstrap}", cluster.bootstrap))[1:]
    if "{bootstrap}" not in line:
        words += ["--bootstrap-server", cluster.bootstrap]
    with Admin(cluster.bootstrap) as admin:
        try:
            with ExitStack() as cleanups:
                context = CaseContext(cluster, admin, cleanups)
                for prepare in case.given:
                    prepare(context)
                ids = {topic.id: f"<id of {topic.name}>" for topic in admin.topics()}
                for id, placeholder in ids.items():
                    words = [word.replace(placeholder, id) for word in words]
                code, stdout = _run(case, [*program, *words], context, directory)
            state = _read_state(case, admin, cluster)
        finally:
            _empty_cluster(admin)
    for id, placeholder in ids.items():
        stdout = stdout.replace(id, placeholder)
    for number, address in enumerate(cluster.bootstrap.split(","), 1):
        stdout = stdout.replace(address, f"<broker {number}>")
    outcome = {"exit code": code, "stdout": case.mask(stdout).split("\n"), **state}
    return json.loads(json.dumps(outcome))


def _run(case: Case, command: list[str], context: CaseContext, directory: Path) -> tuple[int, str]:
    output = directory / "stdout"
    with (
        output.open("wb") as stdout,
        subprocess.Popen(
            command,
            cwd=directory,
            stdin=subprocess.PIPE,
            stdout=stdout,
            # A program in the background of a shell would inherit that SIGINT is ignored.
            preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # noqa: PLW1509
        ) as process,
    ):
        try:
            if case.interrupt_when is None:
                process.communicate(case.stdin, RUN_S)
            else:
                process.stdin.write(case.stdin)
                process.stdin.flush()
                wait_until(
                    lambda: case.interrupt_when(context, output.read_bytes()), "output", RUN_S
                )
                process.send_signal(signal.SIGINT)
                process.wait(RUN_S)
        finally:
            process.kill()
    return process.returncode, output.read_bytes().decode(errors="backslashreplace")


def _read_state(case: Case, admin: Admin, cluster: LiveCluster) -> dict[str, object]:
    """Return all that a script can change. The order of replicas is the cluster's choice."""
    topics = {}
    for topic in admin.topics():
        partitions = [TopicPartition(topic.name, part.index) for part in topic.partitions]
        topics[topic.name] = {
            "replicas": [len(part.replicas) for part in topic.partitions],
            "configs": _own_configs(admin, topic.name, "topic"),
            "records": list(map(case.mask_record, _read_records(admin, cluster, partitions))),
        }
    groups = {
        listing.group: {str(tp): at for tp, at in sorted(admin.committed(listing.group).items())}
        for listing in admin.groups()
    }
    # The console consumer draws the name of its group.
    groups = {re.sub(r"^console-consumer-\d+$", "<drawn>", name): at for name, at in groups.items()}
    brokers = {name: _own_configs(admin, name, "broker") for name in _broker_names(admin)}
    state = {
        "topics": topics,
        "groups": {name: offsets for name, offsets in groups.items() if offsets},
        "broker configs": {name: configs for name, configs in brokers.items() if configs},
    }
    return {name: value for name, value in state.items() if value}


def _read_records(
    admin: Admin, cluster: LiveCluster, partitions: list[TopicPartition]
) -> list[str]:
    if not any(end.offset for end in admin.offsets(partitions).values()):
        return []
    with Consumer(
        cluster.bootstrap, partitions[0].topic, isolation_level="read_uncommitted"
    ) as consumer:
        records = sorted(consumer.read_to_end(), key=lambda record: record.partition)
    return [f"{r.partition} {r.key!r} {r.value!r} {list(r.headers)}" for r in records]


def _broker_names(admin: Admin) -> list[str]:
    """Return the id of each broker, and the empty name, which stands for all of them."""
    return ["", *map(str, sorted(admin.broker_ids()))]


def _own_configs(admin: Admin, name: str, kind: str) -> dict[str, str | None]:
    source = kind if name else "brokers"
    return {c.name: c.value for c in admin.configs(name, kind) if c.source == source}


def _empty_cluster(admin: Admin) -> None:
    for listing in admin.groups():
        if admin.describe_group(listing.group).members:
            admin.remove_members(listing.group)
        admin.delete_group(listing.group)
    if topics := admin.topics():
        admin.delete_topics(*(topic.name for topic in topics))
    for name in _broker_names(admin):
        if configs := _own_configs(admin, name, "broker"):
            admin.alter_configs(name, removed=list(configs), kind="broker")
