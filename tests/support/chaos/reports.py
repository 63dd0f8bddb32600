"""Made-up reports: a small one, and one in which every list is as long as it can be."""

from __future__ import annotations

import xml.etree.ElementTree as ET

import msgspec

from kcluster.observe.topic_impact import TopicImpact
from kcluster.tools.chaos.load.service_gaps import SHOWN_MAX, OutageSummary, ServiceGap
from kcluster.tools.chaos.load.throughput_samples import INTERVALS_MAX, LoadSamples
from kcluster.tools.chaos.load_checks.anomaly_causes import FINDINGS_MAX, AnomalyFinding
from kcluster.tools.chaos.load_checks.fault_periods import FAULTS_MAX, FaultPeriod
from kcluster.tools.chaos.load_checks.timeline_marks import SLOTS, TimelineMark
from kcluster.tools.chaos.reports.junit import render_junit
from kcluster.tools.chaos.reports.report import (
    AnomalyReport,
    LoadReport,
    LoadSettings,
    LoadTimeline,
    ReplicaReport,
)
from kcluster.tools.chaos.reports.run_report import RunReport
from kcluster.tools.chaos.reports.verdict import judge
from tests.support.observe.fake_journal import NOON_MS

HOSTILE = "<script>alert(1)</script>\"'&\x00\x1b[31m\u202e]]>"
"""Text that a client could choose, such as the name of a group."""


def small(verdict: str = "ok", **fields: object) -> LoadReport:
    settings = LoadSettings(
        cluster="dev",
        topic="orders",
        run="c0ffee",
        acks=-1,
        is_idempotent=True,
        producers=1,
        readers=1,
        group=None,
        rate=500.0,
        value_bytes=100,
        partitions=6,
        seconds=2.0,
    )
    report = LoadReport(
        schema=1,
        verdict=verdict,
        load=settings,
        records_per_s=500.0,
        p50_ms=5.0,
        p99_ms=9.0,
        longest_gap_ms=12.0,
        longest_partition_gap_ms=12.0,
        sent=1000,
        acknowledged=1000,
        failed=0,
        unknown=0,
        unknown_written=0,
        lost=0,
        duplicated=0,
        reordered=0,
        expired=0,
        polled=1000,
        repeated=0,
        errors={},
        anomalies={},
        replicas=[
            ReplicaReport(
                partition=partition,
                broker=1,
                is_leader=True,
                is_in_sync=True,
                records=0,
                end_offset=0,
                problem="",
            )
            for partition in range(6)
        ],
        notes=[],
    )
    return msgspec.structs.replace(report, **fields)


def lost(
    count: int = 1, *, text: str = "orders-0, offset 7 lost", is_promised: bool = True
) -> LoadReport:
    """With `count` findings."""
    return small(
        "violated" if is_promised else "lost",
        lost=count,
        anomalies={"lost-write": AnomalyReport(count, is_promised, ["an example"], "lost-write")},
        findings=[
            AnomalyFinding(
                anomaly="lost-write",
                partition=0,
                first_offset=7,
                last_offset=7,
                records=1,
                brokers=[],
                text=text,
                causes=["broker 3 was elected", "SIGKILL"],
                at_ms=900,
            )
            for _ in range(count)
        ],
    )


def largest(text: str) -> LoadReport:
    """An hour of load with the most content that a report can have.

    `text` is in every place that has text of clients or of the journal.
    """
    hour_ms = 3_600_000
    interval_ms = hour_ms // INTERVALS_MAX
    waits = [ServiceGap(at, at + 900) for at in range(0, hour_ms, hour_ms // SHOWN_MAX)][:SHOWN_MAX]
    latencies: list[float | None] = [12.34 + number for number in range(INTERVALS_MAX)]
    timeline = LoadTimeline(
        NOON_MS,
        LoadSamples(
            interval_ms,
            [100_000 + number % 7 for number in range(INTERVALS_MAX)],
            [100_000 + number % 5 for number in range(INTERVALS_MAX)],
            latencies,
            latencies,
        ),
        [
            FaultPeriod(
                subject=f"{text}{number % 50}",
                text=text,
                begin_ms=number * 1_700,
                end_ms=number * 1_700 + 900,
            )
            for number in range(FAULTS_MAX)
        ],
        [
            TimelineMark(at, kind, 300, text)
            for at in range(0, hour_ms, hour_ms // SLOTS)
            for kind in ("election", "isr", "anomaly")
        ],
    )
    report = lost(FINDINGS_MAX, text=text)
    return msgspec.structs.replace(
        report,
        load=msgspec.structs.replace(report.load, seconds=3600.0, topic=text, cluster=text),
        errors={f"{text}{number}": 7 for number in range(300)},
        notes=[text] * 3_000,
        command=text,
        writers_waited=OutageSummary(99_000, 900, 5_000, waits),
        readers_waited=OutageSummary(99_000, 900, 5_000, waits),
        course=timeline,
    )


def run_with(load: LoadReport, **fields: object) -> RunReport:
    """Return the report of a run with this load, in which no other topic was written to."""
    report = msgspec.structs.replace(
        RunReport.from_load(load), other_topics=TopicImpact(acknowledged={})
    )
    return msgspec.structs.replace(report, **fields)


def exit_code_of(load: LoadReport) -> int:
    """Return the exit code of `kcluster load` with this result."""
    return judge(RunReport.from_load(load)).exit_code


def failed_cases(report: RunReport) -> dict[str, ET.Element]:
    """Return the failure or the error of each JUnit case that has one, by the name of the case."""
    cases = ET.fromstring(render_junit(report)).iter("testcase")
    return {
        case.attrib["name"]: element
        for case in cases
        for element in case
        if element.tag in ("failure", "error")
    }
