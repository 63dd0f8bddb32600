"""Finds the cause of each anomaly in the journal of the cluster.

    CheckResult: places of anomalies ---.
    journal --> partition_history: -----+--> finding: "orders-1, offsets 812 to 840 lost", causes
                elections, causes

A record that was acknowledged at an offset is lost when a broker becomes leader whose log ends at
or before this offset. So the first such election after the acknowledgement is the cause. The second
copy of a record is written after a change of the leader, too, or when the first response is late.
"""

from __future__ import annotations

import copy
import itertools
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import Final, NamedTuple

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.wording import broker_names, pluralize
from kcluster.core.traces import Warned, WarningKind
from kcluster.observe.event_traces import Restored, is_kind, trace_of
from kcluster.observe.leaderships import UNSAFE_SOURCES, Leadership, is_unsafe_election
from kcluster.observe.partition_history import explain_partitions
from kcluster.observe.process_causes import UNKNOWN, FormatTime
from kcluster.observe.timeline.faults import FaultInterval
from kcluster.observe.timeline.processes import ProcessInterval
from kcluster.observe.timeline.timeline import Timeline
from kcluster.tools.chaos.load_checks.check_result import AnomalyRange, CheckResult
from kcluster.tools.chaos.load_checks.fault_periods import describe_interval, intervals_between
from kcluster.wire.bus.events import ClusterEvent

FINDINGS_MAX: Final = 100
"""Maximum number of findings in a report. The findings with the most records are kept."""

OF_SHARE_GROUPS: Final = ("delivered-after-accept", "delivered-too-often", "archived-early")
"""The anomalies that `share_groups.py` finds."""

MAY_FOLLOW: Final = frozenset(
    {"lost-write", "inconsistent-offsets", "nonmonotonic-poll", "poll-skip", "unseen"}
).union(OF_SHARE_GROUPS)
"""Anomalies that an unclean election can cause: a shorter log replaces a longer one."""

RESPONSE_MS: Final = 15_000
"""A fault may have held up a response if the fault ended less than this time before the
acknowledgement. Producers wait for about so long before they send a record again."""

LATE_MS: Final = 200
"""If an acknowledgement arrives more than this time after an election, it comes from a leader that
does not know of the election."""

NAMED_MAX: Final = 5
"""Maximum number of faults that one cause names."""

DAMAGES: Final = (WarningKind.LOG_DAMAGED, WarningKind.COMMITTED_TRUNCATED)

WORDS: Final = {
    "lost-write": "lost",
    "duplicate": "written twice",
    "reordering": "out of order",
    "foreign-write": "never sent",
    "phantom-write": "refused, but written",
    "inconsistent-offsets": "given to two records",
    "nonmonotonic-poll": "received again",
    "poll-skip": "skipped by a reader",
    "unseen": "received by no reader",
    "aborted-read": "received from an aborted transaction",
    "delivered-after-accept": "delivered after a confirmed acceptance",
    "delivered-too-often": "delivered more often than the limit permits",
    "archived-early": "archived before the last permitted delivery",
}


class AnomalyFinding(msgspec.Struct, frozen=True, kw_only=True):
    """Records with the same anomaly and the same cause."""

    anomaly: str
    partition: int
    """The partition's index, or -1 if the anomaly is not about a single partition."""
    first_offset: int
    """The offset of the first record, or -1 if the offsets are not known."""
    last_offset: int
    records: int
    brokers: list[int]
    """The replicas that have the anomaly; empty if it is not about replicas."""
    text: str
    """What happened, such as "orders-1, offsets 812 to 840 lost"."""
    causes: list[str]
    """A chain with the nearest cause first."""
    at_ms: int = -1
    """When the first of the records was acknowledged, in ms since the beginning of the load; -1 if
    that is not known."""

    def __str__(self) -> str:
        return ": ".join([self.text, *self.causes])


@dataclass(frozen=True, slots=True)
class ProducerGuarantees:
    """The settings of a producer that decide whether its records may be lost, duplicated or
    reordered."""

    acks: int
    is_idempotent: bool


