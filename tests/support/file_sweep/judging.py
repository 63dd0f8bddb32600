"""Starts the filled cluster with the files of a case, and compares what its clients get.

The replicated topics and the topic with one replica get a verdict each, from the same start.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from posixpath import basename, dirname

from kcluster.errors import ErrorCode
from kcluster.wire.messages import describe_producers
from kcluster.wire.records.batches import Record
from tests.support.file_sweep import compaction
from tests.support.file_sweep.cases import Case
from tests.support.file_sweep.client import SweepClient, SweepFailure
from tests.support.file_sweep.cluster import (
    BROKER_DIRECTORY,
    COORDINATOR_DIRECTORY,
    DAMAGED_BROKER,
    StartRefused,
    SweptCluster,
)
from tests.support.file_sweep.reading import Reading, read_topic
from tests.support.file_sweep.topics import (
    COMPACTED,
    INTERNAL_TOPICS,
    ORDERS,
    REPLICATED_TOPICS,
    SINGLE,
)

Topics = tuple[str, ...]
TOPICS_BY_REPLICAS: dict[int, Topics] = {3: REPLICATED_TOPICS, 1: (SINGLE,)}

Consume = Callable[[str], list[Record]]
"""Reads a topic with read_committed through a client library, as an application does."""


@dataclass(frozen=True, slots=True)
class Verdict:
    case: Case
    replicas: int
    """The replication factor of the topics that were compared."""
    failure: str
    """What clients got instead, or an empty string if the case has passed."""


def sweep(
    cluster: SweptCluster, cases: Iterable[Case], consume: Consume | None = None
) -> list[Verdict]:
    return [verdict for case in cases for verdict in _Trial(cluster, case, consume).run()]


def assert_all_passed(verdicts: list[Verdict], replicas: int) -> None:
    """Raise one AssertionError that names each case that has failed for this replication factor."""
    compared = [verdict for verdict in verdicts if verdict.replicas == replicas]
    lines = [f"{verdict.case.name}: {verdict.failure}" for verdict in compared if verdict.failure]
    if lines:
        raise AssertionError("\n".join([f"{len(lines)} of {len(compared)} cases failed:", *lines]))


def _loses_only_copy(case: Case) -> bool:
    """Whether a case damages something of the topic with one replica that nothing can replace: its
    records, its topic id, or the snapshot with the producers whose batches were trimmed."""
    directory = f"{BROKER_DIRECTORY}/{SINGLE}-0/"
    first_segment = min(
        path for path in case.filled.files if path.startswith(directory) and path.endswith(".log")
    )
    only_copies = (".log", "partition.metadata", first_segment.replace(".log", ".snapshot"))
    return any(path.startswith(directory) and path.endswith(only_copies) for path in case.changes)


class _Trial:
    def __init__(self, cluster: SweptCluster, case: Case, consume: Consume | None) -> None:
        self.cluster = cluster
        self.consume = consume
        self.filled = case.filled
        self.case = case
        self.client = SweepClient(cluster)
        self.may_restart = any(path.endswith(".log") for path in case.changes)
        """Whether a log may go offline once. A broker finds damage inside a segment only when it
        reads there, and repairs it at its next start."""

    def run(self) -> list[Verdict]:
        failures = {3: ""} if _loses_only_copy(self.case) else {3: "", 1: ""}
        steps: dict[str, Callable[[Topics], None]] = {
            "at first": self._compare,
            f"with leader {DAMAGED_BROKER}": self._compare_with_damaged_leader,
            "with a client library": self._compare_consumed_records,
            "after a compaction": self._compare_after_compaction,
            "at a new write": self._write,
        }
        try:
            self._start()
            for (moment, step), replicas in itertools.product(steps.items(), failures):
                try:
                    if not failures[replicas]:
                        step(TOPICS_BY_REPLICAS[replicas])
                except SweepFailure as failure:
                    failures[replicas] = f"{moment}, {failure}"
        except Exception as error:
            # The start has failed, or a simulated process has a bug. The other cases still run.
            failures = dict.fromkeys(failures, f"{type(error).__name__}: {error}")
        finally:
            self.cluster.stop("kill")
        return [Verdict(self.case, replicas, failure) for replicas, failure in failures.items()]

    def _start(self) -> None:
        try:
            self.cluster.start(self.case.damaged_files())
        except StartRefused as refusal:
            if not self.case.path.startswith(COORDINATOR_DIRECTORY):
                raise
            if not any(name in str(refusal) for name in self._names_of_damaged_file()):
                raise SweepFailure(f"the refusal does not name the file: {refusal}") from None
            self.cluster.start(self.case.repaired(self.cluster.stop("kill")))

    def _names_of_damaged_file(self) -> set[str]:
        """Return the names of which a refusal must have one. A missing file or a directory may be
        named by its directory."""
        path = self.case.path
        if not path.endswith("/") and self.case.changes[path] is not None:
            return {basename(path)}
        directories = {basename(dirname(changed)) for changed in self.case.changes}
        # Each refusal mentions the coordinator, so only a path counts as a name of its directory.
        return {f"/{name}" if name == COORDINATOR_DIRECTORY else name for name in directories}

    def _compare(self, topics: Topics) -> None:
        for topic in topics:
            _require_same(topic, self.filled.readings[topic], read_topic(self.client, topic))
            for batch in self.filled.last_batches.get(topic, ()):
                offset = self.client.send_batch(batch.request)
                if offset != batch.base_offset:
                    raise SweepFailure(
                        f"{topic}: the retried batch of offset {batch.base_offset} got {offset}"
                    )

    def _compare_with_damaged_leader(self, topics: Topics) -> None:
        not_led: list[str] = []
        for _ in self.cluster.attempts():
            not_led = self.client.try_to_elect(DAMAGED_BROKER, topics)
            if not not_led:
                break
            self._restart_if_offline(not_led)
        else:
            raise SweepFailure(f"the broker does not come to lead {', '.join(not_led)}")
        self._compare(topics)
        if self._restart_if_offline(topics):
            self._compare_with_damaged_leader(topics)

    def _restart_if_offline(self, topics: Iterable[str]) -> bool:
        """Restart the broker if one of these logs is offline, and return whether one was."""
        request = describe_producers.DescribeProducersRequest(
            topics=[describe_producers.TopicRequest(topic, [0]) for topic in topics]
        )
        response = self.cluster.ask(DAMAGED_BROKER, request, 0)
        offline = [
            topic
            for topic in (response.topics if response else ())
            if topic.partitions[0].error_code == ErrorCode.KAFKA_STORAGE_ERROR
        ]
        if not offline:
            return False
        if not self.may_restart:
            reason = offline[0].partitions[0].error_message
            raise SweepFailure(f"{offline[0].name} is offline: {reason}")
        self.may_restart = False
        self.cluster.restart_broker(DAMAGED_BROKER)
        return True

    def _compare_consumed_records(self, topics: Topics) -> None:
        for topic in topics:
            if self.consume is not None and topic in (ORDERS, SINGLE):
                before = {"read_committed": self.filled.readings[topic]["read_committed"]}
                _require_same(topic, before, {"read_committed": self.consume(topic)})

    def _compare_after_compaction(self, topics: Topics) -> None:
        if COMPACTED in topics:
            compaction.compact(self.client)
            self._compare((COMPACTED,))

    def _write(self, topics: Topics) -> None:
        for topic in topics:
            if topic in INTERNAL_TOPICS:
                continue
            record = Record(b"new", b"key", timestamp=self.cluster.wall_ms())
            offset = self.client.write(self.client.new_producer(topic), record).base_offset
            end = self.filled.readings[topic]["latest offset"]
            if offset != end:
                raise SweepFailure(f"{topic}: the record got offset {offset}, not {end}")


def _require_same(topic: str, before: Reading, now: Reading) -> None:
    """Raise SweepFailure with the first difference."""
    for name, expected in before.items():
        got = now[name]
        if got == expected:
            continue
        if isinstance(expected, list):
            pairs = itertools.zip_longest(expected, got)
            expected, got = next((old, new) for old, new in pairs if old != new)
        raise SweepFailure(f"{topic}: {name}: got {_brief(got)}, not {_brief(expected)}")


def _brief(value: object) -> str:
    if isinstance(value, Record):
        return f"{value.value!r:.20} at offset {value.offset}"
    return f"{value!r:.60}"
