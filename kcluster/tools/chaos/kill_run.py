"""Makes a run of the kills of `kcluster kill-broker`: it watches all topics, and writes a report.

begin to watch --> kills, with or without a checked load --> examine the topics --> RunReport
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Container
from typing import NamedTuple

from kcluster.cluster.operations.impact import ImpactWatch
from kcluster.cluster.operations.kill import KillPlan, KillResult
from kcluster.cluster.process_connections import ProcessConnections
from kcluster.supervisor_client.cluster_file import ClusterFile
from kcluster.tools.chaos.reports import last_verdict
from kcluster.tools.chaos.reports.run_report import RunFailure, RunReport


class KillRunOptions(NamedTuple):
    has_load: bool
    max_outage_ms: int | None
    command: str
    """The command line that repeats the run."""


def wait_for_outcome(plan: KillPlan, options: KillRunOptions) -> None:
    """Let the plan wait for the recovery if the run has no result before that. A load waits for it
    anyway, and so does a kill with paused followers."""
    needs_recovery = plan.loses_files or options.max_outage_ms is not None
    waits_anyway = options.has_load or plan.pauses_followers or plan.until != "none"
    if needs_recovery and not waits_anyway and plan.restart_after_ms is not None:
        plan.until = "recovered"


def run_kills(
    connections: ProcessConnections,
    cluster_file: ClusterFile,
    plan: KillPlan,
    options: KillRunOptions,
    *,
    kill: Callable[[], KillResult],
    on_note: Callable[[str], None],
    is_interrupted: Callable[[], bool],
) -> tuple[KillResult, RunReport]:
    """Call `kill`, which carries out the plan. Return its result and the report, which is also
    stored for `kcluster chaos report`. Raises UsageError if the run cannot begin."""
    watch = ImpactWatch(connections, _left_over_topics(plan, cluster_file.name))
    with contextlib.closing(watch):
        load = None
        if options.has_load:
            from kcluster.tools.chaos.kill_under_load import KillCheck  # noqa: PLC0415 - its clients take long to import

            check = KillCheck(
                connections,
                cluster_file,
                plan,
                command=options.command,
                on_note=on_note,
                is_interrupted=is_interrupted,
            )
            result, load = check.run(kill)
        else:
            result = kill()
        kills = len(result.failovers) + (result.ahead is not None)
        if result.error is not None and not kills and load is None:
            raise result.error
        own_topics = [load.load.topic] if load is not None and load.has_begun else []
        impact = watch.examine(own_topics, options.max_outage_ms)
    error = result.error
    report = RunReport(
        command=options.command,
        of_load=load,
        other_topics=impact,
        faults_struck=load.faults_struck if load is not None and load.has_begun else kills,
        failure=None if error is None else RunFailure(error.what, error.exit_code),
        is_interrupted=result.is_interrupted,
    )
    if problem := last_verdict.save_report(report, cluster_file.name):
        on_note(problem)
    return result, report


def _left_over_topics(plan: KillPlan, cluster: str) -> Container[str]:
    if not plan.loses_files:  # Nothing else loses records of a topic with a load's settings.
        return ()
    from kcluster.tools.chaos.load.topic_choice import left_over_topics  # noqa: PLC0415 - as above

    return left_over_topics(cluster)
