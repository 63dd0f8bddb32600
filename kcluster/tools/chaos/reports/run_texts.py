"""The parts of a run's report, in the order in which each format shows them. No I/O.

✓ your topics: 8,999 records acknowledged during the run, 0 lost       the headline
3 faults were triggered while the program ran                          the summary
TOPIC   ACKNOWLEDGED  LOST  LONGEST OUTAGE  CAUSE                      the rows
! orders-0 had no leader for 1.1 s: only 1 replica; ...                the details
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

import msgspec

from kcluster.basics.wording import duration_text, pluralize
from kcluster.observe.impact_texts import ImpactLine, describe_impact
from kcluster.observe.topic_impact import SIMILAR_MS, TopicImpact, is_users_topic
from kcluster.tools.chaos.reports.report import LoadReport
from kcluster.tools.chaos.reports.run_report import RunReport
from kcluster.tools.chaos.reports.topic_rows import TopicRow, topic_rows
from kcluster.tools.chaos.reports.verdict import Problem, Verdict, judge
from kcluster.tools.chaos.reports.wording import describe_exit, fault_count_sentence


class UserTotals(msgspec.Struct, frozen=True, kw_only=True):
    """The sums over the user's topics. The fields are those of `TopicRow`."""

    acknowledged: int | None
    lost: int | None
    is_upper_bound: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportParts:
    verdict: Verdict
    headline: ImpactLine
    summary: list[ImpactLine]
    """The problems that the headline does not name, the faults, and the end of the program."""
    rows: list[TopicRow]
    details: list[ImpactLine]
    detailed_load: LoadReport | None
    """The result of the load, if the report shows more of it than its row."""


def compose_report(report: RunReport, *, is_wide: bool = False) -> ReportParts:
    verdict = judge(report)
    load = report.of_load if report.of_load is not None and report.of_load.has_begun else None
    totals = None if report.other_topics is None else sum_user_topics(report.other_topics)
    is_only_writer = totals is None or totals.acknowledged == 0
    has_finding = load is not None and (load.verdict != "ok" or bool(load.anomalies))
    headline, other_problems = _headline(totals, load if is_only_writer else None, verdict, report)
    rows = topic_rows(report, verdict)
    return ReportParts(
        verdict=verdict,
        headline=headline,
        summary=[*map(problem_line, other_problems), *_describe_run(report)],
        rows=rows,
        details=list(_details(report, rows, is_wide=is_wide)),
        detailed_load=load if is_wide or is_only_writer or has_finding else None,
    )


def sum_user_topics(impact: TopicImpact) -> UserTotals:
    losses = [loss for loss in impact.losses if loss.is_of_user]
    lost = sum(loss.records for loss in losses)
    acknowledged = None
    if impact.acknowledged is not None:
        counts = impact.acknowledged.items()
        acknowledged = sum(count for topic, count in counts if is_users_topic(topic))
    is_loss_possible = bool(losses) or not impact.are_losses_known
    return UserTotals(
        acknowledged=acknowledged,
        lost=None if is_loss_possible and not lost else lost,
        is_upper_bound=any(loss.is_upper_bound for loss in losses),
    )


def problem_line(problem: Problem) -> ImpactLine:
    text = f"incomplete: {problem.text}" if problem.name == "incomplete" else problem.text
    return ImpactLine(text, "wrong" if problem.is_failure else "warning")


def _headline(
    totals: UserTotals | None, only_writer: LoadReport | None, verdict: Verdict, report: RunReport
) -> tuple[ImpactLine, list[Problem]]:
    """Return the first line, and the problems that it leaves out. It has the counts, and names the
    worst problem unless that is a loss which the counts show."""
    load_topic = None if report.of_load is None else report.of_load.load.topic
    problems = [it for it in verdict.problems if it.name != "lost" or load_topic in it.topics]
    clauses = [] if totals is None else [_describe_totals(totals)]
    if only_writer is not None and not any(load_topic in it.topics for it in problems):
        acknowledged = pluralize(only_writer.acknowledged, "record")
        of_them = ", none of them lost" if only_writer.acknowledged else ""
        clauses.append(f"topic {load_topic}: {acknowledged} acknowledged{of_them}")
    if not verdict.problems:
        return ImpactLine("; ".join(clauses), "ok"), []
    worst = problem_line(verdict.problems[0])
    if problems[:1] == verdict.problems[:1]:
        clauses.append(worst.text)
        del problems[0]
    return ImpactLine("; ".join(clauses), worst.mark), problems


def _describe_totals(totals: UserTotals) -> str:
    acknowledged = "an unknown number of records"
    if totals.acknowledged is not None:
        acknowledged = pluralize(totals.acknowledged, "record")
    lost = "no loss found"
    if totals.lost is not None:
        lost = f"{'up to ' if totals.is_upper_bound else ''}{totals.lost:,} lost"
        if totals.acknowledged is not None and totals.lost > totals.acknowledged:
            lost += "" if totals.is_upper_bound else " (including older ones)"
    return f"your topics: {acknowledged} acknowledged during the run, {lost}"


def _describe_run(report: RunReport) -> Iterator[ImpactLine]:
    """Yield the faults and the end of the program, unless they are problems, and the remarks."""
    if report.faults_struck is not None and not report.has_too_few_faults:
        yield ImpactLine(fault_count_sentence(report), "" if report.faults_struck else "warning")
    if report.has_program and not report.program_exit_code:
        yield ImpactLine(describe_exit(report.program_exit_code), "")
    for remark in report.remarks:
        yield ImpactLine(remark, "warning")


def _details(report: RunReport, rows: list[TopicRow], *, is_wide: bool) -> Iterator[ImpactLine]:
    for places in report.damaged_topics.values():
        yield from (ImpactLine(place, "wrong") for place in places)
    if (impact := report.other_topics) is not None:
        if not impact.unknown and all(row.is_load for row in rows):
            is_long = impact.longest_failover_ms >= SIMILAR_MS
            time = f", of up to {duration_text(impact.longest_failover_ms)}" if is_long else ""
            other = "other " if rows else ""
            yield ImpactLine(f"no {other}topic had more than an ordinary failover{time}", "")
        yield from describe_impact(impact, is_wide=is_wide)
    for hazard in report.program_warnings:
        yield ImpactLine(f"warning: {hazard.text}", "")
