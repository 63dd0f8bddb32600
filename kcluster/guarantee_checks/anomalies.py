"""Finds anomalies in the history of clients.

    lost-write            a record was acknowledged (acks=all), and a replica does not hold it
    duplicate             a value of an idempotent producer is stored at two offsets
    reordering            two acknowledged values of one producer are in the wrong order
    inconsistent-offsets  acknowledgements, polls and logs give one offset two different values
    phantom-write         a record was refused, and is in the log
    foreign-write         the log holds a value that no producer sent
    nonmonotonic-poll     a consumer got an offset at or below one that it had got before
    poll-skip             a consumer got two records, but not one that lies between them
    diverged-logs         replicas hold different records at the end

A compacted partition may lack a record when a later record has the same key. Its replicas are
compared key by key, in `compacted.CommittedRecords`. Records that retention or a request deleted
may be missing anywhere. `groups` lists the anomalies of consumer groups.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final

from kcluster.basics.partitions import TopicPartition
from kcluster.guarantee_checks import groups
from kcluster.guarantee_checks.history import FAIL, OK, ClientHistory

JEPSEN: Final = {
    **{
        name: name
        for name in (
            "lost-write",
            "duplicate",
            "inconsistent-offsets",
            "nonmonotonic-poll",
            "poll-skip",
            "unseen",
        )
    },
    "reordering": "nonmonotonic-send",
    "aborted-read": "G1a",
    "phantom-write": "G1a",
}
"""The names under which Jepsen's workload for Kafka reports the same anomalies: `analysis` in
jepsen/src/jepsen/tests/kafka.clj. The workload has no names for the other anomalies, which clients
cannot see."""

EXAMPLES_MAX = 5


@dataclass(slots=True)
class Anomalies:
    """The count of each anomaly, and its first examples."""

    counts: dict[str, int] = field(default_factory=dict)
    examples: dict[str, list[str]] = field(default_factory=dict)

    def add(self, name: str, example: str) -> None:
        self.counts[name] = self.counts.get(name, 0) + 1
        examples = self.examples.setdefault(name, [])
        if len(examples) < EXAMPLES_MAX:
            examples.append(example)

    def __bool__(self) -> bool:
        return bool(self.counts)

    def __str__(self) -> str:
        lines = []
        for name, count in sorted(self.counts.items()):
            lines.append(f"{name}: {count}")
            lines += [f"    {example}" for example in self.examples[name]]
        return "\n".join(lines) or "no anomalies"


def find_anomalies(history: ClientHistory) -> Anomalies:
    anomalies = Anomalies()
    _check_writes(history, anomalies)
    _check_one_value_per_offset(history, anomalies)
    _check_polls(history, anomalies)
    for tp, by_broker in sorted(history.logs.items()):
        logs = sorted(by_broker.items()) if tp not in history.compacted else []
        start = history.deleted.get(tp, 0)
        logs = [(id, [record for record in log if record[0] >= start]) for id, log in logs]
        for (first, first_log), (second, other) in pairwise(logs):
            if first_log != other:
                at = next((a for a, b in zip(first_log, other, strict=False) if a != b), None)
                where = f"first at {at}" if at else f"lengths {len(first_log)}, {len(other)}"
                anomalies.add("diverged-logs", f"{tp}: brokers {first} and {second}, {where}")
    for name, example in groups.find_anomalies(history.groups, _offsets_on_all_replicas(history)):
        anomalies.add(name, example)
    return anomalies


def _offsets_on_all_replicas(history: ClientHistory) -> dict[TopicPartition, list[int]]:
    """Return the offsets of the records that every consumer must have been able to read.

    Every replica holds these records at the end. Offsets below an attempted deletion are left out,
    even if the deletion did not happen everywhere: a consumer may have been sent past them.
    """
    offsets_by_partition = {}
    for tp, by_broker in history.logs.items():
        offset_sets = [{offset for offset, _ in log} for log in by_broker.values()]
        everywhere = set.intersection(*offset_sets) if offset_sets else set()
        offsets_by_partition[tp] = sorted(
            at for at in everywhere if not history.may_be_missing(tp, at)
        )
    return offsets_by_partition


def _check_writes(history: ClientHistory, anomalies: Anomalies) -> None:
    sent_values = {sent.value: sent for sent in history.sends}
    for tp, by_broker in sorted(history.logs.items()):
        for broker, log in sorted(by_broker.items()):
            offsets_by_value: dict[bytes, list[int]] = {}
            for offset, value in log:
                offsets_by_value.setdefault(value, []).append(offset)
            last: dict[str, tuple[int, bytes]] = {}
            for sent in (s for s in history.sends if s.tp == tp and not s.is_tombstone):
                where = offsets_by_value.get(sent.value, [])
                example = f"{tp} on broker {broker}: {sent.value!r}, acknowledged at {sent.offset}"
                is_missing = not where and not history.may_be_missing(tp, sent.offset)
                if sent.outcome == OK and sent.acks == -1 and is_missing:
                    anomalies.add("lost-write", example)
                if sent.outcome == FAIL and where:
                    anomalies.add("phantom-write", f"{example}, refused, at {where}")
                if sent.is_idempotent and len(where) > 1:
                    anomalies.add("duplicate", f"{example}, at {where}")
                if sent.outcome == OK and sent.is_idempotent and where:
                    before = last.get(sent.producer)
                    if before is not None and before[0] > where[0]:
                        anomalies.add("reordering", f"{example} comes before {before[1]!r}")
                    last[sent.producer] = where[0], sent.value
            for value, offsets in offsets_by_value.items():
                if value not in sent_values or sent_values[value].tp != tp:
                    example = f"{tp} on broker {broker}: {value!r} at {offsets}"
                    anomalies.add("foreign-write", example)


def _observed_values(history: ClientHistory) -> Iterator[tuple[TopicPartition, int, bytes, str]]:
    """Yield each observation of a value at an offset, with a description of the observer."""
    for sent in history.sends:
        has_offset = sent.outcome == OK and sent.offset >= 0 and sent.acks == -1
        if has_offset and not sent.is_tombstone:
            yield sent.tp, sent.offset, sent.value, f"acknowledged to {sent.producer}"
    for polled in history.polls:
        for offset, value in polled.records:
            yield polled.tp, offset, value, f"polled by {polled.consumer}"
    for tp, by_broker in sorted(history.logs.items()):
        for broker, log in sorted(by_broker.items()):
            for offset, value in log:
                yield tp, offset, value, f"on broker {broker}"


def _check_one_value_per_offset(history: ClientHistory, anomalies: Anomalies) -> None:
    first: dict[tuple[TopicPartition, int], tuple[bytes, str]] = {}
    for tp, offset, value, observer in _observed_values(history):
        first_value, first_observer = first.setdefault((tp, offset), (value, observer))
        if first_value != value:
            example = f"{tp}@{offset}: {first_value!r} {first_observer}, but {value!r} {observer}"
            anomalies.add("inconsistent-offsets", example)


def _check_polls(history: ClientHistory, anomalies: Anomalies) -> None:
    offsets_by_partition: dict[TopicPartition, set[int]] = {}
    for tp, offset, _, _ in _observed_values(history):
        offsets_by_partition.setdefault(tp, set()).add(offset)
    position: dict[tuple[str, TopicPartition], int] = {}
    for polled in history.polls:
        key = consumer, tp = polled.consumer, polled.tp
        for offset, value in polled.records:
            last = position.get(key)
            if last is not None and offset <= last:
                anomalies.add("nonmonotonic-poll", f"{consumer} {tp}@{offset} {value!r}")
            elif last is not None:
                for skipped in range(last + 1, offset):
                    if skipped in offsets_by_partition[tp] and not history.may_be_missing(
                        tp, skipped
                    ):
                        anomalies.add("poll-skip", f"{consumer} {tp}@{skipped}")
            position[key] = max(offset, last if last is not None else -1)
