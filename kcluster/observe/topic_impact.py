"""Says what the faults of a run have done to the topics of a cluster, and why. No I/O.

orders-0 had no leader for 6.1 s: it has only 1 replica; 3 replicas would have prevented this

An ordinary failover is left out, because no setting of a topic prevents it. The field names of the
structs are keys of JSON output, so they do not change.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

import msgspec

from kcluster.basics.partitions import TopicPartition
from kcluster.basics.wording import duration_text, join_truncated, join_with_and, pluralize
from kcluster.core import traces as t
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.observe.event_traces import trace_of
from kcluster.observe.partition_outages import OutageState, PartitionOutage
from kcluster.observe.snapshot import MIN_ISR, ClusterSnapshot
from kcluster.wire.bus.events import ClusterEvent

LINES_MAX: Final = 6
"""How many lines name partitions. One more line counts the other partitions."""
NAMES_MAX: Final = 3

SIMILAR_MS: Final = 500
"""Outages share a line if they differ by less than this. A state that has lasted less than this is
not named beside a longer one."""

PHRASES: Final[dict[OutageState, str]] = {
    "no_leader": "had no leader",
    "below_min_isr": "refused writes with acks=all",
    "dead_isr_member": "waited for a dead member of the ISR",
}

TopicSetting = Callable[[str, str], str]
"""Gets the names of a topic and a setting, and returns the value that is in effect."""


class ReportedOutage(msgspec.Struct, frozen=True, kw_only=True):
    """A time in which a partition took no writes with acks=all."""

    topic: str
    partition: int
    began_ms: int
    """The beginning by the wall clock, in ms since 1970."""
    duration_ms: int
    ms_by_state: dict[OutageState, int]
    began_earlier: bool
    """Whether it had begun before the run. The times then count from the beginning of the run."""
    is_over: bool
    reason: str
    prevention: str
    """A setting of the topic that would have prevented it; empty if there is none."""

    @property
    def tp(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)


class ReportedLoss(msgspec.Struct, frozen=True, kw_only=True):
    """A partition that has lost committed records, or may have."""

    topic: str
    partition: int
    is_certain: bool
    """Whether a replica had committed records that the new leader lacked."""
    reason: str
    prevention: str


class TopicImpact(msgspec.Struct, frozen=True, kw_only=True):
    """What a run has done to the topics that it has not written to."""

    outages: list[ReportedOutage] = []
    losses: list[ReportedLoss] = []
    unknown: str = ""
    """Why the outages are not known; empty if they are."""
    limits: list[str] = []
    """What was not examined."""


class ImpactLine(NamedTuple):
    text: str
    is_warning: bool


# --- reasons ------------------------------------------------------------------------------


def explain_outage(
    outage: PartitionOutage, snapshot: ClusterSnapshot, setting_of: TopicSetting
) -> tuple[str, str]:
    """Return the reason for an outage, and the setting that would have prevented it, or ""."""
    partition = outage.partition
    conditions = [span.condition for span in outage.spans]
    live_replicas = min(condition.live_replicas for condition in conditions)
    if live_replicas >= partition.min_isr:
        if any(condition.is_coordinator_down for condition in conditions):
            return "the coordinator was down, so no leader or ISR could change", ""
        return "the coordinator had not fenced the broker (broker.session.timeout.ms)", ""

    down_brokers = max(condition.down_brokers for condition in conditions)
    if down_brokers >= len(snapshot.brokers):
        return "no broker was running", ""

    replicas = len(partition.replicas)
    if replicas == 1:
        reason = "only 1 replica"
    elif live_replicas:
        reason = f"{replicas} replicas, and {MIN_ISR} is {partition.min_isr}"
    else:
        reason = f"none of {replicas} replicas was running and in sync"
    if any(condition.is_coordinator_down for condition in conditions):
        return f"{reason}, and the coordinator was down", ""
    # A further replica helps only on a broker that was up, wherever the replicas are placed.
    failed = max(replicas - live_replicas, down_brokers)
    needed = int(setting_of(partition.topic, MIN_ISR)) + failed
    if needed <= len(snapshot.brokers):
        return reason, f"a replication factor of {needed}"
    if live_replicas:
        return reason, f"{MIN_ISR}={live_replicas}"
    if failed < len(snapshot.brokers):
        return reason, f"a replication factor of {failed + 1} with {MIN_ISR}=1"
    return reason, ""


def find_losses(
    events: Iterable[ClusterEvent], partitions: Iterable[TopicPartition], setting_of: TopicSetting
) -> list[ReportedLoss]:
    """Explain the possible losses of these partitions, as far as the events tell."""
    unclean: set[tuple[str, int]] = set()
    truncated: set[tuple[str, int]] = set()
    has_lost_power = False
    for event in events:
        has_lost_power |= event.event == "PowerLost"
        match trace_of(event):
            case t.Elected(topic=topic, partition=index, source="unclean"):
                unclean.add((topic, index))
            case t.Warned(kind=t.WarningKind.COMMITTED_TRUNCATED) as warning:
                truncated.add((warning.of_topic, warning.of_partition))

    losses = []
    for tp in partitions:
        prevention = ""
        if tp in unclean:
            reason = "a replica that was not in sync became the leader"
            if setting_of(tp.topic, "unclean.leader.election.enable").lower() == "true":
                prevention = "unclean.leader.election.enable=false"
        elif has_lost_power:
            reason = "all replicas that were in sync lost their power"
            if int(setting_of(tp.topic, "flush.messages")) != 1:
                prevention = "flush.messages=1"
        else:
            reason = "no replica was known to have all of them"
        loss = ReportedLoss(
            topic=tp.topic,
            partition=tp.partition,
            is_certain=tp in truncated,
            reason=reason,
            prevention=prevention,
        )
        losses.append(loss)
    return losses


# --- lines --------------------------------------------------------------------------------


class _Finding(NamedTuple):
    """The partitions that share a line."""

    partitions: list[TopicPartition]
    effect: str
    """What has happened to them, after their names."""
    reason: str
    prevention: str

    @property
    def is_internal(self) -> bool:
        return self.partitions[0].topic in INTERNAL_TOPICS

    @property
    def text(self) -> str:
        text = f"{_names(self.partitions)} {self.effect}: {self.reason}"
        return f"{text}; {self.prevention} would have prevented this" if self.prevention else text


def describe_impact(impact: TopicImpact, *, has_own_topic: bool) -> list[ImpactLine]:
    """Return the lines of the report, the worst first. Internal topics follow those of users.
    `has_own_topic` says that the run has written to a topic, which the report leaves out."""
    findings = [*_group_losses(impact.losses), *_group_outages(impact.outages)]
    findings.sort(key=lambda finding: finding.is_internal)
    lines = [ImpactLine(finding.text, is_warning=True) for finding in findings[:LINES_MAX]]
    if rest := {tp for finding in findings[LINES_MAX:] for tp in finding.partitions}:
        text = f"-o json has further outages or losses, of {pluralize(len(rest), 'partition')}"
        lines.append(ImpactLine(text, is_warning=True))
    other = "other " if has_own_topic else ""
    if impact.unknown:
        text = f"it is unknown whether {other}topics had outages: {impact.unknown}"
        return [*lines, ImpactLine(text, is_warning=True)]
    if not findings:
        notes = [f"no {other}topic had more than an ordinary failover"]
    else:
        notes = ["these times do not include the retries of clients"] if impact.outages else []
    if notes := [*notes, *impact.limits]:
        lines.append(ImpactLine("; ".join(notes), is_warning=False))
    return lines


def _group_losses(losses: Sequence[ReportedLoss]) -> Iterator[_Finding]:
    groups: dict[tuple[bool, bool, str, str], list[TopicPartition]] = {}
    for loss in sorted(losses, key=lambda loss: not loss.is_certain):
        key = loss.is_certain, loss.topic in INTERNAL_TOPICS, loss.reason, loss.prevention
        groups.setdefault(key, []).append(TopicPartition(loss.topic, loss.partition))
    for (is_certain, _, reason, prevention), partitions in groups.items():
        effect = "lost committed records" if is_certain else "may have lost committed records"
        yield _Finding(partitions, effect, reason, prevention)


def _group_outages(outages: Sequence[ReportedOutage]) -> Iterator[_Finding]:
    """Yield the outages that still last, and then the longest ones. The worst outage of a partition
    stands for all that have the same reason."""
    repeats: dict[tuple[TopicPartition, str, bool], list[ReportedOutage]] = {}
    for outage in sorted(outages, key=lambda outage: (outage.is_over, -outage.duration_ms)):
        repeats.setdefault((outage.tp, outage.reason, outage.is_over), []).append(outage)

    findings: list[_Finding] = []
    newest: dict[object, tuple[ReportedOutage, _Finding]] = {}
    for worst, *others in repeats.values():
        kind = (
            worst.topic in INTERNAL_TOPICS,
            worst.is_over,
            worst.began_earlier,
            worst.reason,
            worst.prevention,
            tuple(_main_states(worst)),
            len(others),
        )
        if kind not in newest or newest[kind][0].duration_ms - worst.duration_ms >= SIMILAR_MS:
            effect = _describe_effect(worst, times=1 + len(others))
            findings.append(_Finding([], effect, worst.reason, worst.prevention))
            newest[kind] = worst, findings[-1]
        newest[kind][1].partitions.append(worst.tp)
    yield from findings


def _main_states(outage: ReportedOutage) -> dict[OutageState, int]:
    """Return the states that are worth naming, with their times. The longest state also gets the
    times of those that are left out."""
    times_ms = outage.ms_by_state
    longest = max(times_ms, key=lambda state: times_ms[state])
    main = {state: ms for state, ms in times_ms.items() if ms >= SIMILAR_MS or state == longest}
    main[longest] += outage.duration_ms - sum(main.values())
    return main


def _describe_effect(outage: ReportedOutage, times: int) -> str:
    states = _main_states(outage).items()
    text = ", then ".join(f"{PHRASES[state]} for {duration_text(ms)}" for state, ms in states)
    remarks = []
    if outage.began_earlier:
        remarks.append("began before this run")
    if times > 1:
        remarks.append(f"the longest of {times} outages")
    if not outage.is_over:
        remarks.append("not over yet")
    return f"{text} ({', '.join(remarks)})" if remarks else text


def _names(partitions: Sequence[TopicPartition]) -> str:
    names = [str(tp) for tp in sorted(partitions)]
    return join_truncated(names, NAMES_MAX) if len(names) > NAMES_MAX else join_with_and(names)
