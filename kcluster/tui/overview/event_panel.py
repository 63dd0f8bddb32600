"""The event panel, which shows the last events with the newest at the bottom."""

from __future__ import annotations

from collections.abc import Sequence

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core import traces as t
from kcluster.core.metadata.topic_names import INTERNAL_TOPICS
from kcluster.observe import event_traces as e
from kcluster.tui.view import COMMAND, View
from kcluster.tui.widgets import figures
from kcluster.tui.widgets.lines import (
    Line,
    Row,
    clean,
    draw_box,
    left,
    shorten,
    width_of,
)
from kcluster.wire.bus.events import NO_BROKER, ROUTINE_TYPES, ClusterEvent

FOLD_MS = 1_000
"""Events of the same kind within this time share one line, which says how many there are. When a
broker exits, for example, every ISR changes at once."""

TAIL = 600
"""The number of events that are considered for the panel."""

FOLDED = frozenset(
    {"isr", "election", "reassign", "role", "log", "segment", "retention", "compaction"}
)

FOLDED_EVENTS = (t.GroupsLoaded, t.RecordsReturned, t.DeadLettersWritten)
"""Further events that are merged into one line when they are close in time, although
their type is not in FOLDED."""


TYPE = len("transaction")
"""The width of the column for the type of an event, which fits the longest one."""

SUBJECT = 21
"""The width of the column for what an event is about. It fits `__consumer_offsets-11`."""
SUBJECT_NARROW = 14
"""The width of the subject column on a narrow terminal."""

STYLES = {
    "chaos": "bad", "process": "warn", "broker": "warn", "election": "leader", "isr": "warn",
    "segment": "dim", "retention": "dim", "compaction": "dim", "role": "dim", "log": "dim",
    "reassign": "label", "group": "label", "topic": "label", "warning": "bad", COMMAND: "focus",
}  # fmt: skip

RECOVERY_EVENTS = (
    e.Ready,
    t.BrokerUnfenced,
    t.BrokerConfirmed,
    t.IsrExpanded,
    e.FaultHealed,
    e.FaultEnded,
)
"""Events that end a problem. They do not have the warning colour of their type."""


def collapse_events(
    events: Sequence[ClusterEvent], line_count: int
) -> list[tuple[ClusterEvent, int]]:
    """Merge similar events that are close in time, and return the last `line_count` lines, oldest
    first. Each is (event, number of further events on its line)."""
    lines: list[tuple[ClusterEvent, int]] = []
    places: dict[str, int] = {}
    tail = sorted(events[-TAIL:], key=lambda event: event.at_ms)
    for event in tail[::-1]:
        kind = event.event
        place = places.get(kind, -1)
        if place >= 0 and lines[place][0].at_ms - event.at_ms < FOLD_MS:
            first_event, more = lines[place]
            # The oldest event names the line, but a user's topic goes before an internal one.
            if event.topic not in INTERNAL_TOPICS or first_event.topic in INTERNAL_TOPICS:
                first_event = event
            lines[place] = (first_event, more + 1)
        elif len(lines) < line_count:
            if event.type in FOLDED or e.is_kind(event, *FOLDED_EVENTS):
                places[kind] = len(lines)
            lines.append((event, 0))
        elif min(line[0].at_ms for line in lines) - event.at_ms >= FOLD_MS:
            break  # Neither this event nor an older event can join a line.
    lines.reverse()
    lines.sort(key=lambda line: line[0].at_ms)
    return lines


def _collapse_with_one_routine_line(
    events: Sequence[ClusterEvent], line_count: int
) -> list[tuple[ClusterEvent, int]]:
    """Like `collapse_events`, but of the routine events only the newest has a line. They would push
    an election out of sight within seconds."""
    routine = collapse_events([event for event in events if event.type in ROUTINE_TYPES], 1)
    others = [event for event in events if event.type not in ROUTINE_TYPES]
    lines = routine + collapse_events(others, line_count - len(routine))
    return sorted(lines, key=lambda line: line[0].at_ms)


def event_panel(view: View, width: int, height: int, *, is_active: bool) -> list[Line]:
    events = view.filtered_events()
    if view.level == "main":
        collapsed = _collapse_with_one_routine_line(events, height - 2)
    else:
        collapsed = collapse_events(events, height - 2)
    lines = [event_line(view, event, width - 2, more) for event, more in collapsed]
    if not lines:
        lines = [((" nothing yet", "dim"),)]
    hint = f"v shows: {view.level}   e all events" if width >= 100 else f"v: {view.level}"
    title = f"{view.symbols.cursor} events" if is_active else "events"
    return draw_box(title, lines, width, height, view.symbols, hint=hint, is_active=is_active)


def event_line(view: View, event: ClusterEvent, width: int, more: int = 0) -> Line:
    is_wide = width >= 90
    style = "good" if e.is_kind(event, *RECOVERY_EVENTS) else STYLES.get(event.type, "")
    row = Row().add(f" {figures.clock(event.at_ms, with_ms=True)} ", "dim")
    row.add(f"{event.type.upper():<{TYPE}} ", style)
    is_about_tui = event.type == COMMAND and event.broker == NO_BROKER
    subject = "this TUI" if is_about_tui else event.subject
    about = event.process if event.broker == NO_BROKER else event.broker
    if view.is_external and not event.topic and about == COORDINATOR:
        subject = "cluster"
    after = f" +{more} more" if more else ""
    text = clean(event.text)
    if is_wide and event.process >= 0 and event.topic:
        text += f"   by broker {event.process}"
    # A long subject takes the room that the text does not need.
    subject = clean(subject)
    usual = SUBJECT if is_wide else SUBJECT_NARROW
    room_beside_text = width - row.width - 1 - width_of(text + after)
    fitting_width = min(width_of(subject), room_beside_text)
    subject_width = max(usual, fitting_width)
    if event.topic and event.partition >= 0:
        subject = view.topic_names.shorten_partition(event.topic, event.partition, subject_width)
    row.add(left(subject, subject_width) + " ")
    row.add(
        shorten(text, max(8, width - row.width - len(after)), view.symbols.more),
        "cursor" if event.type == COMMAND else "",
    )
    row.add(after, "dim")
    return row.line()
