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
from kcluster.observe.event_traces import PowerLost, trace_of
from kcluster.observe.snapshot import MIN_ISR, ClusterSnapshot
from kcluster.observe.timeline.partitions import OutageState, PartitionOutage
from kcluster.observe.write_obstacles import Obstacle
from kcluster.wire.bus.events import ClusterEvent

LINES_MAX: Final = 6
"""How many lines name partitions. One more line counts the other partitions."""
NAMES_MAX: Final = 3
TOPICS_MAX: Final = 5
"""A line with more than `NAMES_MAX` partitions names up to this many topics instead."""

UNCLEAN: Final = "unclean.leader.election.enable"

SIMILAR_MS: Final = 500
"""Outages share a line if they differ by less than this. A state that has lasted less than this is
not named beside a longer one."""

PHRASES: Final[dict[OutageState, str]] = {
    "no_leader": "had no leader",
    "below_min_isr": "refused writes with acks=all",
    "dead_isr_member": "waited for a dead member of the ISR",
}

NOT_FENCED: Final = "the coordinator had not fenced the broker (broker.session.timeout.ms)"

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
    failover_ms: int
    """The part of the time until the running coordinator fenced a broker. No setting of a topic
    prevents that part."""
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
    longest_failover_ms: int = 0
    """The longest ordinary failover. These are not among the outages."""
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
    if live_replicas >= partition.capped_min_isr:
        if any(
            it.obstacle is Obstacle.LEADER_UNCONFIRMED and it.is_coordinator_down
            for it in conditions
        ):
            return "the coordinator was down, so it could not confirm the leader after a stall", ""
        if any(condition.is_coordinator_down for condition in conditions):
            return "the coordinator was down, so no leader or ISR could change", ""
        return NOT_FENCED, ""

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
    if down_brokers > 1:
        reason += f", with {down_brokers} brokers down"
    if (
        outage.is_over
        and outage.duration_ms - outage.failover_ms < SIMILAR_MS <= outage.failover_ms
    ):
        return reason, ""  # A setting would have saved next to nothing.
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
    events: Iterable[ClusterEvent],
    snapshot: ClusterSnapshot,
    since_ms: int,
    setting_of: TopicSetting,
) -> Iterator[ReportedLoss]:
    """Yield the partitions that may have lost committed records since this wall clock time.
    `events` are those since then, and `snapshot` is the state after them."""
    unclean: set[tuple[str, int]] = set()
    truncated: set[tuple[str, int]] = set()
    without_power: set[int] = set()
    for event in events:
        match trace_of(event):
            case PowerLost():
                without_power.add(event.broker)
            case t.Elected(topic=topic, partition=index, source="unclean"):
                unclean.add((topic, index))
            case t.Warned(kind=t.WarningKind.COMMITTED_TRUNCATED) as warning:
                truncated.add((warning.of_topic, warning.of_partition))
    running = {broker.id for broker in snapshot.brokers if broker.state == "running"}

    for partition in snapshot.partitions:
        topic, index = tp = partition.tp
        is_announced = (snapshot.possible_losses or {}).get(topic, {}).get(index, -1) >= since_ms
        # The coordinator announces a loss only when it elects the next leader.
        in_sync = {*partition.isr, *partition.elr, *partition.last_known_elr}
        is_pending = partition.leader not in running and bool(in_sync) and in_sync <= without_power
        if not is_announced and not is_pending:
            continue
        reasons = []
        settings = []
        has_lost_power = any(replica.broker in without_power for replica in partition.replicas)
        if has_lost_power and int(setting_of(topic, "flush.messages")) != 1:
            reasons.append("the replicas that were in sync lost their power")
            settings.append("flush.messages=1")
        if tp in unclean:
            reasons.append("the new leader was elected uncleanly")
            if setting_of(topic, UNCLEAN).lower() == "true":
                settings.append(f"{UNCLEAN}=false")
        if has_lost_power and not reasons and tp not in truncated:
            continue  # With flush.messages=1, a power loss takes no committed record (C2).
        yield ReportedLoss(
            topic=topic,
            partition=index,
            is_certain=tp in truncated,
            reason=", and ".join(reasons) or "no replica was known to have all of them",
            prevention=" with ".join(settings),
        )


