"""Checks a load that has finished: reads its replicas, runs the checkers, and builds the report.

replicas --> records.py -------.
readers  --> transactions.py --+--> CheckResult --> findings, with the journal --> LoadReport
members  --> share_groups.py --'
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec.structs import replace

from kcluster.basics.clock import format_time_of_day
from kcluster.basics.entry_names import Entry
from kcluster.basics.partitions import SHARE_STATE_TOPIC, TopicPartition
from kcluster.basics.wording import pluralize
from kcluster.client.admin import Admin
from kcluster.core.log.checkpoints import HIGH_WATERMARKS, parse_offsets
from kcluster.errors import CorruptLogError
from kcluster.guarantee_checks import groups
from kcluster.guarantee_checks.groups import GroupMemberHistory
from kcluster.observe.timeline.faults import count_injected_faults
from kcluster.observe.timeline.timeline import Timeline
from kcluster.processes.datadir.journal import read_events
from kcluster.supervisor_client.directories import cluster_directory
from kcluster.supervisor_client.entries import own_entries
from kcluster.tools.chaos.load.consumed_records import ConsumedRecords
from kcluster.tools.chaos.load.plan import LoadPlan
from kcluster.tools.chaos.load.record_generator import RecordGenerator
from kcluster.tools.chaos.load.send_outcomes import LoadMetrics, SentRecords
from kcluster.tools.chaos.load.topic import LoadTopic
from kcluster.tools.chaos.load_checks import anomaly_causes
from kcluster.tools.chaos.load_checks.anomaly_causes import FINDINGS_MAX
from kcluster.tools.chaos.load_checks.check_result import CheckResult
from kcluster.tools.chaos.load_checks.fault_periods import faults_during
from kcluster.tools.chaos.load_checks.records import RecordChecker, ReplicaToCheck
from kcluster.tools.chaos.load_checks.replicas import (
    BEHIND_S,
    ReplicaBatch,
    UnreadableReplica,
    read_from_broker,
    read_from_files,
)
from kcluster.tools.chaos.load_checks.timeline_marks import timeline_marks
from kcluster.tools.chaos.load_checks.transactions import (
    CommittedReads,
    TransactionHistory,
    check_transactions,
    count_outcomes,
)
from kcluster.tools.chaos.reports.report import (
    LoadReport,
    LoadSettings,
    LoadTimeline,
    ReplicaReport,
    ShareCounts,
    make_report,
)

if TYPE_CHECKING:
    from kcluster.tools.chaos.load.share_group import LoadShareGroup


@dataclass(slots=True)
class FinalPartitionState:
    """The state of a partition after the writing. Offsets are -1 if no broker responded."""

    leader: int = -1
    replicas: list[int] = field(default_factory=list)
    isr: list[int] = field(default_factory=list)
    log_start_offset: int = -1
    high_watermark: int = -1
    has_leader_responded: bool = False

    @property
    def complete_replicas(self) -> list[int]:
        """The brokers whose replicas must have all acknowledged records. Without a high watermark,
        followers cannot be compared with their leader, so only its whole log is checked."""
        if self.high_watermark >= 0:
            return self.isr
        return [self.leader] if self.has_leader_responded else []

    @property
    def is_in_sync(self) -> bool:
        """Whether the partition has a leader that has responded, and a full ISR."""
        return self.leader >= 0 and self.isr == self.replicas and self.high_watermark >= 0


@dataclass(frozen=True, slots=True, kw_only=True)
class FinishedLoad:
    """Everything that a load has sent and received, as the input of the checkers. `ends`,
    `consumed` and `consumed_again` have one entry for each partition."""

    plan: LoadPlan
    settings: LoadSettings
    command: str
    local_cluster: str | None
    """The name of the cluster, if its files and its journal are on this machine."""
    topic: LoadTopic
    generator: RecordGenerator
    streams: list[SentRecords]
    metrics: LoadMetrics
    ends: list[FinalPartitionState]
    consumed: list[ConsumedRecords]
    consumed_again: list[ConsumedRecords]
    """What a new consumer received after the load; only with transactions."""
    share: LoadShareGroup | None
    groups: GroupMemberHistory
    histories: list[TransactionHistory]
    notes: list[str]
    is_drained: bool
    """Whether the readers have reached the end."""
    is_read_again: bool
    is_settled: bool


def check_load(load: FinishedLoad, admin: Admin | None, last_ms: int) -> LoadReport:
    """Check a finished load for anomalies, and return its report.

    `admin` fetches the replicas of a cluster that is not local; it is None if no broker can be
    reached. The report counts the faults until the wall clock time `last_ms`, inclusive.
    """
    plan = load.plan
    settings = load.settings
    cluster = load.local_cluster
    checker = RecordChecker(load.generator, load.streams, plan.acks)
    result = checker.result
    is_drained = load.is_drained and load.share is None
    replicas, logs = _check_replicas(load, admin, checker, is_drained=is_drained)
    transactions = None
    if plan.has_transactions:
        readings = [
            CommittedReads("the readers", load.consumed, is_drained),
            CommittedReads("a new consumer", load.consumed_again, load.is_read_again),
        ]
        starts = [end.log_start_offset for end in load.ends]
        check_transactions(
            result=result,
            generator=load.generator,
            histories=load.histories,
            readings=readings,
            log_starts=starts,
            flags=checker.flags,
        )
        transactions = count_outcomes(load.histories)
        logs = [consumed.tokens for consumed in load.consumed_again]
    share = _check_share_group(load, result, logs)
    for name, example in groups.find_anomalies(load.groups, {}):
        result.anomalies.add(name, example)

    events = list(read_events(cluster_directory(cluster) / "logs")) if cluster else []
    begun_ms = load.metrics.begun_ms
    samples = load.metrics.sampler.samples()
    until_ms = samples.timeline_end_ms(settings.seconds)
    timeline = Timeline(has_partitions=False)
    events = timeline.apply_journal(events)
    faults = faults_during(timeline, begun_ms, until_ms)
    producer = anomaly_causes.ProducerGuarantees(settings.acks, settings.is_idempotent)
    findings = anomaly_causes.explain_anomalies(
        result=result,
        topic=plan.topic,
        producer=producer,
        events=events,
        begun_ms=begun_ms,
        clock=format_time_of_day,
        timeline=timeline,
    )
    marks = timeline_marks(events, findings, plan.topic, begun_ms, until_ms)
    notes = list(load.notes)
    if (left_out := len(findings) - FINDINGS_MAX) > 0:
        notes.append(f"{pluralize(left_out, 'place')} with fewer records are not listed")
    # Transactions and share groups have checkers of their own, which know what readers received.
    has_unchecked = result.expired_unread > 0 and not plan.has_transactions and share is None
    if has_unchecked:
        unread = pluralize(result.expired_unread, "record")
        notes.append(f"{unread} could not be checked: they expired before a reader received them")
    unclean_share_state = anomaly_causes.uncleanly_elected_partitions(
        events, SHARE_STATE_TOPIC, begun_ms
    )
    report = make_report(
        load=settings,
        metrics=load.metrics,
        result=result,
        replicas=replicas,
        notes=notes,
        repeated=sum(consumed.repeated for consumed in load.consumed),
        is_settled=load.is_settled and not has_unchecked,
        transactions=transactions,
        findings=findings[:FINDINGS_MAX],
        timeline=LoadTimeline(begun_ms, samples, faults, marks),
        unclean_partitions=anomaly_causes.uncleanly_elected_partitions(
            events, plan.topic, begun_ms
        ),
        share=share,
        has_lost_share_state=bool(unclean_share_state),
        command=load.command,
    )
    if cluster is None:
        return report
    return replace(report, faults_struck=count_injected_faults(events, begun_ms, last_ms))


def _check_replicas(
    load: FinishedLoad, admin: Admin | None, checker: RecordChecker, *, is_drained: bool
) -> tuple[list[ReplicaReport], list[Sequence[int]]]:
    """Read and check every replica, and return a report for each.

    With a share group, also return for each partition which sent record is at each offset.
    """
    reports: list[ReplicaReport] = []
    logs: list[Sequence[int]] = []
    directories = _broker_directories(load.local_cluster) if load.local_cluster else {}
    has_seen_all = load.plan.readers and not load.plan.has_transactions
    for partition, end in enumerate(load.ends):
        tp = TopicPartition(load.plan.topic, partition)
        # The leader may have changed since all replicas were in sync.
        if admin is not None:
            for state in load.topic.partition_states(admin):
                if state.index == partition and state.leader >= 0:
                    end.leader = state.leader
        brokers = end.replicas or [
            broker for broker, path in directories.items() if (path / str(tp)).is_dir()
        ]
        in_sync = end.complete_replicas
        replicas = [ReplicaToCheck(broker, is_in_sync=broker in in_sync) for broker in brokers]
        for replica in replicas:
            if load.local_cluster:
                replica.batches = _read_replica_files(directories, tp, end, replica)
            else:
                replica.batches = _fetch_batches(admin, tp, end, replica)
        begin = load.consumed[partition].begin_offset
        log_start = max(end.log_start_offset, 0)
        consumed = load.consumed[partition] if has_seen_all else None
        tokens = checker.check_partition(
            tp, begin, log_start, replicas, consumed, is_drained=is_drained
        )
        if load.share is not None:
            logs.append(tokens)
        reports += [
            ReplicaReport(
                partition=partition,
                broker=replica.broker,
                is_leader=replica.broker == end.leader,
                is_in_sync=replica.is_in_sync,
                records=replica.records,
                end_offset=replica.end_offset,
                problem=replica.problem,
                is_high_watermark_known=end.high_watermark >= 0,
            )
            for replica in replicas
        ]
    return reports, logs


def _check_share_group(
    load: FinishedLoad, result: CheckResult, tokens: list[Sequence[int]]
) -> ShareCounts | None:
    """Check the deliveries of the load's share group, if it has one.

    `tokens` identifies the records that the group had to deliver, by partition.
    """
    if (share := load.share) is None:
        return None
    from kcluster.tools.chaos.load_checks.share_groups import FinalLog, check_deliveries  # noqa: PLC0415 - only for --share

    logs = [
        FinalLog(expected, end.log_start_offset, start)
        for expected, end, start in zip(tokens, load.ends, share.start_offsets, strict=True)
    ]
    return check_deliveries(result, load.plan.topic, share.deliveries, logs, share.delivery_limit)


def _fetch_batches(
    admin: Admin | None, tp: TopicPartition, end: FinalPartitionState, replica: ReplicaToCheck
) -> Iterator[ReplicaBatch]:
    if admin is None or end.high_watermark < 0:
        raise UnreadableReplica(f"the high watermark of {tp} is not known")
    begin = max(end.log_start_offset, 0)
    behind_s = BEHIND_S if replica.is_in_sync else 0.0
    yield from read_from_broker(
        admin=admin,
        broker=replica.broker,
        tp=tp,
        begin_offset=begin,
        end_offset=end.high_watermark,
        stall_timeout_s=behind_s,
    )


def _read_replica_files(
    directories: dict[int, Path],
    tp: TopicPartition,
    end: FinalPartitionState,
    replica: ReplicaToCheck,
) -> Iterator[ReplicaBatch]:
    if replica.broker not in directories:
        raise UnreadableReplica(f"broker {replica.broker} has no directory on this machine")
    directory = directories[replica.broker]
    end_offset = end.high_watermark if end.high_watermark >= 0 else None
    if not replica.is_in_sync:
        # The replica's next leader may still truncate the records above the replica's own high
        # watermark.
        high_watermark = _read_high_watermark(directory, tp)
        end_offset = high_watermark if end_offset is None else min(high_watermark, end_offset)
    yield from read_from_files(directory / str(tp), end_offset)


def _broker_directories(cluster: str) -> dict[int, Path]:
    """The log directories of a cluster by broker id. The cluster need not run."""
    paths = own_entries(cluster_directory(cluster), Entry.BROKER)
    return {int(path.name.removeprefix("broker-")): path for path in paths}


def _read_high_watermark(directory: Path, tp: TopicPartition) -> int:
    """The high watermark in a broker's checkpoint file; 0 if it is not there."""
    try:
        return parse_offsets((directory / HIGH_WATERMARKS).read_bytes()).get(tp, 0)
    except OSError, CorruptLogError:
        return 0