def explain_anomalies(
    result: CheckResult,
    topic: str,
    producer: ProducerGuarantees,
    events: Sequence[ClusterEvent],
    begun_ms: int,
    clock: FormatTime,
    timeline: Timeline,
) -> list[AnomalyFinding]:
    """Find the cause of each anomaly, and return the findings, the largest first.

    `events` is the cluster's journal, and is empty if that cannot be read. `timeline` has applied
    them. `begun_ms` is the beginning of the load by the wall clock.
    """
    partitions = {partition for _, partition, _ in result.runs if partition >= 0}
    tps = [TopicPartition(topic, partition) for partition in partitions]
    histories = explain_partitions(events, tps, clock) if tps else {}
    restores = [event for event in events if is_kind(event, Restored)]
    damages = _log_damage_warnings(events)
    findings = []
    for (name, partition, brokers), ranges in result.runs.items():
        tp = TopicPartition(topic, partition)
        leaderships = histories[tp].leaderships if tp in histories else []
        elected = [term for term in leaderships if term.at_ms >= begun_ms and term.leader_epoch > 0]
        finder = _CauseFinder(
            producer=producer,
            restores=restores,
            damages=damages.get(tp, ()),
            leaderships=elected,
            begun_ms=begun_ms,
            timeline=timeline,
        )
        explained = [
            (anomaly_range, finder.find_cause(name, brokers, anomaly_range))
            for anomaly_range in ranges
        ]
        for anomaly_range, cause in _merge_ranges(explained):
            if anomaly_range.first_offset >= 0:  # some anomalies are found twice at the same offset
                anomaly_range.records = min(
                    anomaly_range.records,
                    anomaly_range.last_offset - anomaly_range.first_offset + 1,
                )
            text = _describe_anomaly(name, tp, brokers, anomaly_range)
            chain = list(cause.chain) or ([UNKNOWN] if events else [])
            finding = AnomalyFinding(
                anomaly=name,
                partition=partition,
                first_offset=anomaly_range.first_offset,
                last_offset=anomaly_range.last_offset,
                records=anomaly_range.records,
                brokers=list(brokers),
                text=text,
                causes=chain,
                at_ms=anomaly_range.at_ms,
            )
            findings.append(finding)
    findings.sort(key=lambda finding: (-finding.records, finding.partition, finding.first_offset))
    return findings


def uncleanly_elected_partitions(
    events: Iterable[ClusterEvent], topic: str, begun_ms: int
) -> frozenset[int]:
    """Return the partitions in which an election may have lost records, whatever the producer
    does."""
    return frozenset(
        event.partition
        for event in events
        if event.topic == topic and event.at_ms >= begun_ms and is_unsafe_election(event)
    )


def _log_damage_warnings(
    events: Iterable[ClusterEvent],
) -> dict[TopicPartition, list[ClusterEvent]]:
    warnings: dict[TopicPartition, list[ClusterEvent]] = {}
    for event in events:
        trace = trace_of(event) if event.type == "warning" else None
        if isinstance(trace, Warned) and trace.kind in DAMAGES:
            tp = TopicPartition(trace.of_topic, trace.of_partition)
            warnings.setdefault(tp, []).append(event)
    return warnings


class _Cause(NamedTuple):
    chain: tuple[str, ...] = ()
    """The causes, the nearest first. Empty if they are not known."""
    is_event: bool = False
    """Whether the cause is a single event, such as an election, so that its records form one
    finding."""


def _merge_ranges(
    explained: Iterable[tuple[AnomalyRange, _Cause]],
) -> Iterator[tuple[AnomalyRange, _Cause]]:
    """Merge the offset ranges that a single event has caused.

    Other ranges with the same cause are merged only if they are adjacent or overlap.
    """
    by_cause: dict[_Cause, list[AnomalyRange]] = {}
    for anomaly_range, cause in explained:
        by_cause.setdefault(cause, []).append(anomaly_range)
    for cause, ranges in by_cause.items():
        last, *others = map(copy.copy, sorted(ranges, key=attrgetter("first_offset")))
        for anomaly_range in others:
            if cause.is_event or anomaly_range.first_offset <= last.last_offset + 1:
                last.last_offset = max(last.last_offset, anomaly_range.last_offset)
                last.records += anomaly_range.records
                last.at_ms = min(last.at_ms, anomaly_range.at_ms)
            else:
                yield last, cause
                last = anomaly_range
        yield last, cause


