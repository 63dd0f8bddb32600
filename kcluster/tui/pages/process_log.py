"""The page that shows the end of a process's log file."""

from __future__ import annotations

import ast
import contextlib
import functools
import re

from rich.cells import chop_cells

from kcluster.basics.process_ids import process_name
from kcluster.core import traces
from kcluster.observe.event_texts import describe_trace
from kcluster.supervisor_client.directories import cluster_directory
from kcluster.tui.page import PageHost
from kcluster.tui.scroll_page import ScrollPage
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.lines import Line, clean, labelled_lines

LOG_BYTES = 128 << 10
"""The page shows this many bytes from the end of the file."""

_TRACE = re.compile(r"(\d{13}) (([A-Z]\w+)\(.*\))")
"""A server writes the time and the `repr` of each trace, because that needs no further imports."""


class ProcessLogPage(ScrollPage):
    name = "Log"
    is_tail = True
    every_s = 1.0

    def __init__(self, host: PageHost) -> None:
        super().__init__(host)
        self._lines: list[str] = []
        self._rows: list[Line] = []
        self._width = 0
        """The width for which `_rows` were wrapped; 0 if they are out of date."""

    def title(self) -> str:
        return f"log of {process_name(self.view.selected)}"

    def fetch(self) -> list[str]:
        name = process_name(self.view.selected)
        with (cluster_directory(self.view.name) / "logs" / f"{name}.log").open("rb") as file:
            end = file.seek(0, 2)
            file.seek(max(0, end - LOG_BYTES))
            lines = file.read(LOG_BYTES).decode("utf-8", "replace").splitlines()
        if end > LOG_BYTES:
            lines = lines[1:]  # The first line may be incomplete.
        return [format_log_line(line) for line in lines]

    def apply_fetched(self, fetched: list[str]) -> None:
        if fetched != self._lines:
            self._lines = fetched
            self._width = 0

    def content_lines(self, width: int) -> list[Line]:
        if self._width != width:
            self._width = width
            self._rows = [row for text in self._lines for row in _wrap_log_line(text, width)]
        return self._rows


@functools.lru_cache(maxsize=LOG_BYTES // 32)
def format_log_line(line: str) -> str:
    """Make a line of a server's log file readable. A line with the `repr` of a trace event becomes
    the sentence that `kcluster events` prints for it, or else the trace's name and fields in words.
    Other lines stay as they are."""
    match = _TRACE.fullmatch(line)
    if not match or not hasattr(traces, match[3]):
        return line
    try:
        call = ast.parse(match[2], mode="eval").body
        fields = {str(field.arg): ast.literal_eval(field.value) for field in call.keywords}  # type: ignore[attr-defined]
    except SyntaxError, ValueError, TypeError, AttributeError, RecursionError:
        return line
    description = None
    with contextlib.suppress(TypeError):  # An earlier release has written other fields.
        description = describe_trace(getattr(traces, match[3])(**fields))
    subject = ""
    if topic := fields.pop("topic", ""):
        partition = fields.pop("partition", -1)
        subject = f"{topic}: " if partition == -1 else f"{topic}-{partition}: "
    if description is not None:
        return f"{match[1]} {subject}{description[1]}"
    name = re.sub(r"(?<=.)(?=[A-Z])", " ", match[3]).lower()
    values = (f"{field.replace('_', ' ')} {value}" for field, value in fields.items())
    return f"{match[1]} {subject}{', '.join([name, *values])}"


def _wrap_log_line(text: str, width: int) -> list[Line]:
    """Wrap one line of a log file into rows. The wall clock time in ms at its
    beginning is shown as a time of day."""
    text = clean(text.expandtabs(4))
    at_ms, blank, rest = text.partition(" ")
    if not blank or len(at_ms) != 13 or not at_ms.isdecimal():
        at_ms = ""
        rest = text
    clock = f" {figures.clock(int(at_ms))} " if at_ms else " "
    return labelled_lines((clock, "dim"), chop_cells(rest, max(width - len(clock), 20)) or [""])
