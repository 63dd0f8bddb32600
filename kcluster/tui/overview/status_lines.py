"""Draws the lines about the cluster as a whole: its health, the coordinator, and the load."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from kcluster.basics.process_ids import COORDINATOR
from kcluster.basics.wording import pluralize
from kcluster.observe.held_back_texts import partitions_by_transaction
from kcluster.observe.snapshot import (
    BrokerStatus,
    ClusterSnapshot,
    CoordinatorStatus,
    ExternalStatus,
)
from kcluster.tui.overview.load_figures import LoadState
from kcluster.tui.overview.partition_rows import count_problems
from kcluster.tui.overview.traffic_history import TrafficHistory
from kcluster.tui.view import View
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.lines import Line, Row, Span, clean, shorten, width_of
from kcluster.tui.widgets.symbols import Symbols
from kcluster.wire.bus.faults import ActiveFault

HEALTH = {
    "ok": ("HEALTHY", "good"),
    "degraded": ("DEGRADED", "warn"),
    "unavailable": ("UNAVAILABLE", "bad"),
}

DOWN = ("stopped", "killed", "failed", "paused")
"""The states in which a broker serves no client.

A broker that is starting may serve some already."""

PART_MIN = 12
"""The minimum width to which the description of a problem is shortened."""

RARE_MS = 5_000
"""The TUI says so when offsets of an external cluster can be older than this."""


def health_line(view: View, width: int) -> Line:
    snapshot = view.snapshot
    name = shorten(clean(view.name), width // 4) if view.is_external else clean(view.name)
    row = Row().add(f" {name}  ", "title")
    if snapshot is None:
        return row.add(view.problem or "connecting to the cluster…", "warn").line(width)
    word, style = HEALTH[snapshot.health]
    symbols = view.symbols
    symbol = {"good": symbols.up, "warn": symbols.warns, "bad": symbols.ended}[style]
    if view.problem:
        row.add(f"{symbols.ended} NO RESPONSE  ", "bad").add(clean(view.problem), "warn")
        return row.line(width)
    running = sum(view.is_reachable(broker) for broker in snapshot.brokers)
    is_wide = width >= 110
    row.add(f"{symbol} {word}", style)
    row.add(f"  {running}/{len(snapshot.brokers)} brokers up")
    if view.is_frozen:
        row.add("  ").add(" FROZEN, space continues ", "reverse")
    # These words follow the problems, and are never left out.
    reserved = len("  read-only") if view.is_read_only else 0
    reserved += len("  every 2s ") if view.is_external else 0
    reserved += len("  2 faults") if snapshot.faults else 0
    problems = list(_problem_texts(view, snapshot))
    room = width - reserved
    for index, (texts, problem_style) in enumerate(problems):
        # A long text must leave room for the shortest texts of the serious problems that follow.
        needed = sum(2 + len(later[-1]) for later, how in problems[index + 1 :] if how == "bad")
        text = next(
            (text for text in texts if row.width + 2 + len(text) <= room - needed), texts[-1]
        )
        if row.width + 2 + len(text) <= room:
            row.add(f"  {text}", problem_style)
    if view.is_read_only:
        row.add("  ").add("read-only", "dim")
    if snapshot.external is None:
        end = _draw_traffic_and_uptime(view, snapshot, is_wide=is_wide)
    else:
        end = _draw_rate_and_poll_interval(view, snapshot.external, width - row.width - 2)
    if snapshot.faults:
        row.add(f"  {_faults_text(snapshot.faults, width - row.width - end.width - 4)}", "warn")
    if row.width + 2 + end.width <= width:
        row.pad_to(width - end.width).extend(end.line())
    return row.line(width)


def _count_led_by_down_brokers(snapshot: ClusterSnapshot) -> int:
    """Count the partitions whose leader does not run and has not been replaced."""
    if snapshot.external is not None:
        return 0
    return sum(broker.leads for broker in snapshot.brokers if broker.state in DOWN)


def _problem_texts(view: View, snapshot: ClusterSnapshot) -> Iterator[tuple[list[str], str]]:
    """Yield the problems for the header, the worst first.

    Each problem has a style and its texts, from the longest to the shortest.
    """
    if not snapshot.is_healthy:
        yield from _unhealthy_texts(view, snapshot)
    if snapshot.notices:
        found = f"{pluralize(len(snapshot.notices), 'finding')} on disk"
        yield [f"{found}: see the warnings among the events", found], "dim"


def _unhealthy_texts(view: View, snapshot: ClusterSnapshot) -> Iterator[tuple[list[str], str]]:
    problems = count_problems(snapshot.partitions)
    if problems.offline:
        partitions = pluralize(problems.offline, "partition")
        yield [f"{partitions} without a leader", f"{problems.offline} offline"], "bad"
    if count := _count_led_by_down_brokers(snapshot):
        partitions = pluralize(count, "partition")
        yield [f"the leader of {partitions} does not run", f"{count} with leader down"], "bad"
    if count := problems.below_min_isr:
        texts = [
            f"acks=all writes refused: {pluralize(count, 'partition')} below min ISR",
            f"writes refused: {count} below min ISR",
            "writes refused",
        ]
        yield texts, "bad"
    if snapshot.external is None and snapshot.coordinator.state != "running":
        mark, state, style = state_label(snapshot.coordinator, snapshot.at_ms, view.symbols)
        yield [f"coordinator {mark} {state}", f"coordinator {mark}"], style
    if count := problems.under_replicated:
        yield [f"{count} under-replicated", f"URP {count}"], "warn"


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


def _faults_text(faults: Sequence[ActiveFault], width: int) -> str:
    """The number of active faults, and as many of them as fit."""
    text = f"{len(faults)} faults" if len(faults) > 1 else "fault"
    names = [f"{fault.kind} {fault.target}" for fault in faults]
    which = _join_to_fit(names, width - len(text) - 2)
    return f"{text}: {which}" if width_of(which) + len(text) + 2 <= width else text


def coordinator_line(view: View, width: int) -> Line:
    """Draw one line about the coordinator, followed by active faults, the problems of the cluster,
    and transactions that hold consumers back.

    The coordinator's figures are left out if the faults, problems and transactions need the space.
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
    faults = [f"fault {fault.number}: {fault.text}" for fault in snapshot.faults]
    problems = [*faults, *snapshot.problems, *_blocking_transactions(snapshot)]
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
        f"readers wait {figures.short_duration(snapshot.at_ms - held_back.since_ms)}"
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
    since = figures.short_duration(now_ms - status.since_ms)
    match status.state:
        case "running" if getattr(status, "is_fenced", False):
            return symbols.warns, "fenced", "warn"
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
        if not place or row.width + len(text.rstrip()) <= width:
            row.add(text, style)
    return row.line(width)


