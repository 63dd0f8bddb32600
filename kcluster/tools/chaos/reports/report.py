"""What a checked load has found in its own topic.

The field names are part of the JSON output, so they do not change. `SCHEMA` rises when a field
changes its meaning.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from typing import Final, Literal, TypeAlias

import msgspec

from kcluster.basics.wording import pluralize
from kcluster.guarantee_checks.anomalies import JEPSEN
from kcluster.tools.chaos.load.plan import LoadPlan
from kcluster.tools.chaos.load.send_outcomes import LoadMetrics
from kcluster.tools.chaos.load.service_gaps import SERVICE_MS, OutageSummary
from kcluster.tools.chaos.load.throughput_samples import LoadSamples, round_figure
from kcluster.tools.chaos.load_checks.anomaly_causes import (
    MAY_FOLLOW,
    OF_SHARE_GROUPS,
    AnomalyFinding,
)
from kcluster.tools.chaos.load_checks.check_result import CheckResult
from kcluster.tools.chaos.load_checks.fault_periods import FaultPeriod
from kcluster.tools.chaos.load_checks.records import is_anomaly_forbidden
from kcluster.tools.chaos.load_checks.timeline_marks import TimelineMark

SCHEMA: Final = 1

LoadVerdict: TypeAlias = Literal["ok", "violated", "lost", "incomplete"]


class LoadSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of a load, for its report."""

    cluster: str
    """Name or bootstrap addresses."""
    topic: str
    run: str
    """Random text at the beginning of all values of this load."""
    acks: int
    is_idempotent: bool
    producers: int
    readers: int
    group: str | None
    rate: float | None
    """Requested records per second; null for no limit."""
    value_bytes: int
    partitions: int
    seconds: float
    """Duration of the writing."""
    has_transactions: bool = False
    linger_ms: int = 5
    """How long a batch waits in the producer for more records. Latencies and gaps include this
    wait."""
    gap_resolution_ms: int | None = None
    """The time between two sends to a partition. A gap counts from a send, so the partition may
    have been unavailable for this much longer. Null with transactions, or without a rate."""


class LoadFigures(msgspec.Struct, frozen=True, kw_only=True):
    """Progress of a running load."""

    seconds: float
    recent: int
    """Records acknowledged since the previous figures."""
    p50_ms: float | None
    """Time from send to acknowledgement, of the recent records."""
    p99_ms: float | None
    sent: int
    acknowledged: int
    failed: int
    unknown: int
    under_way: int
    polled: int
    longest_gap_ms: float
    longest_partition_gap_ms: float = 0.0
    """The longest time without an acknowledgement in a single partition, up to now."""


class AnomalyReport(msgspec.Struct, frozen=True):
    count: int
    """How often the anomaly was found. Identical replicas count once."""
    is_promised: bool
    """Whether Kafka guarantees that this does not happen, with these settings of the producer and
    without an unclean election."""
    examples: list[str]
    jepsen: str = ""
    """Jepsen's name for the same anomaly; "" if Jepsen has none."""


class ReplicaReport(msgspec.Struct, frozen=True):
    partition: int
    broker: int
    is_leader: bool
    is_in_sync: bool
    records: int
    """Records of this load in the replica."""
    end_offset: int
    """Exclusive end of the part that was read; -1 if nothing was read."""
    problem: str
    """Why the replica was not read to its end; "" if it was."""
    is_high_watermark_known: bool = True
    """Whether a leader has named the high watermark of the partition."""


class TransactionCounts(msgspec.Struct, frozen=True):
    committed: int
    aborted: int
    unknown: int
    """Transactions that a failed client has left behind: each may be committed or not."""


class ShareCounts(msgspec.Struct, frozen=True):
    """Counts the records of a load by their outcome in its share group."""

    delivery_limit: int
    accepted: int = 0
    """Records whose acceptance a broker has confirmed."""
    archived: int = 0
    """Records whose last permitted delivery a member has seen."""
    probably_accepted: int = 0
    """Records whose acceptance has an unknown result, and that the group's start offset has
    passed."""
    probably_archived: int = 0
    """Records that members release every time, and whose last permitted delivery no member has
    seen. That delivery may have been in a response that was lost."""
    unexplained: int = 0
    """Records that the start offset has passed, though no member has accepted them or seen their
    last permitted delivery. Enough responses were lost that the group may have acted correctly."""
    unfinished: int = 0
    """Records that the group's start offset has not passed."""

    @property
    def is_complete(self) -> bool:
        return not (self.unexplained or self.unfinished)


