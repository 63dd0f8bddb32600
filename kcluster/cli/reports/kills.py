"""Prints the kills of `kcluster kill-broker` as text: each kill when it happens, and the report."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from kcluster.basics.wording import duration_text, pluralize
from kcluster.cli.framework import output
from kcluster.cli.framework.options import Format
from kcluster.cli.reports.process_change import ProcessChangeNotes
from kcluster.cli.reports.verdict import print_findings, print_impact, print_text_report
from kcluster.cluster.operations.kill import (
    STEPS,
    KillPlan,
    KillResult,
    has_reached_stage,
    summarize_stages,
    time_to_stage_ms,
)
from kcluster.cluster.operations.leader_ahead import LeaderAheadResult
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.observe.failover_steps import Failover, FailoverStep
from kcluster.supervisor_client.process_commands import process_names

if TYPE_CHECKING:
    from kcluster.observe.topic_impact import TopicImpact
    from kcluster.tools.chaos.reports.report import LoadReport

MARKS: Final = {"ok": "ok", "incomplete": "warning", "untested": "warning"}
"""The mark of each verdict that is not a failure."""


class KillPrinter:
    """`execute_plan` calls `before_kill` and `on_step`. With `-o json`, nothing is printed."""

    def __init__(
        self,
        connections: ProcessConnections,
        plan: KillPlan,
        output_format: Format,
        *,
        has_check: bool,
    ) -> None:
        self._plan = plan
        self._format = output_format
        self._has_check = has_check
        self._has_summary = has_check or plan.times > 1
        has_report = self._has_summary or plan.until == "recovered"
        self._has_isrs = output_format is Format.WIDE or not has_report
        self._connections = connections
        self._notes: ProcessChangeNotes | None = None
        self._kills = 0
        self._printed_lines = 0
        """How many lines of a kill with --pause-followers are printed."""
        self._changes: list[str] = []
        """The lines about the leaders and ISRs that the last kill has changed."""

    def before_kill(self) -> None:
        if self._notes is None:
            self._notes = ProcessChangeNotes(self._connections, has_isrs=self._has_isrs)
        else:
            self._notes.begin_change()

    def on_step(self, step: Failover | LeaderAheadResult) -> None:
        if self._format is Format.JSON:
            return
        if isinstance(step, LeaderAheadResult):
            for line in step.report_lines[self._printed_lines :]:
                output.print_line(line)
            self._printed_lines = len(step.report_lines)
            return
        self._kills += 1
        if not self._has_summary:
            for failover_step in step.steps():
                output.print_line(format_step(failover_step))
        elif self._has_check and self._format is not Format.WIDE:
            output.note(_format_kill(self._kills, self._plan, step))  # The verdict comes first.
        else:
            output.print_line(_format_kill(self._kills, self._plan, step))
        # These lines wait for the new metadata, which must not delay another kill.
        if self._notes is not None and self._kills == self._plan.times:
            self._changes = self._notes.describe_change(list(step.victims))

    def print_report(
        self, result: KillResult, report: LoadReport | None, impact: TopicImpact | None
    ) -> None:
        """Print the verdict, what the kills have done to the cluster, and the details."""
        if self._format is Format.JSON:
            return
        is_wide = self._format is Format.WIDE
        if report is None:
            if self._has_summary and result.failovers:
                self._print_count(result)
                _print_stage_times(result)
            if impact is not None:
                from kcluster.observe.impact_texts import impact_sentence

                if sentence := impact_sentence(impact):
                    output.print_marked_line(MARKS.get(impact.verdict, "wrong"), sentence)
                print_impact(impact, has_own_topic=False, is_wide=is_wide)
            if self._has_summary or result.error is None:
                self._print_cluster(result)
            return

        from kcluster.tools.chaos.reports.wording import kill_verdict

        is_ok_but_failed = report.verdict == "ok" and result.failure
        mark = "warning" if is_ok_but_failed else MARKS.get(report.verdict, "wrong")
        verdict = kill_verdict(report, self._count_kills(result), result.failure)
        output.print_marked_line(mark, verdict)
        if impact is not None:
            print_impact(impact, has_own_topic=report.has_begun, is_wide=is_wide)
        self._print_cluster(result)
        if not report.has_begun:
            return
        if is_wide:
            self._print_count(result)
            _print_stage_times(result)
            print_text_report(report, is_wide=True, has_impact=False)
        else:
            if len(result.failovers) > 1:
                _print_stage_times(result)
            print_findings(report)

    def _print_cluster(self, result: KillResult) -> None:
        if self._notes is None or not result.failovers:
            return
        victims = list(dict.fromkeys(id for kill in result.failovers for id in kill.victims))
        lines = list(self._changes)
        if self._has_summary:
            then = "then " if lines else ""
            lines += [then + line for line in self._notes.describe_change([])]
        lines += self._notes.describe_state(victims, self._plan.restart_after_ms)
        for line in lines:
            output.note(line)

    def _count_kills(self, result: KillResult) -> str:
        """Return "1 kill", "3 kills", or "2 of 3 kills" if the kills have ended early."""
        planned = self._plan.times
        of = f" of {planned}" if len(result.failovers) < planned else ""
        return f"{len(result.failovers)}{of} {'kills' if planned > 1 else 'kill'}"

    def _print_count(self, result: KillResult) -> None:
        seed = "" if self._plan.seed is None else f", --seed {self._plan.seed}"
        output.print_line(self._count_kills(result) + seed)


def _print_stage_times(result: KillResult) -> None:
    for name, spread in summarize_stages(result.failovers).items():
        times = f"p50 {spread.p50_ms:>8,.1f} ms   worst {spread.worst_ms:>8,.1f} ms"
        output.print_line(f"  {name.replace('_', ' '):<12} {times}")


def _format_kill(number: int, plan: KillPlan, failover: Failover) -> str:
    width = len(str(plan.times))
    parts = [f"kill {number:>{width}} of {plan.times}  {process_names(list(failover.victims))}"]
    for step in STEPS:
        ms = time_to_stage_ms(failover, step)
        if ms is not None:
            parts.append(f"{step.replace('_', ' ')} {ms:,.1f} ms")
    if failover.were_all_fenced:
        parts.append("no failover: fenced already")
    if not has_reached_stage(failover, plan.until):
        parts.append(f"last step: {failover.describe_stage()}")
    return "  ".join(parts)


def format_step(step: FailoverStep) -> str:
    """Return the line for one failover step: the time since the signal, the process, and the
    event."""
    late = "   (its event was missed; this is the time of the next check)" if step.is_late else ""
    return f"{step.ms:>9,.1f} ms  {process_names([step.id]):<16} {_describe_step(step)}{late}"


def _describe_step(step: FailoverStep) -> str:
    count = pluralize(step.partitions or 0, "partition")
    after = ""
    if step.first_ms is not None and step.first_ms != step.ms:
        after = f", the first after {step.first_ms:,.1f} ms, the last {step.partition}"
    match step.event:
        case "died" if step.is_silent:
            return "died silently"
        case "detected" if step.no_heartbeat_ms is not None:
            waited = duration_text(step.no_heartbeat_ms)
            return f"detected: fenced after {waited} without a heartbeat"
        case "detected":
            return "detected: fenced"
        case "elected" if not step.partitions:
            return "elected: it led no partition"
        case "elected":
            return f"elected: leaders for the {count} that it led{after}"
        case "first_write":
            return f"first write after the election: {step.partition}"
        case "registered":
            return "registered again"
        case "in_sync":
            return f"back in the ISR of {count}{after}"
    return step.event
