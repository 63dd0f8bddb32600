"""The time line of a load as SVG: what clients noticed above, faults and elections below.

Everything is drawn on one axis, from the beginning of the writing to the end of the load. The
number of shapes has a bound, because all lists of a report have one.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from kcluster.basics.clock import format_time_of_day
from kcluster.basics.wording import duration_text
from kcluster.tools.chaos.load_checks.fault_periods import FaultPeriod
from kcluster.tools.chaos.load_checks.timeline_marks import ANOMALY
from kcluster.tools.chaos.reports.escaping import escape_text
from kcluster.tools.chaos.reports.report import LoadReport, LoadTimeline
from kcluster.tools.chaos.reports.wording import writer_and_reader_outages

WIDTH: Final = 1000
LEFT: Final = 118
"""Where the axis begins. The labels are to the left of it."""
RIGHT: Final = 970
RATE_HEIGHT: Final = 120
LATENCY_HEIGHT: Final = 96
ROW: Final = 20
"""Height of a row below the two charts."""
GAP: Final = 26
LETTER: Final = 8
"""Width of a letter, at most on average."""

TITLE_MAX: Final = 150
"""Maximum length of the text that appears when the pointer is on a shape."""

SUBJECTS_MAX: Final = 12
"""How many processes, links or disks with faults get their own row. All others share one."""

TICKS_MS: Final = tuple(
    unit * step
    for unit, steps in (
        (1, (100, 200, 500)),
        (1_000, (1, 2, 5, 10, 20, 30)),
        (60_000, (1, 2, 5, 10, 20, 30)),
        (3_600_000, (1, 2, 4, 6, 12, 24, 48, 96, 192, 384, 768)),
    )
    for step in steps
)
TICKS: Final = 10
"""About how many marks the axis has."""


def render_svg(report: LoadReport, timeline: LoadTimeline) -> str:
    return "\n".join(_TimelineChart(report, timeline).svg_lines())


class _TimelineChart:
    def __init__(self, report: LoadReport, timeline: LoadTimeline) -> None:
        self._report = report
        self._timeline = timeline
        self._until_ms = max(timeline.samples.timeline_end_ms(report.load.seconds), 1)

    def _x_position(self, at_ms: float) -> float:
        part = min(max(at_ms / self._until_ms, 0), 1)
        return round(LEFT + part * (RIGHT - LEFT), 1)

    def svg_lines(self) -> Iterator[str]:
        body = [*self._draw_rate_and_latency(), *self._draw_event_rows()]
        bottom = self._bottom
        title = "Throughput, latency, faults and elections during the load"
        yield (
            f'<svg viewBox="0 0 {WIDTH} {bottom + 34}" role="img" aria-label="{title}"'
            ' xmlns="http://www.w3.org/2000/svg">'
        )
        yield from self._draw_time_axis(bottom)
        yield from self._shade_fault_periods()
        yield from body
        yield "</svg>"

    # --- throughput and latency

    def _draw_rate_and_latency(self) -> Iterator[str]:
        samples = self._timeline.samples
        per_s = 1000 / samples.interval_ms
        acknowledged = [count * per_s for count in samples.acknowledged]
        received = [count * per_s for count in samples.received]
        highest = max([*acknowledged, *received, 1])
        # After a time without service, clients catch up. Their peak would flatten the rest of the
        # chart.
        usual = sorted(acknowledged)[len(acknowledged) * 9 // 10] if acknowledged else 0
        scale_max = max(usual * 2, 1)
        scale = min(highest, scale_max)
        bottom = GAP + RATE_HEIGHT

        def rate_y(value: float) -> float:
            return round(bottom - min(value / scale, 1) * RATE_HEIGHT, 1)

        yield _draw_label(GAP + 10, "records per second")
        yield _draw_label(GAP + 26, f"top: {scale:,.0f}", "note")
        if highest > scale:
            yield _draw_label(GAP + 80, f"highest: {highest:,.0f}", "note")
        yield _draw_label(GAP + 48, "acknowledged", "written")
        yield _draw_label(GAP + 64, "received", "read")
        line = self._step_path(acknowledged, rate_y)
        if line:
            first = self._x_position(0)
            yield f'<path class="area" d="{line}V{bottom}H{first}Z"/>'
            yield f'<path class="written" d="{line}"/>'
            yield f'<path class="read" d="{self._step_path(received, rate_y)}"/>'

        slowest = max([ms for ms in samples.p99_ms if ms is not None], default=1.0)
        decades = max(math.ceil(math.log10(max(slowest, 10))), 1)
        top = bottom + GAP
        self._bottom = top + LATENCY_HEIGHT

        def latency_y(value: float) -> float:
            part = math.log10(max(value, 1)) / decades
            return round(self._bottom - part * LATENCY_HEIGHT, 1)

        yield _draw_label(top + 10, "latency")
        yield _draw_label(top + 32, "99 % within", "slow")
        yield _draw_label(top + 48, "half within", "median")
        for decade in range(decades + 1):
            y = latency_y(10**decade)
            yield f'<path class="grid" d="M{LEFT} {y}H{RIGHT}"/>'
            yield f'<text class="note" x="{LEFT + 3}" y="{y - 2}">{10**decade:,} ms</text>'
        yield f'<path class="slow" d="{self._step_path(samples.p99_ms, latency_y)}"/>'
        yield f'<path class="median" d="{self._step_path(samples.p50_ms, latency_y)}"/>'

    def _step_path(self, values: Sequence[float | None], y: Callable[[float], float]) -> str:
        """Return an SVG path with one horizontal step for each interval, and a gap where there is
        no value."""
        interval_ms = self._timeline.samples.interval_ms
        parts = []
        is_drawn = False
        for number, value in enumerate(values):
            if value is not None:
                left = self._x_position(number * interval_ms)
                right = self._x_position((number + 1) * interval_ms)
                begin = f"V{y(value)}" if is_drawn else f"M{left} {y(value)}"
                parts.append(f"{begin}H{right}")
            is_drawn = value is not None
        return "".join(parts)

    # --- rows

    def _draw_event_rows(self) -> Iterator[str]:
        report = self._report
        timeline = self._timeline
        self._bottom += 8
        for who, outage in writer_and_reader_outages(report):
            label = f"{who} waited"
            yield from self._start_row(label)
            for wait in outage.waits:
                yield self._draw_bar("wait", wait.begin_ms, wait.end_ms, label)
        if any(mark.type == ANOMALY for mark in timeline.marks):
            yield from self._draw_marks("anomalies", ANOMALY)
        for subject, faults in _group_by_subject(timeline.faults):
            yield from self._start_row(subject)
            for fault in faults:
                end_ms = self._until_ms if fault.end_ms is None else fault.end_ms
                what = f"{fault.subject} {fault.text}"
                if fault.times > 1:
                    what += f", and {fault.times - 1} more"
                label = "down" if fault.kind == "down" else fault.text
                yield self._draw_bar("fault", fault.begin_ms, end_ms, what, label)
        yield from self._draw_marks("elections", "election")
        yield from self._draw_marks("in-sync replicas", "isr")

    def _draw_marks(self, label: str, type: str) -> Iterator[str]:
        yield from self._start_row(label)
        for mark in self._timeline.marks:
            if mark.type == type:
                more = f", and {mark.events - 1} more" if mark.events > 1 else ""
                title = escape_text(f"{_format_elapsed(mark.at_ms)} {mark.text}{more}", TITLE_MAX)
                place = f"M{self._x_position(mark.at_ms)} {self._bottom - ROW + 3}v{ROW - 5}"
                yield f'<path class="mark {type}" d="{place}"><title>{title}</title></path>'

    def _start_row(self, label: str) -> Iterator[str]:
        self._bottom += ROW
        short = label if len(label) <= 18 else f"{label[:17]}…"
        yield _draw_label(self._bottom - 5, short)
        yield f'<path class="grid" d="M{LEFT} {self._bottom}H{RIGHT}"/>'

    def _draw_bar(self, kind: str, begin_ms: int, end_ms: int, what: str, label: str = "") -> str:
        """Return the SVG of a bar for a time span. `label` is written into the bar if it fits."""
        x = self._x_position(begin_ms)
        y = self._bottom - ROW + 3
        width = max(round(self._x_position(end_ms) - x, 1), 1.5)
        lasted = duration_text(end_ms - max(begin_ms, 0), is_precise=True)
        title = escape_text(f"{_format_elapsed(begin_ms)}, for {lasted}: {what}", TITLE_MAX)
        drawn = (
            f'<rect class="{kind}" x="{x}" y="{y}" width="{width}" height="{ROW - 5}">'
            f"<title>{title}</title></rect>"
        )
        if label and len(label) * LETTER < width:
            drawn += f'<text class="inside" x="{x + 5}" y="{y + 11}">{escape_text(label)}</text>'
        return drawn

    # --- the background

    def _shade_fault_periods(self) -> Iterator[str]:
        """Yield the shaded areas behind the charts for the times at which any fault was active."""
        spans: list[tuple[int, int]] = []
        for fault in self._timeline.faults:
            begin_ms = max(fault.begin_ms, 0)
            end_ms = self._until_ms if fault.end_ms is None else fault.end_ms
            if spans and begin_ms <= spans[-1][1]:
                begin_ms, last_ms = spans.pop()
                end_ms = max(end_ms, last_ms)
            spans.append((begin_ms, end_ms))
        height = RATE_HEIGHT + GAP + LATENCY_HEIGHT
        for begin_ms, end_ms in spans:
            x = self._x_position(begin_ms)
            width = max(round(self._x_position(end_ms) - x, 1), 1)
            yield f'<rect class="shade" x="{x}" y="{GAP}" width="{width}" height="{height}"/>'

    def _draw_time_axis(self, bottom: float) -> Iterator[str]:
        step = next((tick for tick in TICKS_MS if self._until_ms <= tick * TICKS), TICKS_MS[-1])
        for at_ms in range(0, self._until_ms + 1, max(step, self._until_ms // 100)):
            x = self._x_position(at_ms)
            wall = format_time_of_day(self._timeline.begun_ms + at_ms, with_ms=False)
            yield f'<path class="tick" d="M{x} {GAP}V{bottom + 4}"/>'
            yield f'<text class="axis" x="{x}" y="{bottom + 16}">{_format_elapsed(at_ms)}</text>'
            yield f'<text class="axis note" x="{x}" y="{bottom + 28}">{wall}</text>'


def _group_by_subject(faults: Sequence[FaultPeriod]) -> list[tuple[str, list[FaultPeriod]]]:
    groups: dict[str, list[FaultPeriod]] = {}
    for fault in faults:
        groups.setdefault(fault.subject, []).append(fault)
    rows = sorted(groups.items(), key=lambda item: (len(item[0]), item[0]))  # 10 after 2
    if len(rows) <= SUBJECTS_MAX:
        return rows
    others = [fault for _, several in rows[SUBJECTS_MAX - 1 :] for fault in several]
    return [*rows[: SUBJECTS_MAX - 1], ("others", others)]


def _draw_label(y: float, words: str, kind: str = "") -> str:
    return f'<text class="label {kind}" x="{LEFT - 8}" y="{y}">{escape_text(words)}</text>'


def _format_elapsed(at_ms: float) -> str:
    """Format a time since the beginning of the load, such as 1.5 s, 2:30 or 1:05:00."""
    seconds = at_ms / 1000
    if seconds < 60:
        return f"{seconds:g} s"
    hours, rest = divmod(int(seconds), 3600)
    minutes, rest = divmod(rest, 60)
    return f"{hours}:{minutes:02}:{rest:02}" if hours else f"{minutes}:{rest:02}"