class LoadTimeline(msgspec.Struct, frozen=True):
    """What happened during the load. Times are in ms since `begun_ms`."""

    begun_ms: int
    """The beginning of the writing by the wall clock, in ms since 1970."""
    samples: LoadSamples
    faults: list[FaultPeriod] = []
    """What was broken, and when."""
    marks: list[TimelineMark] = []
    """Elections and changes of ISRs of the topic, and anomalies."""


class LoadReport(msgspec.Struct, frozen=True, kw_only=True):
    schema: int
    verdict: LoadVerdict
    """ok; violated: a guarantee of Kafka does not hold; lost: acknowledged records are missing;
    incomplete: not everything could be checked."""
    load: LoadSettings
    records_per_s: float
    """Acknowledged records per second; with acks=0, sent records."""
    p50_ms: float | None
    """Time from send to acknowledgement, precise to 2 %; null with acks=0. It includes the
    producer's `linger_ms` and its retries."""
    p99_ms: float | None
    longest_gap_ms: float | None
    """Longest time without an acknowledgement while records were in flight."""
    longest_partition_gap_ms: float | None
    """The longest time without an acknowledgement in a single partition."""
    sent: int
    acknowledged: int
    failed: int
    """Records that were refused, and are certainly not in the log."""
    unknown: int
    """Records that may have been written or not. With acks=0, all that did not fail."""
    unknown_written: int
    """Unknown records that were found in the log."""
    lost: int
    """Acknowledged records (with acks=0: sent ones) that an in-sync replica lacks."""
    duplicated: int
    reordered: int
    expired: int
    """Acknowledged records that retention has deleted."""
    polled: int
    repeated: int
    """Records that readers received more than once."""
    errors: dict[str, int]
    """Number of records that were not acknowledged, by error."""
    anomalies: dict[str, AnomalyReport]
    replicas: list[ReplicaReport]
    notes: list[str]
    """Waits that exceeded their time limit, and parts that could not be checked."""
    transactions: TransactionCounts | None = None
    """With transactions, only committed records count as acknowledged."""
    findings: list[AnomalyFinding] = []
    """Where the anomalies are, with their causes."""
    writers_waited: OutageSummary | None = None
    """The time in which sent records had no answer; null with acks=0, and also with transactions,
    which take longer anyway."""
    readers_waited: OutageSummary | None = None
    """The time in which acknowledged records did not reach the readers; null in the same cases, and
    without readers."""
    course: LoadTimeline | None = None
    diverged: int = 0
    """Replicas whose log differs from the log of another replica in sync."""
    command: str = ""
    """The command that repeats the run."""
    share: ShareCounts | None = None
    """Null unless the readers were members of a share group."""
    faults_struck: int | None = None
    """How many faults were triggered while the program ran, or during the load if there was no
    program. Null if the journal of the cluster cannot be read, as with `--bootstrap`."""

    @property
    def has_begun(self) -> bool:
        """False for the result of `make_empty_report`."""
        return self.load.producers > 0

    @property
    def longest_wait_ms(self) -> int:
        """The longest time in which one partition acknowledged nothing; 0 if that was only normal
        latency."""
        gap_ms = round(self.longest_partition_gap_ms or 0)
        return gap_ms if gap_ms >= SERVICE_MS else 0

    @property
    def lacks_acknowledgements(self) -> bool:
        """Whether the load has asked for acknowledgements, and got none."""
        return self.load.acks != 0 and not self.acknowledged

    @property
    def unchecked_partitions(self) -> list[int]:
        """The partitions in which a loss cannot be found, because no replica that must have all
        acknowledged records could be read."""
        checked = {
            replica.partition
            for replica in self.replicas
            if replica.is_in_sync and not replica.problem
        }
        return sorted(set(range(self.load.partitions)) - checked)

    @property
    def incomplete_reasons(self) -> list[str]:
        """Why the verdict is incomplete, in at least one text; empty for any other verdict."""
        if self.verdict != "incomplete":
            return []
        if not self.sent:
            return ["no record was sent", *self.notes]
        reasons = list(self.notes)
        if self.lacks_acknowledgements:
            reasons.append("no record was acknowledged")
        if self.share is not None and not self.share.is_complete:
            reasons.append("the share group has not finished all records")
        return reasons or ["some replicas were not in sync or could not be read"]

    @property
    def brokers_out_of_sync(self) -> list[int]:
        """The brokers with a replica that was not in its ISR at the end."""
        return sorted({replica.broker for replica in self.replicas if not replica.is_in_sync})