@dataclass(frozen=True, slots=True)
class _CauseFinder:
    """Finds the causes of the anomalies of one partition."""

    producer: ProducerGuarantees
    restores: Sequence[ClusterEvent]
    """The restores of snapshots."""
    damages: Sequence[ClusterEvent]
    """The warnings about the logs of the partition."""
    leaderships: Sequence[Leadership]
    """The leaderships that began with an election during the load."""
    begun_ms: int
    timeline: Timeline

    def find_cause(
        self, anomaly: str, brokers: Sequence[int], anomaly_range: AnomalyRange
    ) -> _Cause:
        if anomaly == "lost-write":
            return self._cause_of_loss(brokers, anomaly_range)
        if anomaly == "duplicate" and not self.producer.is_idempotent:
            return self._cause_of_duplicate(anomaly_range)
        if anomaly in ("diverged-logs", "corrupt-log"):
            return self._cause_from_log_damage(brokers)
        if anomaly in MAY_FOLLOW:
            for term in reversed(self.leaderships):
                if (
                    term.source in UNSAFE_SOURCES
                    and term.log_end_offset <= anomaly_range.first_offset
                ):
                    return _Cause((_describe_election(term), *term.causes), is_event=True)
        return _Cause()

    def _cause_of_loss(self, brokers: Sequence[int], anomaly_range: AnomalyRange) -> _Cause:
        acks = self.producer.acks
        if acks == 0:
            return _Cause(("the producer used acks=0, so no broker acknowledged them",))
        acknowledged_ms = self.begun_ms + anomaly_range.at_ms
        begun = self._truncating_leadership(anomaly_range.first_offset, acknowledged_ms)
        for restore in self.restores:
            if restore.at_ms >= acknowledged_ms:
                if begun is None or restore.at_ms <= begun.at_ms:
                    return _Cause((f"the supervisor {restore.text}",), is_event=True)
                break
        used = "the producer used acks=1" if acks == 1 else ""
        if begun is not None:
            why = _format_faults(self._contributing_faults(begun, anomaly_range))
            facts = [_describe_election(begun) + (why and f" ({why})")]
            if (
                self.begun_ms + anomaly_range.last_ms > begun.at_ms + LATE_MS
                and begun.leader_before >= 0
            ):
                facts.append(f"broker {begun.leader_before} still took records")
            first = "; ".join([*facts, used] if used else facts)
            return _Cause((first, *begun.causes), is_event=True)
        damage = self._cause_from_log_damage(brokers)
        return _Cause((used,)) if used and not damage.chain else damage

    def _contributing_faults(
        self, leadership: Leadership, anomaly_range: AnomalyRange
    ) -> Iterator[ProcessInterval | FaultInterval]:
        """Yield the faults that may have kept the records from reaching the new leader, or the old
        leader from learning of the election.

        Faults that caused the election are left out, because the election's own causes name them.
        """
        elected_ms = leadership.at_ms - self.begun_ms
        old = leadership.leader_before
        new = leadership.leader
        for fault in self._active_faults(
            min(anomaly_range.at_ms, elected_ms), max(anomaly_range.last_ms, elected_ms)
        ):
            if isinstance(fault, FaultInterval):
                is_cause = fault.fault.can_delay(new, old) or fault.fault.can_delay(
                    old, COORDINATOR
                )
            else:
                is_cause = fault.id == new
            text = _format_faults([fault])
            if is_cause and not any(text in cause for cause in leadership.causes):
                yield fault

    def _truncating_leadership(self, offset: int, acknowledged_ms: int) -> Leadership | None:
        """Return the leadership whose shorter log removed the record at `offset`, or None."""
        begun = self.leaderships
        next_ = bisect_left(begun, acknowledged_ms, key=attrgetter("at_ms"))
        # The client may have read the acknowledgement only after the election.
        for leadership in itertools.chain(begun[next_:], reversed(begun[:next_])):
            if 0 <= leadership.log_end_offset <= offset:
                return leadership
        return None

    def _cause_of_duplicate(self, anomaly_range: AnomalyRange) -> _Cause:
        resent = "the producer is not idempotent, and sent them again"
        for begun in self.leaderships:
            if anomaly_range.first_copy < begun.log_end_offset <= anomaly_range.first_offset:
                first = f"{resent} when broker {begun.leader} led {_format_epoch_change(begun)}"
                return _Cause((first, *begun.causes), is_event=True)
        late = f"{resent} because the first response was late"
        fault = _format_faults(
            self._active_faults(anomaly_range.at_ms - RESPONSE_MS, anomaly_range.at_ms)
        )
        return _Cause((late, fault) if fault else (late,))

    def _active_faults(self, from_ms: int, to_ms: int) -> list[ProcessInterval | FaultInterval]:
        """Return the faults that were active between these times of the load, the oldest first."""
        first_ms = self.begun_ms + max(from_ms, 0)
        return intervals_between(self.timeline, first_ms, self.begun_ms + to_ms)

    def _cause_from_log_damage(self, brokers: Sequence[int]) -> _Cause:
        """Return the log damage that one of these brokers has reported, as a cause."""
        for event in self.damages:
            if event.process in brokers:
                return _Cause((f"broker {event.process} reported", event.text), is_event=True)
        return _Cause()


