"""The page with the whole diagnosis, of which the header has only a summary."""

from __future__ import annotations

from kcluster.basics.command_hints import runnable
from kcluster.observe.diagnosis.availability import describe_availability
from kcluster.observe.diagnosis.problems import Kind
from kcluster.observe.diagnosis.steps import Action
from kcluster.observe.diagnosis.texts import describe_problem, describe_step
from kcluster.tui.scroll_page import ScrollPage
from kcluster.tui.widgets.lines import Line, clean, labelled_lines, wrap_lines

LABELS = {Kind.FAULT: "injected", Kind.EXPLAINED_STALL: "symptom"}
"""The labels of what the header does not count as a problem."""
LABEL = 10
"""The width of the column for the labels."""


class Problems(ScrollPage):
    name = "Problems"

    def content_lines(self, width: int) -> list[Line]:
        view = self.view
        assert view.snapshot is not None
        effects = view.effects if view.is_external else describe_availability(view.snapshot)
        entries = [
            *(("warning", f"{text}: {command}") for text, command in view.warnings),
            *((LABELS.get(p.kind, "problem"), describe_problem(p)) for p in view.diagnosis),
            *(("clients", text) for text in effects),
        ]
        for number, step in enumerate(view.steps, 1):
            entries.append((f"step {number}", describe_step(step)))
            if step.action is Action.ABORT:
                entries.append(("", runnable(step.command_line(f" -c {view.name}"))))
        lines: list[Line] = []
        for label, text in entries:
            texts = wrap_lines(clean(text), width - LABEL)
            lines += labelled_lines((f" {label}".ljust(LABEL), "label"), texts)
        return lines