def make_empty_report(plan: LoadPlan, cluster: str, reason: str) -> LoadReport:
    """Return the report of a load that could not begin. Its verdict is incomplete, and its only
    note is `reason`."""
    settings = LoadSettings(
        cluster=cluster,
        topic=plan.topic,
        run="",
        acks=plan.acks,
        is_idempotent=plan.is_idempotent,
        producers=0,
        readers=0,
        group=None,
        rate=plan.rate,
        value_bytes=plan.size,
        partitions=plan.partitions,
        seconds=0.0,
    )
    metrics = LoadMetrics(plan.partitions)
    return make_report(
        settings, metrics, CheckResult(), replicas=[], notes=[reason], repeated=0, is_settled=False
    )


def make_report(
    load: LoadSettings,
    metrics: LoadMetrics,
    result: CheckResult,
    replicas: list[ReplicaReport],
    notes: list[str],
    repeated: int,
    *,
    is_settled: bool,
    transactions: TransactionCounts | None = None,
    findings: Sequence[AnomalyFinding] = (),
    timeline: LoadTimeline | None = None,
    unclean_partitions: Collection[int] = (),
    share: ShareCounts | None = None,
    has_lost_share_state: bool = False,
    command: str = "",
) -> LoadReport:
    """Build the report of a load from its metrics and the checkers' results, and decide its
    verdict.

    `is_settled` means that at the end, every partition had a leader and a full ISR, and the readers
    had reached the end. `unclean_partitions` has the partitions that had an unclean election.
    `has_lost_share_state` means that the state topic of share groups had an unclean election.
    """
    is_acknowledging = load.acks != 0
    has_waits = is_acknowledging and transactions is None
    detected = result.anomalies
    anomalies = {}
    for name, count in sorted(detected.counts.items()):
        is_forbidden = is_anomaly_forbidden(name, load.acks, is_idempotent=load.is_idempotent)
        are_all_unclean = result.partitions_with_anomaly(name) <= set(unclean_partitions)
        follows_election = name in MAY_FOLLOW and are_all_unclean
        follows_state_loss = name in OF_SHARE_GROUPS and has_lost_share_state
        is_promised = is_forbidden and not (follows_election or follows_state_loss)
        examples = detected.examples[name]
        anomalies[name] = AnomalyReport(count, is_promised, examples, JEPSEN.get(name, ""))
    unread = Counter(replica.problem for replica in replicas if replica.problem)
    notes = list(notes)
    notes += [f"{pluralize(count, 'replica')}: {why}" for why, count in sorted(unread.items())]
    # The records of a replica are checked only if it could be read to its end.
    scanned = {
        replica.partition for replica in replicas if replica.end_offset >= 0 and not replica.problem
    }
    are_all_scanned = scanned >= {replica.partition for replica in replicas}
    records = metrics.acknowledged if is_acknowledging else metrics.sent
    is_checked = is_settled and are_all_scanned and records > 0
    verdict: LoadVerdict = "ok"
    if any(anomaly.is_promised for anomaly in anomalies.values()):
        verdict = "violated"
    elif result.lost and is_acknowledging:
        verdict = "lost"
    elif not is_checked or (share is not None and not share.is_complete):
        verdict = "incomplete"
    count = metrics.acknowledged
    gap_ms = metrics.longest_gap_ms(metrics.ended_ns)
    partition_gap_ms = metrics.longest_partition_gap_ms(metrics.ended_ns)
    return LoadReport(
        schema=SCHEMA,
        verdict=verdict,
        load=load,
        records_per_s=round(count / load.seconds, 1) if load.seconds else 0.0,
        p50_ms=round_figure(metrics.latencies.percentile(0.5)) if is_acknowledging else None,
        p99_ms=round_figure(metrics.latencies.percentile(0.99)) if is_acknowledging else None,
        longest_gap_ms=round_figure(gap_ms) if is_acknowledging else None,
        longest_partition_gap_ms=round_figure(partition_gap_ms) if is_acknowledging else None,
        sent=metrics.sent,
        acknowledged=count if is_acknowledging else 0,
        failed=metrics.failed,
        unknown=metrics.unknown if is_acknowledging else metrics.sent - metrics.failed,
        unknown_written=result.unknown_written,
        lost=result.lost,
        duplicated=result.duplicated,
        reordered=result.reordered,
        expired=result.expired,
        polled=metrics.polled,
        repeated=repeated,
        errors=metrics.errors,
        anomalies=anomalies,
        replicas=replicas,
        notes=notes,
        transactions=transactions,
        findings=list(findings),
        writers_waited=metrics.writer_waits.waits.summary() if has_waits else None,
        readers_waited=metrics.reader_waits.waits.summary() if has_waits and load.readers else None,
        course=timeline,
        diverged=detected.counts.get("diverged-logs", 0),
        command=command,
        share=share,
    )
