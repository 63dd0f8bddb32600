"""The page with the result of the load that this TUI started. It is shown before the TUI exits."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from kcluster.tui.keys import KeyBinding
from kcluster.tui.overview import status_lines
from kcluster.tui.page import PageHost
from kcluster.tui.scroll_page import ScrollPage
from kcluster.tui.widgets.lines import EMPTY, Line, clean, paragraph

FINDINGS_MAX = 20
"""How many findings are shown: those with the most records. The report has all of them."""

NO_FAULT = "Warning: no fault was triggered under load, so this run says nothing about failures."


class LoadResultPage(ScrollPage):
    name = "Result"
    keys = (KeyBinding("q,ctrl+c,enter", "leave", "q", "", "leave the TUI"),)

    def __init__(self, host: PageHost, leave: Callable[[], object]) -> None:
        super().__init__(host)
        self._leave = leave

    def title(self) -> str:
        return "result of the load"

    def on_leave(self) -> None:
        self._leave()

    def content_lines(self, width: int) -> Sequence[Line]:
        load = self.view.load
        rows: list[Line] = [EMPTY, status_lines.load_line(self.view, load, width), EMPTY]
        if load.is_running:
            texts = [
                "The load has stopped writing. It waits for the replicas that can catch up, and"
                " then reads every replica to look for lost records.",
                "q leaves the TUI at once. The result is then printed in the terminal.",
            ]
        else:
            findings = load.report.findings[:FINDINGS_MAX] if load.report is not None else []
            texts = [f"{finding.text}: {': '.join(finding.causes)}" for finding in findings]
            texts += load.report.incomplete_reasons if load.report is not None else []
            if load.report is not None and load.report.faults_struck == 0:
                texts.insert(0, NO_FAULT)
            texts.append("q leaves the TUI and prints the whole report; esc stays here.")
        for text in texts:
            rows += [*paragraph(clean(text), width - 1), EMPTY]
        return rows
