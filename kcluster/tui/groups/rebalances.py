"""Says why a group has rebalanced, in the words of `kcluster why group:NAME`."""

from __future__ import annotations

from collections.abc import Sequence

from kcluster.basics.command_hints import runnable, shell_quote
from kcluster.basics.partitions import OFFSETS_TOPIC
from kcluster.basics.wording import pluralize
from kcluster.observe.local_time import format_local_time
from kcluster.observe.rebalances import (
    GroupHistory,
    TextLine,
    entry_lines,
    explain_group,
    is_about_group,
)
from kcluster.observe.redeliveries import redelivery_lines
from kcluster.tui.page_sources import CachedJournalSummary
from kcluster.tui.widgets.lines import Line, clean, labelled_lines, paragraph, wrap_lines
from kcluster.wire.bus.events import ClusterEvent

ENTRIES_MAX = 100
"""The page has at most this many rebalances, the newest ones."""

STYLES = {"head": "label", "late": "bad", "move": "", "step": "", "summary": "warn"}
"""The style of each kind of line."""


def cached_group_history(group: str) -> CachedJournalSummary[GroupHistory]:
    """Return an object that computes the rebalance history of a group from the stored cluster
    events, and caches it until a relevant event arrives."""

    def affects_group(event: ClusterEvent) -> bool:
        moves_coordinator = event.type == "election" and event.topic == OFFSETS_TOPIC
        return moves_coordinator or is_about_group(event, group)

    return CachedJournalSummary(
        lambda events: explain_group(events, group, format_local_time), affects_group
    )


def history_rows(history: GroupHistory, width: int) -> list[Line]:
    """Return the lines that show a group's rebalances with their details, the newest first.

    The records that a share group has not accepted come before the rebalances.
    """
    newest = history.entries[-ENTRIES_MAX:]
    lines = [TextLine(*line) for line in redelivery_lines(history.returned)]
    lines += [line for entry in reversed(newest) for line in entry_lines(entry)]
    rows = [row for line in lines for row in _wrap_with_time(line, width)]
    if earlier := len(history.entries) - len(newest):
        command = runnable(f"kcluster why {shell_quote(f'group:{history.group}')}")
        note = f"{pluralize(earlier, 'earlier change')}: {command}"
    elif not history.is_whole:
        note = f"the stored events begin at {format_local_time(history.journal_begins_ms)}"
    else:
        return rows
    return rows + paragraph(clean(note), width, "dim")


def event_rows(events: Sequence[ClusterEvent], width: int) -> list[Line]:
    """Return the lines that show events with their times, the newest first."""
    lines = [TextLine(event.at_ms, "head", event.text) for event in events[-ENTRIES_MAX:]]
    return [row for line in reversed(lines) for row in _wrap_with_time(line, width)]


def _wrap_with_time(line: TextLine, width: int) -> list[Line]:
    at = f" {'' if line.at_ms is None else format_local_time(line.at_ms):12}  "
    indent = "" if line.kind == "head" else "  "
    texts = wrap_lines(clean(line.text), width - len(at) - len(indent))
    return labelled_lines((at, "dim"), (indent + text for text in texts), STYLES[line.kind])