# --- lines --------------------------------------------------------------------------------


class _Finding(NamedTuple):
    """The partitions that share a line."""

    partitions: list[TopicPartition]
    effect: str
    """What has happened to them, after their names."""
    reason: str
    prevention: str
    failover_ms: int = 0

    @property
    def text(self) -> str:
        text = f"{_names(self.partitions)} {self.effect}: {self.reason}"
        if self.failover_ms < SIMILAR_MS or self.reason == NOT_FENCED:
            return (
                f"{text}; {self.prevention} would have prevented this" if self.prevention else text
            )
        failover = duration_text(self.failover_ms)
        if self.prevention:
            return f"{text}; {self.prevention} would have shortened this to {failover}"
        return f"{text}; {failover} of it passed until the fencing (broker.session.timeout.ms)"


def describe_impact(impact: TopicImpact, *, has_own_topic: bool) -> list[ImpactLine]:
    """Return the lines of the report, the worst first. Internal topics follow those of users.
    `has_own_topic` says that the run has written to a topic, which the report leaves out."""
    findings = [*_group_losses(impact.losses), *_group_outages(impact.outages)]
    findings.sort(key=lambda finding: _is_internal(finding.partitions[0].topic))
    lines = [ImpactLine(finding.text, is_warning=True) for finding in findings[:LINES_MAX]]
    if rest := {tp for finding in findings[LINES_MAX:] for tp in finding.partitions}:
        text = f"the lines for {pluralize(len(rest), 'partition')} are left out; JSON has all"
        lines.append(ImpactLine(text, is_warning=True))
    other = "other " if has_own_topic else ""
    if impact.unknown:
        text = f"it is unknown whether {other}topics had outages: {impact.unknown}"
        return [*lines, ImpactLine(text, is_warning=True)]
    if not findings:
        is_long = impact.longest_failover_ms >= SIMILAR_MS
        time = f", of up to {duration_text(impact.longest_failover_ms)}" if is_long else ""
        notes = [f"no {other}topic had more than an ordinary failover{time}"]
    else:
        notes = ["these times do not include the retries of clients"] if impact.outages else []
    if notes := [*notes, *impact.limits]:
        lines.append(ImpactLine("; ".join(notes), is_warning=False))
    return lines


def _group_losses(losses: Sequence[ReportedLoss]) -> Iterator[_Finding]:
    groups: dict[tuple[bool, bool, str, str], list[TopicPartition]] = {}
    for loss in sorted(losses, key=lambda loss: not loss.is_certain):
        key = loss.is_certain, _is_internal(loss.topic), loss.reason, loss.prevention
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
            _is_internal(worst.topic),
            worst.is_over,
            worst.began_earlier,
            worst.reason,
            worst.prevention,
            tuple(_main_states(worst)),
            len(others),
        )
        if kind not in newest or newest[kind][0].duration_ms - worst.duration_ms >= SIMILAR_MS:
            effect = _describe_effect(worst, times=1 + len(others))
            findings.append(_Finding([], effect, worst.reason, worst.prevention, worst.failover_ms))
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
    if len(names) <= NAMES_MAX:
        return join_with_and(names)
    topics = sorted({tp.topic for tp in partitions})
    listed = (
        join_with_and(topics) if len(topics) <= TOPICS_MAX else join_truncated(topics, TOPICS_MAX)
    )
    return f"{pluralize(len(names), 'partition')} of {listed}"


def _is_internal(topic: str) -> bool:
    """Whether the topic is Kafka's own, or was left by an earlier run of a tool."""
    return topic in INTERNAL_TOPICS or topic.startswith("kcluster-")
