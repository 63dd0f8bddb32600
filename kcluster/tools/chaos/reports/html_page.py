"""The verdict as one HTML page that needs no other file, for example to attach it to a ticket.

It has no scripts and loads nothing, which its Content-Security-Policy also forbids. Its size has a
bound, whatever the load and the journal have: `SIZE_MAX` is tested.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator
from typing import Final

from kcluster.basics.wording import duration_text, pluralize
from kcluster.observe.impact_texts import ImpactLine
from kcluster.tools.chaos.load_checks.anomaly_causes import AnomalyFinding
from kcluster.tools.chaos.load_checks.timeline_marks import REACTIONS
from kcluster.tools.chaos.reports import chart
from kcluster.tools.chaos.reports.escaping import escape_text
from kcluster.tools.chaos.reports.report import LoadReport, LoadTimeline
from kcluster.tools.chaos.reports.run_report import RunReport
from kcluster.tools.chaos.reports.run_texts import compose_report
from kcluster.tools.chaos.reports.topic_rows import COLUMNS
from kcluster.tools.chaos.reports.wording import (
    anomaly_heading,
    gap_resolution_note,
    latency_scope_note,
    share_outcome_rows,
    sorted_anomalies,
    verdict_sentence,
    writer_and_reader_outages,
)

SIZE_MAX: Final = 2 << 20
"""Upper limit for the size of a page, in bytes. Only a page with long texts that have to be escaped
comes near the limit; an hour of faults has less than 0.5 MB."""

ROWS_MAX: Final = 100
"""Maximum number of rows in each list."""

OPEN_MAX: Final = 6
"""How many findings of an anomaly are shown directly. The others are in a collapsed section, so
that the timeline stays visible."""

TITLES: Final = {
    "ok": "Nothing was lost",
    "violated": "A guarantee was broken",
    "lost": "Acknowledged records were lost",
    "outage": "An outage was too long",
    "failed": "The run has failed",
    "interrupted": "The run was interrupted",
    "incomplete": "Not everything could be checked",
    "untested": "Too few faults were triggered",
}

STYLE: Final = """
:root{--ink:#1d2733;--soft:#5d6b7a;--line:#dde3ea;--paper:#fff;--back:#f4f6f8;--good:#1a7f4b;
--bad:#c0292b;--warn:#b26a00;--one:#2463b8;--two:#d9822b;--three:#7a4fb5}
@media(prefers-color-scheme:dark){:root{--ink:#e3e9ef;--soft:#9aa8b7;--line:#34404d;--paper:#1b232c;
--back:#12181f;--good:#4cc38a;--bad:#ff7b72;--warn:#e3a341;--one:#6ca8f5;--two:#f0a35e;
--three:#b795ea}}
*{box-sizing:border-box}
body{margin:0 auto;max-width:1180px;padding:24px;background:var(--back);color:var(--ink);
font:15px/1.5 system-ui,sans-serif}
h1{margin:0;font-size:24px}h2{margin:28px 0 8px;font-size:17px}h3{margin:14px 0 6px;font-size:15px}
p{margin:4px 0}.soft,.note{color:var(--soft)}
header{border-left:6px solid var(--mark);padding:4px 0 4px 16px}
.ok{--mark:var(--good)}.violated,.lost,.outage,.failed{--mark:var(--bad)}
.incomplete,.untested,.interrupted{--mark:var(--warn)}.warning{color:var(--warn);font-weight:600}
.wrong{color:var(--bad);font-weight:600}
dl{display:grid;grid-template-columns:repeat(auto-fit,minmax(125px,1fr));gap:10px;margin:18px 0}
dl div,figure,table{background:var(--paper);border:1px solid var(--line);border-radius:6px}
dl div{padding:8px 12px}dt{color:var(--soft);font-size:13px}dd{margin:0;font-size:19px}
dd.bad{color:var(--bad)}dd small{display:block;font-size:12px;color:var(--soft)}
figure{margin:0;padding:8px;overflow-x:auto}svg{display:block;width:100%;min-width:760px}
table{border-collapse:collapse;width:100%;font-size:14px}
td,th{padding:6px 10px;border-top:1px solid var(--line);text-align:left;vertical-align:top;
overflow-wrap:anywhere}
th{border-top:0;color:var(--soft);font-weight:500}td.number{text-align:right;white-space:nowrap}
ol{margin:0;padding-left:18px}code{font-family:ui-monospace,monospace;overflow-wrap:anywhere}
summary{cursor:pointer;margin:16px 0 8px;font-weight:600}
svg text{font:11px system-ui,sans-serif;fill:var(--ink)}svg .label{text-anchor:end}
svg .axis{text-anchor:middle}svg .note{fill:var(--soft);font-size:10px}
svg path{fill:none;stroke-width:1.4}svg .grid,svg .tick{stroke:var(--line);stroke-width:1}
svg .area{fill:var(--one);fill-opacity:.13;stroke:none}svg path.written{stroke:var(--one)}
svg path.read{stroke:var(--two)}svg path.slow{stroke:var(--three)}
svg path.median{stroke:var(--good)}
svg text.written{fill:var(--one)}svg text.read{fill:var(--two)}svg text.slow{fill:var(--three)}
svg text.median{fill:var(--good)}svg .shade{fill:var(--bad);fill-opacity:.07}
svg .fault{fill:var(--bad);fill-opacity:.75}svg .wait{fill:var(--warn);fill-opacity:.85}
svg .inside{fill:var(--paper);pointer-events:none}svg .mark{stroke-width:2}
svg .election{stroke:var(--one)}svg .isr{stroke:var(--soft)}
svg .anomaly{stroke:var(--bad);stroke-width:3}
@media print{body{background:none;padding:0}}
"""


def render_html(report: RunReport) -> str:
    parts = compose_report(report)
    title = TITLES[parts.verdict.name]
    style: str = parts.verdict.name
    if parts.verdict.name == "ok" and report.faults_struck == 0:
        title = "No fault was triggered"
        style = "untested"
    body = [
        f'<header class="{style}"><h1>{title}</h1>',
        f"<p>{escape_text(parts.headline.text)}</p>",
        *_render_lines(parts.summary),
        "</header><h2>Topics</h2>",
        *html_table(COLUMNS, (row.cells() for row in parts.rows)),
        *_render_lines(parts.details),
    ]
    if (load := report.of_load) is not None and load.has_begun:
        body += _render_figures(load)
        body += _render_anomalies(load)
        body += _render_timeline(load, load.course) if load.course is not None else ()
        body += _render_errors_and_notes(load)
    if command := report.command_to_share:
        body.append(f"<h2>To repeat it</h2><p><code>{escape_text(command)}</code></p>")
    return wrap_page(title, body)


def _render_lines(lines: list[ImpactLine]) -> Iterator[str]:
    for line in lines[:ROWS_MAX]:
        yield f'<p class="{line.mark}">{escape_text(line.text)}</p>'
    if len(lines) > ROWS_MAX:
        yield f'<p class="soft">and {len(lines) - ROWS_MAX:,} more</p>'


def wrap_page(title: str, body: Iterable[str]) -> str:
    """Return a complete HTML page with `STYLE` around the lines of HTML in `body`."""
    return "\n".join(
        [
            "<!doctype html>",
            '<html lang="en"><head><meta charset="utf-8">',
            '<meta http-equiv="Content-Security-Policy"'
            " content=\"default-src 'none'; style-src 'unsafe-inline'\">",
            '<meta name="viewport" content="width=device-width">',
            f"<title>{escape_text(title)}</title>",
            f"<style>{STYLE}</style></head><body>",
            *body,
            "</body></html>",
        ]
    )


def _render_figures(report: LoadReport) -> Iterator[str]:
    load = report.load
    yield "<h2>kcluster's load</h2>"
    yield f"<p>{escape_text(verdict_sentence(report).capitalize())}.</p>"
    begun = ""
    if report.course is not None:
        moment = time.localtime(report.course.begun_ms // 1000)
        begun = f", from {time.strftime('%Y-%m-%d %H:%M:%S %z', moment)}"
    about = f"{load.seconds:,.1f} s of load on topic {load.topic} of {load.cluster}{begun}"
    yield f'<p class="soft">{escape_text(about)}</p>'
    yield "<dl>"
    committed = "committed" if report.transactions is not None else "acknowledged"
    yield _render_stat(committed, f"{report.acknowledged:,}", f"of {report.sent:,} sent")
    for name, count in (
        ("lost", report.lost),
        ("duplicated", report.duplicated),
        ("reordered", report.reordered),
        ("replicas that differ", report.diverged),
    ):
        yield _render_stat(name, f"{count:,}", is_bad=count > 0)
    if report.expired:
        yield _render_stat("expired", f"{report.expired:,}", "deleted by retention")
    if report.share is not None:
        for name, count, note in share_outcome_rows(report.share):
            yield _render_stat(name, f"{count:,}", note)
    latency_name = f"time to {'acknowledge' if report.transactions is None else 'commit'}"
    if report.p50_ms is not None and report.p99_ms is not None:
        note = f"99 % within {duration_text(report.p99_ms, is_precise=True)}"
        yield _render_stat(latency_name, duration_text(report.p50_ms, is_precise=True), note)
    for who, outage in writer_and_reader_outages(report):
        total = duration_text(outage.total_ms, is_precise=True) if outage.times else "0 ms"
        note = (
            f"{outage.times:,} times, at most {duration_text(outage.longest_ms, is_precise=True)}"
        )
        yield _render_stat(f"{who} waited", total, note if outage.times > 1 else "")
    yield "</dl>"
    if report.p50_ms is not None:
        yield f'<p class="soft">The {latency_name} counts {latency_scope_note(report)}.</p>'
    if resolution := gap_resolution_note(report):
        yield f'<p class="soft">{resolution.capitalize()}.</p>'


def _render_stat(name: str, value: str, note: str = "", *, is_bad: bool = False) -> str:
    kind = ' class="bad"' if is_bad else ""
    small = f"<small>{escape_text(note)}</small>" if note else ""
    return f"<div><dt>{escape_text(name)}</dt><dd{kind}>{escape_text(value)}{small}</dd></div>"


def _render_anomalies(report: LoadReport) -> Iterator[str]:
    if not report.anomalies:
        return
    yield "<h2>What went wrong, and why</h2>"
    for name, anomaly in sorted_anomalies(report):
        yield f"<h3>{escape_text(anomaly_heading(name, anomaly, report))}</h3>"
        findings = [finding for finding in report.findings if finding.anomaly == name]
        if not findings:
            yield from html_table(("example",), [(example,) for example in anomaly.examples])
            continue
        yield from _findings_table(findings[:OPEN_MAX])
        if others := findings[OPEN_MAX:]:
            yield f"<details><summary>{pluralize(len(others), 'other place')}</summary>"
            yield from _findings_table(others)
            yield "</details>"


def _findings_table(findings: Iterable[AnomalyFinding]) -> Iterator[str]:
    rows = [(finding.text, finding.causes) for finding in findings]
    return html_table(("what", "cause, the nearest first"), rows)


def _render_timeline(report: LoadReport, timeline: LoadTimeline) -> Iterator[str]:
    yield "<h2>What happened when</h2>"
    yield f"<figure>{chart.render_svg(report, timeline)}</figure>"
    if timeline.faults:
        count = sum(fault.times for fault in timeline.faults)
        yield f"<details><summary>{pluralize(count, 'time')} when something was broken</summary>"
        rows = []
        for fault in timeline.faults:
            begin = _format_seconds(fault.begin_ms)
            end = _format_seconds(fault.end_ms)
            rows.append((begin, end, fault.subject, fault.text, f"{fault.times:,}"))
        yield from html_table(("from", "to", "what", "", "times"), rows)
        yield "</details>"
    reactions = [mark for mark in timeline.marks if mark.type in REACTIONS]
    if reactions:
        events = sum(mark.events for mark in reactions)
        yield "<details><summary>"
        yield f"{pluralize(events, 'election')} and changes of in-sync replicas</summary>"
        reaction_rows = [
            (_format_seconds(mark.at_ms), mark.text, f"{mark.events - 1:,}") for mark in reactions
        ]
        yield from html_table(("at", "what", "similar ones at that time"), reaction_rows)
        yield "</details>"


def _render_errors_and_notes(report: LoadReport) -> Iterator[str]:
    if report.errors:
        yield "<h2>Records that were not acknowledged</h2>"
        rows = sorted(report.errors.items(), key=lambda item: -item[1])
        yield from html_table(("error", "records"), [(name, f"{n:,}") for name, n in rows])
    if report.notes:
        yield "<h2>Notes</h2>"
        yield from html_table(("",), [(note,) for note in report.notes])


def _format_seconds(at_ms: int | None) -> str:
    return "" if at_ms is None else f"{at_ms / 1000:,.3f} s"


def html_table(
    columns: tuple[str, ...], rows: Iterable[tuple[str | list[str], ...]]
) -> Iterator[str]:
    """Yield an HTML table with the first `ROWS_MAX` rows, and say how many more there are."""
    kept = list(rows)
    yield "<table>"
    if any(columns):
        yield "<tr>" + "".join(f"<th>{escape_text(column)}</th>" for column in columns) + "</tr>"
    for row in kept[:ROWS_MAX]:
        yield "<tr>" + "".join(f"<td>{_render_cell(cell)}</td>" for cell in row) + "</tr>"
    yield "</table>"
    if len(kept) > ROWS_MAX:
        yield f'<p class="soft">and {len(kept) - ROWS_MAX:,} more</p>'


def _render_cell(content: str | list[str]) -> str:
    if isinstance(content, str):
        return escape_text(content)
    return "<ol>" + "".join(f"<li>{escape_text(item)}" for item in content) + "</ol>"
