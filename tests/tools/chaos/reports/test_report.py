from __future__ import annotations

from typing import Any

import pytest

from kcluster.tools.chaos.load.send_outcomes import LoadMetrics
from kcluster.tools.chaos.load_checks.records import CheckResult
from kcluster.tools.chaos.reports.report import LoadReport, LoadSettings, ReplicaReport, make_report
from kcluster.tools.chaos.reports.run_texts import compose_report
from kcluster.tools.chaos.reports.wording import verdict_sentence
from tests.support.chaos.reports import exit_code_of, run_with


def report(
    *names: str,
    acks: int = -1,
    lost: int = 0,
    is_settled: bool = True,
    end_offset: int = 9,
    is_acknowledged: bool = True,
) -> LoadReport:
    metrics = LoadMetrics(1)
    metrics.count_sent(0, 10, 0)
    if is_acknowledged:
        metrics.count_acknowledged(0, [(0, 1)], 2_000_000)
        metrics.count_acknowledged(0, [(2_000_000, 7)], 4_000_000)
    metrics.count_unacknowledged(0, 2, "REQUEST_TIMED_OUT", 5_000_000)
    metrics.mark_end_of_writers(5_000_000)
    result = CheckResult(lost=lost)
    for name in names:
        result.add(name, "an example")
    settings = LoadSettings(
        cluster="c",
        topic="load",
        run="run",
        acks=acks,
        is_idempotent=acks == -1,
        producers=1,
        readers=0,
        group=None,
        rate=1000,
        value_bytes=100,
        partitions=1,
        seconds=2.0,
    )
    replicas = [
        ReplicaReport(
            partition=0,
            broker=1,
            is_leader=True,
            is_in_sync=True,
            records=8,
            end_offset=end_offset,
            problem="",
        )
    ]
    return make_report(
        load=settings,
        metrics=metrics,
        result=result,
        replicas=replicas,
        notes=[],
        repeated=0,
        is_settled=is_settled,
    )


@pytest.mark.parametrize(
    ("anomalies", "facts", "verdict", "code"),
    [
        ([], {}, "ok", 0),
        (["lost-write"], {"lost": 1}, "violated", 11),
        (["duplicate"], {}, "violated", 11),
        (["diverged-logs"], {"acks": 0}, "violated", 11),
        (["lost-write"], {"acks": 1, "lost": 1}, "lost", 11),
        (["lost-write"], {"acks": 0, "lost": 1}, "ok", 0),
        (["duplicate"], {"acks": 1}, "ok", 0),
        ([], {"is_settled": False}, "incomplete", 10),
        ([], {"is_acknowledged": False}, "incomplete", 10),
        ([], {"is_acknowledged": False, "acks": 1}, "incomplete", 10),
        ([], {"is_acknowledged": False, "acks": 0}, "ok", 0),
        ([], {"end_offset": -1}, "incomplete", 10),
        (["lost-write"], {"lost": 1, "is_settled": False}, "violated", 11),
    ],
)
def test_the_exit_code_says_whether_something_acknowledged_is_missing(
    anomalies: list[str], facts: dict[str, Any], verdict: str, code: int
) -> None:
    load_report = report(*anomalies, **facts)
    assert (load_report.verdict, exit_code_of(load_report)) == (verdict, code)


def test_a_load_that_has_sent_nothing_is_incomplete() -> None:
    other = report()
    load_report = make_report(
        load=other.load,
        metrics=LoadMetrics(1),
        result=CheckResult(),
        replicas=other.replicas,
        notes=[],
        repeated=0,
        is_settled=True,
    )
    assert exit_code_of(load_report) == 10
    assert "before it had sent a record" in verdict_sentence(load_report)


@pytest.mark.parametrize(
    ("anomalies", "facts", "text"),
    [
        ([], {}, "topic load: 8 records acknowledged, none of them lost"),
        (["lost-write"], {"lost": 3}, "3 lost of 8 records in topic load"),
        (["lost-write"], {"lost": 3, "is_settled": False}, "3 lost of 8 records in topic load"),
        (["duplicate"], {}, "a guarantee does not hold in topic load: duplicate"),
        ([], {"is_settled": False}, "incomplete: in topic load, the check did not finish; no loss"),
        ([], {"is_acknowledged": False}, "incomplete: in topic load, no record was acknowledged"),
    ],
)
def test_the_first_line_of_a_checked_kill_has_the_verdict(
    anomalies: list[str], facts: dict[str, Any], text: str
) -> None:
    headline = compose_report(run_with(report(*anomalies, **facts))).headline.text
    of_user = "your topics: 0 records acknowledged during the run, 0 lost"
    assert headline.startswith(f"{of_user}; {text}")


def test_rate_and_latencies_are_those_of_acknowledged_records() -> None:
    load_report = report()
    assert (load_report.acknowledged, load_report.unknown, load_report.sent) == (8, 2, 10)
    assert load_report.records_per_s == 4.0
    assert load_report.p50_ms == pytest.approx(2, rel=0.03)
    assert load_report.longest_gap_ms == 2.0


def test_with_acks_0_all_outcomes_are_unknown_and_there_are_no_latencies() -> None:
    load_report = report(acks=0)
    assert (load_report.acknowledged, load_report.unknown) == (0, 10)
    assert load_report.p50_ms is load_report.longest_gap_ms is None
