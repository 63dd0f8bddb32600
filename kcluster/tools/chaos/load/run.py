"""Runs a checked load from its first record to its report.

`kcluster load` calls `run_load`, and the TUI has a worker process call it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from kcluster.processes.worker import Interrupts
from kcluster.tools.chaos.load.load import Load
from kcluster.tools.chaos.load.plan import LoadTask
from kcluster.tools.chaos.reports import last_verdict
from kcluster.tools.chaos.reports.report import Figures, Report

TICK_S: Final = 0.25
"""The time between two figures."""


class WritingEnded(msgspec.Struct, frozen=True):
    figures: Figures


Progress = Figures | WritingEnded | str
"""A text is a note for the user."""


def run_load(
    task: LoadTask, on_progress: Callable[[Progress], object], interrupts: Interrupts
) -> Report:
    """Write until the duration is over or an interrupt arrives. Return the report, which is also
    stored for `kcluster chaos report`. Raises UsageError when the load cannot begin."""
    load = Load(task.plan, task.cluster, task.command, bootstrap=task.bootstrap, target=task.target)
    load.prepare()
    with interrupts() as interrupted:
        load.start()
        while not interrupted.wait(TICK_S) and not load.is_over:
            on_progress(load.tick())
        load.stop()
        on_progress(WritingEnded(load.tick()))
        on_progress("writing has ended; waiting for acknowledgements and for all replicas in sync")
        load.finish()
        on_progress("reading every replica")
        report = load.judge()
        if problem := last_verdict.save(report, task.cluster, task.bootstrap):
            on_progress(problem)
    return report
