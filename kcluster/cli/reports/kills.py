"""Prints the kills of `kcluster kill-broker` as text: each kill when it happens, and the report."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kcluster.basics import clock
from kcluster.basics.wording import duration_text, pluralize
from kcluster.cli.framework import output
from kcluster.cli.reports.process_change import ProcessChangeNotes
from kcluster.cli.reports.verdict import VerdictFormat, print_verdict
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
    from kcluster.tools.chaos.kill_run import KillRunOptions
    from kcluster.tools.chaos.reports.run_report import RunReport


class KillPrinter:
    """`execute_plan` calls `before_kill`, `on_kill` and `on_step`. With `-o json`, nothing is
    printed."""

    def __init__(
        self,
        connections: ProcessConnections,
        plan: KillPlan,
        output_format: VerdictFormat,
        run: KillRunOptions | None = None,
    ) -> None:
        self._plan = plan
        self._format = output_format
        self._is_run = run is not None
        has_load = run is not None and run.has_load
        is_wide = output_format is VerdictFormat.WIDE
        self._has_summary = has_load or plan.times > 1
        self._has_steps = output_format.is_text and (is_wide or not has_load)
        """Whether the steps of each failover come before the report, on standard output."""
        self._has_isrs = is_wide or not (self._has_summary or plan.until == "recovered")
        self._connections = connections
        self._notes: ProcessChangeNotes | None = None
        self._kills = 0
        self._printed_lines = 0
        """How many lines of a kill with --pause-followers are printed."""
        self._changes: list[str] = []
        """The lines about the leaders and ISRs that the last kill has changed."""

    def before_kill(self) -> None:
        if self._notes is None:
            self._notes = ProcessChangeNotes(
                self._connections, has_isrs=self._has_isrs, has_losses=not self._is_run
            )
        else:
            self._notes.begin_change()

    def on_kill(self, ids: list[int]) -> None:
        """Announce a kill of a run, unless the line with its steps follows at once."""
        self._kills += 1
        if self._is_run and not (self._has_steps and self._plan.until == "none"):
            now = clock.format_time_of_day(clock.wall_ms())
            output.note(f"{now}  {_name_kill(self._kills, self._plan, ids)}")

    def on_step(self, step: Failover | LeaderAheadResult) -> None:
        if isinstance(step, LeaderAheadResult):
            print_line = output.print_line if self._has_steps else output.note
            for line in step.report_lines[self._printed_lines :]:
                print_line(line)
            self._printed_lines = len(step.report_lines)
            return
        if self._has_steps and self._has_summary:
            output.print_line(_format_kill(self._kills, self._plan, step))
        elif self._has_steps:
            for failover_step in step.steps():
                output.print_line(format_step(failover_step))
        # These lines wait for the new metadata, which must not delay another kill.
        if self._notes is not None and self._kills == self._plan.times:
            self._changes = self._notes.describe_change(list(step.victims))

    def print_report(self, result: KillResult, report: RunReport) -> None:
        """Print the report of a run, the times of its failovers, and the state of the cluster."""
        if self._format is VerdictFormat.JSON:
            return
        print_verdict(report, self._format)
        if self._format.is_text and self._has_summary and (self._has_steps or self._kills > 1):
            self._print_count(result)
            _print_stage_times(result)
        if self._has_summary or result.error is None:
            self.print_cluster(result)

    def print_cluster(self, result: KillResult) -> None:
        if self._notes is None or not result.failovers:
            return
        victims = list(dict.fromkeys(id for kill in result.failovers for id in kill.victims))
        lines = list(self._changes)
        if self._has_summary:
            then = "then " if lines else ""
            lines += [then + line for line in self._notes.describe_change([])]
        lines += self._notes.describe_state(
            victims, self._plan.restart_after_ms, has_lost_files=self._plan.loses_files
        )
        for line in lines:
            output.note(line)

    def _print_count(self, result: KillResult) -> None:
        """Print "1 kill", "3 kills", or "2 of 3 kills" if the kills have ended early."""
        planned = self._plan.times
        of = f" of {planned}" if len(result.failovers) < planned else ""
        seed = "" if self._plan.seed is None else f", --seed {self._plan.seed}"
        output.print_line(f"{len(result.failovers)}{of} {'kills' if planned > 1 else 'kill'}{seed}")


def _print_stage_times(result: KillResult) -> None:
    for name, spread in summarize_stages(result.failovers).items():
        times = f"p50 {spread.p50_ms:>8,.1f} ms   worst {spread.worst_ms:>8,.1f} ms"
        output.print_line(f"  {name.replace('_', ' '):<12} {times}")


def _name_kill(number: int, plan: KillPlan, ids: list[int]) -> str:
    width = len(str(plan.times))
    return f"kill {number:>{width}} of {plan.times}  {process_names(ids)}"


def _format_kill(number: int, plan: KillPlan, failover: Failover) -> str:
    parts = [_name_kill(number, plan, list(failover.victims))]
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
