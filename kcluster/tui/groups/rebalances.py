"""Says why a group has rebalanced, in the words of `kcluster why group:NAME`."""

from __future__ import annotations

from collections.abc import Sequence

from kcluster.basics.command_hints import quoted, typed
from kcluster.basics.model import OFFSETS_TOPIC, counted
from kcluster.observe.local_time import clock
from kcluster.observe.rebalances import GroupHistory, TextLine, explain_group, is_about, lines_of
from kcluster.observe.redeliveries import returned_lines
from kcluster.tui.page_sources import JournalSummary
from kcluster.tui.partitions.why import wrapped
from kcluster.tui.widgets.lines import Line, clean, labelled
from kcluster.wire.bus.events import ClusterEvent

ENTRIES_MAX = 100
"""The page has at most this many rebalances, the newest ones."""

STYLES = {"head": "label", "late": "bad", "move": "", "step": "", "summary": "warn"}
"""The style of each kind of line."""


def group_journal(group: str) -> JournalSummary[GroupHistory]:
    """Return a reader of the history of a group."""

    def is_relevant(event: ClusterEvent) -> bool:
        return (event.type == "election" and event.topic == OFFSETS_TOPIC) or is_about(event, group)

    return JournalSummary(lambda events: explain_group(events, group, clock), is_relevant)


def history_rows(history: GroupHistory, width: int) -> list[Line]:
    """Return the lines that show a group's rebalances with their details, the newest first. Before
    them come the records that a share group has not accepted."""
    newest = history.entries[-ENTRIES_MAX:]
    lines = [TextLine(*line) for line in returned_lines(history.returned)]
    lines += [line for entry in reversed(newest) for line in lines_of(entry)]
    rows = [row for line in lines for row in _rows(line, width)]
    note = ""
    if earlier := len(history.entries) - len(newest):
        command = typed(f"kcluster why {quoted(f'group:{history.group}')}")
        note = f"{counted(earlier, 'earlier change')}: {command}"
    elif not history.is_whole:
        note = f"the stored events begin at {clock(history.journal_begins_ms)}"
    if note:
        rows += [((f" {text}", "dim"),) for text in wrapped(clean(note), width - 1)]
    return rows


def event_rows(events: Sequence[ClusterEvent], width: int) -> list[Line]:
    """Return the lines that show events with their times, the newest first."""
    newest = reversed(events[-ENTRIES_MAX:])
    return [
        row for event in newest for row in _rows(TextLine(event.at_ms, "head", event.text), width)
    ]


def _rows(line: TextLine, width: int) -> list[Line]:
    at = f" {'' if line.at_ms is None else clock(line.at_ms):12}  "
    indent = "" if line.kind == "head" else "  "
    texts = wrapped(clean(line.text), width - len(at) - len(indent))
    return labelled((at, "dim"), (indent + text for text in texts), STYLES[line.kind])