def _load_stats_spans(view: View, state: LoadState) -> list[Span]:
    latest = state.figures
    match state.phase:
        case "off":
            return [(" off", "dim"), ("   g writes checked records, then reads them back", "dim")]
        case "starting":
            return [(f" starting: {state.command}", "dim")]
        case "failed":
            return [(f" {view.symbols.ended} {clean(state.problem)}", "bad")]
        case "over" if state.report is not None:
            report = state.report
            style = "good" if report.verdict == "ok" else "bad"
            count = report.faults_struck
            triggered = f" {pluralize(count, 'fault') if count else 'no fault'} triggered "
            triggered_style = "" if count else "warn"
            return [
                *([] if count is None else [(triggered, triggered_style)]),
                (f" {report.verdict.upper()}  lost {report.lost:,}  ", style),
                *([(f"expired {report.expired:,}  ", "")] if report.expired else []),
                (f"duplicated {report.duplicated:,}  ", ""),
                (f"reordered {report.reordered:,}  ", ""),
                (f"acknowledged {report.acknowledged:,}  ", ""),
                (f"longest gap {figures.format_latency(report.longest_gap_ms)}", ""),
            ]
    spans: list[Span] = []
    if state.phase == "ending":
        is_waiting = any(partition.is_under_replicated for partition in view.partitions)
        activity = "waiting for full ISRs" if is_waiting else "reading every replica"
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
        (f"longest gap {figures.format_latency(latest.longest_gap_ms)}   ", ""),
        (f"p50 {figures.format_latency(latest.p50_ms)}   ", ""),
        (f"p99 {figures.format_latency(latest.p99_ms)}   ", ""),
    ]
    if state is not view.load:
        spans.append((clean(state.command), "dim"))
    elif state.phase != "ending":
        spans.append(("g stops it and shows what was lost", "dim"))
    return spans
