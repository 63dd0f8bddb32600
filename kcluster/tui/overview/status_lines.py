"""Draws the lines about the cluster as a whole: its health, the next step, the coordinator, and
the load."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.wording import pluralize, short_duration
from kcluster.observe.diagnosis.problems import Kind
from kcluster.observe.diagnosis.texts import (
    describe_problem,
    describe_step,
    describe_user_tasks,
    format_steps,
)
from kcluster.observe.held_back_texts import partitions_by_transaction
from kcluster.observe.snapshot import (
    BrokerStatus,
    ClusterSnapshot,
    CoordinatorStatus,
    ExternalStatus,
)
from kcluster.tools.chaos.load.status_files import PublishedVerdict
from kcluster.tui.overview.load_figures import LoadState
from kcluster.tui.overview.traffic_history import TrafficHistory
from kcluster.tui.view import DOWN, View
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.lines import Line, Row, Span, clean, shorten, width_of
from kcluster.tui.widgets.symbols import Symbols

HEALTH = {
    "ok": ("HEALTHY", "good"),
    "degraded": ("DEGRADED", "warn"),
    "unavailable": ("UNAVAILABLE", "bad"),
}

NEXT_STEP_HEIGHT = 20
"""A lower terminal has no line with the next step."""

PART_MIN = 12
"""The minimum width to which the description of a problem is shortened."""

RARE_MS = 5_000
"""The TUI says so when offsets of an external cluster can be older than this."""


def header_lines(view: View, width: int, height: int) -> list[Line]:
    """Draw the health, what clients cannot do, and the next step, for a terminal of this size. The
    number of lines does not depend on the state of the cluster, so that no page moves."""
    parts = [_effects_line]
    if not view.is_external and height >= NEXT_STEP_HEIGHT:
        parts.append(_next_step_line)
    is_known = view.snapshot is not None and not view.problem
    lines = [draw(view, width) if is_known else Row().line(width) for draw in parts]
    return [_health_line(view, width), *lines]


def _health_line(view: View, width: int) -> Line:
    """Draw the health, the number of problems, the faults, and the traffic if there is room."""
    snapshot = view.snapshot
    row = _draw_health(view, width)
    if snapshot is None or view.problem:
        return row.line(width)
    count = f"  {pluralize(len(snapshot.problems), 'problem')}"
    reserved = len("  every 2s ") if view.is_external else 0
    if snapshot.problems and row.width + len(count) + reserved <= width:
        row.add(count)
    if view.warnings:
        row.add(f"  {pluralize(len(view.warnings), 'warning')}", "warn")
    if snapshot.faults:
        row.add(f"  {name_faults(snapshot, width - row.width - 2)}", "warn")
    if snapshot.notices:
        found = f"{pluralize(len(snapshot.notices), 'finding')} on disk"
        texts = (f"  {found}: see the warnings among the events", f"  {found}")
        row.add(next((text for text in texts if len(text) <= width - row.width), ""), "dim")
    if snapshot.external is None:
        end = _draw_traffic_and_uptime(view, snapshot, is_wide=width >= 110)
    else:
        end = _draw_rate_and_poll_interval(view, snapshot.external, width - row.width - 2)
    if row.width + 2 + end.width <= width:
        row.pad_to(width - end.width).extend(end.line())
    return row.line(width)


def _draw_health(view: View, width: int) -> Row:
    """Draw the part of the first line that is never left out."""
    snapshot = view.snapshot
    name = shorten(clean(view.name), width // 4) if view.is_external else clean(view.name)
    row = Row().add(f" {name}  ", "title")
    if snapshot is None:
        return row.add(view.problem or "connecting to the cluster…", "warn")
    symbols = view.symbols
    if view.problem:
        return row.add(f"{symbols.ended} NO RESPONSE  ", "bad").add(clean(view.problem), "warn")
    word, style = HEALTH[snapshot.health]
    if snapshot.is_healthy and (view.diagnosis or view.warnings):
        word = "FAULT ACTIVE" if snapshot.faults else word
        style = "warn"
    symbol = {"good": symbols.up, "warn": symbols.warns, "bad": symbols.ended}[style]
    running = sum(view.is_reachable(broker) for broker in snapshot.brokers)
    row.add(f"{symbol} {word}", style)
    row.add(f"  {running}/{len(snapshot.brokers)} brokers up")
    if view.is_frozen:
        row.add("  ").add(" FROZEN, space continues ", "reverse")
    if view.is_read_only:
        row.add("  ").add("read-only", "dim")
    return row


def name_faults(snapshot: ClusterSnapshot, width: int, broker_id: int | None = None) -> str:
    """Name the injected faults, or those of one broker, with as much detail as fits."""
    faults = [
        fault
        for fault in snapshot.faults
        if broker_id is None or fault.brokers is None or broker_id in fault.brokers
    ]
    if not faults:
        return ""
    count = pluralize(len(faults), "fault")
    targets = clean(", ".join(f"{fault.kind} {fault.target}" for fault in faults))
    kinds = ",".join(fault.kind for fault in faults)
    texts = (f"{count}: {targets}", f"{count}: {kinds}", kinds)
    return next((text for text in texts if width_of(text) <= width), count)


def _effects_line(view: View, width: int) -> Line:
    """Draw what clients cannot do, and the warnings. Without either, draw the problems."""
    urgent = [*view.effects, *(text for text, _ in view.warnings)]
    texts = urgent or [describe_problem(problem) for problem in view.diagnosis]
    if not texts:
        return Row().add(" no problem found", "dim").line(width)
    key = Row().add("  !", "key").add(" details ", "dim")
    row = Row().add(f" {_join_to_fit(texts, width - key.width - 1)}", "bad" if urgent else "")
    return row.pad_to(width - key.width).extend(key.line()).line(width)


def _next_step_line(view: View, width: int) -> Line:
    """Draw the way back, with the key that takes its first step. A TUI that may not change the
    cluster shows the command of that step."""
    row = Row().add(" next: ", "label")
    if view.steps and view.is_read_only:
        text = format_steps(view.steps[:1], f" -c {view.name}")
    elif view.steps:
        row.add("press ").add("h", "key")
        text = f" to {'; then '.join(map(describe_step, view.steps))}"
    elif view.needs_user and view.is_read_only:
        text = f"{describe_user_tasks(view.diagnosis)}, and then run kcluster repair -c {view.name}"
    elif view.needs_user:
        then = ", and then press "
        room = width - row.width - len(f"{then}h to repair")
        row.add(shorten(describe_user_tasks(view.diagnosis), room) + then).add("h", "key")
        text = " to repair"
    elif view.diagnosis:
        waits = (problem.waits_for for problem in view.diagnosis if problem.waits_for)
        text = f"wait for {next(waits, 'the cluster to recover')}; no key is needed"
    elif view.warnings:
        _, text = view.warnings[0]
    else:
        return Row().line(width)
    return row.add(shorten(clean(text), width - row.width)).line(width)


def _draw_traffic_and_uptime(view: View, snapshot: ClusterSnapshot, *, is_wide: bool) -> Row:
    total_in = _total_rate(view.traffic[b.id].clients_in for b in snapshot.brokers)
    total_out = _total_rate(view.traffic[b.id].clients_out for b in snapshot.brokers)
    if is_wide:
        text = f"clients: in {figures.byte_rate(total_in)}  out {figures.byte_rate(total_out)}  up "
    else:
        text = f"in {figures.byte_rate(total_in)}  up "
    return Row().add(f"{text}{figures.format_uptime(snapshot.up_ms)} ", "dim")


def _draw_rate_and_poll_interval(view: View, external: ExternalStatus, width: int) -> Row:
    """Draw how often an external cluster is polled, preceded by its record rate if both fit."""
    interval_text = f"every {round(external.every_ms / 1000, 1):g}s "
    total = _total_rate(traffic.records_per_s for traffic in view.traffic.values())
    rate = "" if total is None else f"in {figures.records_rate(total)} rec/s  "
    texts = (f"{rate}polls {interval_text}", f"polls {interval_text}")
    return Row().add(next((text for text in texts if len(text) <= width), interval_text))


def _total_rate(rates: Iterable[float | None]) -> float | None:
    """The sum of the rates that are known; None if none is."""
    known_rates = [rate for rate in rates if rate is not None]
    return sum(known_rates) if known_rates else None


def coordinator_line(view: View, width: int) -> Line:
    """Draw one line about the coordinator, followed by transactions that hold consumers back.

    The coordinator's figures are left out if the transactions need the space.
    For an external cluster, the line begins with its controller and its id.
    """
    snapshot = view.snapshot
    if snapshot is None:
        return Row().line(width)
    if view.problem:
        when = figures.clock(snapshot.at_ms, with_ms=False)
        return Row().add(f" no updates: this is the state at {when}").line(width)
    if snapshot.external is None:
        row, details = _coordinator_status(view, snapshot)
    else:
        controller = snapshot.external.controller
        row = Row().add(" cluster" if controller is None else f" controller {controller}")
        details = [f"id {clean(snapshot.cluster_id)}"] if snapshot.cluster_id else []
        if (others_ms := snapshot.external.offsets_every_ms) > RARE_MS:
            details.insert(0, f"offsets of rows that are not shown: every {others_ms // 1000}s")
    problems = _blocking_transactions(snapshot)
    needed = 3 + width_of("; ".join(problems)) if problems else 0
    for detail in details:
        if row.width + 2 + len(detail) + needed > width:
            break
        row.add(f"  {detail}")
    if problems:
        row.add(f"   {_join_to_fit(problems, width - row.width - 3)}", "warn")
    return row.line(width)


def _coordinator_status(view: View, snapshot: ClusterSnapshot) -> tuple[Row, list[str]]:
    """The state of the coordinator, and its figures."""
    status = snapshot.coordinator
    symbol, state, style = state_label(status, snapshot.at_ms, view.symbols)
    is_selected = view.selected == COORDINATOR
    row = Row().add(view.symbols.cursor if is_selected else " ", "focus")
    row.add("coordinator ", "title" if is_selected else "")
    offset = "?" if status.metadata_offset is None else status.metadata_offset
    details = [f"metadata offset {offset}"]
    if status.pid:
        cpu = cpu_percent(view.traffic.get(COORDINATOR))
        details[:0] = [f"pid {status.pid}", f"cpu {cpu}", f"rss {figures.size(status.rss)}"]
    return row.add(f"{symbol} {state}", style), details


def missing_info_texts(view: View) -> list[str]:
    """Return which information an external cluster did not provide, with one string for each
    reason."""
    parts = view.external_status.unknown_by_reason() if view.external_status else {}
    return [clean(f"{names}: {reason}") for reason, names in parts.items()]


def missing_info_lines(view: View, width: int, height: int) -> list[Line]:
    """Draw which information an external cluster did not provide, in `height` lines. The help page
    has what does not fit."""
    texts = missing_info_texts(view)
    lines = []
    for place in range(height):
        row = Row().add(" " * 11 if place else " not known ", "warn")
        parts = texts[place:] if place == height - 1 else [texts[place]]
        lines.append(row.add(_join_to_fit(parts, width - row.width), "dim").line(width))
    return lines


def _blocking_transactions(snapshot: ClusterSnapshot) -> list[str]:
    """Describe each open transaction that blocks consumers with read_committed. The page of a
    partition has the details."""
    return [
        f"readers wait {short_duration(snapshot.at_ms - held_back.since_ms)}"
        f" for transaction {held_back.transactional_id or f'of producer {held_back.producer_id}'}"
        for held_back, _ in partitions_by_transaction(snapshot)
    ]


def _join_to_fit(problems: Sequence[str], width: int) -> str:
    """Join as many problems as fit, the last perhaps shortened, and add the number of the others.
    The text is wider than `width` if not even a part of the first one fits."""
    text = ""
    for count, problem in enumerate(map(clean, problems), 1):
        before = f"{text}; " if text else ""
        more = f" (+{len(problems) - count} more)" if count < len(problems) else ""
        room = width - width_of(before) - len(more)
        if width_of(problem) > room:
            if text and room < PART_MIN:
                return f"{text} (+{len(problems) - count + 1} more)"
            return before + shorten(problem, max(room, PART_MIN)) + more
        text = before + problem
    return text


def state_label(
    status: BrokerStatus | CoordinatorStatus, now_ms: int, symbols: Symbols
) -> tuple[str, str, str]:
    """Return the symbol, the text and the style that show the state of a process."""
    since = short_duration(now_ms - status.since_ms)
    match status.state:
        case "running" if getattr(status, "is_fenced", False):
            return symbols.warns, "fenced", "warn"
        case "running" if getattr(status, "is_silent", False):
            return symbols.warns, "no response", "warn"
        case "running":
            return symbols.up, "up", "good"
        case "starting":
            return symbols.starts, "starting", "warn"
        case "paused":
            return symbols.pauses, f"PAUSED {since}", "warn"
        case "stopped":
            return symbols.starts, f"stopped {since} ago", "dim"
        case "gone":
            return symbols.ended, "GONE", "bad"
        case "killed" | "failed":
            return symbols.ended, f"{status.state.upper()} {since} ago", "bad"
    return symbols.warns, status.state, "warn"


def cpu_percent(traffic: TrafficHistory | None) -> str:
    if traffic is None or traffic.cpu is None:
        return figures.NONE
    return f"{traffic.cpu * 100:.0f}%"


# --- load ---------------------------------------------------------------------------------


def load_line(view: View, state: LoadState, width: int) -> Line:
    """Draw as many statistics of a load as fit, the most important first."""
    row = Row()
    for place, (text, style) in enumerate(_load_stats_spans(view, state)):
        room = width - row.width
        if width_of(text.rstrip()) <= room:
            row.add(text[:room], style)
        elif not place:
            row.add(shorten(text, width), style)
    return row.line(width)


def _verdict_spans(view: View, report: PublishedVerdict) -> list[Span]:
    verdict = f" {report.verdict.upper()}  lost {report.lost:,}  "
    count = report.faults_struck
    spans: list[Span] = []
    if report.incomplete_reasons:
        spans.append((f"{verdict}{clean(report.incomplete_reasons[0])}  ", "warn"))
        behind = report.brokers_out_of_sync
        if view.can_change_cluster and any(view.state_of(id) in DOWN for id in behind):
            spans.append((f"r before g checks {'it too' if len(behind) == 1 else 'them'}  ", ""))
    else:
        if count is not None:
            triggered = f" {pluralize(count, 'fault') if count else 'no fault'} triggered "
            spans.append((triggered, "" if count else "warn"))
        spans.append((verdict, "good" if report.verdict == "ok" else "bad"))
    return [
        *spans,
        *([(f"expired {report.expired:,}  ", "")] if report.expired else []),
        (f"duplicated {report.duplicated:,}  ", ""),
        (f"reordered {report.reordered:,}  ", ""),
        (f"acknowledged {report.acknowledged:,}  ", ""),
        (f"longest gap {figures.format_latency(report.longest_partition_gap_ms)}", ""),
    ]


def _load_stats_spans(view: View, state: LoadState) -> list[Span]:
    latest = state.figures
    match state.phase:
        case "off" if not view.can_change_cluster:
            return [(" off", "dim")]
        case "off":
            return [(" off", "dim"), ("   g writes checked records, then reads them back", "dim")]
        case "starting":
            return [(f" starting: {state.command}", "dim")]
        case "failed":
            return [(f" {view.symbols.ended} {clean(state.problem)}", "bad")]
        case "over" if state.report is not None:
            return _verdict_spans(view, state.report)
    spans: list[Span] = []
    if state.phase == "ending":
        # The TUI's own load does not wait for replicas that need a step.
        gives_up = state is view.load and bool(view.steps)
        waits = [p.waits_for for p in view.diagnosis if p.kind is Kind.UNDER_REPLICATED]
        activity = f"waiting for {waits[0]}" if waits and not gives_up else "reading the replicas"
        spans.append((f" {activity}   ", "warn"))
    if latest is None:
        return spans or [(f" {state.phase}", "warn")]
    if state.phase != "ending":
        rate = None if state.rate is None else round(state.rate)
        spans.append((f" {figures.short_count(rate)} rec/s   ", ""))
    spans.append((f"acknowledged {latest.acknowledged:,}   ", ""))
    if latest.failed or latest.unknown:
        spans.append((f"failed {latest.failed:,} unknown {latest.unknown:,}   ", "warn"))
    spans += [
        (f"longest gap {figures.format_latency(latest.longest_partition_gap_ms)}   ", ""),
        (f"p50 {figures.format_latency(latest.p50_ms)}   ", ""),
        (f"p99 {figures.format_latency(latest.p99_ms)}   ", ""),
    ]
    if state is not view.load:
        spans.append((clean(state.command), "dim"))
    elif state.phase != "ending":
        spans.append(("g stops it and shows what was lost", "dim"))
    return spans