def _format_faults(faults: Iterable[ProcessInterval | FaultInterval]) -> str:
    """Describe the newest NAMED_MAX different faults in one string."""
    texts = list(dict.fromkeys(" ".join(describe_interval(fault)) for fault in faults))
    return "; ".join(texts[-NAMED_MAX:])


def _describe_election(leadership: Leadership) -> str:
    """Describe an election that removed records from the log."""
    elected = f"broker {leadership.leader} was elected"
    epochs = _format_epoch_change(leadership)
    match leadership.source:
        case "unclean":
            return f"{elected} without being in sync {epochs}"
        case "lossy":
            return f"{elected} {epochs} after all replicas in sync had lost data"
    return f"{elected} {epochs} with a log that ended at offset {leadership.log_end_offset}"


def _format_epoch_change(leadership: Leadership) -> str:
    before = f"{leadership.epoch_before} to " if leadership.epoch_before >= 0 else ""
    return f"(epoch {before}{leadership.leader_epoch})"


def _describe_anomaly(
    name: str, tp: TopicPartition, brokers: Sequence[int], anomaly_range: AnomalyRange
) -> str:
    word = WORDS.get(name, name)
    if tp.partition < 0:
        return f"{tp.topic}: {pluralize(anomaly_range.records, 'time')} {word}"
    where = f" on {broker_names(brokers)}" if brokers else ""
    if name == "diverged-logs":
        return f"{tp}: the logs{where} differ from offset {anomaly_range.first_offset} on"
    if name == "corrupt-log":
        return (
            f"{tp}: the log{where} is damaged from offset {max(anomaly_range.first_offset, 0)} on"
        )
    if anomaly_range.first_offset < 0:
        return f"{tp}: {pluralize(anomaly_range.records, 'record')} {word}{where}"
    if anomaly_range.first_offset == anomaly_range.last_offset:
        return f"{tp}, offset {anomaly_range.first_offset} {word}{where}"
    text = (
        f"{tp}, offsets {anomaly_range.first_offset} to {anomaly_range.last_offset} {word}{where}"
    )
    if anomaly_range.records == anomaly_range.last_offset - anomaly_range.first_offset + 1:
        return text
    return f"{text} ({pluralize(anomaly_range.records, 'record')})"
